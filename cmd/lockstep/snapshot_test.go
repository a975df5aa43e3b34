package main

import (
	"encoding/json"
	"io"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/api/sys"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
	"github.com/lockstep-kms/lockstep/server/backup/archive"
	"github.com/lockstep-kms/lockstep/server/backup/store"
	"github.com/lockstep-kms/lockstep/server/backup/store/s3test"
)

const testBackup = "../../server/backup/archive/testdata/format-1.backup"

// snapshotNode starts a fake node that serves a backup cut off after the given number of bytes, and the given responses
// to restore requests.
func snapshotNode(t *testing.T, bytes int, restored ...*ceremony.RestoreSnapshotAnswer) (*node, map[string]string) {
	t.Helper()
	whole, err := os.ReadFile(testBackup)
	if err != nil {
		t.Fatal(err)
	}
	n := &node{pages: map[*kms.Operation][]any{}, answers: map[*kms.Operation]any{kms.OpStageSnapshot: &kms.Empty{},
		kms.OpSaveSnapshot: &ceremony.SnapshotAnswer{Content: func(w io.Writer) error { _, err := w.Write(whole[:len(whole)-bytes]); return err }}}}
	for _, a := range restored {
		n.pages[kms.OpRestoreSnapshot] = append(n.pages[kms.OpRestoreSnapshot], a)
	}
	return n, serve(t, n)
}

func TestSnapshotSave(t *testing.T) {
	_, env := snapshotNode(t, 0)
	file := filepath.Join(t.TempDir(), "backup")
	if code, out, problem := lockstep(t, env, "", "operator", "snapshot", "save", file); code != 0 || !strings.Contains(out, "OPENS WITH  2 of 3 key shares") || !strings.Contains(out, "VERIFIED") {
		t.Fatalf("%d %s %s", code, out, problem)
	}
	if info, err := os.Stat(file); err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("%v, %v", info, err)
	}
	for _, verb := range []string{"inspect", "verify"} {
		code, out, _ := lockstep(t, nil, "", "operator", "snapshot", verb, file, "-o", "json")
		var s struct {
			Keys, Threshold int
			Verified        bool
		}
		if err := json.Unmarshal([]byte(out), &s); code != 0 || err != nil || s.Keys != 3 || s.Threshold != 2 || s.Verified != (verb == "verify") {
			t.Errorf("%s: %d %s", verb, code, out)
		}
	}
	if code, _, problem := lockstep(t, env, "", "operator", "snapshot", "save", file); code != 1 ||
		!strings.Contains(problem, "backups are never overwritten") {
		t.Errorf("%d %s", code, problem)
	}
}

// TestHalfABackup checks that no file, complete or partial, is left when the node goes away in the middle of a backup.
func TestHalfABackup(t *testing.T) {
	_, env := snapshotNode(t, 10)
	dir := t.TempDir()
	code, _, problem := lockstep(t, env, "", "operator", "snapshot", "save", filepath.Join(dir, "backup"))
	if left, err := os.ReadDir(dir); code != 1 || !strings.Contains(problem, "save again") || err != nil || len(left) != 0 {
		t.Errorf("%d %s, left: %v %v", code, problem, left, err)
	}
}

func TestInterruptedDownloadOfASavedStateCanBeRepeated(t *testing.T) {
	t.Parallel()
	const file = "/on/a/node/before-restore-20261201T000000Z-7-a.backup"
	whole, err := os.ReadFile(testBackup)
	if err != nil {
		t.Fatal(err)
	}
	interrupted := &ceremony.SnapshotAnswer{Content: func(w io.Writer) error {
		_, _ = w.Write(append(whole, make([]byte, 1<<16)...)) // The padding fills the server's buffers.
		return io.ErrClosedPipe
	}}

	for _, verb := range []string{"merge", "restore", "verify", "inspect"} {
		n, env := snapshotNode(t, 0, &ceremony.RestoreSnapshotAnswer{Restored: true})
		n.answers[kms.OpMergeSnapshot] = &ceremony.MergeSnapshotAnswer{Merged: true}
		n.pages[kms.OpSaveSnapshot] = []any{interrupted}
		holder := person{t, env, "one\ntwo\n"}

		holder.gets(1, "operator snapshot "+verb+" "+file, "try again when the node that saved it is reachable")
		holder.does("operator snapshot " + verb + " " + file + map[string]string{"restore": " --yes"}[verb])
	}
}

func TestSnapshotRestore(t *testing.T) {
	back := []ceremony.Revived{{What: "key", Name: testKey, How: "is enabled again"}}
	asks := func(n *node) (all []*ceremony.RestoreSnapshotRequest) {
		for _, c := range n.calls {
			if r, ok := c.Request.(*ceremony.RestoreSnapshotRequest); ok {
				all = append(all, r)
			}
		}
		return all
	}
	t.Run("a fresh cluster needs no --yes, even if a node is down", func(t *testing.T) {
		n, env := snapshotNode(t, 0, &ceremony.RestoreSnapshotAnswer{Restored: true, Keys: 3})
		n.forming = make([]sys.Health, 9)
		down := httptest.NewServer(nil)
		down.Close()
		env["LOCKSTEP_ADDR"] += "," + down.URL
		env["LOCKSTEP_INIT_TOKEN"] = "the-token"
		code, out, problem := lockstep(t, env, "one\ntwo\n", "operator", "snapshot", "restore", testBackup)
		r := asks(n)
		if code != 0 || !strings.Contains(out, "every node is sealed") || len(r) != 1 || r[0].Parts != 1 || r[0].InitToken != "the-token" || r[0].Revive ||
			!slices.Equal(r[0].KeyShares, []kms.SensitiveString{"one", "two"}) {
			t.Errorf("%d %s %s %+v", code, out, problem, r)
		}
	})
	t.Run("what came back since is refused, and nothing stays behind", func(t *testing.T) {
		n, env := snapshotNode(t, 0, &ceremony.RestoreSnapshotAnswer{Revived: back})
		code, _, problem := lockstep(t, env, "one", "operator", "snapshot", "restore", testBackup)
		if r := asks(n); code != 1 || !strings.Contains(problem, "key "+testKey+" is enabled again") ||
			len(r) != 1 || !r[0].Drill {
			t.Errorf("%d %s %+v", code, problem, r)
		}
	})
	t.Run("without --yes, a node that would restore at once gets only a drill", func(t *testing.T) {
		n, env := snapshotNode(t, 0, &ceremony.RestoreSnapshotAnswer{})
		code, _, problem := lockstep(t, env, "one", "operator", "snapshot", "restore", testBackup)
		if r := asks(n); code != 1 || !strings.Contains(problem, "--yes") || len(r) != 1 || !r[0].Drill {
			t.Errorf("got status %d, %q and the requests %+v, want a refusal after one drill", code, problem, r)
		}
	})
	t.Run("agreed", func(t *testing.T) {
		n, env := snapshotNode(t, 0, &ceremony.RestoreSnapshotAnswer{Restored: true, Revived: back})
		if code, _, problem := lockstep(t, env, "one", "operator", "snapshot", "restore", testBackup, "--yes"); code != 0 || !asks(n)[0].Revive {
			t.Errorf("%d %s", code, problem)
		}
	})
	t.Run("a drill", func(t *testing.T) {
		n, env := snapshotNode(t, 0, &ceremony.RestoreSnapshotAnswer{Keys: 3})
		code, out, _ := lockstep(t, env, "one", "operator", "snapshot", "restore", testBackup, "--drill")
		if code != 0 || !strings.Contains(out, "nothing was changed") || !asks(n)[0].Drill {
			t.Errorf("%d %s", code, out)
		}
	})
}

// TestNewestSnapshot passes a directory or a bucket instead of a file.
func TestNewestSnapshot(t *testing.T) {
	raw, err := os.ReadFile(testBackup)
	if err != nil {
		t.Fatal(err)
	}
	s, dir := s3test.Start(t), t.TempDir()
	at := store.Scheme + s3test.Bucket + "/prod"
	bucket, err := store.NewBucket(at, s.Getenv)
	if err != nil {
		t.Fatal(err)
	}
	env := map[string]string{}
	for _, v := range s.Env() {
		name, value, _ := strings.Cut(v, "=")
		env[name] = value
	}
	put := func(name archive.Name, content []byte) {
		t.Helper()
		for _, p := range []store.Store{store.Directory{Path: dir}, bucket} {
			if err := p.Put(t.Context(), name.String(), func(w io.Writer) error { _, err := w.Write(content); return err }, func(io.ReaderAt, int64) error { return nil }); err != nil {
				t.Fatal(err)
			}
		}
	}
	newest := archive.Name{Cluster: strings.Repeat("a", 32), Epoch: 2, Made: time.Unix(1e9+1, 0), Node: "a"}
	put(newest, raw)
	put(archive.Name{Cluster: newest.Cluster, Epoch: 1, Made: time.Unix(1e9, 0), Node: "a"}, []byte("before a restore"))
	for _, at := range []string{dir, at, at + "/", at + "/" + newest.String()} {
		if code, out, problem := lockstep(t, env, "", "operator", "snapshot", "verify", at); code != 0 || !strings.Contains(out, newest.String()) {
			t.Errorf("%s: %d %s %s", at, code, out, problem)
		}
	}
	put(archive.Name{Cluster: strings.Repeat("b", 32), Epoch: 1, Made: time.Unix(1e9, 0), Node: "a"}, raw)
	for _, at := range []string{dir, at} {
		if code, _, problem := lockstep(t, env, "", "operator", "snapshot", "verify", at); code != 1 || !strings.Contains(problem, "several clusters") {
			t.Errorf("%s: %d %s", at, code, problem)
		}
	}
	if code, _, problem := lockstep(t, env, "", "operator", "snapshot", "verify", t.TempDir()); code != 1 ||
		!strings.Contains(problem, "no scheduled backup") {
		t.Errorf("%d %s", code, problem)
	}
}
