//go:build long

package integration

import (
	"context"
	"path/filepath"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/auth/oidc/oidctest"
	"github.com/lockstep-kms/lockstep/fsm/level"
	"github.com/lockstep-kms/lockstep/integration/testcluster"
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
	w := newWorld(t, c, oidctest.New(t))
	w.addLevels(level.Newest, proxy)
	return w
}

// TestNewestWorldIsRestored restores the data of every level into an empty node, including suspensions and claim tags.
func TestNewestWorldIsRestored(t *testing.T) {
	t.Parallel()
	w := startNewestWorld(t)
	o, n, file := operator{t: t, c: w.c}, w.c.Nodes[0], filepath.Join(t.TempDir(), "backup")
	o.must(nil, "operator", "snapshot", "save", file)
	check(t, n.Stop())
	n.Wipe()
	n.Start()
	w.c.Eventually(30*time.Second, "the restore", func(context.Context) error {
		if problem, err := o.run(nil, "operator", "snapshot", "restore", file, "--yes"); err != nil {
			return notYet("%s", problem)
		}
		return nil
	})
	w.c.Unseal()
	w.withoutSessions().askAgain(t, w.c, n)
}
