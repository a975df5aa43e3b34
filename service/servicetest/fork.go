package servicetest

import (
	"testing"

	"github.com/lockstep-kms/lockstep/fsm"
)

// Fork returns a cluster without nodes that has c's log so far and then goes its own way, as a site does that a
// failover leaves behind. Its nodes are freed when t ends.
func (c *Cluster) Fork(t testing.TB) *Cluster {
	c.mu.Lock()
	defer c.mu.Unlock()
	fork := &Cluster{t: t, Root: c.Root, seal: c.seal, share: c.share, state: fsm.New(fsm.Options{}), now: c.now}
	for _, entry := range c.log {
		fork.append(entry.Data)
	}
	return fork
}
