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
	"github.com/lockstep-kms/lockstep/server/cluster/rpc"
	"github.com/lockstep-kms/lockstep/storage"
	"github.com/lockstep-kms/lockstep/transport"
)

// alone is the one node of a cluster.
type alone struct {
	*Node
	t          *testing.T
	stop       func()
	unreadable atomic.Bool            // its disk: no entry can be read
	reads      atomic.Int64           // of entries from it
	separate   atomic.Pointer[string] // why it was to be quarantined
}

type unreadableStore struct {
	storage.Store
	a *alone
}

func (s unreadableStore) GetLog(index uint64, l *raft.Log) error {
	if s.a.reads.Add(1); s.a.unreadable.Load() {
		return errors.New("input/output error")
	}
	return s.Store.GetLog(index, l)
}

// startAlone runs a node on the data directory at path, and has it lead.
func startAlone(t *testing.T, path string, changes ...func(*Config)) *alone {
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
		Listener: listener, Cert: cert, CA: ca.Pool(), Name: "node1",
		Local: func() transport.Hello { return transport.Hello{NodeID: dir.NodeID(), Name: "node1"} },
	})
	if err != nil {
		t.Fatal(err)
	}
	a := &alone{t: t}
	begun := time.Now()
	ctx, cancel := context.WithCancel(context.Background())
	cfg := Config{
		Name: "node1", Dir: dir, FSM: fsm.New(fsm.Options{}), Transport: wire, Boot: func() time.Duration { return time.Since(begun) },
		Raft: raft.DefaultConfig(), Ask: time.Second, Remind: 50 * time.Millisecond, Contact: time.Second,
		Log:    storage.LogOptions{Wrap: func(s storage.Store) storage.Store { return unreadableStore{s, a} }},
		Logger: slog.New(slog.DiscardHandler), RaftLogger: slog.New(slog.DiscardHandler),
		Quarantined: func() string { return "" }, Quarantine: func(why string) { a.separate.Store(&why) },
		Forgot: func(string, string) {}, Trouble: func(error) {},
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
	go a.Introduce()
	if len(a.Servers()) == 0 {
		self := raft.Server{ID: raft.ServerID(dir.NodeID()), Address: "node1"}
		if err := a.BootstrapCluster(raft.Configuration{Servers: []raft.Server{self}}).Error(); err != nil {
			t.Fatal(err)
		}
	}
	a.until("it leads", func() bool { return a.State() == raft.Leader })
	return a
}

func (a *alone) until(what string, ok func() bool) {
	a.t.Helper()
	for deadline := time.Now().Add(30 * time.Second); !ok(); transport.Pause(context.Background(), 5*time.Millisecond) {
		if time.Now().After(deadline) {
			a.t.Fatalf("waited in vain: %s", what)
		}
	}
}

// write has a command applied and returns its index.
func (a *alone) write() uint64 {
	a.t.Helper()
	f := a.Apply(fsm.EncodeCheckpoint(time.Now().UnixMilli()), 0)
	if err := f.Error(); err != nil {
		a.t.Fatal(err)
	}
	return f.Index()
}

func (a *alone) parking() parking { return parking{a.entries.(*raft.LogCache), a.Node} }

// A leader that lacks what was applied here does not get it cut off.
func TestAppliedEntriesAreNotCutOff(t *testing.T) {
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

// Nor when that is all that the log has.
func TestAppliedEntriesAfterASnapshotAreNotCutOff(t *testing.T) {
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

// A leader that got no answer sends its snapshot again, and goes on only when that is taken.
func TestSnapshotIsTakenAgain(t *testing.T) {
	a := startAlone(t, t.TempDir())
	end := logEnd{a.CurrentTerm(), a.write()}
	a.until("it has applied that", func() bool { return a.AppliedIndex() == end.Index })
	if err := a.mayInstall(end); err != nil {
		t.Errorf("the same once more: %v", err)
	}
	end.Index--
	if err := a.mayInstall(end); rpc.KindOf(err) != rpc.KindRefused {
		t.Errorf("an older one: %v", err)
	}
}

// What cannot be read from the log stops Raft's goroutines, not who reads it beside Raft.
func TestUnreadableEntry(t *testing.T) {
	dir := t.TempDir()
	a := startAlone(t, dir)
	index := a.write()
	a.stop()
	a = startAlone(t, dir) // with an empty cache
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

// A node's own snapshot may end where one did that a leader sent.
func TestOwnSnapshotWithTheEndOfALeaders(t *testing.T) {
	a := startAlone(t, t.TempDir())
	a.offered.Store(logEnd{Term: a.CurrentTerm(), Index: a.write()}, true)
	done := make(chan error, 1)
	go func() { done <- a.Snapshot().Error() }()
	a.until("the snapshot is made", func() bool { return len(done) > 0 })
	if err := <-done; err != nil {
		t.Fatal(err)
	}
}
