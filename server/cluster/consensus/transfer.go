package consensus

import (
	"context"
	"errors"

	"github.com/hashicorp/raft"

	"github.com/lockstep-kms/lockstep/server/cluster/rpc"
	"github.com/lockstep-kms/lockstep/transport"
)

// Transfer hands leadership to a voter.
//
// Raft's own transfer is used once for each follower and term. One that times out can leave its request in a channel with a single place.
// The next one then waits for that place without a limit, and Raft refuses every entry meanwhile: until the follower is back, or, if
// the term ends first, whenever this process leads again. So later attempts only tell the follower to stand for election.
func (n *Node) Transfer(ctx context.Context, to raft.Server) error {
	return rpc.Within(ctx, func() error {
		term := n.CurrentTerm()
		if last, _ := n.transfers.Swap(to.ID, term); last == term {
			return n.urge(to, term)
		}
		err := n.LeadershipTransferToServer(to.ID, to.Address).Error()
		if errors.Is(err, raft.ErrLeadershipTransferInProgress) { // this one was not begun
			n.transfers.Delete(to.ID)
		}
		return err
	})
}

// timeoutNow does not wait long for a follower that is silent: Raft refuses every entry until this call returns.
func (n *Node) timeoutNow(to raft.Server, q *raft.TimeoutNowRequest) error {
	ctx, cancel := context.WithTimeout(n.ctx, n.cfg.Raft.ElectionTimeout)
	defer cancel()
	return rpc.Within(ctx, func() error {
		return n.wire.TimeoutNow(to.ID, incarnation(to.ID, to.Address), q, new(raft.TimeoutNowResponse))
	})
}

// urge has a follower stand for election once it has the log as it is now. If more was logged meanwhile it may lose, and an ordinary election follows.
func (n *Node) urge(to raft.Server, term uint64) error {
	ctx, cancel := context.WithTimeout(n.ctx, 2*n.cfg.Raft.ElectionTimeout)
	defer cancel()
	for end := n.end(); ; {
		if a, err := n.ask(ctx, to); err == nil && (a.NodeID == "" || !a.End.before(end)) { // release 1 does not say
			break
		}
		if !transport.Pause(ctx, rpc.RetryGap) {
			return errors.New("it does not answer, or has not caught up")
		}
	}
	if !n.leadsFollower(to.ID, term) {
		return raft.ErrNotLeader
	}
	q := raft.TimeoutNowRequest{RPCHeader: raft.RPCHeader{ProtocolVersion: n.cfg.Raft.ProtocolVersion, ID: []byte(n.id), Addr: []byte(n.cfg.Name)}}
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
