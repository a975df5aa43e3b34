package cluster

import (
	"context"
	"sync"
	"time"

	"github.com/lockstep-kms/lockstep/server/cluster/consensus"
	"github.com/lockstep-kms/lockstep/server/cluster/membership"
	"github.com/lockstep-kms/lockstep/server/cluster/rpc"
	"github.com/lockstep-kms/lockstep/transport"
)

// Methods of the calls between nodes.
const (
	methodStatus = "replica.status" // any node to any node: report whether it has state, and the leader's name
	methodJoin   = "replica.join"   // any node to leader: admit the caller or update its record
	// methodFollow is methodJoin for a replica.
	methodFollow        = "replica.follow"
	methodPoll          = "replica.poll"     // member to leader: report its status and renew its lease
	methodTerm          = "replica.term"     // leader to voter: report the latest term seen
	methodIntake        = "replica.intake"   // leader to voter: report how far the entries have arrived
	methodPropose       = "replica.propose"  // member to leader: propose transactions
	methodOpened        = "replica.opened"   // leader to member: respond once the catalog has reached an index
	methodAwait         = "replica.await"    // member to leader: AwaitAll
	methodMembers       = "replica.members"  // member to leader: Members
	methodAdmin         = "replica.admin"    // member to leader: Allow and Remove
	methodRemovalNotice = "replica.farewell" // leader to a removed node: respond once the node has stopped serving
)

type statusAnswer struct {
	NodeID   string          `cbor:"1,keyasint"`
	List     string          `cbor:"2,keyasint"`           // hash of the expected peers
	HasState bool            `cbor:"3,keyasint"`           // whether the node is or was part of a cluster
	Leader   string          `cbor:"4,keyasint"`           // the leader's name; "" if unknown
	Doubt    consensus.Doubt `cbor:"5,keyasint"`           // why the node does not vote
	Replica  bool            `cbor:"6,keyasint,omitempty"` // whether the node is a replica, and so not an initial voter
	Failover uint64          `cbor:"7,keyasint,omitempty"` // the epoch of the log, if a failover began it
}

// pollRequest is the status report that a member sends to the leader in a poll, the periodic call that renews the
// member's lease.
type pollRequest struct {
	Bound       int64  `cbor:"1,keyasint"` // duration in ms of the lease that this poll may grant
	Sealed      bool   `cbor:"2,keyasint"`
	Applied     uint64 `cbor:"3,keyasint"`
	Trouble     string `cbor:"4,keyasint"` // why the member should not lead; "" if it is healthy
	CheckIndex  uint64 `cbor:"5,keyasint"` // log index at which the member computed CheckDigest
	CheckDigest []byte `cbor:"6,keyasint"`
	Quarantined bool   `cbor:"7,keyasint"`
	Sent        int64  `cbor:"8,keyasint"` // the member's Clock.Boot in ns, which orders its reports

	SiteBound bool          `cbor:"9,keyasint,omitempty"`  // Bound is that of a site, and says nothing of other nodes
	Lag       time.Duration `cbor:"10,keyasint,omitempty"` // see Node.lag
	Began     uint64        `cbor:"11,keyasint,omitempty"` // see fsm.View.Began

	LowOnSpace bool `cbor:"12,keyasint,omitempty"` // see Member
}

type pollAnswer struct {
	Index   uint64  `cbor:"1,keyasint"` // log index that covers every change acknowledged before the poll arrived
	Median  int64   `cbor:"2,keyasint"` // the voters' median clock, in ms
	Verdict verdict `cbor:"3,keyasint"`
	// Last is the leader's last log index when it received the poll.
	Last uint64 `cbor:"4,keyasint"`

	MissesSite bool `cbor:"5,keyasint,omitempty"` // see Node.MissesSite

	Term uint64 `cbor:"6,keyasint,omitempty"` // the leader's term; 0 in release 9
}

type termAnswer struct {
	NodeID string `cbor:"1,keyasint"`
	Term   uint64 `cbor:"2,keyasint"` // the latest term that the voter has seen
	Wall   int64  `cbor:"3,keyasint"` // the voter's wall clock, in ms
}

type openedAnswer struct {
	NodeID string `cbor:"1,keyasint"`
	Sealed bool   `cbor:"2,keyasint"`
}

type joinRequest struct {
	Site string `cbor:"1,keyasint,omitempty"`
}

type adminRequest struct {
	Remove bool   `cbor:"1,keyasint"` // true to remove the name, false to allow it
	Name   string `cbor:"2,keyasint"`
}

type empty struct{}

// callLeader calls method on the leader, and gives up once another node is known to lead. Without that, the call could
// wait forever for a hung leader, which keeps its connections open but never responds.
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
	return answer, rpc.AsNoMember(err)
}

// register installs the RPC handlers. Raft must already be running.
func (n *Node) register() {
	n.registerLevels()
	n.registerArrivals()
	n.registerSites()
	rpc.Handle(n.transport, methodStatus, transport.AnyPeer, func(context.Context, empty) (statusAnswer, error) {
		return n.status(), nil
	})
	for _, method := range []string{methodJoin, methodFollow} {
		join := func(ctx context.Context, p transport.Peer, q joinRequest) (empty, error) {
			return empty{}, n.join(ctx, membership.Node{
				Schema: 1, Name: p.Name, NodeID: p.NodeID, KeyHash: p.KeyHash[:], Site: q.Site,
				APIAddr: p.APIAddr, PeerAddr: p.PeerAddr, Version: p.Version, FeatureLevel: p.FeatureLevel, Replica: method == methodFollow,
			})
		}
		rpc.HandlePeer(n.transport, method, transport.AnyPeer, join)
	}
	rpc.HandlePeer(n.transport, methodPoll, n.onlyMembersAtLeader, n.servePoll)
	rpc.HandlePeer(n.transport, methodTerm, n.OnlyMembers, n.serveTerm)
	rpc.Handle(n.transport, methodIntake, n.OnlyMembers, func(context.Context, empty) (consensus.Intake, error) {
		return n.raft.Intake(), nil
	})
	rpc.Handle(n.transport, methodPropose, n.OnlyMembers, n.proposer.Serve)
	rpc.Handle(n.transport, methodOpened, n.OnlyMembers, n.awaitOpenedLocally)
	rpc.Handle(n.transport, methodAwait, n.OnlyMembers, n.allMembers.serve)
	rpc.Handle(n.transport, methodMembers, n.OnlyMembers, n.serveMembers)
	rpc.HandlePeer(n.transport, methodRemovalNotice, n.onlyKnownMembers, n.serveRemovalNotice)
	rpc.Handle(n.transport, methodAdmin, n.OnlyMembers, n.serveAdmin)
	rpc.Handle(n.transport, methodVote, n.OnlyMembers, n.serveVote)
	rpc.Handle(n.transport, methodLead, n.OnlyMembers, n.serveLead)
}

func (n *Node) serveTerm(_ context.Context, leader transport.Peer, _ empty) (termAnswer, error) {
	term, err := n.raft.SeenTerm(leader.Name)
	return termAnswer{NodeID: n.nodeID, Term: term, Wall: n.clock.Wall().UnixMilli()}, err
}

// OnlyMembers is a transport.Callers.
func (n *Node) OnlyMembers(_ context.Context, p transport.Peer) error {
	if !n.IsMember(p) {
		return rpc.Errorf(rpc.KindNoMember, "%v", n.errNotMember(p))
	}
	return nil
}

// onlyMembersAtLeader tells the caller why it is not a member, which only the leader knows for certain.
func (n *Node) onlyMembersAtLeader(_ context.Context, p transport.Peer) error {
	_, err := n.currentLeadership()
	if err == nil && !n.IsMember(p) {
		return n.errNotMember(p)
	}
	return err
}

func (n *Node) onlyKnownMembers(_ context.Context, p transport.Peer) error {
	if !n.isKnownMember(p) {
		return n.errNotMember(p)
	}
	return nil
}

// OnlyTrusted is Trusted as a transport.Callers.
func (n *Node) OnlyTrusted(_ context.Context, p transport.Peer) error { return n.Trusted(p) }

// errNotMember returns the error for a peer that is not a member, with the most precise reason that this node knows.
func (n *Node) errNotMember(p transport.Peer) error {
	if err := membership.CheckPeer(n.fsm.View(), p); err != nil {
		return err
	}
	return rpc.Errorf(rpc.KindRefused, "node %s (ID %s) is not a member", p.Name, p.NodeID)
}

// IsMember reports whether the peer is a member of the cluster, as far as this node knows. The peer's certificate
// proves only its name. A node that starts again with an empty data directory has the same name but a new node id, so
// the id must match too.
func (n *Node) IsMember(p transport.Peer) bool {
	for _, s := range n.raft.Servers() {
		if string(s.ID) == p.NodeID && string(s.Address) == p.Name {
			return true
		}
	}
	return false
}

// atLeader runs the local function if this node leads. On any other node, it calls the RPC method on the leader. It
// retries until a call succeeds or returns a final error, or until ctx ends.
func atLeader[Q, A any](ctx context.Context, n *Node, method string, q Q, local func(context.Context, Q) (A, error)) (
	A, error) {
	for {
		var a A
		err := error(n.noLeaderError())
		if n.leadership.Load() != nil {
			a, err = local(ctx, q)
		} else if leader := n.raft.LeaderName(); leader != "" && leader != n.name {
			a, err = callLeader[A](ctx, n, leader, method, q)
		}
		if err == nil || !rpc.Retryable(err) || !transport.Pause(ctx, rpc.RetryGap) {
			return a, err
		}
	}
}

// changeAtLeader is like atLeader, but for a change requested by an operator. If the leader is lost or does not
// respond, the error is KindOutcomeUnknown: the leader may have begun the change, which the next leader then completes.
func changeAtLeader[Q, A any](ctx context.Context, n *Node, method string, q Q,
	local func(context.Context, Q) (A, error)) (a A, err error) {
	if method != methodLevels && method != methodLead { // Those are the ways to reach the floor.
		if err := n.awaitFloor(ctx); err != nil {
			return a, err
		}
	}
	ctx, cancel := context.WithTimeout(ctx, 2*n.timing.Propose)
	defer cancel()
	changes, led := n.raft.LeaderChanges(), n.raft.LeaderName() != ""
	a, err = atLeader(ctx, n, method, q, local)
	if err != nil && rpc.Retryable(err) && (led || n.raft.LeaderChanges() != changes) {
		err = rpc.Errorf(rpc.KindOutcomeUnknown,
			"the change may or may not have started, and it is safe to repeat: %v", err)
	}
	// The operator needs to see the leader's own message.
	if remote, ok := err.(*transport.RemoteError); ok && !rpc.WasRemoved(err) {
		err = rpc.Errorf(rpc.KindOf(err), "%s", remote.Message)
	}
	return a, err
}

// callOrRun calls a method on the named node, or runs the local function if that is this node.
func callOrRun[Q, A any](ctx context.Context, n *Node, name, method string, q Q,
	local func(context.Context, Q) (A, error)) (A, error) {
	if name == n.name {
		return local(ctx, q)
	}
	return rpc.Call[A](ctx, n.transport, name, method, q)
}

// forEach calls f for all items at once, and returns the results in the order of the items.
func forEach[T, R any](items []T, f func(T) R) []R {
	results := make([]R, len(items))
	var wg sync.WaitGroup
	for i, item := range items {
		wg.Go(func() { results[i] = f(item) })
	}
	wg.Wait()
	return results
}
