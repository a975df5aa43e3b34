//go:build long

package integration

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/integration/testcluster"
	"github.com/lockstep-kms/lockstep/kms"
)

// TestRenewalBesideRelease1 renews keys while a member runs release 1, which would refuse them. The nodes keep their
// old certificates and name the member that they wait for, until it is upgraded. That member has a new key by then, so
// it must also be allowed.
func TestRenewalBesideRelease1(t *testing.T) {
	t.Parallel()
	c := testcluster.Start(t, testcluster.Options{Processes: true, Stopped: true})
	old := c.Nodes[2]
	old.Binary = testcluster.Release(t, testcluster.Release1)
	for _, n := range c.Nodes {
		n.Start()
	}
	c.Init()
	c.Unseal()
	issuePeers(t, c.CA, c.Nodes...)
	for _, n := range c.Nodes[:2] {
		before, err := presentedKey(n)
		if err != nil {
			t.Fatal(err)
		}
		n.Renew()
		c.Eventually(30*time.Second, "the old certificate stays, and the log says why", func(ctx context.Context) error {
			h, err := n.Client().Health(ctx)
			if err != nil || !strings.Contains(h.Warning, "stays in use") {
				return notYet("%+v, %v", h, err)
			}
			if log, err := os.ReadFile(filepath.Join(n.Dir, "server.log")); err != nil || !strings.Contains(string(log), old.Name+" runs release 1") {
				return notYet("the log does not name %s: %v", old.Name, err)
			}
			return nil
		})
		if now, err := presentedKey(n); err != nil || now != before {
			t.Errorf("%s shows another key, %v", n.Name, err)
		}
	}
	if err := old.Stop(); err != nil {
		t.Fatal(err)
	}
	old.Binary = testcluster.Binary(t)
	old.Start()
	// The node starts with a key that the others do not know.
	c.Eventually(30*time.Second, "the refusal in its log", func(context.Context) error {
		if log, err := os.ReadFile(filepath.Join(old.Dir, "server.log")); err != nil || !strings.Contains(string(log), "lockstep operator allow "+old.Name) {
			return notYet("no refusal yet: %v", err)
		}
		return nil
	})
	if err := c.Nodes[0].Client().AllowMember(t.Context(), &kms.AllowMemberRequest{Name: old.Name}); err != nil {
		t.Fatal(err)
	}
	old.Unseal()
	renewPeers(t, c, c.CA, c.Nodes...)
	oneCluster(t, c)
}
