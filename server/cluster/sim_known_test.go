package cluster

import (
	"fmt"
	"slices"
	"testing"
	"time"
)

// Writes that a bare majority acknowledged survive even if all of those nodes stop and all but one lose their data.
// Empty or rolled-back nodes do not outvote the node that still has the writes.

func TestEmptyNodesDoNotOutvoteTheOneThatRemembers(t *testing.T) {
	testDataLoss(t, func(*simCluster, string) {}, (*simCluster).lose)
}

func TestNodesSetBackWhileTheyRanDoNotOutvoteTheOneThatRemembers(t *testing.T) {
	testDataLoss(t, (*simCluster).saveImage, (*simCluster).rewind)
}

func TestNodesSetBackWhileTheyWereStoppedDoNotOutvoteTheOneThatRemembers(t *testing.T) {
	testDataLoss(t, func(c *simCluster, name string) {
		c.kill(name)
		c.write("without " + name)
		c.saveImage(name)
		c.run(name)
		c.settled()
	}, (*simCluster).rewind)
}

// testDataLoss runs the scenario with three and five nodes, and with the intact node returning first, in the middle and
// last.
func testDataLoss(t *testing.T, before, forget func(c *simCluster, name string)) {
	t.Parallel()
	for _, size := range clusterSizes() {
		for _, place := range []int{0, size / 2, size - 1} {
			t.Run(fmt.Sprintf("%d nodes, it comes as number %d", size, place+1), func(t *testing.T) {
				t.Parallel()
				simulate(t, uint64(size), size, func(c *simCluster) { minorityForgets(c, place, before, forget) })
			})
		}
	}
}

// minorityForgets runs one scenario. For each node that will lose data, it calls before while all nodes are up, and
// forget after all have stopped.
func minorityForgets(c *simCluster, place int, before, forget func(c *simCluster, name string)) {
	all := names(len(c.peers))
	majority, away := all[:len(all)/2+1], all[len(all)/2+1:]
	c.run()
	c.settled()
	c.write("first")
	for _, name := range majority[1:] {
		before(c, name)
	}
	c.write("everyone has this")
	time.Sleep(time.Second)
	c.kill(away...)
	c.write("only a majority has this")
	c.kill(majority...)
	for _, name := range majority[1:] {
		forget(c, name)
	}
	order := slices.Insert(slices.Clone(all[1:]), place, all[0])
	for i, name := range order {
		c.run(name)
		if i >= place {
			time.Sleep(5 * time.Second)
			continue
		}
		// The nodes that were down lost nothing, but they form a majority only together with the node that has the
		// writes.
		c.mustNotElect(5*time.Second, fmt.Sprintf("only %v ran", order[:i+1]))
	}
	if err := c.healAndCheck(); err != nil {
		c.t.Fatal(err)
	}
}
