package cluster

import (
	"fmt"
	"slices"
	"testing"
	"time"
)

// Writes that a bare majority acknowledged outlive that all of it stops and all but one of it forget: what is empty or set back does not
// outvote the one that remembers.

func TestEmptyNodesDoNotOutvoteTheOneThatRemembers(t *testing.T) {
	forgetting(t, func(*simCluster, string) {}, (*simCluster).lose)
}

func TestNodesSetBackWhileTheyRanDoNotOutvoteTheOneThatRemembers(t *testing.T) {
	forgetting(t, (*simCluster).remember, (*simCluster).rewind)
}

func TestNodesSetBackWhileTheyWereStoppedDoNotOutvoteTheOneThatRemembers(t *testing.T) {
	forgetting(t, func(c *simCluster, name string) {
		c.kill(name)
		c.write("without " + name)
		c.remember(name)
		c.run(name)
		c.settled()
	}, (*simCluster).rewind)
}

// forgetting runs the case for three and five nodes, with the node that remembers coming back first, in the middle and last.
func forgetting(t *testing.T, before, forget func(c *simCluster, name string)) {
	t.Parallel()
	for _, size := range []int{3, 5} {
		for _, place := range []int{0, size / 2, size - 1} {
			t.Run(fmt.Sprintf("%d nodes, it comes as number %d", size, place+1), func(t *testing.T) {
				t.Parallel()
				simulate(t, uint64(size), size, func(c *simCluster) { minorityForgets(c, place, before, forget) })
			})
		}
	}
}

// minorityForgets calls before for the nodes that will forget while all are up, and forget when all have stopped.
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
		// Those that were away did not forget, and are a majority only with the one that remembers.
		c.mustNotElect(5*time.Second, fmt.Sprintf("only %v ran", order[:i+1]))
	}
	if err := c.faultless(); err != nil {
		c.t.Fatal(err)
	}
}
