//go:build long

package integration

import (
	"bytes"
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/auth/oidc/oidctest"
	"github.com/lockstep-kms/lockstep/fsm/level"
	"github.com/lockstep-kms/lockstep/integration/testcluster"
	"github.com/lockstep-kms/lockstep/internal/testutil/released"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/seal"
	"github.com/lockstep-kms/lockstep/server/backup/archive"
	"github.com/lockstep-kms/lockstep/server/config"
)

// startNewestWorld starts a node of this release that holds the data of every level.
func startNewestWorld(t *testing.T) *world {
	t.Helper()
	proxy := startKeyStoreProxy(t)
	c := testcluster.Start(t, testcluster.Options{Nodes: 1, TLS: true, Config: func(i int, cfg *config.Node) {
		configureForWorld(i, cfg)
		configureForRelease(t, level.Newest, proxy, cfg)
	}})
	c.Eventually(30*time.Second, "the newest level is taken", func(ctx context.Context) error {
		if s, err := c.Client().GetLevel(ctx); err != nil || s.Taken != level.Newest {
			return notYet("%+v, %v", s, err)
		}
		return nil
	})
	w := newWorld(t, c, oidctest.New(t))
	w.addLevels(level.Newest, proxy)
	return w
}

// TestRelease4SavesThisRelease checks that release 4's command saves a backup that this release can restore.
func TestRelease4SavesThisRelease(t *testing.T) { savesThisRelease(t, 4) }

func TestRelease5SavesThisRelease(t *testing.T) { savesThisRelease(t, 5) }

func TestLaterReleasesSaveThisRelease(t *testing.T) {
	t.Parallel()
	for release := 6; release <= released.Last; release++ {
		t.Run(fmt.Sprint("release", release), func(t *testing.T) { savesThisRelease(t, release) })
	}
}

func savesThisRelease(t *testing.T, release int) {
	t.Parallel()
	c := startNewestWorld(t).c
	file := filepath.Join(t.TempDir(), "backup")
	for _, verb := range []string{"save", "verify", "inspect"} {
		if said, err := snapshotOfRelease(t, release, c, verb, file); err != nil {
			t.Fatalf("%s: %v: %s", verb, err, said)
		}
	}
	operator{t: t, c: c}.must(nil, "operator", "snapshot", "restore", file, "--drill")
}

// TestRelease3SavesThisRelease checks that the commands of releases 3 and 2 save a backup at the newest level, and that
// this release can use their files.
func TestRelease3SavesThisRelease(t *testing.T) {
	t.Parallel()
	c := startNewestWorld(t).c
	o := operator{t: t, c: c}
	var file string
	for _, release := range []int{2, 3} {
		file = filepath.Join(t.TempDir(), "backup")
		for _, verb := range []string{"save", "verify", "inspect"} {
			if said, err := snapshotOfRelease(t, release, c, verb, file); err != nil {
				t.Fatalf("release %d: %s: %v: %s", release, verb, err, said)
			}
		}
		said, err := snapshotOfRelease(t, release, c, "restore", file, "--yes")
		if err == nil || !strings.Contains(said, "install the cluster's release") {
			t.Errorf("release %d restores the wrapper: %v: %s", release, err, said)
		}
		for _, verb := range []string{"verify", "inspect"} {
			var summary struct{ Level uint32 }
			o.must(&summary, "operator", "snapshot", verb, file)
			if summary.Level != level.Newest {
				t.Errorf("%s shows level %d for the file of release %d", verb, summary.Level, release)
			}
		}
		o.must(nil, "operator", "snapshot", "restore", file, "--drill")
	}

	key := createKey(t, c.Client(), "only in the later backup")
	later := filepath.Join(t.TempDir(), "later")
	if said, err := snapshotOfRelease(t, 3, c, "save", later); err != nil {
		t.Fatalf("%v: %s", err, said)
	}
	o.must(nil, "operator", "snapshot", "restore", file, "--yes")
	c.Unseal()
	said, err := snapshotOfRelease(t, 3, c, "merge", later, "--yes")
	if err == nil || !strings.Contains(said, "install the cluster's release") {
		t.Errorf("release 3 merges the wrapper: %v: %s", err, said)
	}
	_, err = c.Client().EnableKey(background(t), &kms.KeyRequest{KeyID: key})
	mustCode(t, err, kms.CodeNotFound)
	o.must(nil, "operator", "snapshot", "merge", later, "--yes")
	_, err = c.Client().EnableKey(background(t), &kms.KeyRequest{KeyID: key})
	check(t, err)
}

// TestRelease3SavesAWrappedBackup checks that a node of release 3 does not take a wrapper for a state. The wrapper is
// around the node's own backup, so that only the MAC stands in the way.
func TestRelease3SavesAWrappedBackup(t *testing.T) {
	t.Parallel()
	c := testcluster.Start(t, testcluster.Options{Nodes: 1, Processes: true,
		Binary: testcluster.Release(t, testcluster.Release3)})
	createKey(t, c.Client(), "counted")
	var own bytes.Buffer
	check(t, c.Client().SaveSnapshot(background(t), &own))
	f, err := archive.Open(bytes.NewReader(own.Bytes()), int64(own.Len()))
	check(t, err)
	state, _, err := archive.Load(f.Snapshot(), f.Proof)
	check(t, err)
	sign := func(seal.Config, []byte) ([32]byte, error) { return [32]byte{1}, nil }
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		_ = archive.WriteWrapped(w, state.View(), time.Now(), "a", "1.4.0", sign) // The command reports a failure.
	}))
	defer node.Close()
	file := filepath.Join(t.TempDir(), "backup")
	said, err := snapshotOfRelease(t, 3, c, "save", file, "--addr", node.URL, "--output", "json")
	if err != nil || !strings.Contains(said, `"keys": 1`) {
		t.Fatalf("saving: %v: %s", err, said)
	}
	said, err = snapshotOfRelease(t, 3, c, "restore", file, "--yes")
	if !strings.Contains(said, "not made by a node") {
		t.Errorf("restoring the wrapper on release 3: %v: %s", err, said)
	}
}

// snapshotOfRelease runs a snapshot command of an earlier release, with the key shares on its standard input.
func snapshotOfRelease(t *testing.T, release int, c *testcluster.Cluster, args ...string) (string, error) {
	t.Helper()
	program := testcluster.Release(t, testcluster.Commits[release])
	cmd := exec.CommandContext(t.Context(), program, append([]string{"operator", "snapshot"}, args...)...)
	cmd.Env = append(environment(c), "LOCKSTEP_CACERT="+c.CACert())
	cmd.Stdin = strings.NewReader(strings.Join(c.Shares, "\n"))
	said, err := cmd.CombinedOutput()
	return string(said), err
}
