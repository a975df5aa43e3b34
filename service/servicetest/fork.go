package servicetest

import "github.com/lockstep-kms/lockstep/fsm"

// Fork returns a cluster without nodes that has c's log so far and then goes its own way, as a site does that a
// failover leaves behind.
func (c *Cluster) Fork() *Cluster {
	c.mu.Lock()
	defer c.mu.Unlock()
	fork := &Cluster{t: c.t, Root: c.Root, seal: c.seal, share: c.share, state: fsm.New(fsm.Options{}), now: c.now}
	for _, entry := range c.log {
		fork.append(entry.Data)
	}
	return fork
}
