//go:build long

package integration

import (
	"bytes"
	"context"
	"encoding/binary"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/lockstep-kms/lockstep/auth/oidc/oidctest"
	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/fsm/level"
	"github.com/lockstep-kms/lockstep/integration/testcluster"
	"github.com/lockstep-kms/lockstep/seal"
	"github.com/lockstep-kms/lockstep/server"
	"github.com/lockstep-kms/lockstep/server/backup/archive"
)

// TestRelease3SavesThisRelease checks that release 3's command saves a backup at the newest level, and that this
// release could restore it.
func TestRelease3SavesThisRelease(t *testing.T) {
	t.Parallel()
	proxy := startKeyStoreProxy(t)
	c := testcluster.Start(t, testcluster.Options{Nodes: 1, TLS: true, Config: func(i int, cfg *server.Config) {
		configureForWorld(i, cfg)
		configureForRelease(t, level.Newest, proxy, cfg)
	}})
	c.Eventually(30*time.Second, "the newest level is taken", func(ctx context.Context) error {
		if s, err := c.Client().GetLevel(ctx); err != nil || s.Taken != level.Newest {
			return notYet("%+v, %v", s, err)
		}
		return nil
	})
	newWorld(t, c, oidctest.New(t)).addLevels(level.Newest, proxy)
	file := filepath.Join(t.TempDir(), "backup")
	if said, err := snapshotOfRelease3(t, c, "save", file); err != nil {
		t.Fatalf("level %d needs the wrapper of server/backup/archive/DESIGN.md: %v: %s", level.Newest, err, said)
	}
	operator{t: t, c: c}.must(nil, "operator", "snapshot", "restore", file, "--drill")
}

// TestRelease3SavesAWrappedBackup tries the design in server/backup/archive/DESIGN.md on release 3's command and node,
// with a backup whose level and kinds neither knows.
func TestRelease3SavesAWrappedBackup(t *testing.T) {
	t.Parallel()
	c := testcluster.Start(t, testcluster.Options{Nodes: 1, Processes: true,
		Binary: testcluster.Release(t, testcluster.Release3)})
	later, err := os.ReadFile("../server/backup/archive/testdata/level-1000.backup")
	check(t, err)
	file := filepath.Join(t.TempDir(), "backup")
	save := func(backup []byte) (string, error) {
		node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			_, _ = w.Write(backup) // The command reports a response that is cut short.
		}))
		defer node.Close()
		return snapshotOfRelease3(t, c, "save", file, "--addr", node.URL, "--output", "json")
	}
	if said, err := save(later); err == nil || !strings.Contains(said, "damaged") {
		t.Fatalf("without the wrapper: %v: %s", err, said)
	}

	// The wrapper takes the node's seal configuration, so that only the MAC can stand in the way of a restore.
	var own bytes.Buffer
	check(t, c.Client().SaveSnapshot(background(t), &own))
	config, err := openBackup(t, own.Bytes()).SealRecord()
	check(t, err)
	if said, err := save(wrapBackup(t, later, config)); err != nil || !strings.Contains(said, `"keys": 3`) {
		t.Fatalf("with the wrapper: %v: %s", err, said)
	}
	if said, err := snapshotOfRelease3(t, c, "restore", file, "--yes"); !strings.Contains(said, "not made by a node") {
		t.Errorf("restoring the wrapper on release 3: %v: %s", err, said)
	}
	saved, err := os.ReadFile(file)
	check(t, err)
	if !bytes.Equal(unwrapBackup(t, saved), later) {
		t.Error("the saved file does not hold the backup")
	}
}

// snapshotOfRelease3 runs one of release 3's snapshot commands, with the key shares on its standard input.
func snapshotOfRelease3(t *testing.T, c *testcluster.Cluster, args ...string) (string, error) {
	t.Helper()
	program := testcluster.Release(t, testcluster.Release3)
	cmd := exec.CommandContext(t.Context(), program, append([]string{"operator", "snapshot"}, args...)...)
	cmd.Env = append(environment(c), "LOCKSTEP_CACERT="+c.CACert())
	cmd.Stdin = strings.NewReader(strings.Join(c.Shares, "\n"))
	said, err := cmd.CombinedOutput()
	return string(said), err
}

func openBackup(t *testing.T, backup []byte) *archive.File {
	t.Helper()
	f, err := archive.Open(bytes.NewReader(backup), int64(len(backup)))
	check(t, err)
	return f
}

// wrapBackup returns the wrapper of a small backup, with the given seal configuration.
func wrapBackup(t *testing.T, backup, config []byte) []byte {
	t.Helper()
	m := openBackup(t, backup).Manifest
	writes := []fsm.Write{{Kind: fsm.KindSealConfig, ID: seal.RecordID, Revision: 1, Body: config}}
	add := func(kind fsm.Kind, number int, body []byte) {
		id := fsm.ID(binary.BigEndian.AppendUint32(nil, uint32(number)))
		writes = append(writes, fsm.Write{Kind: kind, ID: id, Revision: 1, Term: 1, Body: body})
	}
	for i := range int(m.Keys) {
		add(fsm.KindKey, i, []byte{0})
	}
	for i, part := range slices.Collect(slices.Chunk(backup, fsm.MaxBody)) {
		add(fsm.KindMaterial, i, part)
	}
	command, err := fsm.EncodeBatch(m.LogTime,
		[]fsm.Txn{{ID: fsm.TxnID{1}, Event: "wrap", Based: m.LogTime, Writes: writes}})
	check(t, err)
	state := fsm.New(fsm.Options{})
	state.Apply(&raft.Log{Index: m.Index, Data: command})
	var wrapper bytes.Buffer
	unsigned := func(seal.Config, []byte) ([32]byte, error) { return [32]byte{}, nil }
	_, err = archive.Write(&wrapper, state.View(), time.UnixMilli(m.Made), m.Node, m.Version+" (wrapped)", unsigned)
	check(t, err)
	return wrapper.Bytes()
}

func unwrapBackup(t *testing.T, wrapper []byte) (backup []byte) {
	t.Helper()
	f := openBackup(t, wrapper)
	check(t, f.Manifest.Scan(f.Snapshot(), func(ref fsm.Ref, r fsm.Record) error {
		if ref.Kind == fsm.KindMaterial {
			backup = append(backup, r.Body...)
		}
		return nil
	}))
	return backup
}
