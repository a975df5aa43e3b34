package cluster

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/lockstep-kms/lockstep/server/cluster/rpc"
	"github.com/lockstep-kms/lockstep/transport"
)

// AwaitAll blocks until every member has loaded index into its catalog, is sealed, or can no longer hold a valid lease.
// If ctx ends first, it returns the names of the members still awaited, and no error.
func (n *Node) AwaitAll(ctx context.Context, index uint64) (awaiting []string, err error) {
	return n.allMembers.await(ctx, index)
}

// AwaitPresent is like AwaitAll, but skips nodes that are silent, absent or unable to write their log, and so promises
// nothing. It reports whether all nodes were covered, and names those that may still serve without the change.
func (n *Node) AwaitPresent(ctx context.Context, index uint64) (unconfirmed []string, all bool) {
	awaiting, err := n.presentMembers.await(ctx, index)
	if err != nil {
		awaiting = n.allAwaited(index)
	}
	for _, name := range awaiting {
		unconfirmed = append(unconfirmed, strings.TrimPrefix(name, skippedMark))
	}
	return sortedUnique(unconfirmed), err == nil && len(awaiting) == 0
}

// skippedMark precedes the name of a skipped node in a response to methodAwaitPresent.
const skippedMark = "*"

// waitOutcome says how the wait for one node ended.
type waitOutcome int

const (
	waitFailed waitOutcome = iota
	waitDone               // The node has the change, or cannot serve without it.
	waitSkipped
)

// round is the result of a round of waiting that callers share.
type round struct {
	index    uint64   // 0 if the members did not reach the index in time
	awaiting []string // only skipped nodes
}

// audience is the set of nodes that a caller waits for: all that may hold a lease, or only those that are present.
type audience struct {
	*Node
	method string                // methodAwait or methodAwaitPresent
	rounds *rpc.Coalescer[round] // see awaitTogether
}

func (n *Node) newAudience(method string) *audience {
	a := &audience{Node: n, method: method}
	a.rounds = rpc.NewCoalescer(n.ctx, rpc.Pace{}, a.awaitRound)
	return a
}

func (n *audience) await(ctx context.Context, index uint64) (awaiting []string, err error) {
	if r, covered := n.awaitTogether(ctx, index); covered {
		return r.awaiting, nil
	}
	awaiting, err = atLeader(ctx, n.Node, n.method, index, n.awaitAll)
	switch {
	case err == nil:
		return awaiting, nil
	case n.ctx.Err() != nil:
		return nil, rpc.Errorf(rpc.KindClosed, "the node is stopping")
	case ctx.Err() != nil, rpc.KindOf(err) == rpc.KindNoMember:
		return n.allAwaited(index), nil // No leader responded, so nothing is known about the other members.
	}
	return nil, err
}

// sharedAwaitTime limits a round of waiting that callers share. After it, each caller waits alone, so that it gets the
// names of the members that are behind by its own deadline.
func (n *Node) sharedAwaitTime() time.Duration {
	if n.HasSites() { // A round takes up to three round trips.
		return 500 * time.Millisecond
	}
	return 100 * time.Millisecond
}

// awaitTogether reports whether a round of waiting that concurrent callers share has covered index. Each write of a
// secret waits for all members, and a call to each member for each write would cost more than the write itself.
func (n *audience) awaitTogether(ctx context.Context, index uint64) (r round, covered bool) {
	if index > n.fsm.View().Index() { // A round covers only what this node has applied.
		return round{}, false
	}
	limit := 2 * n.sharedAwaitTime() // The round in progress comes first.
	if deadline, ok := ctx.Deadline(); ok {
		limit = min(limit, time.Until(deadline)/4)
	}
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	r, err := n.rounds.Ask(ctx)
	return r, err == nil && r.index >= index
}

// awaitRound waits for all members to reach this node's index.
func (n *audience) awaitRound(ctx context.Context) (round, error) {
	ctx, cancel := context.WithTimeout(ctx, n.sharedAwaitTime())
	defer cancel()
	index := n.fsm.View().Index()
	awaiting, err := atLeader(ctx, n.Node, n.method, index, n.awaitAll)
	isLate := func(name string) bool { return !strings.HasPrefix(name, skippedMark) }
	if err != nil || slices.ContainsFunc(awaiting, isLate) {
		return round{}, err
	}
	return round{index, awaiting}, nil
}

// allAwaited returns the names to report as awaited when nothing is known about the other members.
func (n *Node) allAwaited(index uint64) (names []string) {
	for _, s := range n.raft.Servers() {
		if string(s.ID) != n.nodeID || !n.cfg.Opened.Sealed() && n.cfg.Opened.OpenedIndex() < index {
			names = append(names, string(s.Address))
		}
	}
	return sortedUnique(names)
}

func sortedUnique(names []string) []string {
	slices.Sort(names)
	return slices.Compact(names)
}

// serve carries out AwaitAll for a follower. It stops waiting shortly before the follower's deadline, so that the
// names of the members still awaited reach the follower in time.
func (n *audience) serve(ctx context.Context, index uint64) ([]string, error) {
	if deadline, ok := ctx.Deadline(); ok {
		left := time.Until(deadline)
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, left-min(left/5, n.sharedAwaitTime()/2))
		defer cancel()
	}
	return n.awaitAll(ctx, index)
}

// awaitAll carries out AwaitAll on the leader. It waits only for leases that were granted before the call. To get a
// later lease, from any leader, a node must first load index into its catalog.
func (n *audience) awaitAll(ctx context.Context, index uint64) ([]string, error) {
	g, err := n.currentLeadership()
	if err != nil {
		return nil, err
	}
	// Bring this node's catalog up to date first, because leaseHolders reads the setting revocation_bound from it.
	if err := n.waitView(ctx, index); err != nil {
		return n.allAwaited(index), nil
	}
	if !n.stillLeads(g) {
		return nil, rpc.Errorf(rpc.KindNotLeader, "node %s is no longer the leader", n.name)
	}
	var (
		wg       sync.WaitGroup
		mu       sync.Mutex
		awaiting []string // guarded by mu
	)
	for _, h := range n.leaseHolders(g) {
		wg.Go(func() {
			outcome := n.awaitHolder(ctx, g, h, index)
			mu.Lock()
			defer mu.Unlock()
			if outcome == waitFailed {
				awaiting = append(awaiting, h.name)
			} else if outcome == waitSkipped && h.leaseEnd > n.clock.Boot() {
				awaiting = append(awaiting, skippedMark+h.name)
			}
		})
	}
	wg.Wait()
	if n.ctx.Err() != nil {
		return nil, rpc.Errorf(rpc.KindClosed, "the node is stopping")
	}
	return sortedUnique(awaiting), nil
}

// excuses reports whether the callers do not wait for h.
func (n *audience) excuses(g *leadership, h leaseHolder) bool {
	return n.method == methodAwaitPresent && (n.isAbsent(g, h) || n.isSilent(g, h.id))
}

// awaitHolder waits until h has loaded index, is sealed, is past its lease or is skipped. It fails if ctx ends first,
// or if this node learns that it was left behind: h then renews its lease in a history that may lack the change.
func (n *audience) awaitHolder(ctx context.Context, g *leadership, h leaseHolder, index uint64) waitOutcome {
	if n.excuses(g, h) {
		return waitSkipped
	}
	asked := make(chan waitOutcome, 1)
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	go func() {
		if !h.removed {
			asked <- n.awaitOpened(ctx, h, index)
		} else if n.sendRemovalNotice(ctx, h) {
			asked <- waitDone
		}
	}()
	for {
		if began, latest := n.id.cfg.Dir.Epochs(); latest > began {
			return waitFailed
		}
		left := g.leaseEnd(h) - n.clock.Boot()
		if left <= 0 {
			return waitDone
		}
		if n.excuses(g, h) {
			return waitSkipped
		}
		// Wait in short steps, because the boot clock keeps running during suspend and a timer does not.
		timer := time.NewTimer(min(left, n.timing.LeaderTick))
		select {
		case outcome := <-asked:
			timer.Stop()
			return outcome
		case <-timer.C:
		case <-ctx.Done():
			timer.Stop()
			return waitFailed
		}
	}
}

// awaitOpened asks a member until the member confirms that it has loaded index or is sealed. It fails if ctx ends
// first.
func (n *audience) awaitOpened(ctx context.Context, h leaseHolder, index uint64) waitOutcome {
	for {
		var answer openedAnswer
		var err error
		if h.id == n.nodeID {
			answer, err = n.awaitOpenedLocally(ctx, index)
		} else {
			answer, err = rpc.Call[openedAnswer](ctx, n.transport, h.name, methodOpened, index)
		}
		if err == nil && answer.NodeID == h.id {
			return waitDone
		}
		if n.method == methodAwaitPresent && rpc.KindOf(err) == rpc.KindDisk {
			return waitSkipped
		}
		if !transport.Pause(ctx, rpc.RetryGap) {
			return waitFailed
		}
	}
}

// awaitOpenedLocally returns once this node has loaded index. If the node is sealed or quarantined, it drops the lease
// and returns at once, so that the node serves nothing more under an earlier lease. A node that cannot write its log
// keeps serving, and returns KindDisk.
func (n *Node) awaitOpenedLocally(ctx context.Context, index uint64) (openedAnswer, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(n.ctx, cancel)()
	for {
		if n.cfg.Opened.Sealed() || n.whyQuarantined() != "" {
			n.lease.Drop()
			return openedAnswer{NodeID: n.nodeID, Sealed: true}, nil
		}
		if why := n.diskTrouble(); why != "" && n.fsm.View().Index() < index {
			return openedAnswer{}, rpc.Errorf(rpc.KindDisk, "%s", why)
		}
		err := n.cfg.Opened.WaitOpened(ctx, index)
		if err == nil {
			n.extendLease(ctx)
			return openedAnswer{NodeID: n.nodeID}, nil
		}
		if ctx.Err() != nil {
			return openedAnswer{}, errors.Join(rpc.Errorf(rpc.KindCannotConfirm, "node %s has not yet decrypted the "+
				"changes up to log index %d",
				n.name, index), err)
		}
		if !n.cfg.Opened.Sealed() && !transport.Pause(ctx, rpc.RetryGap) {
			return openedAnswer{}, ctx.Err()
		}
	}
}
