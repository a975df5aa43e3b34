package integration

import (
	"context"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/integration/testcluster"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
	"github.com/lockstep-kms/lockstep/seal/provider"
	"github.com/lockstep-kms/lockstep/server/config"
)

// allowCommand matches the command that a refused node logs for an operator to admit it.
var allowCommand = regexp.MustCompile(`lockstep operator allow ([a-z0-9.-]+) --key (SHA256:[0-9a-f]{64})`)

// TestRemovedNodeStaysOut removes a node and wipes it. Neither its name nor its certificate's key lets it rejoin, until
// an operator runs the command from its log.
func TestRemovedNodeStaysOut(t *testing.T) {
	t.Parallel()
	c := testcluster.Start(t, testcluster.Options{Config: longRaftTimeouts})
	ctx := background(t)
	n := c.Followers()[0]
	if err := c.Leader().Client().RemoveMember(ctx, &kms.RemoveMemberRequest{Name: n.Name}); err != nil {
		t.Fatal(err)
	}
	if err := c.Leader().Client().AllowMember(ctx, &kms.AllowMemberRequest{Name: n.Name}); err != nil {
		t.Fatal(err)
	}
	n.Stop()
	n.Wipe()
	n.Start()
	var command []string
	c.Eventually(20*time.Second, "the refusal in its log", func(context.Context) error {
		raw, err := os.ReadFile(filepath.Join(n.Dir, "server.log"))
		if err != nil {
			return err
		}
		if command = allowCommand.FindStringSubmatch(string(raw)); command == nil {
			return notYet("no refusal yet")
		}
		return nil
	})
	if m, err := c.Leader().Client().Members(ctx); err != nil || len(m.Members) != 2 || command[1] != n.Name {
		t.Fatalf("after %q: %+v, %v", command, m, err)
	}
	if err := c.Leader().Client().AllowMember(ctx, &kms.AllowMemberRequest{Name: n.Name, Key: command[2]}); err != nil {
		t.Fatal(err)
	}
	n.Unseal()
	n.WaitServing()
	oneCluster(t, c)
}

// TestRemovedNodeSealsItself removes a running node. With wait=all, the call returns once that node has stopped
// serving. A node that was cut off seals itself when it learns of its removal.
func TestRemovedNodeSealsItself(t *testing.T) {
	t.Parallel()
	for name, away := range map[string]bool{"in contact": false, "cut off": true} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			file := filepath.Join(t.TempDir(), "unseal.key")
			check(t, provider.WriteFile(file))
			c := testcluster.Start(t, testcluster.Options{Config: func(i int, cfg *config.Node) {
				longRaftTimeouts(i, cfg)
				cfg.AutoUnseal = "file:" + file
			}})
			ctx := background(t)
			_, err := c.Client().AddAutoUnseal(ctx, &ceremony.AddAutoUnsealRequest{KeyShares: secrets(c.Shares[:3])})
			check(t, err)
			key := createKey(t, c.Client(), "kept")
			n, leader := c.Followers()[0], c.Leader()
			// Make sure that the node has the key.
			if err := roundTrip(ctx, key, n.Client(), leader.Client()); err != nil {
				t.Fatal(err)
			}
			var meta client.Meta
			wait := client.WaitAll(time.Minute)
			if away {
				c.Net.Isolate(n)
				wait = client.WaitAll(time.Second)
			}
			if err := leader.Client().RemoveMember(ctx, &kms.RemoveMemberRequest{Name: n.Name}, wait, client.WithMeta(&meta)); err != nil {
				t.Fatal(err)
			}
			if awaited := len(meta.Awaiting) > 0; awaited != away {
				t.Errorf("awaiting %v", meta.Awaiting)
			}
			_, err = n.Client().Encrypt(ctx, &kms.EncryptRequest{KeyID: key, Plaintext: []byte("x")})
			if answered := err == nil; answered != away {
				t.Errorf("the removed node answers: %v", err)
			}
			c.Net.Heal()
			c.Eventually(30*time.Second, "the removed node is sealed and does not think of unsealing itself", func(ctx context.Context) error {
				h, err := n.Client().Health(ctx)
				if err == nil && (!h.Sealed || h.AutoUnseal != ceremony.AutoUnsealWaiting) {
					return notYet("%+v", h)
				}
				return err
			})
			if trail, err := os.ReadFile(filepath.Join(n.Dir, "audit.jsonl")); err != nil || strings.Contains(string(trail), "autoUnsealKey") {
				t.Errorf("the removed node has unsealed itself, %v", err)
			}
			if err := roundTrip(ctx, key, leader.Client(), c.Leader().Client()); err != nil {
				t.Error(err)
			}
		})
	}
}
