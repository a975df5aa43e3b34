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
	"github.com/lockstep-kms/lockstep/internal/platform"
	"github.com/lockstep-kms/lockstep/server/cluster/consensus"
	"github.com/lockstep-kms/lockstep/server/cluster/logtime"
	"github.com/lockstep-kms/lockstep/server/cluster/propose"
	"github.com/lockstep-kms/lockstep/server/cluster/rpc"
	"github.com/lockstep-kms/lockstep/transport"
)

// Replica is one node's part in the cluster. Safe for concurrent use.
type Replica struct {
	cfg       Config
	id        *Identity
	name      string
	nodeID    string
	timing    Timing
	clock     Clock
	glance    func() time.Duration // clock.Boot or a little more, and cheap: every request asks twice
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

	lease     leaseKeeper
	unfit     atomic.Pointer[string]         // why this node is quarantined; latched
	split     atomic.Bool                    // the digests have no majority
	outcast   atomic.Pointer[string]         // why the leader does not count this node as a member; nil when it does
	lacking   atomic.Pointer[string]         // whom an election waits for, when voters have lost their data; nil or "" when none has
	seeking   atomic.Pointer[string]         // why this node has no place yet; nil when it has one
	timeline  atomic.Pointer[logtime.Sample] // the voters' median clock; nil before the first poll
	longBound longest                        // longest revocation bound that a lease may still have
	handed    atomic.Int64                   // boot time of the last attempt to hand leadership over
	resigned  atomic.Bool                    // this node is stopping and leads no more
	offered   atomic.Pointer[offer]          // the last key that OfferKey had accepted; nil: none since the start

	mu   sync.Mutex
	jobs []job // guarded by mu
}

// Open starts the node's part in the cluster. It returns as soon as Raft runs; forming or joining
// goes on in the background.
func Open(cfg Config) (*Replica, error) {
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
	glance := platform.RunningAtMost
	if cfg.Clock == nil {
		cfg.Clock = systemClock{}
	} else {
		glance = cfg.Clock.Boot
	}
	if cfg.Logger == nil {
		cfg.Logger = slog.New(slog.DiscardHandler)
	}
	if cfg.RaftLogger == nil {
		cfg.RaftLogger = cfg.Logger
	}
	own := cfg.Identity.cfg
	r := &Replica{
		cfg: cfg, id: cfg.Identity, name: own.Name, nodeID: own.Dir.NodeID(), timing: cfg.Timing.withDefaults(),
		clock: cfg.Clock, glance: glance, log: cfg.Logger, fsm: own.FSM, transport: cfg.Transport,
	}
	r.ctx, r.cancel = context.WithCancel(context.Background())
	r.lease.wanted = make(chan struct{}, 1)
	r.rounds = rpc.NewShared(r.ctx, 0, r.round)
	r.polls = rpc.NewShared(r.ctx, r.timing.PollGap, r.poll)
	r.proposer = propose.New(r.ctx, r.proposerConfig())
	err := r.takeOver()
	if err != nil {
		r.cancel()
		return nil, err
	}
	if r.raft, err = consensus.Open(r.ctx, r.raftConfig()); err != nil {
		r.cancel()
		return nil, err
	}
	if err := r.settleEpoch(); err != nil {
		r.cancel()
		return nil, errors.Join(err, r.raft.Close())
	}
	fresh := r.fresh
	r.register()
	r.id.fresh.Store(&fresh)
	r.tasks.Go(r.lead)
	r.tasks.Go(r.proposer.Run)
	r.tasks.Go(r.keepLease)
	r.tasks.Go(r.belong)
	r.tasks.Go(r.watchMembers)
	go r.raft.Introduce() // apart from tasks: the disk that it writes to may hang
	return r, nil
}

func (r *Replica) raftConfig() consensus.Config {
	own, t := r.id.cfg, r.timing
	times := raft.DefaultConfig()
	times.HeartbeatTimeout, times.ElectionTimeout = t.HeartbeatTimeout, t.ElectionTimeout
	times.LeaderLeaseTimeout, times.CommitTimeout = t.LeaderLease, t.CommitTimeout
	times.TrailingLogs, times.SnapshotThreshold, times.SnapshotInterval = t.TrailingLogs, t.SnapshotThreshold, t.SnapshotInterval
	c := consensus.Config{
		Name: r.name, Dir: own.Dir, FSM: r.fsm, Transport: r.transport, Boot: r.clock.Boot,
		Raft: times, Ask: t.Confirm, Remind: t.Join, Contact: t.Contact,
		SnapshotBytes: t.SnapshotBytes, TrailingBytes: t.TrailingBytes,
		Log: r.cfg.Log, Logger: r.log, RaftLogger: r.cfg.RaftLogger,
		Quarantined: r.quarantined, Quarantine: r.quarantine, ApplyHook: r.cfg.ApplyHook,
		Forgot: func(member, why string) { r.tell(Event{Name: EventForgot, Member: member, Reason: why}) },
		Trouble: func(err error) {
			if err == nil {
				r.tell(Event{Name: EventDiskWell})
				return
			}
			r.tell(Event{Name: EventDiskTrouble, Reason: err.Error()})
		},
	}
	for _, p := range own.Peers {
		c.Peers = append(c.Peers, p.Name)
	}
	return c
}

// Close resigns and stops. The transport and the data directory must
// outlive it.
func (r *Replica) Close() error {
	var err error
	r.closed.Do(func() {
		r.Resign(r.ctx)
		r.cancel()
		r.proposer.Close()
		err = r.raft.Close()
		r.tasks.Wait()
	})
	return err
}

// waitView waits until this node shows what was committed up to index: in the catalog, or when the
// node is sealed in the state machine.
func (r *Replica) waitView(ctx context.Context, index uint64) error {
	for {
		if r.cfg.Opened.Sealed() {
			return r.fsm.Wait(ctx, index)
		}
		err := r.cfg.Opened.WaitOpened(ctx, index)
		if err == nil || !r.cfg.Opened.Sealed() {
			return err
		}
	}
}

// leading returns the leadership while this node leads, otherwise KindNotLeader.
func (r *Replica) leading() (*leadership, error) {
	if g := r.leadership.Load(); g != nil {
		return g, nil
	}
	return nil, rpc.Errorf(rpc.KindNotLeader, "node %s does not lead", r.name)
}

func (r *Replica) noLeader() *rpc.Error {
	switch {
	case r.diskTrouble() != "":
		return rpc.Errorf(rpc.KindNoQuorum, "no leader: %s", r.diskTrouble())
	default:
		return rpc.Errorf(rpc.KindNoQuorum, "no leader with a majority of the nodes behind it was found")
	}
}

// contextError tells apart that the node is closing from that the caller's time is up.
func (r *Replica) contextError(kind rpc.Kind, format string, args ...any) *rpc.Error {
	if r.ctx.Err() != nil {
		return rpc.Errorf(rpc.KindClosed, "the node is stopping")
	}
	return rpc.Errorf(kind, format, args...)
}

func errIsContext(err error) bool {
	return errors.Is(err, context.Canceled) || errors.Is(err, context.DeadlineExceeded)
}
