package cluster

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/server/cluster/membership"
	"github.com/lockstep-kms/lockstep/server/cluster/rpc"
	"github.com/lockstep-kms/lockstep/transport"
)

// AwaitAll returns once every member has opened index, is sealed, or is past its last possible lease.
// When ctx ends first it returns the names of the members still awaited, and no error.
func (n *Node) AwaitAll(ctx context.Context, index uint64) (awaiting []string, err error) {
	awaiting, err = atLeader(ctx, n, methodAwait, index, n.awaitAll)
	switch {
	case err == nil:
		return awaiting, nil
	case n.ctx.Err() != nil:
		return nil, rpc.Errorf(rpc.KindClosed, "the node is stopping")
	case ctx.Err() != nil, rpc.KindOf(err) == rpc.KindNoMember:
		return n.everyone(index), nil // no leader said who: nobody but this node is known to be done
	}
	return nil, err
}

// everyone lists who would be awaited if nothing were known of the others.
func (n *Node) everyone(index uint64) (names []string) {
	for _, s := range n.raft.Servers() {
		if string(s.ID) != n.nodeID || !n.cfg.Opened.Sealed() && n.cfg.Opened.OpenedIndex() < index {
			names = append(names, string(s.Address))
		}
	}
	return sorted(names)
}

func sorted(names []string) []string {
	slices.Sort(names)
	return slices.Compact(names)
}

// serveAwait answers a follower a little before its deadline, so that the names still reach it.
func (n *Node) serveAwait(ctx context.Context, index uint64) ([]string, error) {
	if deadline, ok := ctx.Deadline(); ok {
		left := time.Until(deadline)
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, left-min(left/5, 50*time.Millisecond))
		defer cancel()
	}
	return n.awaitAll(ctx, index)
}

// holder is an incarnation that may still serve what it opened before.
type holder struct {
	id, name string
	until    time.Duration // boot time at which its last possible lease is over
	gone     bool          // removed or replaced: it is told, and opens nothing more
}

// awaitAll is AwaitAll on the leader. Whatever leads later: a poll that is received after this call
// began is answered with an index that is not below, so only leases given before it count.
func (n *Node) awaitAll(ctx context.Context, index uint64) ([]string, error) {
	g, err := n.leading()
	if err != nil {
		return nil, err
	}
	if err := n.waitView(ctx, index); err != nil { // the bounds, too, come from what this node has opened
		return n.everyone(index), nil
	}
	if !n.stillLeads(g) {
		return nil, rpc.Errorf(rpc.KindNotLeader, "node %s no longer leads", n.name)
	}
	var (
		wg       sync.WaitGroup
		mu       sync.Mutex
		awaiting []string // guarded by mu
	)
	for _, h := range n.holders(g) {
		wg.Go(func() {
			if !n.outwait(ctx, h, index) {
				mu.Lock()
				awaiting = append(awaiting, h.name)
				mu.Unlock()
			}
		})
	}
	wg.Wait()
	if n.ctx.Err() != nil {
		return nil, rpc.Errorf(rpc.KindClosed, "the node is stopping")
	}
	return sorted(awaiting), nil
}

// holders lists the members, and the incarnations that were members within the longest lease.
// Of a member that this leader has not heard of, it assumes a full lease from its own start.
func (n *Node) holders(g *leadership) (all []holder) {
	bound := max(n.cfg.Longest(), n.longBound.note(n.ownBound(), n.clock.Boot()))
	full := bound + drift(bound)
	seen := map[string]bool{}
	g.mu.Lock()
	defer g.mu.Unlock()
	add := func(id, name string, gone bool) {
		if id == "" || seen[id] {
			return
		}
		seen[id] = true
		h := holder{id: id, name: name, until: g.since + full, gone: gone}
		if c := g.members[id]; c != nil { // which ended every longer lease of an earlier leadership with its report
			h.until = c.until
		}
		all = append(all, h)
	}
	for _, s := range n.raft.Servers() {
		add(string(s.ID), string(s.Address), false)
	}
	v := n.fsm.View()
	recent := v.LogTime() - (full + time.Minute).Milliseconds()
	for name, n := range membership.All(v) {
		if rec, _ := v.Get(fsm.KindNode, fsm.ID(name)); n.Removed && rec.Stamp >= recent {
			add(n.NodeID, name, true)
		}
		for _, old := range n.Retired {
			if old.At >= recent {
				add(old.ID, name, true)
			}
		}
	}
	for id, c := range g.members { // removed in this leadership, whatever the records say
		if c.until > n.clock.Boot() {
			add(id, "an earlier member", true)
		}
	}
	return all
}

// outwait returns true when h has opened index, is sealed, or is past its lease; false when ctx ended.
func (n *Node) outwait(ctx context.Context, h holder, index uint64) bool {
	asked := make(chan struct{})
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	go func() {
		if h.gone && n.saysFarewell(ctx, h) || !h.gone && n.asksOpened(ctx, h, index) {
			close(asked)
		}
	}()
	for {
		left := h.until - n.clock.Boot()
		if left <= 0 {
			return true
		}
		timer := time.NewTimer(min(left, time.Second)) // in steps: the boot clock runs through suspend, a timer does not
		select {
		case <-asked:
			timer.Stop()
			return true
		case <-timer.C:
		case <-ctx.Done():
			timer.Stop()
			return false
		}
	}
}

// asksOpened asks a member until it says that it has opened index or is sealed; false when ctx ended.
func (n *Node) asksOpened(ctx context.Context, h holder, index uint64) bool {
	for {
		var answer openedAnswer
		var err error
		if h.id == n.nodeID {
			answer, err = n.ownOpened(ctx, index)
		} else {
			answer, err = rpc.Call[openedAnswer](ctx, n.transport, h.name, methodOpened, index)
		}
		if err == nil && answer.NodeID == h.id {
			return true
		}
		if !transport.Pause(ctx, rpc.RetryGap) {
			return false
		}
	}
}

// ownOpened answers when this node has opened index, or at once when it is sealed; from then on it
// serves nothing under a lease that it took before.
func (n *Node) ownOpened(ctx context.Context, index uint64) (openedAnswer, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(n.ctx, cancel)()
	for {
		if n.cfg.Opened.Sealed() {
			n.dropLease()
			return openedAnswer{NodeID: n.nodeID, Sealed: true}, nil
		}
		err := n.cfg.Opened.WaitOpened(ctx, index)
		if err == nil {
			return openedAnswer{NodeID: n.nodeID}, nil
		}
		if ctx.Err() != nil {
			return openedAnswer{}, errors.Join(rpc.Errorf(rpc.KindCannotConfirm, "node %s has not opened index %d", n.name, index), err)
		}
		if !n.cfg.Opened.Sealed() && !transport.Pause(ctx, rpc.RetryGap) {
			return openedAnswer{}, ctx.Err()
		}
	}
}
