package cluster

import (
	"context"

	"github.com/lockstep-kms/lockstep/server/cluster/consensus"
	"github.com/lockstep-kms/lockstep/server/cluster/membership"
	"github.com/lockstep-kms/lockstep/server/cluster/rpc"
	"github.com/lockstep-kms/lockstep/transport"
)

// Methods of the calls between nodes.
const (
	methodStatus        = "replica.status"   // anyone to anyone: has this node state, who leads
	methodJoin          = "replica.join"     // anyone to the leader: take me in, or note what changed
	methodFollow        = "replica.follow"   // methodJoin of a replica, which a leader of release 1 must not understand
	methodPoll          = "replica.poll"     // member to leader: a read index for a report
	methodTerm          = "replica.term"     // leader to voter: which term have you seen
	methodPropose       = "replica.propose"  // member to leader: transactions
	methodOpened        = "replica.opened"   // leader to member: answer when you have opened this index
	methodAwait         = "replica.await"    // member to leader: AwaitAll
	methodMembers       = "replica.members"  // member to leader: Members
	methodAdmin         = "replica.admin"    // member to leader: Allow and Remove
	methodRemovalNotice = "replica.farewell" // from the leader to a node that was removed: answer when you serve nothing
)

type statusAnswer struct {
	NodeID   string          `cbor:"1,keyasint"`
	List     string          `cbor:"2,keyasint"`           // hash of the expected peers
	HasState bool            `cbor:"3,keyasint"`           // is or was part of a cluster
	Leader   string          `cbor:"4,keyasint"`           // name, "" when unknown
	Doubt    consensus.Doubt `cbor:"5,keyasint"`           // why it has no vote
	Replica  bool            `cbor:"6,keyasint,omitempty"` // it is none of the first voters
}

// pollRequest is a member's report; it rides on every poll.
type pollRequest struct {
	Bound       int64  `cbor:"1,keyasint"` // ms: the lease that this poll may give lasts so long
	Sealed      bool   `cbor:"2,keyasint"`
	Applied     uint64 `cbor:"3,keyasint"`
	Trouble     string `cbor:"4,keyasint"` // why it should not lead, "" when nothing
	CheckIndex  uint64 `cbor:"5,keyasint"` // its last checkpoint
	CheckDigest []byte `cbor:"6,keyasint"`
	Quarantined bool   `cbor:"7,keyasint"`
	Sent        int64  `cbor:"8,keyasint"` // the member's boot time, ns: orders its reports
}

type pollAnswer struct {
	Index   uint64  `cbor:"1,keyasint"` // everything acknowledged before the poll was received is at or below
	Median  int64   `cbor:"2,keyasint"` // ms: the voters' median clock
	Verdict verdict `cbor:"3,keyasint"`
	Last    uint64  `cbor:"4,keyasint"` // the leader's last log index when the poll was received; 0: an earlier release
}

type termAnswer struct {
	NodeID string `cbor:"1,keyasint"`
	Term   uint64 `cbor:"2,keyasint"` // latest seen
	Wall   int64  `cbor:"3,keyasint"` // ms
}

type openedAnswer struct {
	NodeID string `cbor:"1,keyasint"`
	Sealed bool   `cbor:"2,keyasint"`
}

type adminRequest struct {
	Remove bool   `cbor:"1,keyasint"` // otherwise allow
	Name   string `cbor:"2,keyasint"`
}

type empty struct{}

// callLeader is call, given up when another node is known to lead: a leader that hangs keeps its
// connections and answers nothing.
func callLeader[T any](ctx context.Context, n *Node, leader, method string, request any) (T, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	go func() {
		for transport.Pause(ctx, rpc.RetryGap) {
			if now := n.raft.LeaderName(); now != "" && now != leader {
				cancel()
			}
		}
	}()
	answer, err := rpc.Call[T](ctx, n.transport, leader, method, request)
	return answer, rpc.OfAsker(err)
}

// register connects the handlers; Raft runs.
func (n *Node) register() {
	rpc.Handle(n.transport, methodStatus, func(_ context.Context, _ transport.Peer, _ empty) (statusAnswer, error) { return n.status(), nil })
	for _, method := range []string{methodJoin, methodFollow} {
		rpc.Handle(n.transport, method, func(ctx context.Context, p transport.Peer, _ empty) (empty, error) {
			return empty{}, n.join(ctx, membership.Node{
				Schema: 1, Name: p.Name, NodeID: p.NodeID, KeyHash: p.KeyHash[:],
				APIAddr: p.APIAddr, PeerAddr: p.PeerAddr, Version: p.Version, FeatureLevel: p.FeatureLevel, Replica: method == methodFollow,
			})
		})
	}
	rpc.Handle(n.transport, methodPoll, func(ctx context.Context, p transport.Peer, q pollRequest) (pollAnswer, error) {
		return n.servePoll(ctx, p, q)
	})
	rpc.Handle(n.transport, methodTerm, members(n, func(context.Context, empty) (termAnswer, error) { return n.ownTerm() }))
	rpc.Handle(n.transport, methodPropose, members(n, n.proposer.Serve))
	rpc.Handle(n.transport, methodOpened, members(n, n.ownOpened))
	rpc.Handle(n.transport, methodAwait, members(n, n.serveAwait))
	rpc.Handle(n.transport, methodMembers, members(n, n.serveMembers))
	rpc.Handle(n.transport, methodRemovalNotice, n.serveRemovalNotice)
	rpc.Handle(n.transport, methodAdmin, members(n, n.admin))
	rpc.Handle(n.transport, methodVote, members(n, n.serveVote))
	rpc.Handle(n.transport, methodLead, members(n, n.serveLead))
}

func (n *Node) ownTerm() (termAnswer, error) {
	term, err := n.raft.SeenTerm()
	return termAnswer{NodeID: n.nodeID, Term: term, Wall: n.clock.Wall().UnixMilli()}, err
}

// members refuses who is no member: a certificate of the cluster's CA alone lets a node ask for its
// state and to join, no more.
func members[Q, A any](n *Node, h func(context.Context, Q) (A, error)) func(context.Context, transport.Peer, Q) (A, error) {
	return func(ctx context.Context, p transport.Peer, q Q) (A, error) {
		if !n.IsMember(p) {
			var none A
			return none, rpc.Errorf(rpc.KindNoMember, "%v", n.noMember(p))
		}
		return h(ctx, q)
	}
}

// noMember is what a peer is told that has no place, as precisely as it is known here.
func (n *Node) noMember(p transport.Peer) error {
	if err := membership.Refusal(n.fsm.View(), p); err != nil {
		return err
	}
	return rpc.Errorf(rpc.KindRefused, "node %s, id %s, is no member", p.Name, p.NodeID)
}

// IsMember reports whether the peer has a place in the cluster as this node knows it. Its name is
// proven by its certificate; the name's place is for one incarnation.
func (n *Node) IsMember(p transport.Peer) bool {
	for _, s := range n.raft.Servers() {
		if string(s.ID) == p.NodeID && string(s.Address) == p.Name {
			return true
		}
	}
	return false
}

// atLeader runs local when this node leads and otherwise asks the leader for method, until one
// succeeds or says something final, or ctx ends.
func atLeader[Q, A any](ctx context.Context, n *Node, method string, q Q, local func(context.Context, Q) (A, error)) (A, error) {
	for {
		var a A
		err := error(n.noLeader())
		if n.leadership.Load() != nil {
			a, err = local(ctx, q)
		} else if leader := n.raft.LeaderName(); leader != "" && leader != n.name {
			a, err = callLeader[A](ctx, n, leader, method, q)
		}
		if err == nil || !rpc.Elsewhere(err) || !transport.Pause(ctx, rpc.RetryGap) {
			return a, err
		}
	}
}

// changeAtLeader is atLeader for an operator's change. A leader that is lost or silent may have begun it, and the next one does the rest.
func changeAtLeader[Q, A any](ctx context.Context, n *Node, method string, q Q, local func(context.Context, Q) (A, error)) (A, error) {
	ctx, cancel := context.WithTimeout(ctx, 2*n.timing.Propose)
	defer cancel()
	changes, led := n.raft.LeaderChanges(), n.raft.LeaderName() != ""
	a, err := atLeader(ctx, n, method, q, local)
	if err != nil && rpc.Elsewhere(err) && (led || n.raft.LeaderChanges() != changes) {
		err = rpc.Errorf(rpc.KindOutcomeUnknown, "the change may or may not have been begun, and it is safe to repeat: %v", err)
	}
	if remote, ok := err.(*transport.RemoteError); ok && !rpc.WasRemoved(err) { // the operator needs the leader's words
		err = rpc.Errorf(rpc.KindOf(err), "%s", remote.Message)
	}
	return a, err
}
