package cluster

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lockstep-kms/lockstep/server/cluster/membership"
	"github.com/lockstep-kms/lockstep/server/cluster/rpc"
	"github.com/lockstep-kms/lockstep/transport"
)

// removalNotice tells a node that it was removed or replaced. Such a node stops serving as soon as it finds out: it
// drops its lease and asks to be sealed. It finds out from its own log, from a member that refuses its connection, or
// from this notice. The leader sends the notice while AwaitAll waits for the node's lease.

type removalNotice struct {
	NodeID string `cbor:"1,keyasint"` // the removed node; its name may belong to another node by now
}

// removalState is the part of Identity that tracks removed nodes.
type removalState struct {
	eventEmitted atomic.Bool // EventRemoved was emitted since this node was last seen sealed

	mu             sync.Mutex
	pendingNotices map[string]int // guarded by mu; number of removal notices being sent, by node id
}

func (p *removalState) add(id string, n int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.pendingNotices == nil {
		p.pendingNotices = map[string]int{}
	}
	if p.pendingNotices[id] += n; p.pendingNotices[id] == 0 {
		delete(p.pendingNotices, id)
	}
}

func (p *removalState) has(id string) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.pendingNotices[id] > 0
}

// Removed returns an error if this node's log shows that the node was removed or replaced, and nil otherwise.
func (n *Node) Removed() error {
	record, _, _ := membership.Find(n.fsm.View(), n.name)
	if record.Removed && record.NodeID == n.nodeID || record.IsRetired(n.nodeID) {
		return rpc.Errorf(rpc.KindRefused, "this node was removed from the cluster")
	}
	return nil
}

// stopServing drops the lease of this removed node and emits EventRemoved, which gets the node sealed.
func (n *Node) stopServing(why string) {
	n.lease.Drop()
	if n.cfg.Opened.Sealed() {
		n.id.removals.eventEmitted.Store(false)
	} else if n.id.removals.eventEmitted.CompareAndSwap(false, true) {
		n.log.Warn("this node was removed from the cluster and will be sealed", "because", why)
		n.emit(Event{Name: EventRemoved, Reason: why})
	}
}

// handleRemovalError stops serving if err is a refusal that says that this node was removed. Only a refusal from a
// current member counts. Otherwise a removed machine could make the remaining nodes seal themselves.
func (n *Node) handleRemovalError(err error) {
	var refused *transport.RefusedError
	if !rpc.WasRemoved(err) || !errors.As(err, &refused) {
		return
	}
	v := n.fsm.View()
	for _, s := range n.raft.Servers() {
		record, _, _ := membership.Find(v, string(s.Address))
		if record.NodeID == string(s.ID) && record.NodeID != n.nodeID && !record.Removed &&
			record.HasKey(v, refused.KeyHash[:]) {
			n.stopServing("node " + record.Name + " rejects this node: " + refused.Message)
			return
		}
	}
}

// isKnownMember reports whether this node's state lists the peer as a member, with the peer's node id and key.
func (n *Node) isKnownMember(p transport.Peer) bool {
	v := n.fsm.View()
	record, _, known := membership.Find(v, p.Name)
	return known && n.IsMember(p) && !record.Removed && record.NodeID == p.NodeID && record.HasKey(v, p.KeyHash[:])
}

// Trusted returns nil if the peer may receive the cluster's secrets, because it is a current member with this node id
// and this key.
func (n *Node) Trusted(p transport.Peer) error {
	switch {
	case !n.stateIsRecent():
		return rpc.Errorf(rpc.KindCannotConfirm, "this node's list of members may be out of date")
	case !n.isKnownMember(p):
		return n.errNotMember(p)
	}
	return nil
}

func (n *Node) serveRemovalNotice(_ context.Context, p transport.Peer, q removalNotice) (openedAnswer, error) {
	if q.NodeID == n.nodeID {
		n.stopServing("node " + p.Name + " reported the removal")
	}
	return openedAnswer{NodeID: n.nodeID, Sealed: n.cfg.Opened.Sealed()}, nil
}

// sendRemovalNotice tells a former member that it was removed, and retries until the node confirms that it has stopped
// serving. It returns false if ctx ends first, if a node with another id answers under that name, or if the node's
// release does not support the call.
func (n *Node) sendRemovalNotice(ctx context.Context, h leaseHolder) bool {
	if !transport.ValidName(h.name) || h.id == n.nodeID {
		return false
	}
	n.id.removals.add(h.id, 1) // This stops Check from refusing the connection.
	defer func() {
		n.id.removals.add(h.id, -1)
		n.transport.Recheck()
	}()
	for began := time.Now(); ; {
		answer, err := rpc.Call[openedAnswer](ctx, n.transport, h.name, methodRemovalNotice,
			removalNotice{NodeID: h.id})
		if err == nil {
			return answer.NodeID == h.id
		}
		if h.leftBehind && rpc.KindOf(err) == rpc.KindQuarantined { // The node has seen the epoch in this node's hello.
			return true
		}
		if !transport.Pause(ctx, max(rpc.RetryGap, min(time.Since(began), n.timing.Confirm))) {
			return false
		}
	}
}
