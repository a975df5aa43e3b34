package integration

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/fxamacker/cbor/v2"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/integration/testcluster"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
	"github.com/lockstep-kms/lockstep/seal"
	"github.com/lockstep-kms/lockstep/server"
	"github.com/lockstep-kms/lockstep/server/backup/archive"
	"github.com/lockstep-kms/lockstep/server/config"
)

// materialsIn saves a backup, and returns its encrypted key material.
func (r *rekeying) materialsIn(file string) (all map[fsm.ID]fsm.Record, cluster [16]byte) {
	r.mustRun("lockstep operator snapshot save "+file, nil)
	content, err := os.ReadFile(file)
	check(r.t, err)
	f, err := archive.Open(bytes.NewReader(content), int64(len(content)))
	check(r.t, err)
	all = map[fsm.ID]fsm.Record{}
	check(r.t, f.Manifest.Scan(f.Snapshot(), func(ref fsm.Ref, record fsm.Record) error {
		if record.Body = bytes.Clone(record.Body); ref.Kind == fsm.KindMaterial && !record.Deleted {
			all[ref.ID] = record
		}
		return nil
	}))
	return all, f.Manifest.ClusterID
}

// eachFile calls visit with the raw content of every file below the directories.
func eachFile(t *testing.T, dirs []string, visit func(name string, content []byte)) {
	for _, dir := range dirs {
		check(t, filepath.WalkDir(dir, func(name string, e fs.DirEntry, err error) error {
			var content []byte
			if err == nil && e.Type().IsRegular() {
				content, err = os.ReadFile(name)
			}
			if errors.Is(err, fs.ErrNotExist) {
				return nil
			}
			visit(name, content)
			return err
		}))
	}
}

// recoverable counts the records that the shares decrypt with any seal configuration in any file, free pages included.
func recoverable(t *testing.T, dirs []string, cluster [16]byte, shares []string, records map[fsm.ID]fsm.Record) int {
	found := map[fsm.ID]bool{}
	try := func(from []byte) {
		var raw cbor.RawMessage
		if _, err := cbor.UnmarshalFirst(from, &raw); err != nil {
			return
		}
		c, err := seal.DecodeConfig(raw)
		if err != nil {
			return
		}
		b, err := c.Open(shares, true)
		if err != nil {
			return
		}
		defer b.Wipe()
		for id, r := range records {
			if _, err := b.Open(uint8(fsm.KindMaterial), string(id), r.Revision, r.Body); err == nil {
				found[id] = true
			}
		}
	}
	eachFile(t, dirs, func(_ string, content []byte) {
		for at := range content {
			if bytes.HasPrefix(content[at:], cluster[:]) {
				for start := max(0, at-8); start < at; start++ { // The cluster's id is among the first fields.
					try(content[start:])
				}
			}
		}
	})
	return len(found)
}

// filesWith returns the files that contain any of the encrypted records.
func filesWith(t *testing.T, dirs []string, records map[fsm.ID]fsm.Record) (names []string) {
	eachFile(t, dirs, func(name string, content []byte) {
		for _, r := range records {
			if bytes.Contains(content, r.Body) {
				names = append(names, name)
			}
		}
	})
	return slices.Compact(names)
}

func dataDirs(c *testcluster.Cluster) (all []string) {
	for _, n := range c.Nodes {
		all = append(all, n.DataDir())
	}
	return all
}

// deleteKeys creates and deletes ten keys, and returns their material from a backup that it leaves in dir.
func (r *rekeying) deleteKeys(s *scheduled, dir string) (deleted map[fsm.ID]fsm.Record, cluster [16]byte) {
	kept, _ := r.materialsIn(filepath.Join(dir, "first.backup"))
	for range 10 {
		r.mustRun("lockstep key schedule-deletion "+createKey(r.t, s.Client(), "doomed")+" --days 7", nil)
	}
	deleted, cluster = r.materialsIn(filepath.Join(dir, "second.backup"))
	for id := range kept {
		delete(deleted, id)
	}
	s.passed.Add(int64(8 * wholeDay))
	r.awaitDestruction("ten deleted keys", func(ceremony.DeletedKey) bool { return true })
	return deleted, cluster
}

func (r *rekeying) awaitDestruction(what string, is func(ceremony.DeletedKey) bool) {
	r.t.Helper()
	r.c.Eventually(2*time.Minute, what, func(ctx context.Context) error {
		a, err := r.c.Client().DestructionStatus(ctx, &ceremony.DestructionStatusRequest{})
		if err != nil || len(a.Keys) != 10 ||
			slices.ContainsFunc(a.Keys, func(k ceremony.DeletedKey) bool { return !is(k) }) ||
			slices.ContainsFunc(a.Nodes, func(n ceremony.NodeCopies) bool { return n.Reason != "" }) {
			return notYet("%+v, %v", a, err)
		}
		return nil
	})
}

// discardByThePage runs the rekey of docs/operations/key-shares.md, with or without its flag. It returns the command
// that shows the progress.
func (r *rekeying) discardByThePage(flag bool) string {
	lines := commandLines(r.t, "operations/key-shares.md", "Discarding the old keyring", 0)
	var made struct{ Shares []string }
	check(r.t, json.Unmarshal([]byte(r.mustRun(lines[0]+" -o json", r.c.Shares)), &made))
	r.c.Shares = made.Shares
	if !flag {
		r.mustRun(strings.TrimSuffix(lines[1], " --discard-old-keyring"), made.Shares)
	} else if said := r.mustRun(lines[1], made.Shares); !strings.HasPrefix(said, "Discarding the old keyring ends") {
		r.t.Errorf("no notice: %s", said)
	}
	return lines[2]
}

func (r *rekeying) awaitOutput(line, want string) {
	r.t.Helper()
	r.c.Eventually(30*time.Second, want, func(context.Context) error {
		if said, err := r.run(line, nil); !strings.Contains(strings.Join(strings.Fields(said), " "), want) {
			return notYet("%v: %s", err, said)
		}
		return nil
	})
}

func startDeleting(t *testing.T, configure func(int, *config.Node)) (*scheduled, *rekeying) {
	testcluster.Binary(t) // Build the binary before any deadline starts.
	s := startScheduled(t, configure)
	a, err := s.Client().Encrypt(background(t),
		&kms.EncryptRequest{KeyID: createKey(t, s.Client(), "live"), Plaintext: []byte("before")})
	check(t, err)
	return s, &rekeying{t, s.Cluster, a.CiphertextBlob}
}

// The new shares and every file recover no deleted key. Without the flag they recover all, which proves the search.
func TestDeletedKeysAreUnrecoverable(t *testing.T) {
	t.Parallel()
	for name, want := range map[string]int{"discard": 0, "plain": 10} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			backups := t.TempDir()
			s, r := startDeleting(t, func(_ int, c *config.Node) {
				c.Backup = config.Backup{Schedule: 24 * time.Hour, To: backups}
			})
			deleted, cluster := r.deleteKeys(s, backups)
			freed := t.TempDir() // A link keeps the blocks that the node frees when it rewrites its log.
			check(t, os.Link(filepath.Join(r.c.Nodes[0].DataDir(), "raft", "raft.db"), filepath.Join(freed, "log")))
			status := r.discardByThePage(want == 0)
			live, _ := r.materialsIn(filepath.Join(backups, "at-once.backup"))
			if want == 0 {
				r.awaitOutput(status, "discarded on every node")
				r.awaitDestruction("no copy in a log or snapshot", func(k ceremony.DeletedKey) bool {
					return k.Keyring == ceremony.KeyringGone && !slices.ContainsFunc(k.Left,
						func(l ceremony.LeftCopy) bool { return l.Copy != ceremony.CopyBackups })
				})
				if names := filesWith(t, dataDirs(r.c), deleted); names != nil {
					t.Errorf("deleted keys are in %q", names)
				}
			}
			s.Eventually(time.Minute, "a scheduled backup with the new shares", func(context.Context) error {
				if said, err := r.run("lockstep operator snapshot restore --drill "+backups, s.Shares); err != nil {
					return notYet("%s", said)
				}
				return nil
			})
			everywhere := append(dataDirs(r.c), backups)
			if got := recoverable(t, everywhere, cluster, s.Shares, deleted); got != want {
				t.Errorf("the new shares recover %d of %d deleted keys, want %d", got, len(deleted), want)
			}
			if got := recoverable(t, []string{backups}, cluster, s.Shares, live); got != 1 || len(live) != 1 {
				t.Errorf("the new shares recover %d of %d live keys", got, len(live))
			}
			r.decrypts()

			if want == 0 {
				if got := recoverable(t, []string{freed}, cluster, s.Shares, deleted); got != len(deleted) {
					t.Errorf("the discard's shares recover %d keys from free blocks, want all, as the page says", got)
				}
				r.discardByThePage(false)
				if got := recoverable(t, append(everywhere, freed), cluster, s.Shares, deleted); got != 0 {
					t.Errorf("the shares of the second rekey recover %d deleted keys, want none", got)
				}
			}
		})
	}
}

func TestNoCopyMeansNoFileHasTheKey(t *testing.T) {
	t.Parallel()
	s, r := startDeleting(t, func(_ int, c *config.Node) {
		c.Raft.TrailingLogs, c.Raft.SnapshotThreshold, c.Raft.SnapshotInterval = 40, 20, 50*time.Millisecond
	})
	deleted, _ := r.deleteKeys(s, t.TempDir())
	for range 100 {
		createKey(t, s.Client(), "")
	}
	r.awaitDestruction("no copy", func(k ceremony.DeletedKey) bool { return len(k.Left) == 0 })
	if names := filesWith(t, dataDirs(r.c), deleted); names != nil {
		t.Errorf("deleted keys are in %q", names)
	}
}

func TestDiscardNamesANodeWithoutSpace(t *testing.T) {
	t.Parallel()
	for name, bytes := range map[string]uint64{"for a rewrite": 100 << 20, "for the rekey": 1 << 20} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			var free [3]atomic.Uint64
			r := rekeyingOf(t, testcluster.Options{Nodes: 3, Hooks: func(i int, h *server.TestHooks) {
				free[i].Store(1 << 40)
				h.Log.Free = func(string) (uint64, error) { return free[i].Load(), nil }
			}})
			full := r.c.Followers()[1]
			space := &free[slices.Index(r.c.Nodes, full)]

			space.Store(bytes)
			status := r.discardByThePage(true)
			r.awaitOutput(status, "WAITING FOR "+full.Name+" (low on disk space")

			space.Store(1 << 40)
			r.c.Eventually(time.Minute, "the end of the discard", func(ctx context.Context) error {
				if h, err := full.Client().Health(ctx); err == nil && h.Sealed { // It has missed the new keyring.
					full.Unseal()
				}
				if s, err := r.c.Client().RekeyStatus(ctx); err != nil || !s.Discard.Done {
					return notYet("%+v, %v", s, err)
				}
				return nil
			})
		})
	}
}
