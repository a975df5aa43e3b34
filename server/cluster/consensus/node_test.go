package consensus

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/server/cluster/rafttest"
	"github.com/lockstep-kms/lockstep/server/cluster/rpc"
	"github.com/lockstep-kms/lockstep/storage"
	"github.com/lockstep-kms/lockstep/transport"
)

// singleNode is the only node of a test cluster.
type singleNode struct {
	*Node
	t          *testing.T
	stop       func()
	unreadable atomic.Bool            // when set, the disk fails to read any entry
	reads      atomic.Int64           // number of entries read from the disk
	separate   atomic.Pointer[string] // the reason given for quarantining the node
}

type unreadableStore struct {
	storage.Store
	a *singleNode
}

func (s unreadableStore) GetLog(index uint64, l *raft.Log) error {
	if s.a.reads.Add(1); s.a.unreadable.Load() {
		return errors.New("input/output error")
	}
	return s.Store.GetLog(index, l)
}

// openAlone runs a node on the data directory at path without forming a cluster. peers, if set, answers its calls.
func openAlone(t *testing.T, path string, peers transport.Intercept, changes ...func(*Config)) *singleNode {
	t.Helper()
	ca, err := transport.NewCA("test", transport.Validity{})
	if err != nil {
		t.Fatal(err)
	}
	pair, err := ca.IssueNode("node1", nil, transport.Validity{})
	if err != nil {
		t.Fatal(err)
	}
	cert, err := pair.TLS()
	if err != nil {
		t.Fatal(err)
	}
	dir, err := storage.Open(path)
	if err != nil {
		t.Fatal(err)
	}
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	wire, err := transport.New(transport.Config{
		Listener: listener, Cert: cert, CA: ca.Pool(), Name: "node1", Intercept: peers,
		Local: func() transport.Hello { return transport.Hello{NodeID: dir.NodeID(), Name: "node1"} },
	})
	if err != nil {
		t.Fatal(err)
	}
	a := &singleNode{t: t}
	begun := time.Now()
	ctx, cancel := context.WithCancel(context.Background())
	cfg := Config{
		Name: "node1", Dir: dir, FSM: fsm.New(fsm.Options{}), Transport: wire, Boot: func() time.Duration { return time.Since(begun) },
		Raft: raft.DefaultConfig(), ReportTimeout: time.Second, ReportInterval: 50 * time.Millisecond,
		Contact: time.Second,
		Log:     storage.LogOptions{Wrap: func(s storage.Store) storage.Store { return unreadableStore{s, a} }},
		Logger:  slog.New(slog.DiscardHandler), RaftLogger: slog.New(slog.DiscardHandler),
		Quarantined: func() string { return "" }, Quarantine: func(why string) { a.separate.Store(&why) },
		OnDataLoss: func(string, string) {}, OnLogTrouble: func(error) {}, Probe: rafttest.Watch(t).Probe("node1"),
	}
	for _, change := range changes {
		change(&cfg)
	}
	a.Node, err = Open(ctx, cfg)
	if err != nil {
		t.Fatal(err)
	}
	a.stop = sync.OnceFunc(func() {
		cancel()
		_ = errors.Join(a.Close(), wire.Close(), dir.Close())
	})
	t.Cleanup(a.stop)
	go a.RunProgressReports()
	return a
}

// startAlone runs a single node on the data directory at path, and makes it the leader.
func startAlone(t *testing.T, path string, changes ...func(*Config)) *singleNode {
	t.Helper()
	a := openAlone(t, path, nil, changes...)
	if len(a.Servers()) == 0 {
		self := raft.Server{ID: raft.ServerID(a.id), Address: "node1"}
		if err := a.BootstrapCluster(raft.Configuration{Servers: []raft.Server{self}}).Error(); err != nil {
			t.Fatal(err)
		}
	}
	a.until("it leads", func() bool { return a.State() == raft.Leader })
	return a
}

func (a *singleNode) until(what string, ok func() bool) {
	a.t.Helper()
	for deadline := time.Now().Add(30 * time.Second); !ok(); transport.Pause(context.Background(), 5*time.Millisecond) {
		if time.Now().After(deadline) {
			a.t.Fatalf("waited in vain: %s", what)
		}
	}
}

// write applies a command and returns its index.
func (a *singleNode) write() uint64 {
	a.t.Helper()
	f := a.Apply(fsm.EncodeCheckpoint(time.Now().UnixMilli()), 0)
	if err := f.Error(); err != nil {
		a.t.Fatal(err)
	}
	return f.Index()
}

func (a *singleNode) parking() raftLog { return raftLog{a.entries.(*raft.LogCache), a.Node} }

// A leader that lacks entries applied on this node cannot make the node truncate them.
func TestAppliedEntriesAreNotCutOff(t *testing.T) {
	t.Parallel()
	a := startAlone(t, t.TempDir())
	index := a.write()
	if err := a.parking().DeleteRange(index, a.LastIndex()); rpc.KindOf(err) != rpc.KindQuarantined {
		t.Fatalf("cutting off an applied entry: %v", err)
	}
	if a.separate.Load() == nil {
		t.Fatal("the node is not quarantined")
	}
	if err := a.entries.GetLog(index, new(raft.Log)); err != nil {
		t.Fatalf("the entry is gone: %v", err)
	}
}

// Applied entries are not truncated even if they are the only entries in the log.
func TestAppliedEntriesAfterASnapshotAreNotCutOff(t *testing.T) {
	t.Parallel()
	a := startAlone(t, t.TempDir())
	covered := a.write()
	if err := a.Snapshot().Error(); err != nil {
		t.Fatal(err)
	}
	index := a.write()
	if err := a.entries.DeleteRange(0, covered); err != nil {
		t.Fatal(err)
	}
	if err := a.parking().DeleteRange(covered+1, index); rpc.KindOf(err) != rpc.KindQuarantined {
		t.Fatalf("cutting off an applied entry: %v", err)
	}
}

// A leader that got no response resends its snapshot, and continues only once the follower accepts it.
func TestSnapshotIsTakenAgain(t *testing.T) {
	t.Parallel()
	a := startAlone(t, t.TempDir())
	end := logEnd{a.CurrentTerm(), a.write()}
	a.until("it has applied that", func() bool { return a.AppliedIndex() == end.Index })
	if err := a.mayInstall(0, end); err != nil {
		t.Errorf("the same once more: %v", err)
	}
	end.Index--
	if err := a.mayInstall(0, end); rpc.KindOf(err) != rpc.KindRefused {
		t.Errorf("an older one: %v", err)
	}
}

// An unreadable log entry stops Raft's goroutines, but not other readers of the log.
func TestUnreadableEntry(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	a := startAlone(t, dir)
	index := a.write()
	a.stop()
	a = startAlone(t, dir) // Restart the node to empty its cache.
	a.unreadable.Store(true)
	read := make(chan error, 1)
	go func() { read <- a.entries.GetLog(index, new(raft.Log)) }()
	select {
	case err := <-read:
		var corrupt *storage.CorruptError
		if !errors.As(err, &corrupt) {
			t.Fatalf("reading an entry: %v", err)
		}
	case <-time.After(30 * time.Second):
		t.Fatal("a read beside Raft's waits until the node closes")
	}
	parked := make(chan struct{})
	go func() {
		defer close(parked)
		_ = a.parking().GetLog(index, new(raft.Log))
		t.Error("Raft was told, and would panic")
	}()
	a.until("the node says so", func() bool { return a.Trouble() != nil })
	a.stop()
	<-parked
}

// A node's own snapshot may end at the same entry as a snapshot that a leader sent.
func TestOwnSnapshotWithTheEndOfALeaders(t *testing.T) {
	t.Parallel()
	a := startAlone(t, t.TempDir())
	a.offeredSnapshots.Store(logEnd{Term: a.CurrentTerm(), Index: a.write()}, true)
	done := make(chan error, 1)
	go func() { done <- a.Snapshot().Error() }()
	a.until("the snapshot is made", func() bool { return len(done) > 0 })
	if err := <-done; err != nil {
		t.Fatal(err)
	}
}

// A recovery warns of lost changes by this index, so it must not be older than the last write.
func TestStoppingSavesTheAppliedIndex(t *testing.T) {
	t.Parallel()
	a := startAlone(t, t.TempDir(), func(c *Config) { c.ReportInterval = time.Hour })
	index := a.write()
	a.stop()
	log, err := storage.OpenLog(a.cfg.Dir.RaftDir(), storage.LogOptions{})
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close()
	if saved, err := highestApplied(log); saved != index || err != nil {
		t.Errorf("saved %d, applied %d: %v", saved, index, err)
	}
}
