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
func (r *Replica) round(ctx context.Context) (uint64, error) {
	g, err := r.leading()
	if err != nil {
		return 0, err
	}
	index, err := r.raft.CommandIndex()
	if err != nil {
		return 0, err
	}
	return index, r.verify(g)
}

// verify returns nil when a majority of the voters said, after the call, that they have seen no term
// after g's. Any later leader was then elected after the call, and what it commits comes after too.
func (r *Replica) verify(g *leadership) error {
	r.noteOwnClock(g)
	voters := r.raft.Voters()
	answers := make(chan bool, len(voters))
	votes, isVoter := 0, false
	for _, s := range voters {
		if string(s.ID) == r.nodeID {
			isVoter = true
			votes++
			continue
		}
		go func() { answers <- r.asksTerm(g, s) }()
	}
	if !isVoter {
		return rpc.Errorf(rpc.KindNotLeader, "node %s is no voter", r.name)
	}
	need := len(voters)/2 + 1
	for open := len(voters) - 1; votes < need; open-- {
		if open == 0 {
			return rpc.Errorf(rpc.KindNotLeader, "node %s has no majority behind it", r.name)
		}
		select {
		case yes := <-answers:
			if yes {
				votes++
			}
		case <-g.ctx.Done():
			return rpc.Errorf(rpc.KindNotLeader, "node %s no longer leads", r.name)
		}
	}
	if !r.stillLeads(g) {
		return rpc.Errorf(rpc.KindNotLeader, "node %s no longer leads", r.name)
	}
	return nil
}

// asksTerm asks one voter, and keeps the clock that it tells.
func (r *Replica) asksTerm(g *leadership, s raft.Server) bool {
	ctx, cancel := context.WithTimeout(g.ctx, r.timing.ElectionTimeout)
	defer cancel()
	sent := r.clock.Boot()
	answer, err := rpc.Call[termAnswer](ctx, r.transport, string(s.Address), methodTerm, empty{})
	if err != nil || answer.NodeID != string(s.ID) {
		return false
	}
	r.noteClock(g, answer.NodeID, answer.Wall, (sent+r.clock.Boot())/2)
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
func (r *Replica) poll(ctx context.Context) (polled, error) {
	ctx, cancel := context.WithTimeout(ctx, r.timing.Confirm)
	defer cancel()
	p := polled{sent: r.clock.Boot(), seals: r.lease.seals.Load()}
	q := r.report()
	q.Sent = int64(p.sent)
	p.bound = leaseOf(q)
	p.lowered = r.lease.report(p.bound)
	var err error
	if r.leadership.Load() != nil {
		p.pollAnswer, err = r.servePoll(ctx, transport.Peer{Hello: r.id.Hello()}, q)
	} else if leader := r.raft.LeaderName(); leader != "" && leader != r.name {
		p.pollAnswer, err = callLeader[pollAnswer](ctx, r, leader, methodPoll, q)
	} else {
		err = r.noLeader()
	}
	if err != nil {
		return polled{}, r.heedRefusal(err)
	}
	r.outcast.Store(nil)
	r.timeline.Store(&logtime.Sample{Wall: p.Median, Boot: (p.sent + r.clock.Boot()) / 2})
	r.heed(q, p.Verdict)
	return p, nil
}

// servePoll answers a member. The report is noted first: a lease that the answer gives is then never
// longer than what the leader waits for.
func (r *Replica) servePoll(ctx context.Context, p transport.Peer, q pollRequest) (pollAnswer, error) {
	g, err := r.leading()
	if err != nil {
		return pollAnswer{}, err
	}
	if !r.IsMember(p) {
		return pollAnswer{}, r.noMember(p)
	}
	now := r.clock.Boot()
	if !q.Sealed { // which knows the default only, and takes no longer lease than the bound that it then opens
		r.longBound.note(leaseOf(q), now)
	}
	g.note(p.NodeID, q, now, r.timing.Contact)
	last := r.raft.LastIndex()
	index, err := r.rounds.Ask(ctx)
	if err != nil {
		return pollAnswer{}, err
	}
	return pollAnswer{Index: index, Median: r.median(g), Verdict: r.verdict(g, p.NodeID, q), Last: last}, nil
}

const maxWaiters = 4096 // of Confirm

// Confirm returns nil once this node has opened everything that was acknowledged anywhere before
// the call; otherwise, within Timing.Confirm, KindCannotConfirm.
func (r *Replica) Confirm(ctx context.Context) error {
	if err := r.Sound(); err != nil {
		return err
	}
	if r.waiters.Add(1) > maxWaiters {
		r.waiters.Add(-1)
		r.overflow.Add(1)
		return rpc.Errorf(rpc.KindCannotConfirm, "too many requests wait for a confirmation")
	}
	defer r.waiters.Add(-1)
	ctx, cancel := context.WithTimeout(ctx, r.timing.Confirm)
	defer cancel()
	last := error(r.noLeader())
	for {
		p, err := r.polls.Ask(ctx)
		if err == nil {
			if err = r.waitView(ctx, p.Index); err == nil {
				r.renew(p)
				return nil
			}
			return r.contextError(rpc.KindCannotConfirm, "this node has not caught up with the leader")
		}
		if !errIsContext(err) {
			last = err
		}
		if !transport.Pause(ctx, rpc.RetryGap) {
			return r.contextError(rpc.KindCannotConfirm, "the leader did not confirm that this node is up to date: %v", last)
		}
	}
}
