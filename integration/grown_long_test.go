//go:build long && linux

package integration

import (
	"context"
	"fmt"
	"net/netip"
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/lockstep-kms/lockstep/integration/testcluster"
	"github.com/lockstep-kms/lockstep/server/config"
)

// TestFirstNodeOfAGrownClusterIsReplaced must end with three voters, whether or not the operator has followed setup.
func TestFirstNodeOfAGrownClusterIsReplaced(t *testing.T) {
	t.Parallel()
	t.Run("setup was followed", func(t *testing.T) {
		t.Parallel()
		in, printed := growCluster(t)
		first := in.c.Nodes[0]
		first.Config.Peers = nil
		for _, m := range regexp.MustCompile(`- (\S+)=(\S+)`).FindAllStringSubmatch(printed, -1) {
			first.Config.Peers = append(first.Config.Peers, config.Peer{Name: m[1], Addr: m[2]})
		}
		if len(first.Config.Peers) != 3 {
			t.Fatalf("got %s, want three peers", printed)
		}
		first.Configure(first.Config)

		replaceFirstNode(in)
		checkThreeVoters(in)
	})

	t.Run("it was initialized by mistake", func(t *testing.T) {
		t.Parallel()
		in, _ := growCluster(t)
		replaceFirstNode(in)
		if said := in.must("operator init"); !strings.Contains(said, "already has a cluster with keys") {
			t.Errorf("got %s, want a warning", said)
		}

		in.awaitNextStep("separate clusters with different keys (node-0 versus node-1, node-2)")
		restartWithPeers(in)
		checkThreeVoters(in)
	})

	t.Run("doctor is followed", func(t *testing.T) {
		t.Parallel()
		in, _ := growCluster(t)
		first := in.c.Nodes[0]
		replaceFirstNode(in)

		in.awaitNextStep("add the other nodes to its peers setting, and move the contents of its data_dir aside")
		restartWithPeers(in)
		checkThreeVoters(in)

		// The removed node runs on at first.
		in.must("operator remove " + first.Name)
		update := "--addr " + in.c.Nodes[1].APIAddr + "," + in.c.Nodes[2].APIAddr + "'"
		in.awaitNextStep(update)
		first.Kill()
		in.awaitNextStep(update)
	})
}

// growCluster grows a cluster from one node to three. It also returns what setup prints for nodes at those addresses.
func growCluster(t *testing.T) (in *incident, printed string) {
	in = &incident{t: t, dir: t.TempDir(), ciphertexts: map[string][]byte{}}
	in.c = testcluster.Start(t, testcluster.Options{Processes: true, TLS: true, Stopped: true,
		Config: func(i int, c *config.Node) {
			if i == 0 {
				c.Peers = c.Peers[:1]
			}
		}})
	in.c.Nodes[0].Start()
	in.c.Init()
	in.c.Unseal()
	in.addKey()

	var args []string
	for _, n := range in.c.Nodes {
		peer := netip.MustParseAddrPort(n.PeerAddr())
		args = append(args, fmt.Sprintf("%s=%s:%d", n.Name, peer.Addr(), peer.Port()-100))
	}
	in.must("setup --out prod " + args[0])
	printed = in.must("setup --out prod " + strings.Join(args[1:], " "))

	for _, n := range in.c.Nodes[1:] {
		in.must("operator allow " + n.Name)
		n.Start()
		n.Unseal()
	}
	waitForVoters(t, in.c, in.c.Nodes...)
	return in, printed
}

func replaceFirstNode(in *incident) {
	first := in.c.Nodes[0]
	first.Kill()
	first.Wipe()
	in.awaitNextStep("start a replacement")
	first.Start()
}

// restartWithPeers follows doctor's advice for a node that has formed a cluster of its own.
func restartWithPeers(in *incident) {
	first := in.c.Nodes[0]
	check(in.t, first.Stop())
	first.Config.Peers = in.c.Nodes[1].Config.Peers
	first.Configure(first.Config)
	check(in.t, os.Rename(first.DataDir(), first.DataDir()+".aside"))
	first.Start()
}

func checkThreeVoters(in *incident) {
	in.follow(in.awaitNextStep("submit the threshold"), "operator unseal")
	waitForVoters(in.t, in.c, in.c.Nodes...)
	in.checkKeys()
	in.poll("doctor has no problem", func(ctx context.Context) error {
		if said, err := in.doctor(ctx); err != nil {
			return notYet("%v: %s", err, said)
		}
		return nil
	})
}
