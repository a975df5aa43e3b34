package consensus

import (
	"context"
	"io"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/lockstep-kms/lockstep/fsm"
)

// returningWire is an in-memory transport.
type returningWire struct {
	*raft.InmemTransport
	followers *followerWaiter
	raft      atomic.Pointer[raft.Raft]
}

func (w *returningWire) leads(_ raft.ServerID, term uint64) bool {
	r := w.raft.Load()
	return r != nil && r.State() == raft.Leader && r.CurrentTerm() == term
}

func (w *returningWire) AppendEntries(id raft.ServerID, target raft.ServerAddress, q *raft.AppendEntriesRequest, a *raft.AppendEntriesResponse) error {
	return w.followers.append(id, q, func() error { return w.InmemTransport.AppendEntries(id, target, q, a) })
}

func (w *returningWire) InstallSnapshot(id raft.ServerID, target raft.ServerAddress, q *raft.InstallSnapshotRequest, a *raft.InstallSnapshotResponse, data io.Reader) error {
	return w.followers.sendWhenReachable(id, q.Term, func() error {
		return w.InmemTransport.InstallSnapshot(id, target, q, a, data)
	})
}

// A follower that was away for a long time catches up soon after it responds again, regardless of Raft's backoff.
func TestReturningFollowerIsCaughtUpAtOnce(t *testing.T) {
	for name, trailing := range map[string]uint64{"entries": 1000, "a snapshot": 1} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { returnsAfter(t, time.Minute, trailing) })
		})
	}
}

func returnsAfter(t *testing.T, away time.Duration, trailing uint64) {
	type peer struct {
		wire  *raft.InmemTransport
		state *fsm.FSM
		raft  *raft.Raft
	}
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	var servers []raft.Server
	peers := map[raft.ServerID]*peer{}
	for _, name := range []string{"node1", "node2", "node3"} {
		_, wire := raft.NewInmemTransport(raft.ServerAddress(name))
		peers[raft.ServerID(name)] = &peer{wire: wire, state: fsm.New(fsm.Options{})}
		servers = append(servers, raft.Server{ID: raft.ServerID(name), Address: raft.ServerAddress(name)})
	}
	link := func(a, b raft.ServerID, up bool) {
		for range 2 {
			if up {
				peers[a].wire.Connect(raft.ServerAddress(b), peers[b].wire)
			} else {
				peers[a].wire.Disconnect(raft.ServerAddress(b))
			}
			a, b = b, a
		}
	}
	links := func(of raft.ServerID, up bool) {
		for id := range peers {
			if id != of {
				link(of, id, up)
			}
		}
	}
	for id, p := range peers {
		links(id, true)
		c := raft.DefaultConfig()
		c.LocalID, c.Logger, c.TrailingLogs = id, hclog.New(&hclog.LoggerOptions{Output: io.Discard}), trailing
		store, snapshots, wire := raft.NewInmemStore(), raft.NewInmemSnapshotStore(), &returningWire{InmemTransport: p.wire}
		wire.followers = newFollowerWaiter(ctx, wire.leads)
		if err := raft.BootstrapCluster(c, store, store, snapshots, wire, raft.Configuration{Servers: servers}); err != nil {
			t.Fatal(err)
		}
		var err error
		if p.raft, err = raft.NewRaft(c, p.state, store, store, snapshots, wire); err != nil {
			t.Fatal(err)
		}
		wire.raft.Store(p.raft)
	}
	time.Sleep(10 * time.Second)
	var leader, follower raft.ServerID
	for id, p := range peers {
		if p.raft.State() == raft.Leader {
			leader = id
		} else {
			follower = id
		}
	}
	if leader == "" {
		t.Fatal("nobody leads")
	}
	links(follower, false)
	for range 5 {
		if err := peers[leader].raft.Apply(fsm.EncodeCheckpoint(time.Now().UnixMilli()), 0).Error(); err != nil {
			t.Fatal(err)
		}
		time.Sleep(away / 5)
	}
	if trailing == 1 {
		if err := peers[leader].raft.Snapshot().Error(); err != nil {
			t.Fatal(err)
		}
	}
	want := peers[leader].state.View().Index()
	links(follower, true)
	time.Sleep(2 * time.Second)
	if got := peers[follower].state.View().Index(); got < want {
		t.Errorf("two seconds after its return the follower has applied %d of %d", got, want)
	}
	for _, p := range peers {
		if err := p.raft.Shutdown().Error(); err != nil {
			t.Error(err)
		}
	}
}

// A leadership transfer retries until Raft's main loop ends, which can be in the middle of a write at shutdown.
func TestFailedCallTakesTimeDuringShutdown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		followers := newFollowerWaiter(ctx, func(raft.ServerID, uint64) bool { return false })
		for range 2 {
			begun := time.Now()
			err := followers.sendWhenReachable("node2", 7, func() error { return raft.ErrTransportShutdown })
			if err != raft.ErrTransportShutdown || time.Since(begun) == 0 {
				t.Errorf("the call returned %v after %v", err, time.Since(begun))
			}
		}
	})
}
