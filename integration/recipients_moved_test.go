package integration

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/integration/testcluster"
	"github.com/lockstep-kms/lockstep/internal/testutil/freeport"
)

func TestUnsealRecipientsShowAMovedNode(t *testing.T) {
	t.Parallel()
	c := testcluster.Start(t, testcluster.Options{})
	moved := c.Nodes[2]
	check(t, moved.Stop())
	cfg := moved.Config
	elsewhere := freeport.Addr(t)
	cfg.PeerListen, cfg.PeerAddr = elsewhere, elsewhere
	moved.Configure(cfg)
	moved.Start()
	c.Eventually(20*time.Second, "the new address is listed", func(ctx context.Context) error {
		a, err := c.NewClient("", "", c.Nodes[0]).UnsealRecipients(ctx)
		if err == nil && (a.Node != c.Nodes[0].Name || len(a.Recipients) != 2 ||
			!slices.Equal(a.Recipients[0].Addrs, []string{c.Nodes[1].PeerAddr()}) ||
			!slices.Contains(a.Recipients[1].Addrs, elsewhere)) {
			err = fmt.Errorf("%+v", a)
		}
		return err
	})
}
