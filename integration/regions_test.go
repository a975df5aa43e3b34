package integration

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/integration/testcluster"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/server/config"
)

// TestRegionLeftOut removes a region that holds a key from the configuration. The node must report this as soon as it
// can read the keys.
func TestRegionLeftOut(t *testing.T) {
	t.Parallel()
	c := testcluster.Start(t, testcluster.Options{Nodes: 1, Config: func(_ int, c *config.Node) {
		c.Regions = []string{"us-east-1", "eu-west-1"}
	}})
	n := c.Nodes[0]
	there := n.ClientWith(client.Config{AccessKeyID: c.AccessKeyID, SecretAccessKey: c.SecretAccessKey, Region: "eu-west-1"})
	if _, err := there.CreateKey(background(t), &kms.CreateKeyRequest{}); err != nil {
		t.Fatal(err)
	}
	if h, err := n.Client().Health(background(t)); err != nil || h.Warning != "" {
		t.Errorf("%+v, %v", h, err)
	}
	if err := n.Stop(); err != nil {
		t.Fatal(err)
	}
	n.Config.Regions = n.Config.Regions[:1]
	n.Start()
	n.Unseal()
	c.Eventually(20*time.Second, "a warning", func(ctx context.Context) error {
		h, err := n.Client().Health(ctx)
		if err == nil && !strings.Contains(h.Warning, "some keys cannot be reached") {
			err = fmt.Errorf("%q", h.Warning)
		}
		return err
	})
}
