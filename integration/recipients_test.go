package integration

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/integration/testcluster"
	"github.com/lockstep-kms/lockstep/internal/testutil/freeport"
	"github.com/lockstep-kms/lockstep/server/config"
)

// unsealWith runs 'operator unseal' at one node, as holders without credentials do.
func unsealWith(t *testing.T, at *testcluster.Node, shares []string, flags ...string) (string, error) {
	cmd := exec.CommandContext(t.Context(), testcluster.Binary(t),
		append([]string{"operator", "unseal", "--addr", at.APIAddr}, flags...)...)
	cmd.Stdin = strings.NewReader(strings.Join(shares, "\n"))
	out, err := cmd.CombinedOutput()
	return strings.Join(strings.Fields(string(out)), " "), err
}

func awaitSeenAddress(c *testcluster.Cluster, by *testcluster.Node, addr string) {
	c.Eventually(20*time.Second, by.Name+" has stored "+addr, func(context.Context) error {
		stored, err := os.ReadFile(filepath.Join(by.DataDir(), "addresses.json"))
		if !strings.Contains(string(stored), `"`+addr+`"`) {
			return notYet("%s, %v", stored, err)
		}
		return nil
	})
}

// The node that moves has all that a copy of its disk would have.
func TestSharesGoOnlyToKnownAddresses(t *testing.T) {
	t.Parallel()
	c := testcluster.Start(t, testcluster.Options{})
	relay, moved := c.Nodes[0], c.Nodes[2]
	check(t, moved.Stop())
	cfg := moved.Config
	elsewhere := freeport.Addr(t)
	cfg.PeerListen, cfg.PeerAddr = elsewhere, elsewhere
	moved.Configure(cfg)
	moved.Start()

	c.Eventually(30*time.Second, "the command refuses", func(context.Context) error {
		said, err := unsealWith(t, relay, c.Shares[:1], "--cluster")
		if err == nil || !strings.Contains(said, moved.Name+" at "+elsewhere) ||
			!strings.Contains(said, "'lockstep operator unseal --addr "+moved.APIAddr+"'") {
			return notYet("%v: %s", err, said)
		}
		return nil
	})
	if said, err := unsealWith(t, relay, c.Shares[:3], "--cluster"); err == nil {
		t.Errorf("got success with all shares: %s", said)
	}
	if s, err := moved.Client().SealStatus(background(t)); err != nil || !s.Sealed || s.Progress != 0 {
		t.Fatalf("got %+v, %v, want a node without any share", s, err)
	}

	if said, err := unsealWith(t, moved, c.Shares[:3]); err != nil {
		t.Fatalf("%v: %s", err, said)
	}
	awaitSeenAddress(c, relay, elsewhere)
	for _, n := range []*testcluster.Node{relay, moved} {
		check(t, n.Stop())
		n.Start()
	}
	if said, err := unsealWith(t, relay, c.Shares[:3], "--cluster"); err != nil {
		t.Errorf("after the node was seen unsealed: %v: %s", err, said)
	}
	moved.WaitServing()
}

func TestPowerCutAfterGrowingWithAFounderDead(t *testing.T) {
	t.Parallel()
	c := testcluster.Start(t, testcluster.Options{Nodes: 5, Stopped: true, Config: func(i int, cfg *config.Node) {
		if all := cfg.Peers; i < 3 {
			cfg.Peers = all[:3]
		} else if i == 3 { // The last node lists all five, as the new pods of a larger Helm release do.
			cfg.Peers = []config.Peer{all[0], all[i]}
		}
	}})
	for _, n := range c.Nodes[:3] {
		n.Start()
	}
	c.Init()
	c.Unseal()
	for _, n := range c.Nodes[3:] {
		says(t, c, true, "operator allow "+n.Name)
		n.Start()
		n.Unseal()
	}
	waitForVoters(t, c, c.Nodes...)
	for _, n := range c.Nodes[1:] {
		for _, other := range c.Nodes[1:] {
			if other != n {
				awaitSeenAddress(c, n, other.PeerAddr())
			}
		}
	}

	for _, relay := range []*testcluster.Node{c.Nodes[1], c.Nodes[4]} {
		c.Stop()
		for _, n := range c.Nodes[1:] {
			n.Start()
		}
		if said, err := unsealWith(t, relay, c.Shares[:3], "--cluster"); err != nil {
			t.Fatalf("at %s: %v: %s", relay.Name, err, said)
		}
		for _, n := range c.Nodes[1:] {
			n.WaitServing()
		}
	}
}

func TestFailoverUnsealsASiteThatJoinedLater(t *testing.T) {
	t.Parallel()
	c := testcluster.Start(t, testcluster.Options{Stopped: true, Config: func(i int, cfg *config.Node) {
		cfg.Site = "a"
		if all := cfg.Peers; i == 0 {
			cfg.Peers = all[:1]
		} else {
			cfg.Site, cfg.Replica, cfg.Peers = "b", true, []config.Peer{all[0], all[i]}
		}
	}})
	old, b := c.Nodes[0], c.Nodes[1:]
	old.Start()
	c.Init()
	c.Unseal()
	for _, n := range b {
		says(t, c, true, "operator allow "+n.Name)
		n.Start()
		n.Unseal()
		n.WaitServing()
	}
	awaitSeenAddress(c, b[0], b[1].PeerAddr())
	awaitSeenAddress(c, b[1], b[0].PeerAddr())

	c.Stop()
	for _, n := range b {
		n.Start()
	}
	r := &rekeying{t: t, c: c}
	c.Eventually(time.Minute, "the failover succeeds", func(context.Context) error {
		said, err := r.run("lockstep operator site failover b --yes --unseal --addr "+b[0].APIAddr, c.Shares)
		if err != nil {
			return notYet("%v: %s", err, said)
		}
		return nil
	})
	for _, n := range b {
		n.WaitServing()
	}
}
