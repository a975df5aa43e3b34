package integration

import (
	"context"
	"log/slog"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/integration/testcluster"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/server"
	"github.com/lockstep-kms/lockstep/server/config"
	"github.com/lockstep-kms/lockstep/storage"
)

// stallingHandler is a log handler that blocks on one message until a context ends.
type stallingHandler struct {
	message string
	until   context.Context
}

func (s stallingHandler) Enabled(context.Context, slog.Level) bool { return true }
func (s stallingHandler) WithAttrs([]slog.Attr) slog.Handler       { return s }
func (s stallingHandler) WithGroup(string) slog.Handler            { return s }

func (s stallingHandler) Handle(_ context.Context, line slog.Record) error {
	if line.Message == s.message {
		<-s.until.Done()
	}
	return nil
}

// Decrypting a million keys takes a while. The nodes do it concurrently and report that they are doing so.
func TestNodesOpenTogether(t *testing.T) {
	t.Parallel()
	decrypting, finish := context.WithCancel(t.Context())
	defer finish()
	c := testcluster.Start(t, testcluster.Options{Sealed: true, Hooks: func(_ int, s *server.TestHooks) {
		s.Logger = slog.New(stallingHandler{"decrypting the records", decrypting})
	}})
	given := make(chan struct{})
	go func() {
		defer close(given)
		for i, tick := 0, time.Tick(50*time.Millisecond); decrypting.Err() == nil; i++ {
			// A refused share is submitted again in a later round.
			_, _ = c.Nodes[0].Client().Unseal(t.Context(), client.UnsealRequest{Share: kms.SensitiveString(c.Shares[i%3]), Cluster: true})
			<-tick
		}
	}()
	for _, n := range c.Nodes {
		c.Eventually(time.Minute, n.Name+" to decrypt its records", func(ctx context.Context) error {
			s, err := n.Client().SealStatus(ctx)
			if err == nil && !s.Opening {
				err = notYet("%+v", s)
			}
			return err
		})
	}
	finish()
	<-given
	for _, n := range c.Nodes {
		n.WaitServing()
	}
}

// A node that has the seal configuration but not the end of the log accepts no share yet, because a rekey or a restore
// may follow.
func TestNodeCatchesUpBeforeItUnseals(t *testing.T) {
	t.Parallel()
	behind, catchUp := context.WithCancel(t.Context())
	defer catchUp()
	var stalled atomic.Bool
	c := testcluster.Start(t, testcluster.Options{
		Config: func(_ int, c *config.Node) {
			c.Raft.SnapshotThreshold, c.Raft.SnapshotInterval = 1, 50*time.Millisecond
		},
		Hooks: func(i int, s *server.TestHooks) {
			s.Log.Ticks = make(chan time.Time) // The disk should count as slow, not as hung.
			s.Log.Wrap = func(inner storage.Store) storage.Store {
				return ambushedStore{inner, func([]*raft.Log) {
					if i == 2 && stalled.Load() {
						<-behind.Done()
					}
				}}
			}
		}})
	late := c.Nodes[2]
	check(t, late.Stop())
	c.Eventually(time.Minute, "a change without the node", func(ctx context.Context) error {
		_, err := c.Client().CreateKey(ctx, &kms.CreateKeyRequest{})
		return err
	})
	stalled.Store(true)
	late.Start()
	c.Eventually(30*time.Second, "the share to be put off", func(ctx context.Context) error {
		_, err := late.Client().Unseal(background(t), client.UnsealRequest{Share: kms.SensitiveString(c.Shares[4])})
		if err == nil || !strings.Contains(err.Error(), "still catching up") {
			return notYet("%v", err)
		}
		return nil
	})
	catchUp()
	late.Unseal()
	late.WaitServing()
}
