package cluster

import (
	"context"
	"time"

	"github.com/lockstep-kms/lockstep/server/cluster/rpc"
)

// maxSilence is how long a node may be silent before requests stop waiting for it. It equals the default wait of a
// revocation, so a pause that this wait would outlast causes no stale reads.
const maxSilence = 2 * time.Second

// isSilent reports whether a node has neither responded to Raft nor reported good health for maxSilence.
func (n *Node) isSilent(g *leadership, id string) bool {
	heard := max(g.electedAt, n.raft.FollowerHeard(id))
	g.mu.Lock()
	defer g.mu.Unlock()
	if c := g.members[id]; c != nil && c.report.Trouble == "" {
		heard = max(heard, c.lastPollAt)
	}
	return id != n.nodeID && n.clock.Boot()-heard > maxSilence
}

// isUnreachable reports whether a member is silent, and does not respond to probes either.
func (n *Node) isUnreachable(g *leadership, id string) bool {
	at, reached := g.reachedAt.Load(id)
	return n.isSilent(g, id) && (!reached || n.clock.Boot()-at.(time.Duration) > maxSilence)
}

// probeMembers calls the members that miss their heartbeats. A node with a full disk has disconnected from Raft, but
// can still report its status and search its audit log.
func (n *Node) probeMembers(g *leadership) {
	for _, s := range n.raft.Servers() {
		id := string(s.ID)
		if id == n.nodeID || !n.missesHeartbeats(g, id) && !n.isSilent(g, id) {
			continue
		}
		n.tasks.Go(func() {
			ctx, cancel := context.WithTimeout(g.ctx, n.timing.Confirm)
			defer cancel()
			_, err := rpc.Call[statusAnswer](ctx, n.transport, string(s.Address), methodStatus, empty{})
			if err == nil {
				g.reachedAt.Store(id, n.clock.Boot())
			}
		})
	}
}
