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
	cachedEntries  = 64               // log entries kept in memory for replication; each has up to 256 KiB
	rpcTimeout     = 10 * time.Second // timeout of Raft's own RPCs, and of each snapshot chunk
	connectionPool = 3
	keptSnapshots  = 2
)

// Config configures a Node. Its callbacks must not block, and all except ApplyHook are required.
type Config struct {
	Name      string
	Peers     []string // names of the nodes expected to form the cluster
	Dir       *storage.Dir
	FSM       *fsm.FSM
	Transport *transport.Transport
	Boot      func() time.Duration // monotonic time since a fixed moment; keeps running during suspend

	Raft           *raft.Config  // timeouts and thresholds; Open sets the other fields
	ReportTimeout  time.Duration // timeout for asking other nodes whether this node has lost data
	ReportInterval time.Duration // interval between checks whether other nodes need a report (see RunProgressReports)
	Contact        time.Duration // how long a candidate may count a vote after receiving it

	SnapshotBytes, TrailingBytes int64 // byte equivalents of Raft's entry thresholds (see compact.go); 0 means no limit

	Log        storage.LogOptions // Open overwrites OnTrouble and OnRecovered
	Logger     *slog.Logger
	RaftLogger *slog.Logger // receives the Raft library's own log output

	Quarantined  func() string            // returns why this node's state must not be spread, or ""
	Quarantine   func(why string)         // called if other nodes lack acknowledged entries that this node has
	OnDataLoss   func(member, why string) // called if a member's records show that this node has lost data
	OnLogTrouble func(error)              // called when the log cannot be written, and with nil on recovery
	ApplyHook    func(*raft.Log)          // for tests: sees every entry before it is applied, and may modify it
	Probe        Probe                    // NoProbe outside of tests
}

// Node runs Raft on this node. It embeds raft.Raft, but callers must stop it with Close rather than Shutdown.
type Node struct {
	*raft.Raft
	cfg Config
	ctx context.Context // cancelled before Close is called
	id  string          // this node's ID
	fsm *fsm.FSM
	log *slog.Logger

	started        time.Time
	incoming       chan raft.RPC // the requests that Raft consumes
	followersHeard sync.Map      // by raft.ServerID: Config.Boot of the last response to a heartbeat
	leaderContact  leaderContact
	elections      *electionTimer

	signals          pipelineSignals
	progress         *progressStore
	running          chan struct{}          // closed once Raft has been created
	firstReportsDone chan struct{}          // closed once all reachable nodes were asked whether this node lost data
	voterSurvey      atomic.Pointer[survey] // result of asking all other voters; nil until all have responded
	checkedBy        sync.Map               // by name: the nodes that have compared this start with their records

	store        *storage.LogStore
	snapshots    *storage.SnapshotStore
	entries      raft.LogStore // cached access to store; a failed read returns an error instead of blocking
	netTransport *raft.NetworkTransport
	accepted     intakeLayer
	backlog      backlog
	retention    retention
	eraser       eraser
	sizes        entrySizes // used only by the goroutine that applies entries

	trouble       atomic.Pointer[error] // why the log cannot be written; nil if it can
	withdrawn     atomic.Bool           // Withdraw was called
	configIndex   atomic.Uint64         // index of the last committed configuration applied on this node
	leaderChanges atomic.Uint64         // number of leader changes observed
	// by raft.ServerID: term of the last attempt to transfer leadership to that server
	transfers sync.Map
	// offeredSnapshots is the set of snapshots that leaders have sent, keyed by logEnd. Several can be in transit.
	offeredSnapshots sync.Map
	restoredIndex    atomic.Uint64                    // end of the last offered snapshot whose restore has begun
	incomingSnapshot atomic.Pointer[incomingSnapshot] // the latest snapshot that is arriving; nil if there is none
}

// Open opens the log and the snapshots, starts Raft, and begins serving methodReportProgress to other nodes. The caller
// must cancel ctx before calling Close.
func Open(ctx context.Context, cfg Config) (*Node, error) {
	n := &Node{
		cfg: cfg, ctx: ctx, id: cfg.Dir.NodeID(), fsm: cfg.FSM, log: cfg.Logger,
		started: time.Now(), incoming: make(chan raft.RPC),
		firstReportsDone: make(chan struct{}), running: make(chan struct{}),
		backlog: backlog{threshold: cfg.SnapshotBytes, wake: make(chan struct{}, 1)},
	}
	n.signals.commitIndexIn = n.committedIn
	n.elections = newElectionTimer(n)
	if err := n.start(); err != nil {
		return nil, err
	}
	rpc.HandlePeer(cfg.Transport, methodReportProgress, transport.AnyPeer, n.serveProgressReport)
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
	if err == nil {
		err = n.eraser.open(n.store)
	}
	logLost := false
	if err == nil {
		logLost, err = storage.LogLost(n.store, snapshots)
	}
	n.snapshots = snapshots
	if err != nil {
		return errors.Join(err, n.store.Close())
	}
	store := n.cfg.Probe.Opened(n.ctx, n.id, peekingLog{n.store})
	cache, err := raft.NewLogCache(cachedEntries, store)
	if err != nil {
		return errors.Join(err, n.store.Close())
	}
	n.entries = cache
	n.progress, err = openProgressStore(n.store, logLost, n.cfg.Dir.ClusterID() != "", n.cfg.Boot())
	if err != nil {
		return errors.Join(err, n.store.Close())
	}
	if n.LogLost() {
		n.log.Error(storage.ErrLogLost.Error())
	}
	logger := newRaftLogger(n.cfg.RaftLogger)
	n.accepted.StreamLayer = n.cfg.Transport.RaftLayer()
	streams := newBulkLayer(n.ctx, &n.accepted)
	n.netTransport = raft.NewNetworkTransportWithConfig(&raft.NetworkTransportConfig{
		Stream: streams, MaxPool: connectionPool, Timeout: rpcTimeout, Logger: logger,
	})
	if err := n.startRaft(logger, cache, store, streams); err != nil {
		return errors.Join(fmt.Errorf("starting raft: %w", err), n.netTransport.Close(), n.store.Close())
	}
	_, restored := n.logAndSnapshotEnds()
	n.dropSuperseded(restored) // The node may have stopped right after it installed this snapshot.
	n.cfg.Probe.Started(n.Raft)
	n.RegisterObserver(raft.NewObserver(nil, false, n.observe))
	close(n.running)
	go n.snapshotWhenDue()
	go n.eraseWhenDue()
	return nil
}

// panicAsError converts a panic with an error value into a returned error. It is deferred around Raft calls that read
// the data directory, because they panic on disk errors.
func panicAsError(err *error) {
	p := recover()
	failure, isError := p.(error)
	if _, isBug := p.(runtime.Error); isBug || p != nil && !isError {
		panic(p)
	}
	*err = cmp.Or(failure, *err)
}

func (n *Node) startRaft(logger hclog.Logger, cache *raft.LogCache, stable raft.StableStore, streams *bulkLayer) (
	err error) {
	defer panicAsError(&err)
	n.Raft, err = raft.NewRaft(n.config(logger), raftFSM{n.fsm, n, n.snapshots}, raftLog{cache, n},
		&voteStore{StableStore: stable, elections: n.elections}, inspectingStore{n.snapshots, n},
		newRaftTransport(n, n.netTransport, streams))
	n.store.Arm()
	return err
}

func (n *Node) config(logger hclog.Logger) *raft.Config {
	c := *n.cfg.Raft
	c.LocalID = raft.ServerID(n.id)
	c.ShutdownOnRemove = false // A removed node keeps running, so that it can report its removal.
	c.NoLegacyTelemetry = true
	c.Logger = logger
	if n.LogLost() {
		c.HeartbeatTimeout, c.ElectionTimeout = never, never
	}
	return &c
}

const stopTimeout = 10 * time.Second // how long Close waits for Raft's goroutines

// ErrNotStopped is returned by Close if Raft hangs and Close has given up waiting.
var ErrNotStopped = errors.New("raft did not stop in time")

// Close stops Raft and then closes its transport and log store. It ends any goroutines that the store has blocked after
// a disk error (see storage.LogStore.Arm). A goroutine that hangs in a disk write cannot be ended. Close abandons such
// a goroutine once the store reports a hung disk, or at the latest after stopTimeout.
func (n *Node) Close() error {
	stopping := n.Shutdown()
	n.signals.wakeups.fire()
	err := n.netTransport.Close()
	n.cfg.Transport.CutRaft(true) // Raft waits for calls in flight, which peers may never answer.
	n.store.Release()
	stopped := make(chan error, 1)
	go func() {
		err := stopping.Error()
		<-n.eraser.stopped
		n.progress.noteApplied(n.fsm.View().Index())
		if n.store.Trouble() == nil {
			err = errors.Join(err, n.progress.save(context.Background()))
		}
		n.progress.close()
		stopped <- err
	}()
	limit := time.NewTimer(stopTimeout)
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

// Withdraw disconnects this node from Raft until the process exits. A sole voter can still lead, so the caller must
// also refuse proposals.
func (n *Node) Withdraw() {
	n.withdrawn.Store(true)
	n.cfg.Transport.CutRaft(true)
}

// Withdrawn reports whether Withdraw was called.
func (n *Node) Withdrawn() bool { return n.withdrawn.Load() }

// onTrouble is called by the log store. If writes wait, hang or have failed, the node disconnects from Raft, so that
// the others can elect a leader. If disk space is merely low, the node stays connected but rejects proposals.
func (n *Node) onTrouble(err error) {
	n.trouble.Store(&err)
	n.cfg.Transport.CutRaft(n.withdrawn.Load() || !errors.Is(err, storage.ErrDiskLow))
	n.log.Error("the log cannot be written; this node refuses proposals", "error", err)
	n.cfg.OnLogTrouble(err)
}

func (n *Node) onRecovered() {
	n.trouble.Store(nil)
	n.cfg.Transport.CutRaft(n.withdrawn.Load())
	n.log.Info("the log can be written again")
	n.cfg.OnLogTrouble(nil)
}

// Trouble returns the reason why the log cannot be written, or nil.
func (n *Node) Trouble() error {
	if err := n.trouble.Load(); err != nil {
		return *err
	}
	return nil
}

// Servers returns the servers in the latest configuration that this node knows.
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

// HasServer reports whether the node with that id is in the configuration.
func (n *Node) HasServer(id string) bool {
	return slices.ContainsFunc(n.Servers(), func(s raft.Server) bool { return string(s.ID) == id })
}

// ConfigIndex returns the index of the last committed configuration that this node has applied.
func (n *Node) ConfigIndex() uint64 { return n.configIndex.Load() }

// Doubt returns the reason why this node may have lost data that it acknowledged, or NoDoubt.
func (n *Node) Doubt() Doubt { return n.progress.doubt() }

// LogStats returns the statistics of the log store.
func (n *Node) LogStats() storage.LogStats { return n.store.Stats() }

// FilesMissing is storage.LogStore.FilesMissing.
func (n *Node) FilesMissing() bool { return n.store.FilesMissing() }

// LeaderChanges returns the number of leader changes that Raft has reported since the node started.
func (n *Node) LeaderChanges() uint64 { return n.leaderChanges.Load() }

// observe is Raft's observer filter. Raft calls it synchronously, so it must not block.
func (n *Node) observe(o *raft.Observation) bool {
	if l, ok := o.Data.(raft.LeaderObservation); ok && l.LeaderID != "" {
		n.leaderChanges.Add(1)
		n.elections.reset()
	}
	n.signals.wakeups.fire()
	return false // The observer has no channel to deliver to.
}

// CommandIndex returns the index of the last committed command. Raft's commit index also counts entries that are not
// commands, but a view's index advances only with commands.
func (n *Node) CommandIndex() (uint64, error) {
	commit := n.CommitIndex()
	for index := commit; ; index-- {
		if applied := n.fsm.View().Index(); index <= applied {
			return applied, nil
		}
		var entry raft.Log
		switch err := n.entries.GetLog(index, &entry); {
		case errors.Is(err, raft.ErrLogNotFound):
			return n.fsm.View().Index(), nil // The entry was compacted, so it has been applied.
		case err != nil:
			return 0, rpc.Errorf(rpc.KindDisk, "the log cannot be read: %v", err)
		case entry.Type == raft.LogCommand:
			return index, nil
		}
	}
}
