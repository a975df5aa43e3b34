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
	methodStatus   = "replica.status"   // anyone to anyone: has this node state, who leads
	methodJoin     = "replica.join"     // anyone to the leader: take me in, or note what changed
	methodFollow   = "replica.follow"   // methodJoin of a replica, which a leader of release 1 must not understand
	methodPoll     = "replica.poll"     // member to leader: a read index for a report
	methodTerm     = "replica.term"     // leader to voter: which term have you seen
	methodPropose  = "replica.propose"  // member to leader: transactions
	methodOpened   = "replica.opened"   // leader to member: answer when you have opened this index
	methodAwait    = "replica.await"    // member to leader: AwaitAll
	methodMembers  = "replica.members"  // member to leader: Members
	methodAdmin    = "replica.admin"    // member to leader: Allow and Remove
	methodFarewell = "replica.farewell" // from the leader to a node that was removed: answer when you serve nothing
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
func callLeader[T any](ctx context.Context, r *Replica, leader, method string, request any) (T, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	go func() {
		for transport.Pause(ctx, rpc.RetryGap) {
			if now := r.raft.LeaderName(); now != "" && now != leader {
				cancel()
			}
		}
	}()
	answer, err := rpc.Call[T](ctx, r.transport, leader, method, request)
	return answer, rpc.OfAsker(err)
}

// register connects the handlers; Raft runs.
func (r *Replica) register() {
	rpc.Handle(r.transport, methodStatus, func(_ context.Context, _ transport.Peer, _ empty) (statusAnswer, error) { return r.status(), nil })
	for _, method := range []string{methodJoin, methodFollow} {
		rpc.Handle(r.transport, method, func(ctx context.Context, p transport.Peer, _ empty) (empty, error) {
			return empty{}, r.join(ctx, membership.Node{
				Schema: 1, Name: p.Name, NodeID: p.NodeID, KeyHash: p.KeyHash[:],
				APIAddr: p.APIAddr, PeerAddr: p.PeerAddr, Version: p.Version, FeatureLevel: p.FeatureLevel, Replica: method == methodFollow,
			})
		})
	}
	rpc.Handle(r.transport, methodPoll, func(ctx context.Context, p transport.Peer, q pollRequest) (pollAnswer, error) {
		return r.servePoll(ctx, p, q)
	})
	rpc.Handle(r.transport, methodTerm, members(r, func(context.Context, empty) (termAnswer, error) { return r.ownTerm() }))
	rpc.Handle(r.transport, methodPropose, members(r, r.proposer.Serve))
	rpc.Handle(r.transport, methodOpened, members(r, r.ownOpened))
	rpc.Handle(r.transport, methodAwait, members(r, r.serveAwait))
	rpc.Handle(r.transport, methodMembers, members(r, r.serveMembers))
	rpc.Handle(r.transport, methodFarewell, r.serveFarewell)
	rpc.Handle(r.transport, methodAdmin, members(r, r.admin))
	rpc.Handle(r.transport, methodVote, members(r, r.serveVote))
	rpc.Handle(r.transport, methodLead, members(r, r.serveLead))
}

func (r *Replica) ownTerm() (termAnswer, error) {
	term, err := r.raft.SeenTerm()
	return termAnswer{NodeID: r.nodeID, Term: term, Wall: r.clock.Wall().UnixMilli()}, err
}

// members refuses who is no member: a certificate of the cluster's CA alone lets a node ask for its
// state and to join, no more.
func members[Q, A any](r *Replica, h func(context.Context, Q) (A, error)) func(context.Context, transport.Peer, Q) (A, error) {
	return func(ctx context.Context, p transport.Peer, q Q) (A, error) {
		if !r.IsMember(p) {
			var none A
			return none, rpc.Errorf(rpc.KindNoMember, "%v", r.noMember(p))
		}
		return h(ctx, q)
	}
}

// noMember is what a peer is told that has no place, as precisely as it is known here.
func (r *Replica) noMember(p transport.Peer) error {
	if err := membership.Refusal(r.fsm.View(), p); err != nil {
		return err
	}
	return rpc.Errorf(rpc.KindRefused, "node %s, id %s, is no member", p.Name, p.NodeID)
}

// IsMember reports whether the peer has a place in the cluster as this node knows it. Its name is
// proven by its certificate; the name's place is for one incarnation.
func (r *Replica) IsMember(p transport.Peer) bool {
	for _, s := range r.raft.Servers() {
		if string(s.ID) == p.NodeID && string(s.Address) == p.Name {
			return true
		}
	}
	return false
}

// atLeader runs local when this node leads and otherwise asks the leader for method, until one
// succeeds or says something final, or ctx ends.
func atLeader[Q, A any](ctx context.Context, r *Replica, method string, q Q, local func(context.Context, Q) (A, error)) (A, error) {
	for {
		var a A
		err := error(r.noLeader())
		if r.leadership.Load() != nil {
			a, err = local(ctx, q)
		} else if leader := r.raft.LeaderName(); leader != "" && leader != r.name {
			a, err = callLeader[A](ctx, r, leader, method, q)
		}
		if err == nil || !rpc.Elsewhere(err) || !transport.Pause(ctx, rpc.RetryGap) {
			return a, err
		}
	}
}

// changeAtLeader is atLeader for an operator's change. A leader that is lost or silent may have begun it, and the next one does the rest.
func changeAtLeader[Q, A any](ctx context.Context, r *Replica, method string, q Q, local func(context.Context, Q) (A, error)) (A, error) {
	ctx, cancel := context.WithTimeout(ctx, 2*r.timing.Propose)
	defer cancel()
	changes, led := r.raft.LeaderChanges(), r.raft.LeaderName() != ""
	a, err := atLeader(ctx, r, method, q, local)
	if err != nil && rpc.Elsewhere(err) && (led || r.raft.LeaderChanges() != changes) {
		err = rpc.Errorf(rpc.KindOutcomeUnknown, "the change may or may not have been begun, and it is safe to repeat: %v", err)
	}
	if remote, ok := err.(*transport.RemoteError); ok && !rpc.WasRemoved(err) { // the operator needs the leader's words
		err = rpc.Errorf(rpc.KindOf(err), "%s", remote.Message)
	}
	return a, err
}
