package cluster

import (
	"context"
	"time"

	"github.com/hashicorp/raft"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/server/cluster/propose"
	"github.com/lockstep-kms/lockstep/server/cluster/rpc"
	"github.com/lockstep-kms/lockstep/transport"
)

// Propose replicates t and returns what became of it once this node has opened the result. It looks
// for a leader for Timing.Propose, and from the moment on that an attempt may have been logged for as
// long again for the outcome. The error is an *rpc.Error, or a *kms.Error for what needs a level that is not taken.
func (n *Node) Propose(ctx context.Context, t *fsm.Txn) (fsm.Outcome, error) {
	return n.propose(ctx, t, false)
}

func (n *Node) propose(ctx context.Context, t *fsm.Txn, inner bool) (fsm.Outcome, error) {
	outcome, err := n.proposer.Propose(ctx, t, inner)
	if err != nil {
		return fsm.Outcome{}, err
	}
	ctx, cancel := context.WithTimeout(ctx, n.timing.Propose)
	defer cancel()
	if outcome.Status == fsm.Stale { // a node that was just started learns the log's time in a moment; callers decide again at once
		transport.Pause(ctx, rpc.RetryGap)
	}
	if err := n.waitView(ctx, outcome.Index); err != nil {
		return outcome, rpc.Errorf(rpc.KindOutcomeUnknown, "the change was decided at index %d, which this node has not reached", outcome.Index)
	}
	if outcome.Status == fsm.Repeated && outcome.Refs == nil { // the leader does not send what this node knows by now
		first, _ := n.fsm.View().Txn(t.ID, t.Request)
		outcome.Refs = first.Refs
	}
	return outcome, nil
}

// refusesProposals says why this node takes no proposals now.
func (n *Node) refusesProposals() error {
	switch {
	case n.ctx.Err() != nil:
		return rpc.Errorf(rpc.KindClosed, "the node is stopping")
	case n.quarantined() != "":
		return rpc.Errorf(rpc.KindQuarantined, "%s", n.quarantined())
	case n.diskTrouble() != "":
		return rpc.Errorf(rpc.KindDisk, "this node takes no changes: %s", n.diskTrouble())
	}
	return nil
}

func (n *Node) proposerConfig() propose.Config {
	return propose.Config{
		Name: n.name, FSM: n.fsm, Boot: n.clock.Boot, Timeout: n.timing.Propose, Refuses: n.refusesProposals, Log: n.enqueue,
		Split: func() error {
			if n.split.Load() {
				return rpc.Errorf(rpc.KindSplit, "%s", splitReason)
			}
			return nil
		},
		Leads: func() func() int64 {
			if g := n.leadership.Load(); g != nil {
				return func() int64 { return n.stamp(g) }
			}
			return nil
		},
		Leader: func() string { return n.raft.LeaderName() },
		Forward: func(ctx context.Context, leader string, txns [][]byte) ([]propose.Result, error) {
			return callLeader[[]propose.Result](ctx, n, leader, methodPropose, txns)
		},
	}
}

const enqueueLimit = 500 * time.Millisecond // for Raft to take an entry; it does not while it writes

// enqueue gives an entry to Raft.
func (n *Node) enqueue(entry []byte) raft.ApplyFuture {
	return n.raft.ApplyLog(raft.Log{Data: entry}, enqueueLimit)
}

// apply logs one command that is no transaction. Only the leader's own duties use it.
func (n *Node) apply(ctx context.Context, command []byte) (any, error) {
	if err := n.refusesProposals(); err != nil {
		return nil, err
	}
	future := n.enqueue(command)
	if err := await(ctx, future); err != nil {
		return nil, err
	}
	return future.Response(), nil
}
