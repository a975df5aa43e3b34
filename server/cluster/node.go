package cluster

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/server/cluster/consensus"
	"github.com/lockstep-kms/lockstep/server/cluster/logtime"
	"github.com/lockstep-kms/lockstep/server/cluster/propose"
	"github.com/lockstep-kms/lockstep/server/cluster/rpc"
	"github.com/lockstep-kms/lockstep/transport"
)

// Replica is one node's part in the cluster. Safe for concurrent use.
type Node struct {
	cfg       Config
	id        *Identity
	name      string
	nodeID    string
	timing    Timing
	clock     Clock
	log       *slog.Logger
	fsm       *fsm.FSM
	transport *transport.Transport

	raft     *consensus.Node
	proposer *propose.Proposer

	ctx    context.Context // ends with Close
	cancel context.CancelFunc
	tasks  sync.WaitGroup
	closed sync.Once

	leadership atomic.Pointer[leadership] // set while this node leads and has applied what was acknowledged before
	rounds     *rpc.Shared[uint64]        // the leader's read index rounds
	polls      *rpc.Shared[polled]        // this node's polls of the leader
	waiters    atomic.Int64               // of Confirm
	overflow   atomic.Uint64              // counts those that Confirm refused for want of a place

	lease            leaseKeeper
	quarantineReason atomic.Pointer[string]         // why this node is quarantined; latched
	split            atomic.Bool                    // the digests have no majority
	rejectedReason   atomic.Pointer[string]         // why the leader does not count this node as a member; nil when it does
	awaitedVoters    atomic.Pointer[string]         // whom an election waits for, when voters have lost their data; nil or "" when none has
	joinStatus       atomic.Pointer[string]         // why this node has no place yet; nil when it has one
	timeline         atomic.Pointer[logtime.Sample] // the voters' median clock; nil before the first poll
	longBound        longest                        // longest revocation bound that a lease may still have
	handed           atomic.Int64                   // boot time of the last attempt to hand leadership over
	resigned         atomic.Bool                    // this node is stopping and leads no more
	offered          atomic.Pointer[offer]          // the last key that OfferKey had accepted; nil: none since the start

	mu   sync.Mutex
	jobs []job // guarded by mu
}

// Open starts the node's part in the cluster. It returns as soon as Raft runs; forming or joining
// goes on in the background.
func Open(cfg Config) (*Node, error) {
	if cfg.Identity == nil || cfg.Transport == nil || cfg.Opened == nil {
		return nil, rpc.Errorf(rpc.KindInvalid, "Identity, Transport and Opened are required")
	}
	if cfg.Bound == nil {
		cfg.Bound = func() time.Duration { return time.Minute }
	}
	if cfg.Unfit == nil {
		cfg.Unfit = func() string { return "" }
	}
	if cfg.Longest == nil {
		cfg.Longest = cfg.Bound
	}
	if cfg.Clock == nil {
		cfg.Clock = systemClock{}
	}
	if cfg.Logger == nil {
		cfg.Logger = slog.New(slog.DiscardHandler)
	}
	if cfg.RaftLogger == nil {
		cfg.RaftLogger = cfg.Logger
	}
	own := cfg.Identity.cfg
	n := &Node{
		cfg: cfg, id: cfg.Identity, name: own.Name, nodeID: own.Dir.NodeID(), timing: cfg.Timing.withDefaults(),
		clock: cfg.Clock, log: cfg.Logger, fsm: own.FSM, transport: cfg.Transport,
	}
	n.ctx, n.cancel = context.WithCancel(context.Background())
	n.lease.wanted = make(chan struct{}, 1)
	n.rounds = rpc.NewShared(n.ctx, 0, n.round)
	n.polls = rpc.NewShared(n.ctx, n.timing.PollGap, n.poll)
	n.proposer = propose.New(n.ctx, n.proposerConfig())
	err := n.takeOver()
	if err != nil {
		n.cancel()
		return nil, err
	}
	if n.raft, err = consensus.Open(n.ctx, n.raftConfig()); err != nil {
		n.cancel()
		return nil, err
	}
	if err := n.settleEpoch(); err != nil {
		n.cancel()
		return nil, errors.Join(err, n.raft.Close())
	}
	fresh := n.fresh
	n.register()
	n.id.fresh.Store(&fresh)
	n.tasks.Go(n.lead)
	n.tasks.Go(n.proposer.Run)
	n.tasks.Go(n.keepLease)
	n.tasks.Go(n.joinLoop)
	n.tasks.Go(n.watchMembers)
	go n.raft.Introduce() // apart from tasks: the disk that it writes to may hang
	return n, nil
}

func (n *Node) raftConfig() consensus.Config {
	own, t := n.id.cfg, n.timing
	times := raft.DefaultConfig()
	times.HeartbeatTimeout, times.ElectionTimeout = t.HeartbeatTimeout, t.ElectionTimeout
	times.LeaderLeaseTimeout, times.CommitTimeout = t.LeaderLease, t.CommitTimeout
	times.TrailingLogs, times.SnapshotThreshold, times.SnapshotInterval = t.TrailingLogs, t.SnapshotThreshold, t.SnapshotInterval
	c := consensus.Config{
		Name: n.name, Dir: own.Dir, FSM: n.fsm, Transport: n.transport, Boot: n.clock.Boot,
		Raft: times, Ask: t.Confirm, Remind: t.Join, Contact: t.Contact,
		SnapshotBytes: t.SnapshotBytes, TrailingBytes: t.TrailingBytes,
		Log: n.cfg.Log, Logger: n.log, RaftLogger: n.cfg.RaftLogger,
		Quarantined: n.quarantined, Quarantine: n.quarantine, ApplyHook: n.cfg.ApplyHook,
		Forgot: func(member, why string) { n.tell(Event{Name: EventForgot, Member: member, Reason: why}) },
		Trouble: func(err error) {
			if err == nil {
				n.tell(Event{Name: EventDiskWell})
				return
			}
			n.tell(Event{Name: EventDiskTrouble, Reason: err.Error()})
		},
	}
	for _, p := range own.Peers {
		c.Peers = append(c.Peers, p.Name)
	}
	return c
}

// Close resigns and stops. The transport and the data directory must
// outlive it.
func (n *Node) Close() error {
	var err error
	n.closed.Do(func() {
		n.Resign(n.ctx)
		n.cancel()
		n.proposer.Close()
		err = n.raft.Close()
		n.tasks.Wait()
	})
	return err
}

// waitView waits until this node shows what was committed up to index: in the catalog, or when the
// node is sealed in the state machine.
func (n *Node) waitView(ctx context.Context, index uint64) error {
	for {
		if n.cfg.Opened.Sealed() {
			return n.fsm.Wait(ctx, index)
		}
		err := n.cfg.Opened.WaitOpened(ctx, index)
		if err == nil || !n.cfg.Opened.Sealed() {
			return err
		}
	}
}

// leading returns the leadership while this node leads, otherwise KindNotLeader.
func (n *Node) leading() (*leadership, error) {
	if g := n.leadership.Load(); g != nil {
		return g, nil
	}
	return nil, rpc.Errorf(rpc.KindNotLeader, "node %s does not lead", n.name)
}

func (n *Node) noLeader() *rpc.Error {
	switch {
	case n.diskTrouble() != "":
		return rpc.Errorf(rpc.KindNoQuorum, "no leader: %s", n.diskTrouble())
	default:
		return rpc.Errorf(rpc.KindNoQuorum, "no leader with a majority of the nodes behind it was found")
	}
}

// contextError tells apart that the node is closing from that the caller's time is up.
func (n *Node) contextError(kind rpc.Kind, format string, args ...any) *rpc.Error {
	if n.ctx.Err() != nil {
		return rpc.Errorf(rpc.KindClosed, "the node is stopping")
	}
	return rpc.Errorf(kind, format, args...)
}

func errIsContext(err error) bool {
	return errors.Is(err, context.Canceled) || errors.Is(err, context.DeadlineExceeded)
}
