package cluster

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/hashicorp/raft"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/server/cluster/propose"
	"github.com/lockstep-kms/lockstep/server/cluster/rpc"
	"github.com/lockstep-kms/lockstep/transport"
)

// Propose replicates t and returns its outcome once the result is visible on this node. It looks for a leader for up to
// Timing.Propose. Once an attempt may have reached the log, it waits up to Timing.Propose again for the outcome. The
// error is an *rpc.Error. The transaction is audited through Config.RecordChange.
func (n *Node) Propose(ctx context.Context, t *fsm.Txn) (fsm.Outcome, error) {
	return n.recordAndReplicate(ctx, t, Event{}, false)
}

// ProposeRecorded is like Propose, for the gate, which has written the transaction's audit intent itself.
func (n *Node) ProposeRecorded(ctx context.Context, t *fsm.Txn) (fsm.Outcome, error) {
	return n.replicate(ctx, t, false)
}

// propose is like Propose, for a change of the membership, which is audited as e.
func (n *Node) propose(ctx context.Context, t *fsm.Txn, e Event) (fsm.Outcome, error) {
	return n.recordAndReplicate(ctx, t, e, true)
}

func (n *Node) recordAndReplicate(ctx context.Context, t *fsm.Txn, e Event, inner bool) (o fsm.Outcome, err error) {
	if err := n.checkCanPropose(); err != nil { // Callers retry, and each attempt would write two records.
		return o, err
	}
	if e.Name == "" {
		e.Change = t.Event
	}
	blocked := n.record(e, t.ID[:], func() (bool, error) {
		o, err = n.replicate(ctx, t, inner)
		return err == nil && (o.Status == fsm.Applied || o.Status == fsm.Repeated), err
	})
	return o, cmp.Or(blocked, err)
}

// reconfigure makes and audits a change of Raft's configuration.
func (n *Node) reconfigure(ctx context.Context, event string, s raft.Server, change func() raft.IndexFuture) error {
	var err error
	blocked := n.record(Event{Name: event, Member: string(s.Address)}, nil, func() (bool, error) {
		err = await(ctx, change())
		if err != nil && ctx.Err() != nil || errors.Is(err, raft.ErrLeadershipLost) ||
			errors.Is(err, raft.ErrRaftShutdown) {
			return false, rpc.Errorf(rpc.KindOutcomeUnknown, "the change may have reached the log: %v", err)
		}
		return err == nil, nil
	})
	if blocked != nil {
		return blocked
	}
	return raftError(err)
}

func (n *Node) replicate(ctx context.Context, t *fsm.Txn, inner bool) (fsm.Outcome, error) {
	if !t.TakesLevel() {
		if err := n.awaitFloor(ctx); err != nil {
			return fsm.Outcome{}, err
		}
	}
	began := n.fsm.View().Began()
	outcome, err := n.proposer.Propose(ctx, t, inner)
	if err != nil {
		return fsm.Outcome{}, err
	}
	ctx, cancel := context.WithTimeout(ctx, n.timing.Propose)
	defer cancel()
	// The transaction's timestamp was too old, which happens when a freshly started node does not know the cluster's
	// time yet. Callers retry at once, so give the node a moment to learn it.
	if outcome.Status == fsm.Stale {
		transport.Pause(ctx, rpc.RetryGap)
	}
	if err := n.waitView(ctx, outcome.Index); err != nil {
		return outcome, rpc.Errorf(rpc.KindOutcomeUnknown,
			"the change was committed at log index %d, but this node has not applied it yet", outcome.Index)
	}
	// After a failover, another entry may have the index that the old leader named. And a refusal by the new leader
	// does not show that the old one did not apply an earlier attempt.
	if v := n.fsm.View(); v.Began() != began && v.FailedOver() {
		if _, kept := v.Txn(t.ID, t.Request); !kept {
			return fsm.Outcome{}, rpc.Errorf(rpc.KindOutcomeUnknown,
				"a failover happened, and the change may have reached only the nodes that the failover excluded; "+
					"repeat the change")
		}
	}
	// The leader's response omits Refs, the records that the first attempt wrote. This node has applied that attempt by
	// now, so look them up locally.
	if outcome.Status == fsm.Repeated && outcome.Refs == nil {
		first, _ := n.fsm.View().Txn(t.ID, t.Request)
		outcome.Refs = first.Refs
	}
	return outcome, nil
}

// checkCanPropose returns the reason why this node accepts no proposals now, or nil.
func (n *Node) checkCanPropose() error {
	switch {
	case n.ctx.Err() != nil:
		return rpc.Errorf(rpc.KindClosed, "the node is stopping")
	case n.whyQuarantined() != "":
		return rpc.Errorf(rpc.KindQuarantined, "%s", n.whyQuarantined())
	case n.diskTrouble() != "":
		return rpc.Errorf(rpc.KindDisk, "this node is not accepting writes: %s", n.diskTrouble())
	}
	return nil
}

func (n *Node) proposerConfig() propose.Config {
	return propose.Config{
		Name: n.name, FSM: n.fsm, Boot: n.clock.Boot, Timeout: n.timing.Propose, CheckCanPropose: n.checkCanPropose,
		Submit: n.enqueue,
		CheckDigestSplit: func() error {
			if n.digestSplit.Load() {
				return rpc.Errorf(rpc.KindSplit, "%s", splitReason)
			}
			return nil
		},
		LeaderClock: func() func() int64 {
			if g := n.leadership.Load(); g != nil {
				return func() int64 { return n.nextTimestamp(g) }
			}
			return nil
		},
		Leader: func() string { return n.raft.LeaderName() },
		Forward: func(ctx context.Context, leader string, txns [][]byte) ([]propose.Result, error) {
			return callLeader[[]propose.Result](ctx, n, leader, methodPropose, txns)
		},
	}
}

// enqueueTimeout limits the wait for Raft to accept an entry. Raft accepts none while it is writing to disk.
const enqueueTimeout = 500 * time.Millisecond

// enqueue submits an entry to Raft.
func (n *Node) enqueue(entry []byte) raft.ApplyFuture {
	return n.raft.ApplyLog(raft.Log{Data: entry}, enqueueTimeout)
}

// apply appends a command other than a transaction to the log, and waits for its result. Only the leader's background
// tasks use it.
func (n *Node) apply(ctx context.Context, command []byte) (any, error) {
	if err := n.checkCanPropose(); err != nil {
		return nil, err
	}
	future := n.enqueue(command)
	if err := await(ctx, future); err != nil {
		return nil, err
	}
	return future.Response(), nil
}
