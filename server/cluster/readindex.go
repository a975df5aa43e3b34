package cluster

import (
	"context"
	"time"

	"github.com/hashicorp/raft"

	"github.com/lockstep-kms/lockstep/server/cluster/logtime"
	"github.com/lockstep-kms/lockstep/server/cluster/rpc"
	"github.com/lockstep-kms/lockstep/transport"
)

// round is one read index round of the leader: note what is committed, then have a majority say that
// it has seen no later term.
//
// raft.VerifyLeader is not used: it counts the answer to a heartbeat that was sent before the call,
// and the answers of non-voters.
func (n *Node) round(ctx context.Context) (uint64, error) {
	g, err := n.leading()
	if err != nil {
		return 0, err
	}
	index, err := n.raft.CommandIndex()
	if err != nil {
		return 0, err
	}
	return index, n.verify(g)
}

// verify returns nil when a majority of the voters said, after the call, that they have seen no term
// after g's. Any later leader was then elected after the call, and what it commits comes after too.
func (n *Node) verify(g *leadership) error {
	n.noteOwnClock(g)
	voters := n.raft.Voters()
	answers := make(chan bool, len(voters))
	votes, isVoter := 0, false
	for _, s := range voters {
		if string(s.ID) == n.nodeID {
			isVoter = true
			votes++
			continue
		}
		go func() { answers <- n.asksTerm(g, s) }()
	}
	if !isVoter {
		return rpc.Errorf(rpc.KindNotLeader, "node %s is no voter", n.name)
	}
	need := len(voters)/2 + 1
	for open := len(voters) - 1; votes < need; open-- {
		if open == 0 {
			return rpc.Errorf(rpc.KindNotLeader, "node %s has no majority behind it", n.name)
		}
		select {
		case yes := <-answers:
			if yes {
				votes++
			}
		case <-g.ctx.Done():
			return rpc.Errorf(rpc.KindNotLeader, "node %s no longer leads", n.name)
		}
	}
	if !n.stillLeads(g) {
		return rpc.Errorf(rpc.KindNotLeader, "node %s no longer leads", n.name)
	}
	return nil
}

// asksTerm asks one voter, and keeps the clock that it tells.
func (n *Node) asksTerm(g *leadership, s raft.Server) bool {
	ctx, cancel := context.WithTimeout(g.ctx, n.timing.ElectionTimeout)
	defer cancel()
	sent := n.clock.Boot()
	answer, err := rpc.Call[termAnswer](ctx, n.transport, string(s.Address), methodTerm, empty{})
	if err != nil || answer.NodeID != string(s.ID) {
		return false
	}
	n.noteClock(g, answer.NodeID, answer.Wall, (sent+n.clock.Boot())/2)
	return answer.Term <= g.term
}

// polled is the result of one poll of the leader.
type polled struct {
	pollAnswer
	sent  time.Duration // boot time
	bound time.Duration // reported with it
	seals uint64        // leaseKeeper.seals at that time

	lowered uint64 // leaseKeeper.lowered at that time
}

// poll asks the leader for a read index and tells it how this node is.
func (n *Node) poll(ctx context.Context) (polled, error) {
	ctx, cancel := context.WithTimeout(ctx, n.timing.Confirm)
	defer cancel()
	p := polled{sent: n.clock.Boot(), seals: n.lease.seals.Load()}
	q := n.report()
	q.Sent = int64(p.sent)
	p.bound = leaseOf(q)
	p.lowered = n.lease.report(p.bound)
	var err error
	if n.leadership.Load() != nil {
		p.pollAnswer, err = n.servePoll(ctx, transport.Peer{Hello: n.id.Hello()}, q)
	} else if leader := n.raft.LeaderName(); leader != "" && leader != n.name {
		p.pollAnswer, err = callLeader[pollAnswer](ctx, n, leader, methodPoll, q)
	} else {
		err = n.noLeader()
	}
	if err != nil {
		return polled{}, n.heedRefusal(err)
	}
	n.rejectedReason.Store(nil)
	n.timeline.Store(&logtime.Sample{Wall: p.Median, Boot: (p.sent + n.clock.Boot()) / 2})
	n.heed(q, p.Verdict)
	return p, nil
}

// servePoll answers a member. The report is noted first: a lease that the answer gives is then never
// longer than what the leader waits for.
func (n *Node) servePoll(ctx context.Context, p transport.Peer, q pollRequest) (pollAnswer, error) {
	g, err := n.leading()
	if err != nil {
		return pollAnswer{}, err
	}
	if !n.IsMember(p) {
		return pollAnswer{}, n.noMember(p)
	}
	now := n.clock.Boot()
	if !q.Sealed { // which knows the default only, and takes no longer lease than the bound that it then opens
		n.longBound.note(leaseOf(q), now)
	}
	g.note(p.NodeID, q, now, n.timing.Contact)
	last := n.raft.LastIndex()
	index, err := n.rounds.Ask(ctx)
	if err != nil {
		return pollAnswer{}, err
	}
	return pollAnswer{Index: index, Median: n.median(g), Verdict: n.verdict(g, p.NodeID, q), Last: last}, nil
}

const maxWaiters = 4096 // of Confirm

// Confirm returns nil once this node has opened everything that was acknowledged anywhere before
// the call; otherwise, within Timing.Confirm, KindCannotConfirm.
func (n *Node) Confirm(ctx context.Context) error {
	if err := n.Sound(); err != nil {
		return err
	}
	if n.waiters.Add(1) > maxWaiters {
		n.waiters.Add(-1)
		n.overflow.Add(1)
		return rpc.Errorf(rpc.KindCannotConfirm, "too many requests wait for a confirmation")
	}
	defer n.waiters.Add(-1)
	ctx, cancel := context.WithTimeout(ctx, n.timing.Confirm)
	defer cancel()
	last := error(n.noLeader())
	for {
		p, err := n.polls.Ask(ctx)
		if err == nil {
			if err = n.waitView(ctx, p.Index); err == nil {
				n.renew(p)
				return nil
			}
			return n.contextError(rpc.KindCannotConfirm, "this node has not caught up with the leader")
		}
		if !errIsContext(err) {
			last = err
		}
		if !transport.Pause(ctx, rpc.RetryGap) {
			return n.contextError(rpc.KindCannotConfirm, "the leader did not confirm that this node is up to date: %v", last)
		}
	}
}
