//go:build long

package integration

import (
	"strings"
	"testing"

	"github.com/lockstep-kms/lockstep/integration/testcluster"
	"github.com/lockstep-kms/lockstep/server/config"
)

// TestGrowAndShrink grows a cluster from one node to three and then five, shrinks it to three, replaces a node and
// shrinks it to one. It uses the commands of docs/operations/nodes.md under load, and no request may fail.
func TestGrowAndShrink(t *testing.T) {
	t.Parallel()
	c := testcluster.Start(t, testcluster.Options{Nodes: 6, Processes: true, Stopped: true,
		Config: func(i int, c *config.Node) {
			if all := c.Peers; i == 0 {
				c.Peers = all[:1]
			} else {
				c.Peers = []config.Peer{all[0], all[i]} // one member and the node itself
			}
		}})
	const page, section = "operations/nodes.md", "Growing and shrinking"
	c.Nodes[0].Start()
	c.Init()
	c.Unseal()
	l := userLoad(t, c.Client(), 2)
	join := func(nodes ...*testcluster.Node) {
		for _, n := range nodes {
			n.Start()
		}
		for _, n := range nodes {
			n.Unseal()
			n.WaitServing()
		}
	}
	follow(t, c, page, section, 0)
	join(c.Nodes[1:3]...)
	waitForVoters(t, c, c.Nodes[:3]...)
	l.progress(c, "with three nodes")

	for _, n := range c.Nodes[3:5] {
		if said, err := command(t.Context(), t, c, "operator", "add", n.Name); err != nil {
			t.Fatal(said, err)
		}
	}
	join(c.Nodes[3:5]...)
	waitForVoters(t, c, c.Nodes[:5]...)
	l.progress(c, "with five nodes")

	said := follow(t, c, page, section, 2)
	if !strings.Contains(said, "4 nodes vote: 1 node may fail.") || !strings.Contains(said, "3 nodes vote: 1 node may fail.") {
		t.Errorf("shrinking says: %s", said)
	}
	waitForVoters(t, c, c.Nodes[:3]...)
	l.progress(c, "with three nodes again")

	replaced := make(chan string, 1)
	go func() {
		said, err := command(t.Context(), t, c, "operator", "replace", "node-2", "node-5")
		if err != nil {
			said += err.Error()
		}
		replaced <- said
	}()
	join(c.Nodes[5])
	if said := <-replaced; !strings.HasSuffix(said, "node-5 has replaced node-2.\n") {
		t.Errorf("replacing says: %s", said)
	}
	waitForVoters(t, c, c.Nodes[0], c.Nodes[1], c.Nodes[5])

	for range 2 {
		n := c.Leader()
		if said, err := command(t.Context(), t, c, "operator", "remove", n.Name); err != nil {
			t.Fatal(said, err)
		}
		l.progress(c, "without "+n.Name)
	}
	waitForVoters(t, c, c.Leader())
	l.end(t)
}
