package consensus

import (
	"context"
	"errors"
	"time"

	"github.com/hashicorp/raft"

	"github.com/lockstep-kms/lockstep/server/cluster/rpc"
	"github.com/lockstep-kms/lockstep/transport"
)

// emptyRoundPause is the duration of a replication round that sends nothing. Raft's transfer starts one round after
// another until the follower has caught up, and relies on the network to pace them.
const emptyRoundPause = time.Millisecond

// Transfer transfers leadership to a voter.
//
// Raft's own transfer is used only once per follower and term. A transfer that times out can leave its request in a
// channel of capacity 1. The next transfer then blocks on that channel with no timeout, and Raft rejects all new
// entries until the follower is back. If the term ends first, Raft rejects them whenever this process leads again.
// Repeated attempts therefore only tell the follower to start an election.
func (n *Node) Transfer(ctx context.Context, to raft.Server) error {
	return rpc.Within(ctx, func() error {
		term := n.CurrentTerm()
		if last, _ := n.transfers.Swap(to.ID, term); last == term {
			return n.triggerElection(to, term)
		}
		err := n.LeadershipTransferToServer(to.ID, to.Address).Error()
		if errors.Is(err, raft.ErrLeadershipTransferInProgress) { // This transfer never started.
			n.transfers.Delete(to.ID)
		}
		return err
	})
}

// timeoutNow sends a TimeoutNow request with a short timeout, because Raft rejects all new entries until the call
// returns.
func (n *Node) timeoutNow(to raft.Server, q *raft.TimeoutNowRequest) error {
	ctx, cancel := context.WithTimeout(n.ctx, n.cfg.Raft.ElectionTimeout)
	defer cancel()
	return rpc.Within(ctx, func() error {
		return n.netTransport.TimeoutNow(to.ID, incarnation(to.ID, to.Address), q, new(raft.TimeoutNowResponse))
	})
}

// triggerElection tells a follower to start an election once it has caught up with the current log. If more entries are
// appended in the meantime, the follower may lose, and an ordinary election follows.
func (n *Node) triggerElection(to raft.Server, term uint64) error {
	ctx, cancel := context.WithTimeout(n.ctx, 2*n.cfg.Raft.ElectionTimeout)
	defer cancel()
	for end := n.end(); ; {
		if a, err := n.reportProgress(ctx, to); err == nil && !a.End.before(end) {
			break
		}
		if !transport.Pause(ctx, rpc.RetryGap) {
			return errors.New("it does not respond, or has not caught up")
		}
	}
	if !n.leadsFollower(to.ID, term) {
		return raft.ErrNotLeader
	}
	q := raft.TimeoutNowRequest{RPCHeader: n.header()}
	if err := n.timeoutNow(to, &q); err != nil {
		return err
	}
	for n.LeaderName() != string(to.Address) {
		if !transport.Pause(ctx, rpc.RetryGap) {
			return errors.New("it was not elected in time")
		}
	}
	return nil
}
