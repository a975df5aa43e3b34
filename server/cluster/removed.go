package cluster

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"

	"github.com/lockstep-kms/lockstep/server/cluster/membership"
	"github.com/lockstep-kms/lockstep/server/cluster/rpc"
	"github.com/lockstep-kms/lockstep/transport"
)

// A node that was removed or replaced serves nothing from the moment on that it knows: it gives its lease up and asks to be
// sealed. It knows from its own log, as long as the members talk to it; from a member that refuses it; or from the leader, which
// says so while AwaitAll waits for its lease.

type removalNotice struct {
	NodeID string `cbor:"1,keyasint"` // who is meant: its name may have another one by now
}

// partings is what Identity knows of nodes that left.
type partings struct {
	told atomic.Bool // EventRemoved, since this node was last seen sealed

	mu  sync.Mutex
	ids map[string]int // guarded by mu: calls that say farewell, by node id
}

func (p *partings) add(id string, n int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.ids == nil {
		p.ids = map[string]int{}
	}
	if p.ids[id] += n; p.ids[id] == 0 {
		delete(p.ids, id)
	}
}

func (p *partings) has(id string) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.ids[id] > 0
}

// Removed says that this node was removed or replaced, as far as it knows by its log; nil otherwise.
func (n *Node) Removed() error {
	record, _, known := membership.Find(n.fsm.View(), n.name)
	if known && (record.Removed && record.NodeID == n.nodeID || record.IsRetired(n.nodeID)) {
		return rpc.Errorf(rpc.KindRefused, "this node was removed from the cluster")
	}
	return nil
}

// leave ends this node's service.
func (n *Node) leave(why string) {
	n.dropLease()
	if n.cfg.Opened.Sealed() {
		n.id.left.told.Store(false)
	} else if n.id.left.told.CompareAndSwap(false, true) {
		n.log.Warn("this node was removed from the cluster and is to be sealed", "because", why)
		n.tell(Event{Name: EventRemoved, Reason: why})
	}
}

// heedRemoval leaves when a member refuses this node as removed. Only a member's word counts: a machine that was removed itself
// could have the others sealed.
func (n *Node) heedRemoval(err error) {
	var refused *transport.RefusedError
	if !rpc.WasRemoved(err) || !errors.As(err, &refused) {
		return
	}
	v := n.fsm.View()
	for _, s := range n.raft.Servers() {
		record, _, known := membership.Find(v, string(s.Address))
		if known && record.NodeID == string(s.ID) && record.NodeID != n.nodeID && !record.Removed && record.HasKey(v, refused.KeyHash[:]) {
			n.leave("node " + record.Name + " refuses it: " + refused.Message)
			return
		}
	}
}

// knows reports whether a peer is a member as this node's state has it, by its key, too.
func (n *Node) knows(p transport.Peer) bool {
	v := n.fsm.View()
	record, _, known := membership.Find(v, p.Name)
	return known && n.IsMember(p) && !record.Removed && record.NodeID == p.NodeID && record.HasKey(v, p.KeyHash[:])
}

// Trusted returns nil for a peer that may have secrets of the cluster: it has its place now, with this node id and this key.
func (n *Node) Trusted(p transport.Peer) error {
	switch {
	case !n.fresh():
		return rpc.Errorf(rpc.KindCannotConfirm, "this node has not heard lately who is a member")
	case !n.knows(p):
		return n.noMember(p)
	}
	return nil
}

func (n *Node) serveRemovalNotice(_ context.Context, p transport.Peer, q removalNotice) (openedAnswer, error) {
	if !n.knows(p) {
		return openedAnswer{}, n.noMember(p)
	}
	if q.NodeID == n.nodeID {
		n.leave("node " + p.Name + " says so")
	}
	return openedAnswer{NodeID: n.nodeID, Sealed: n.cfg.Opened.Sealed()}, nil
}

// saysFarewell tells a former member that it is none, until it says that it serves nothing any more; false when ctx ended, or
// when nobody is there to be told: another incarnation has the name, or a release that does not know the call.
func (n *Node) saysFarewell(ctx context.Context, h holder) bool {
	if !transport.ValidName(h.name) || h.id == n.nodeID {
		return false
	}
	n.id.left.add(h.id, 1) // for Check not to refuse the connection
	defer func() {
		n.id.left.add(h.id, -1)
		n.transport.Recheck()
	}()
	for {
		answer, err := rpc.Call[openedAnswer](ctx, n.transport, h.name, methodRemovalNotice, removalNotice{NodeID: h.id})
		if err == nil || rpc.UnknownMethod(err) {
			return err == nil && answer.NodeID == h.id
		}
		if !transport.Pause(ctx, rpc.RetryGap) {
			return false
		}
	}
}
