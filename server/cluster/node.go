package cluster

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
	"golang.org/x/sync/semaphore"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/internal/platform"
	"github.com/lockstep-kms/lockstep/server/cluster/consensus"
	"github.com/lockstep-kms/lockstep/server/cluster/lease"
	"github.com/lockstep-kms/lockstep/server/cluster/logtime"
	"github.com/lockstep-kms/lockstep/server/cluster/membership"
	"github.com/lockstep-kms/lockstep/server/cluster/propose"
	"github.com/lockstep-kms/lockstep/server/cluster/rpc"
	"github.com/lockstep-kms/lockstep/transport"
)

// Node is one node's part in the cluster. It is safe for concurrent use.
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

	ctx       context.Context // canceled by Close
	cancel    context.CancelFunc
	tasks     sync.WaitGroup
	closeOnce sync.Once

	// set while this node is the leader and has applied all previously acknowledged entries
	leadership      atomic.Pointer[leadership]
	readIndexRounds *rpc.Coalescer[uint64]     // runs readIndexRound for concurrent callers
	polls           *rpc.Coalescer[pollResult] // this node's polls of the leader
	pendingConfirms atomic.Int64               // number of Confirm calls in progress
	refusedConfirms atomic.Uint64              // number of Confirm calls refused because of maxPendingConfirms

	allMembers, presentMembers *audience // whom AwaitAll and AwaitPresent wait for
	memberCache                membership.Cache

	failoverLock   *semaphore.Weighted         // held while this node pledges to a failover, or begins one
	failoverStepAt atomic.Int64                // Clock.Boot of this node's last step in a failover, or 0
	replays        *rpc.Coalescer[*fsm.View]   // runs replayLog for concurrent callers
	replayed       atomic.Pointer[replayedLog] // nil once a leader has confirmed this node
	survivorIDs    atomic.Pointer[[]string]    // the survivors of the failover that this process began
	offeredTerm    atomic.Uint64               // see leftBehindTerm
	siteMissed     atomic.Bool                 // pollAnswer.MissesSite of the last poll

	lease          *lease.Lease
	confirmedAt    atomic.Int64 // Clock.Boot at which the leader last confirmed the state machine; 0 if never
	siteBoundCache atomic.Pointer[cachedSiteBound]
	leaseReturned  atomic.Bool   // this node is stopping, and takes no more leases
	pollNow        chan struct{} // requests an immediate poll; capacity 1

	quarantineReason atomic.Pointer[string] // why this node is quarantined; never cleared once set
	digestSplit      atomic.Bool            // no majority of the nodes agrees on a state digest
	// why the leader does not count this node as a member; nil if it does
	rejectedReason atomic.Pointer[string]
	// names the nodes that must return before an election can succeed; nil or "" if no voter has lost its data
	awaitedVoters atomic.Pointer[string]
	joinStatus    atomic.Pointer[string]         // why this node has not joined yet; nil once it has joined
	medianClock   atomic.Pointer[logtime.Sample] // the voters' median clock; nil before the first poll
	longBound     lease.LongestBound             // longest revocation bound that a lease may still have
	lastHandover  atomic.Int64                   // boot time of the last attempt to transfer leadership
	resigned      atomic.Bool                    // this node is stopping and will not lead again
	// the last certificate key that OfferKey recorded in the cluster; nil if no key was offered since startup
	offeredKey atomic.Pointer[keyOffer]
	probed     atomic.Pointer[[]probed] // the last results of probeLoop
	stalled    atomic.Bool              // see Status.Stalled

	mu   sync.Mutex
	jobs []job // guarded by mu
}

// Open starts the node's part in the cluster. It returns as soon as Raft is running. The node forms or joins the
// cluster in the background.
func Open(cfg Config) (*Node, error) {
	if cfg.Identity == nil || cfg.Transport == nil || cfg.Opened == nil {
		return nil, rpc.Errorf(rpc.KindInvalid, "Identity, Transport and Opened are required")
	}
	if cfg.RevocationBound == nil {
		cfg.RevocationBound = func() time.Duration { return time.Minute }
	}
	if cfg.UnfitReason == nil {
		cfg.UnfitReason = func() string { return "" }
	}
	if cfg.LongestRevocationBound == nil {
		cfg.LongestRevocationBound = cfg.RevocationBound
	}
	if cfg.Clock == nil {
		cfg.Clock = systemClock{}
	}
	if cfg.Probe == nil {
		cfg.Probe = consensus.NoProbe{}
	}
	if cfg.Logger == nil {
		cfg.Logger = slog.New(slog.DiscardHandler)
	}
	if cfg.RaftLogger == nil {
		cfg.RaftLogger = cfg.Logger
	}
	own := cfg.Identity.cfg
	if own.Site != "" && cfg.Timing.Propose == 0 { // An election between sites takes longer.
		cfg.Timing.Propose = 4 * time.Second
	}
	n := &Node{
		cfg: cfg, id: cfg.Identity, name: own.Name, nodeID: own.Dir.NodeID(), timing: cfg.Timing.withDefaults(),
		clock: cfg.Clock, log: cfg.Logger, fsm: own.FSM, transport: cfg.Transport,
	}
	n.ctx, n.cancel = context.WithCancel(context.Background())
	n.lease = lease.New(func() (boot, wall time.Duration) {
		return n.clock.Boot(), time.Duration(n.clock.Wall().UnixNano())
	}, n.Bound)
	if _, system := n.clock.(systemClock); system {
		n.lease.CheckWith(platform.NewBootBound().Latest)
	}
	n.pollNow = make(chan struct{}, 1)
	n.readIndexRounds = rpc.NewCoalescer(n.ctx, rpc.Pace{}, n.readIndexRound)
	n.polls = rpc.NewCoalescer(n.ctx, rpc.Pace{Gap: n.pollGap, Burst: n.timing.PollGap}, n.poll)
	n.allMembers, n.presentMembers = n.newAudience(methodAwait), n.newAudience(methodAwaitPresent)
	n.failoverLock, n.replays = semaphore.NewWeighted(1), rpc.NewCoalescer(n.ctx, rpc.Pace{}, n.replayLog)
	n.proposer = propose.New(n.ctx, n.proposerConfig())
	err := n.activateRecovery()
	if err != nil {
		n.cancel()
		return nil, err
	}
	if n.raft, err = consensus.Open(n.ctx, n.raftConfig()); err != nil {
		n.cancel()
		return nil, err
	}
	if err := n.initEpoch(); err != nil {
		n.cancel()
		return nil, errors.Join(err, n.raft.Close())
	}
	fresh := n.stateIsRecent
	n.register()
	n.id.stateIsRecent.Store(&fresh)
	n.tasks.Go(n.leaderLoop)
	n.tasks.Go(n.proposer.Run)
	n.tasks.Go(n.keepLease)
	n.tasks.Go(n.joinLoop)
	n.tasks.Go(n.watchMembers)
	n.tasks.Go(n.probeLoop)
	go n.raft.RunProgressReports() // Close must not wait for this goroutine, because it writes to a disk that may hang.
	return n, nil
}

func (n *Node) raftConfig() consensus.Config {
	own, t := n.id.cfg, n.timing
	times := raft.DefaultConfig()
	times.HeartbeatTimeout, times.ElectionTimeout = t.HeartbeatTimeout, t.ElectionTimeout
	times.LeaderLeaseTimeout, times.CommitTimeout = t.LeaderLease, t.CommitTimeout
	times.TrailingLogs, times.SnapshotThreshold, times.SnapshotInterval = t.TrailingLogs, t.SnapshotThreshold, t.SnapshotInterval
	times.MaxAppendEntries = t.EntriesPerAppend
	c := consensus.Config{
		Name: n.name, Dir: own.Dir, FSM: n.fsm, Transport: n.transport, Boot: n.clock.Boot,
		Raft: times, ReportTimeout: t.Confirm, ReportInterval: t.Join, Contact: t.Contact,
		SnapshotBytes: t.SnapshotBytes, TrailingBytes: t.TrailingBytes,
		Log: n.cfg.Log, Logger: n.log, RaftLogger: n.cfg.RaftLogger,
		Quarantined: n.whyQuarantined, Quarantine: n.quarantine, ApplyHook: n.cfg.ApplyHook, Probe: n.cfg.Probe,
		OnDataLoss: func(member, why string) { n.emit(Event{Name: EventForgot, Member: member, Reason: why}) },
		OnLogTrouble: func(err error) {
			if err == nil {
				n.emit(Event{Name: EventDiskWell})
				return
			}
			n.emit(Event{Name: EventDiskTrouble, Reason: err.Error()})
		},
	}
	for _, p := range own.Peers {
		c.Peers = append(c.Peers, p.Name)
	}
	return c
}

// Close gives up leadership and the lease, and stops the node. Requests must be drained first. The transport and the
// data directory must stay open until Close returns.
func (n *Node) Close() error {
	var err error
	n.closeOnce.Do(func() {
		n.Resign(n.ctx)
		n.returnLease()
		n.cancel()
		n.proposer.Close()
		err = n.raft.Close()
		n.tasks.Wait()
	})
	return err
}

// waitView waits until everything committed up to index is visible on this node: in the catalog, or in the state
// machine if the node is sealed.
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

// currentLeadership returns the leader's state if this node is the leader, and a KindNotLeader error otherwise.
func (n *Node) currentLeadership() (*leadership, error) {
	if g := n.leadership.Load(); g != nil {
		return g, nil
	}
	return nil, rpc.Errorf(rpc.KindNotLeader, "node %s is not the leader", n.name)
}

func (n *Node) noLeaderError() *rpc.Error {
	switch {
	case n.diskTrouble() != "":
		return rpc.Errorf(rpc.KindNoQuorum, "no leader: %s", n.diskTrouble())
	default:
		return rpc.Errorf(rpc.KindNoQuorum, "no leader with a quorum was found")
	}
}

// contextError returns the error to report after a context has ended. If the node is closing, that is KindClosed.
// Otherwise the caller's time is up, and the error is built from the arguments.
func (n *Node) contextError(kind rpc.Kind, format string, args ...any) *rpc.Error {
	if n.ctx.Err() != nil {
		return rpc.Errorf(rpc.KindClosed, "the node is stopping")
	}
	return rpc.Errorf(kind, format, args...)
}

func isContextError(err error) bool {
	return errors.Is(err, context.Canceled) || errors.Is(err, context.DeadlineExceeded)
}
