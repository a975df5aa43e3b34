package fsm

import (
	"bytes"
	"encoding/binary"
	"io"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/lockstep-kms/lockstep/storage"
)

// start is the log time at which tests begin.
const start = 1_800_000_000_000

// tester is the interface that *testing.T and *rapid.T share.
type tester interface {
	Helper()
	Fatalf(string, ...any)
}

// node is a state machine under test, with a log of the entries that it was given.
type node struct {
	t tester
	*FSM
	index uint64
	now   int64
	log   []*raft.Log
	fatal error
}

func newNode(t tester) *node { return newNodeOf(t, Options{}) }

func newNodeOf(t tester, o Options) *node {
	n := &node{t: t, now: start}
	o.Fatal = func(err error) { n.fatal = err }
	n.FSM = New(o)
	return n
}

// entry appends a command to the log without applying it.
func (n *node) entry(data []byte) *raft.Log {
	n.index++
	l := &raft.Log{Index: n.index, Type: raft.LogCommand, Data: data}
	n.log = append(n.log, l)
	return l
}

// run applies one command and returns its result.
func (n *node) run(data []byte) any {
	n.t.Helper()
	answer := n.Apply(n.entry(data))
	if err, bad := answer.(error); bad {
		n.t.Fatalf("apply: %v", err)
	}
	return answer
}

// batch applies transactions in one command.
func (n *node) batch(txns ...Txn) []Outcome {
	n.t.Helper()
	data, err := EncodeBatch(n.now, txns)
	if err != nil {
		n.t.Fatalf("encode: %v", err)
	}
	return n.run(data).([]Outcome)
}

// commit applies one transaction and expects the given status. If txn.Based is 0, it is set to the node's current time.
func (n *node) commit(want Status, txn Txn) Outcome {
	n.t.Helper()
	if txn.Based == 0 {
		txn.Based = n.now
	}
	o := n.batch(txn)[0]
	if o.Status != want {
		n.t.Fatalf("%v (%s), want %v", o.Status, o.Detail, want)
	}
	return o
}

// revision returns the revision that a proposer would choose for a write now.
func (n *node) revision() uint64 { return n.View().Index() + 1 }

// txnID returns the id of transaction number i.
func txnID(i int) (id TxnID) {
	binary.BigEndian.PutUint64(id[8:], uint64(i)+1)
	return id
}

func scopeID(i int) (id ScopeID) {
	id[0] = byte(i)
	return id
}

// key returns a write of a key record.
func key(id ID, revision uint64, scopes ...ScopeID) Write {
	return Write{Kind: KindKey, ID: id, Revision: revision, Term: 1, Body: []byte("sealed " + id), Scopes: scopes}
}

func drop(w Write) Write {
	w.Delete, w.Scopes = true, nil
	return w
}

func txn(i int, writes ...Write) Txn {
	return Txn{ID: txnID(i), Event: "key.created", Writes: writes}
}

// checkInvariants recomputes everything that the view maintains incrementally, and compares the results.
func checkInvariants(t tester, v *View) {
	t.Helper()
	s := newState(0)
	s.epoch, s.index, s.logTime, s.floors = v.t.epoch, v.t.index, v.t.logTime, v.t.floors
	terms, members, tombstones := map[uint32]uint64{}, map[ScopeID]uint64{}, 0
	buried := map[uint32]uint64{}
	for kind, table := range v.t.records {
		table.All(func(id ID, e *entry) bool {
			s.records[kind].Set(id, e)
			s.sum.add(s.hashRecord(Kind(kind), id, e))
			if e.deleted() {
				tombstones++
				if e.term() > 0 {
					buried[e.term()]++
				}
				if _, ok := v.t.tombstones.Get(tombstone{e.stamp, Kind(kind), id}); !ok {
					t.Fatalf("the tombstone %v is not in the order of age", Ref{Kind(kind), id})
				}
				return true
			}
			terms[e.term()]++
			for i := range e.numScopes() {
				members[e.scope(i)]++
			}
			return true
		})
	}
	staged := 0
	v.Ascend(KindStaged, "", func(_ ID, r Record) bool { staged += len(r.Body); return true })
	if v.StagedBytes() != int64(staged) {
		t.Fatalf("%d staged bytes, counted %d", v.StagedBytes(), staged)
	}
	if n, _ := v.Tombstones(); n != tombstones {
		t.Fatalf("%d tombstones, counted %d", n, tombstones)
	}
	if v.t.scopes.Len() != len(members) {
		t.Fatalf("%d scopes, counted %d", v.t.scopes.Len(), len(members))
	}
	v.t.scopes.All(func(id ScopeID, sc scope) bool {
		if sc.members != members[id] || sc.members == 0 {
			t.Fatalf("scope %v: %d members, counted %d", id, sc.members, members[id])
		}
		s.putScope(id, sc)
		return true
	})
	for kept, counted := range map[*storage.Tree[uint32, uint64]]map[uint32]uint64{v.t.recordsByTerm: terms,
		v.t.tombstonesByTerm: buried} {
		if kept.Len() != len(counted) {
			t.Fatalf("%d terms, counted %d", kept.Len(), len(counted))
		}
		for term, n := range counted {
			if now, _ := kept.Get(term); now != n {
				t.Fatalf("term %d: %d records, counted %d", term, now, n)
			}
		}
	}
	for i, q := range v.t.queues {
		last, seen := int64(0), 0
		q.all(func(m *memo) bool {
			if other, ok := v.t.memos.Get(m.id); !ok || other != m || queueIndex(m.long) != i || m.stamp < last {
				t.Fatalf("memo %v of queue %d", m.id, i)
			}
			s.memos.Set(m.id, m)
			s.sum.add(s.hashMemo(m))
			last = m.stamp
			seen++
			return true
		})
		if seen != q.n {
			t.Fatalf("queue %d holds %d of %d", i, seen, q.n)
		}
	}
	if s.memos.Len() != v.t.memos.Len() {
		t.Fatalf("%d memos, queued %d", v.t.memos.Len(), s.memos.Len())
	}
	if s.digest() != v.Digest() {
		t.Fatalf("the digest kept is not the digest of the state")
	}
}

// sink is an in-memory snapshot sink. If limit is not 0, it fails after limit bytes.
type sink struct {
	bytes.Buffer
	limit             int
	closed, cancelled bool
}

func (s *sink) Write(b []byte) (int, error) {
	if s.limit > 0 && s.Len()+len(b) > s.limit {
		return 0, io.ErrShortWrite
	}
	return s.Buffer.Write(b)
}
func (s *sink) Close() error  { s.closed = true; return nil }
func (s *sink) Cancel() error { s.cancelled = true; return nil }
func (s *sink) ID() string    { return "test" }

// persist returns the bytes of a snapshot of the node.
func persist(t tester, f *FSM) []byte {
	t.Helper()
	s, err := f.Snapshot()
	if err != nil {
		t.Fatalf("snapshot: %v", err)
	}
	var out sink
	if err := s.Persist(&out); err != nil || !out.closed {
		t.Fatalf("persist: %v", err)
	}
	s.Release()
	return out.Bytes()
}

func restore(f *FSM, snapshot []byte) error {
	return f.Restore(io.NopCloser(bytes.NewReader(snapshot)))
}

func mustRestore(t *testing.T, f *FSM, snapshot []byte) {
	t.Helper()
	if err := restore(f, snapshot); err != nil {
		t.Fatal(err)
	}
}
