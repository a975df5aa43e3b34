package consensus

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/server/cluster/rpc"
	"github.com/lockstep-kms/lockstep/storage"
	"github.com/lockstep-kms/lockstep/transport"
)

const (
	entriesPerAppend = 64               // of up to 256 KiB each
	cachedEntries    = 256              // of the log, kept in memory for the followers
	rpcTimeout       = 10 * time.Second // of Raft's own calls, also of a snapshot's chunk
	connectionPool   = 3
	keptSnapshots    = 2
)

// Config makes a Node. Functions must not block; all are required but ApplyHook.
type Config struct {
	Name      string
	Peers     []string // names of the nodes expected to form the cluster
	Dir       *storage.Dir
	FSM       *fsm.FSM
	Transport *transport.Transport
	Boot      func() time.Duration // since some fixed moment, running through suspend and never set

	Raft    *raft.Config  // its times and thresholds; the rest is set here
	Ask     time.Duration // others have so long to say what they remember
	Remind  time.Duration // between looks whether there is something to tell them
	Contact time.Duration // for so long a candidate may count a vote that it was given

	SnapshotBytes, TrailingBytes int64 // what Raft's thresholds are in entries, see compact.go; 0: no limit

	Log        storage.LogOptions // OnTrouble and OnRecovered are taken
	Logger     *slog.Logger
	RaftLogger *slog.Logger // of Raft's own lines

	Quarantined func() string            // why the state of this node is not to be spread, or ""
	Quarantine  func(why string)         // others lack what was acknowledged and is here
	Forgot      func(member, why string) // a member remembers more of this node than is here
	Trouble     func(error)              // the log cannot be written; nil: it can again
	ApplyHook   func(*raft.Log)          // for tests: sees every entry before it is applied, and may change it
}

// Node is Raft on this node. Raft's own methods are promoted, except for its end: that is Close.
type Node struct {
	*raft.Raft
	cfg Config
	ctx context.Context // ends before Close is called
	id  string          // of this node
	fsm *fsm.FSM
	log *slog.Logger

	pace       pace
	memory     *keeper
	running    chan struct{}          // closed when raft is there
	introduced chan struct{}          // closed when everyone who could be reached was asked what it remembers of this node
	surveyed   atomic.Pointer[survey] // what all other voters know; nil until all were asked

	store   *storage.LogStore
	kept    *storage.SnapshotStore
	entries raft.LogStore // store behind a cache; its reads never park
	wire    *raft.NetworkTransport
	backlog backlog
	sizes   sizes // belongs to the goroutine that applies

	trouble   atomic.Pointer[error] // of the log; nil when none
	left      atomic.Bool           // Leave was called
	formed    atomic.Uint64         // index of the last configuration committed, as applied here
	changes   atomic.Uint64         // of the leader known here
	transfers sync.Map              // by raft.ServerID: the term of the last attempt to hand leadership to it
	offered   sync.Map              // by logEnd: the snapshots that leaders have sent, of which several can be under way
}

// Open opens log and snapshots, starts Raft on them and answers what others ask about them. ctx ends before Close is called.
func Open(ctx context.Context, cfg Config) (*Node, error) {
	n := &Node{
		cfg: cfg, ctx: ctx, id: cfg.Dir.NodeID(), fsm: cfg.FSM, log: cfg.Logger,
		introduced: make(chan struct{}), running: make(chan struct{}),
		backlog: backlog{least: cfg.SnapshotBytes, wake: make(chan struct{}, 1)},
	}
	n.pace.committed = n.committedIn
	if err := n.start(); err != nil {
		return nil, err
	}
	rpc.Handle(cfg.Transport, methodRecall, n.serveRecall)
	return n, nil
}

func (n *Node) start() (err error) {
	opts := n.cfg.Log
	opts.OnTrouble, opts.OnRecovered = n.onTrouble, n.onRecovered
	if opts.Logger == nil {
		opts.Logger = n.log
	}
	dir := n.cfg.Dir.RaftDir()
	if n.store, err = storage.OpenLog(dir, opts); err != nil {
		return err
	}
	snapshots, err := storage.OpenSnapshots(dir, keptSnapshots, n.log)
	if err == nil {
		snapshots.LeaveRoomFor(n.store)
		err = storage.CheckStart(n.store, snapshots)
	}
	if err == nil {
		err = checkRecovery(n.cfg.Dir, n.store, snapshots)
	}
	n.kept = snapshots
	var cache *raft.LogCache
	if err == nil {
		cache, err = raft.NewLogCache(cachedEntries, unparked{n.store})
	}
	if err != nil {
		return errors.Join(err, n.store.Close())
	}
	n.entries = cache
	if n.memory, err = openKeeper(n.store, n.cfg.Boot()); err != nil {
		return errors.Join(err, n.store.Close())
	}
	logger := newRaftLogger(n.cfg.RaftLogger)
	n.wire = raft.NewNetworkTransportWithConfig(&raft.NetworkTransportConfig{
		Stream: n.cfg.Transport.RaftLayer(), MaxPool: connectionPool, Timeout: rpcTimeout, Logger: logger,
	})
	if err := n.startRaft(logger, cache); err != nil {
		return errors.Join(fmt.Errorf("starting raft: %w", err), n.wire.Close(), n.store.Close())
	}
	_, restored := n.ends()
	n.dropSuperseded(restored) // the node may have stopped right after it took that snapshot
	close(n.running)
	n.RegisterObserver(raft.NewObserver(nil, false, n.observe))
	go n.snapshotWhenDue()
	return nil
}

// panicAsError is deferred around the calls of Raft's that read a directory. They panic with the error of a disk.
func panicAsError(err *error) {
	p := recover()
	failure, isError := p.(error)
	if _, isBug := p.(runtime.Error); isBug || p != nil && !isError {
		panic(p)
	}
	*err = cmp.Or(failure, *err)
}

func (n *Node) startRaft(logger hclog.Logger, cache *raft.LogCache) (err error) {
	defer panicAsError(&err)
	n.Raft, err = raft.NewRaft(n.config(logger), sealedOff{n.fsm, n, n.kept}, parking{cache, n}, n.store, installs{n.kept, n}, newWire(n, n.wire))
	n.store.Arm()
	return err
}

func (n *Node) config(logger hclog.Logger) *raft.Config {
	c := *n.cfg.Raft
	c.LocalID = raft.ServerID(n.id)
	c.MaxAppendEntries = entriesPerAppend
	c.ShutdownOnRemove = false // a removed node says so; it does not vanish
	c.NoLegacyTelemetry = true
	c.Logger = logger
	return &c
}

const stopLimit = 10 * time.Second // for Raft's goroutines to end

// ErrNotStopped is what Close returns when Raft was left as it hung.
var ErrNotStopped = errors.New("raft did not stop in time")

// Close stops Raft, then closes what it stood on. Parked goroutines end with Release. One that
// hangs in a write does not end: it is left once the store says so, and after stopLimit in any case.
func (n *Node) Close() error {
	stopping := n.Shutdown()
	n.pace.stirs.fire()
	err := n.wire.Close()
	n.cfg.Transport.CutRaft(true) // Raft waits for calls under way, and nobody has to answer them any more
	n.store.Release()
	stopped := make(chan error, 1)
	go func() {
		err := stopping.Error()
		n.memory.applied(n.fsm.View().Index())
		if n.store.Trouble() == nil {
			err = errors.Join(err, n.memory.save(context.Background()))
		}
		n.memory.close()
		stopped <- err
	}()
	limit := time.NewTimer(stopLimit)
	defer limit.Stop()
	ticker := time.NewTicker(rpc.RetryGap)
	defer ticker.Stop()
	for {
		select {
		case e := <-stopped:
			return errors.Join(err, e, n.store.Close())
		case <-limit.C:
			return errors.Join(err, ErrNotStopped, n.store.Close())
		case <-ticker.C:
			if errors.Is(n.store.Trouble(), storage.ErrDiskHung) {
				return errors.Join(err, n.store.Close())
			}
		}
	}
}

// Leave ends this node's part in Raft until the process ends: it neither votes nor leads nor follows.
func (n *Node) Release() {
	n.left.Store(true)
	n.cfg.Transport.CutRaft(true)
}

// onTrouble is called by the log store. When its writes hang or have failed the node drops out of
// Raft, so that the others elect a leader; when only space is short, it stays in and refuses proposals.
func (n *Node) onTrouble(err error) {
	n.trouble.Store(&err)
	n.cfg.Transport.CutRaft(n.left.Load() || !errors.Is(err, storage.ErrDiskLow))
	n.log.Error("the log cannot be written; this node refuses proposals", "error", err)
	n.cfg.Trouble(err)
}

func (n *Node) onRecovered() {
	n.trouble.Store(nil)
	n.cfg.Transport.CutRaft(n.left.Load())
	n.log.Info("the log can be written again")
	n.cfg.Trouble(nil)
}

// Trouble is why the log cannot be written; nil when it can.
func (n *Node) Trouble() error {
	if err := n.trouble.Load(); err != nil {
		return *err
	}
	return nil
}

// Servers returns the latest configuration known here.
func (n *Node) Servers() []raft.Server { return n.GetConfiguration().Configuration().Servers }

// Voters returns the ids and names of the voters.
func (n *Node) Voters() (all []raft.Server) {
	for _, s := range n.Servers() {
		if s.Suffrage == raft.Voter {
			all = append(all, s)
		}
	}
	return all
}

// Has reports whether the node with that id is in the configuration.
func (n *Node) Has(id string) bool {
	return slices.ContainsFunc(n.Servers(), func(s raft.Server) bool { return string(s.ID) == id })
}

// Configured is the index of the last configuration committed, as applied here.
func (n *Node) Configured() uint64 { return n.formed.Load() }

// Doubt is why this node's own memory may be short of something that it acknowledged.
func (n *Node) Doubt() Doubt { return n.memory.doubt() }

// LogStats is what the log counts.
func (n *Node) LogStats() storage.LogStats { return n.store.Stats() }

// LeaderChanges counts the changes of the leader that Raft told of since the start.
func (n *Node) LeaderChanges() uint64 { return n.changes.Load() }

// observe is called by Raft, which waits for it.
func (n *Node) observe(o *raft.Observation) bool {
	if l, ok := o.Data.(raft.LeaderObservation); ok && l.LeaderID != "" {
		n.changes.Add(1)
	}
	n.pace.stirs.fire()
	return false // there is no channel to put it into
}

// CommandIndex is the index of the last committed command. Raft's commit index counts entries that
// are no commands too; a view waits for commands only.
func (n *Node) CommandIndex() (uint64, error) {
	commit := n.CommitIndex()
	for index := commit; ; index-- {
		if applied := n.fsm.View().Index(); index <= applied {
			return applied, nil
		}
		var entry raft.Log
		switch err := n.entries.GetLog(index, &entry); {
		case errors.Is(err, raft.ErrLogNotFound):
			return n.fsm.View().Index(), nil // compacted, and so applied
		case err != nil:
			return 0, rpc.Errorf(rpc.KindDisk, "the log cannot be read: %v", err)
		case entry.Type == raft.LogCommand:
			return index, nil
		}
	}
}
