//go:build long

package integration

import (
	"context"
	"os"
	"strings"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/lockstep-kms/lockstep/integration/testcluster"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/server/offline"
)

// TestLogIsCutByBytes gives a node a few large entries. The node takes snapshots and truncates its log, and then
// starts from those files.
func TestLogIsCutByBytes(t *testing.T) {
	t.Parallel()
	c := testcluster.Start(t, testcluster.Options{Processes: true})
	first := createKey(t, c.Client(), "first")
	n := c.Followers()[0]
	usual, small := n.Config, n.Config
	small.Raft.SnapshotBytes, small.Raft.TrailingBytes = 1<<20, 4<<20
	n.Configure(small)
	reseed(t, c, n, first)

	var writers errgroup.Group
	writers.SetLimit(16)
	root := c.Client()
	for range 1000 {
		writers.Go(func() error {
			_, err := root.CreateKey(background(t), &kms.CreateKeyRequest{Description: strings.Repeat("x", 8000)})
			return err
		})
	}
	check(t, writers.Wait())
	last := createKey(t, n.Client(), "last")
	c.Eventually(time.Minute, "two snapshots, of more than is kept of the log", func(context.Context) error {
		files := snapshots(t, n)
		if len(files) < 2 {
			return notYet("%v", files)
		}
		if info, err := os.Stat(files[len(files)-1]); err != nil || info.Size() < 6<<20 {
			return notYet("%v, %v", files, err)
		}
		return nil
	})
	n.Stop()
	if r, err := offline.Fsck(n.DataDir()); err != nil || len(r.Problems) > 0 || r.First == 1 {
		t.Fatalf("the log is not cut, or not sound: %+v, %v", r, err)
	}

	n.Configure(usual)
	n.Start()
	n.Unseal()
	n.WaitServing()
	for _, key := range []string{first, last, createKey(t, n.Client(), "after")} {
		check(t, roundTrip(background(t), key, n.Client(), c.Leader().Client()))
	}
}
