package cluster

import (
	"context"
	"time"

	"github.com/hashicorp/raft"

	"github.com/lockstep-kms/lockstep/server/cluster/lease"
	"github.com/lockstep-kms/lockstep/server/cluster/logtime"
	"github.com/lockstep-kms/lockstep/server/cluster/rpc"
	"github.com/lockstep-kms/lockstep/transport"
)

// readIndexRound returns a read index: a log index that covers every change acknowledged before the call. It runs on
// the leader. It notes the committed index, and then asks a majority of the voters to confirm that they have seen no
// later term.
//
// It does not use raft.VerifyLeader, which counts responses to heartbeats that were sent before the call, and responses
// from non-voters.
func (n *Node) readIndexRound(ctx context.Context) (uint64, error) {
	g, err := n.currentLeadership()
	if err != nil {
		return 0, err
	}
	index, err := n.raft.CommandIndex()
	if err != nil {
		return 0, err
	}
	return index, n.verifyLeadership(g)
}

// verifyLeadership returns nil if a majority of the voters confirm, after the call began, that they have seen no term
// later than g's. This proves that no later leader had been elected, or had committed anything, when the call began.
func (n *Node) verifyLeadership(g *leadership) error {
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
		go func() { answers <- n.confirmTerm(g, s) }()
	}
	if !isVoter {
		return rpc.Errorf(rpc.KindNotLeader, "node %s is not a voter", n.name)
	}
	need := len(voters)/2 + 1
	for open := len(voters) - 1; votes < need; open-- {
		if open == 0 {
			return rpc.Errorf(rpc.KindNotLeader, "node %s has no quorum", n.name)
		}
		select {
		case yes := <-answers:
			if yes {
				votes++
			}
		case <-g.ctx.Done():
			return rpc.Errorf(rpc.KindNotLeader, "node %s is no longer the leader", n.name)
		}
	}
	if !n.stillLeads(g) {
		return rpc.Errorf(rpc.KindNotLeader, "node %s is no longer the leader", n.name)
	}
	return nil
}

// confirmTerm reports whether voter s has seen no term later than g's. It also records the voter's clock reading.
func (n *Node) confirmTerm(g *leadership, s raft.Server) bool {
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

// pollResult is the result of one poll of the leader.
type pollResult struct {
	pollAnswer
	request   lease.Request
	term      uint64             // Raft's term when the poll was sent
	confirmed func(index uint64) // see consensus.Probe.Reading
}

// pollShare is the part of the leader's time that is set aside for one poll.
const pollShare = 100 * time.Microsecond

// pollGap returns the average time from a poll with the given number of callers until this node's next poll.
//
// The gap grows with the members, so that together they send at most one poll per pollShare, or one each per
// Timing.PollGap if that is more. In a small cluster that gap is shorter than a poll, so a single caller does not wait.
// The gap also grows with the callers, because a crowd gains little from frequent polls and can share a few.
func (n *Node) pollGap(callers int) time.Duration {
	members := max(1, len(n.raft.Servers()))
	return min(time.Duration(callers*members)*pollShare, n.timing.PollGap)
}

// poll reports this node's status to the leader, and learns up to which index it must apply the log to renew its lease.
func (n *Node) poll(ctx context.Context) (pollResult, error) {
	ctx, cancel := context.WithTimeout(ctx, n.timing.Confirm)
	defer cancel()
	var p pollResult
	var q pollRequest
	p.request = n.lease.Ask(func() time.Duration {
		p.term = n.raft.CurrentTerm()
		p.confirmed = n.cfg.Probe.Reading()
		q = n.statusReport()
		return leaseOf(q)
	})
	q.Sent = int64(p.request.Start)
	var err error
	if n.leadership.Load() != nil {
		p.pollAnswer, err = n.servePoll(ctx, transport.Peer{Hello: n.id.Hello()}, q)
	} else if leader := n.raft.LeaderName(); leader != "" && leader != n.name {
		p.pollAnswer, err = callLeader[pollAnswer](ctx, n, leader, methodPoll, q)
	} else {
		err = n.noLeaderError()
	}
	if err != nil && n.leaseReturned.Load() { // Acting on a refusal would write to a data directory that is closing.
		return pollResult{}, err
	}
	if err != nil {
		return pollResult{}, n.noteRejection(err)
	}
	n.raft.NoteConfirmed(max(p.Term, p.term), p.request.Start)
	n.rejectedReason.Store(nil)
	n.siteMissed.Store(p.MissesSite)
	n.medianClock.Store(&logtime.Sample{Wall: p.Median, Boot: (p.request.Start + n.clock.Boot()) / 2})
	n.applyVerdict(q, p.Verdict)
	return p, nil
}

// servePoll handles a member's poll on the leader. The response lets the member renew its lease. servePoll records the
// lease before it responds, so that AwaitAll knows of every lease that a member may hold.
func (n *Node) servePoll(ctx context.Context, p transport.Peer, q pollRequest) (pollAnswer, error) {
	g, err := n.currentLeadership()
	if err != nil {
		return pollAnswer{}, err
	}
	now := n.clock.Boot()
	// Ignore the lease duration that a sealed node reports, because it cannot read the setting. It takes no lease until
	// it is unsealed and has read the setting.
	if !q.Sealed && !q.SiteBound {
		n.longBound.Note(leaseOf(q), now)
	}
	g.recordPoll(p.NodeID, q, now, n.timing.Contact)
	last := n.raft.LastIndex()
	index, err := n.readIndexRounds.Ask(ctx)
	if err != nil {
		return pollAnswer{}, err
	}
	return pollAnswer{Index: index, Median: n.votersMedianTime(g), Verdict: n.recordDigest(g, p.NodeID, q), Last: last,
		MissesSite: n.leaderMissesSite(g), Term: g.term}, nil
}

const maxPendingConfirms = 4096 // limit on concurrent Confirm calls

// Confirm returns nil once this node shows every change that was acknowledged anywhere before the call. If that cannot
// be confirmed within confirmTimeout, it returns KindCannotConfirm.
func (n *Node) Confirm(ctx context.Context) error {
	if err := n.CheckQuarantine(); err != nil {
		return err
	}
	if n.pendingConfirms.Add(1) > maxPendingConfirms {
		n.pendingConfirms.Add(-1)
		n.refusedConfirms.Add(1)
		return rpc.Errorf(rpc.KindCannotConfirm, "too many requests are waiting for confirmation from the leader")
	}
	defer n.pendingConfirms.Add(-1)
	ctx, cancel := context.WithTimeout(ctx, n.confirmTimeout())
	defer cancel()
	last := error(rpc.Errorf(rpc.KindNoQuorum, "there was no response in time"))
	confirmed := n.cfg.Probe.Reading()
	for {
		p, err := n.polls.Ask(ctx)
		if err == nil {
			if err = n.waitView(ctx, p.Index); err == nil {
				confirmed(n.fsm.View().Index())
				n.renewLease(p)
				return nil
			}
			return n.contextError(rpc.KindCannotConfirm, "this node has not caught up with the leader")
		}
		if !isContextError(err) {
			last = err
		}
		if !transport.Pause(ctx, rpc.RetryGap) {
			return n.contextError(rpc.KindCannotConfirm, "the leader did not confirm that this node is up to date: %v",
				last)
		}
	}
}
