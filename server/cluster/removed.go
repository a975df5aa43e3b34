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

type farewell struct {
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
func (r *Replica) Removed() error {
	n, _, known := membership.Find(r.fsm.View(), r.name)
	if known && (n.Removed && n.NodeID == r.nodeID || n.IsRetired(r.nodeID)) {
		return rpc.Errorf(rpc.KindRefused, "this node was removed from the cluster")
	}
	return nil
}

// leave ends this node's service.
func (r *Replica) leave(why string) {
	r.dropLease()
	if r.cfg.Opened.Sealed() {
		r.id.left.told.Store(false)
	} else if r.id.left.told.CompareAndSwap(false, true) {
		r.log.Warn("this node was removed from the cluster and is to be sealed", "because", why)
		r.tell(Event{Name: EventRemoved, Reason: why})
	}
}

// heedRemoval leaves when a member refuses this node as removed. Only a member's word counts: a machine that was removed itself
// could have the others sealed.
func (r *Replica) heedRemoval(err error) {
	var refused *transport.RefusedError
	if !rpc.WasRemoved(err) || !errors.As(err, &refused) {
		return
	}
	v := r.fsm.View()
	for _, s := range r.raft.Servers() {
		n, _, known := membership.Find(v, string(s.Address))
		if known && n.NodeID == string(s.ID) && n.NodeID != r.nodeID && !n.Removed && n.HasKey(v, refused.KeyHash[:]) {
			r.leave("node " + n.Name + " refuses it: " + refused.Message)
			return
		}
	}
}

// knows reports whether a peer is a member as this node's state has it, by its key, too.
func (r *Replica) knows(p transport.Peer) bool {
	v := r.fsm.View()
	n, _, known := membership.Find(v, p.Name)
	return known && r.IsMember(p) && !n.Removed && n.NodeID == p.NodeID && n.HasKey(v, p.KeyHash[:])
}

// Trusted returns nil for a peer that may have secrets of the cluster: it has its place now, with this node id and this key.
func (r *Replica) Trusted(p transport.Peer) error {
	switch {
	case !r.fresh():
		return rpc.Errorf(rpc.KindCannotConfirm, "this node has not heard lately who is a member")
	case !r.knows(p):
		return r.noMember(p)
	}
	return nil
}

func (r *Replica) serveFarewell(_ context.Context, p transport.Peer, q farewell) (openedAnswer, error) {
	if !r.knows(p) {
		return openedAnswer{}, r.noMember(p)
	}
	if q.NodeID == r.nodeID {
		r.leave("node " + p.Name + " says so")
	}
	return openedAnswer{NodeID: r.nodeID, Sealed: r.cfg.Opened.Sealed()}, nil
}

// saysFarewell tells a former member that it is none, until it says that it serves nothing any more; false when ctx ended, or
// when nobody is there to be told: another incarnation has the name, or a release that does not know the call.
func (r *Replica) saysFarewell(ctx context.Context, h holder) bool {
	if !transport.ValidName(h.name) || h.id == r.nodeID {
		return false
	}
	r.id.left.add(h.id, 1) // for Check not to refuse the connection
	defer func() {
		r.id.left.add(h.id, -1)
		r.transport.Recheck()
	}()
	for {
		answer, err := rpc.Call[openedAnswer](ctx, r.transport, h.name, methodFarewell, farewell{NodeID: h.id})
		if err == nil || rpc.UnknownMethod(err) {
			return err == nil && answer.NodeID == h.id
		}
		if !transport.Pause(ctx, rpc.RetryGap) {
			return false
		}
	}
}
