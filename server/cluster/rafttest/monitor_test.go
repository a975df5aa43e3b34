package rafttest

import (
	"context"
	"io"
	"slices"
	"testing"
	"testing/synctest"

	"github.com/hashicorp/raft"

	"github.com/lockstep-kms/lockstep/storage"
)

// testNode is a disk whose writes a test makes by hand. The planted bugs show the invariants on a real Raft.
type testNode struct {
	storage.Store
	*Probe
	disk *raft.InmemStore
}

func (m *Monitor) start(name string, disk *raft.InmemStore) *testNode {
	p := m.Probe(name)
	return &testNode{p.Opened(context.Background(), "id-"+name, disk), p, disk}
}

func (n *testNode) term(term uint64) { _ = n.SetUint64([]byte(currentTermKey), term) }

func (n *testNode) vote(term uint64, candidate string) {
	_ = n.Set([]byte(voteCandidateKey), []byte(candidate))
	_ = n.SetUint64([]byte(voteTermKey), term)
}

func (n *testNode) store(index, term uint64, data string) *raft.Log {
	l := &raft.Log{Index: index, Term: term, Data: []byte(data)}
	_ = n.StoreLog(l)
	return l
}

func TestInvariants(t *testing.T) {
	for name, c := range map[string]struct {
		play func(m *Monitor, a, b *testNode)
		want []Invariant
	}{
		"a term falls": {func(_ *Monitor, a, _ *testNode) { a.term(3); a.term(2) }, []Invariant{TermsGrow}},
		"two votes":    {func(_ *Monitor, a, _ *testNode) { a.vote(2, "a"); a.vote(2, "b") }, []Invariant{OneVote}},
		"two votes with a restart between": {func(m *Monitor, a, _ *testNode) {
			a.vote(2, "a")
			m.start("a", a.disk).vote(2, "b")
		}, []Invariant{OneVote}},
		"half a vote, term first": {func(m *Monitor, a, _ *testNode) {
			a.vote(2, "a")
			a.term(3)
			_ = a.SetUint64([]byte(voteTermKey), 3)
			m.start("a", a.disk)
		}, []Invariant{OneVote}},
		"half a vote, candidate first": {func(m *Monitor, a, _ *testNode) {
			a.vote(2, "a")
			a.term(3)
			_ = a.Set([]byte(voteCandidateKey), []byte("b"))
			m.start("a", a.disk)
		}, nil},
		"other data": {func(_ *Monitor, a, b *testNode) { a.store(2, 2, "x"); b.store(2, 2, "y") },
			[]Invariant{LogsMatch}},
		"another entry before a shared one": {func(_ *Monitor, a, b *testNode) {
			a.store(2, 1, "x")
			b.store(2, 2, "y")
			a.store(3, 2, "z")
			b.store(3, 2, "z")
		}, []Invariant{LogsMatch}},
		"two entries at one index are applied": {func(_ *Monitor, a, b *testNode) {
			a.Applying(a.store(2, 1, "x"))
			b.Applying(b.store(2, 2, "y"))
		}, []Invariant{CommitsAgree}},
		"the same after a failover": {func(_ *Monitor, a, b *testNode) {
			a.Applying(a.store(2, 2, "x"))
			b.term(1 << 20)
			b.Applying(b.store(2, 1<<20, "y"))
		}, nil},
		"a stale read": {func(_ *Monitor, a, b *testNode) {
			a.Applying(a.store(2, 2, "x"))
			b.Reading()(1)
		}, []Invariant{FreshReads}},
		"a read that began earlier": {func(_ *Monitor, a, b *testNode) {
			confirmed := b.Reading()
			a.Applying(a.store(2, 2, "x"))
			confirmed(1)
		}, nil},
	} {
		m := NewMonitor(nil)
		a, b := m.start("a", raft.NewInmemStore()), m.start("b", raft.NewInmemStore())
		a.term(1)
		a.term(2)
		b.term(2)
		c.play(m, a, b)
		var got []Invariant
		for _, v := range m.TakeViolations() {
			got = append(got, v.Invariant)
		}
		if !slices.Equal(got, c.want) {
			t.Errorf("%s: %v, want %v", name, got, c.want)
		}
	}
}

// Two nodes that each believe they are the only voter win the same term.
func TestTwoLeadersOfATerm(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := NewMonitor(nil)
		for _, name := range []string{"a", "b"} {
			c := raft.DefaultConfig()
			c.LocalID = raft.ServerID(name)
			c.LogOutput = io.Discard
			addr, wire := raft.NewInmemTransport(raft.ServerAddress(name))
			disk := raft.NewInmemStore()
			snapshots := raft.NewInmemSnapshotStore()
			alone := raft.Configuration{Servers: []raft.Server{{ID: c.LocalID, Address: addr}}}
			if err := raft.BootstrapCluster(c, disk, disk, snapshots, wire, alone); err != nil {
				t.Fatal(err)
			}
			n := m.start(name, disk) // Nodes that start with data share a history.
			r, err := raft.NewRaft(c, &raft.MockFSM{}, n.Store, n.Store, snapshots, wire)
			if err != nil {
				t.Fatal(err)
			}
			defer r.Shutdown()
			n.Started(r)
			<-r.LeaderCh()
			found := slices.ContainsFunc(m.TakeViolations(), func(v Violation) bool { return v.Invariant == OneLeader })
			if found != (name == "b") {
				t.Errorf("after the election of %s, two leaders are reported: %v", name, found)
			}
		}
	})
}
