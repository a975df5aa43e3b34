package servicetest

import (
	"crypto/sha256"
	"testing"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/catalog"
)

// BeforeFirstProposal returns a fault that calls the given function once, before the next proposal.
func BeforeFirstProposal(do func()) Faults {
	done := false
	return Faults{BeforePropose: func(*fsm.Txn) {
		if !done {
			done = true
			do()
		}
	}}
}

// CorruptRecord corrupts a record, so that it cannot be decrypted. The function in the last parameter selects the
// record.
func (w *World) CorruptRecord(t *testing.T, which func(catalog.IDs) fsm.Ref) {
	t.Helper()
	b := w.Barrier()
	defer b.Wipe()
	state := w.State()
	ref := which(catalog.NewIDs(b))
	old, ok := state.Get(ref.Kind, ref.ID)
	if !ok {
		t.Fatal("there is no such record")
	}
	body := append([]byte{}, old.Body...)
	body[len(body)-1] ^= 1
	w.Commit(&fsm.Txn{ID: NewTxnID(), Event: "test.damage", Based: state.LogTime(),
		Writes: []fsm.Write{{Kind: ref.Kind, ID: ref.ID, Revision: old.Revision + 100, Term: old.Term, Body: body, Scopes: old.Scopes}}})
	Want(t, "catch up", w.CatchUp(t.Context()), "")
}

// LaggingNode returns a second node that applies no further log entries.
func (w *World) LaggingNode(t *testing.T) *Node {
	t.Helper()
	n := w.Cluster.Node(Options{})
	n.Lag(true)
	return n
}

// Touch rewrites a record directly in the log, to simulate a change made by another node.
func (w *World) Touch(t *testing.T, ref func(catalog.IDs) fsm.Ref, change func(body any)) {
	t.Helper()
	b := w.Barrier()
	defer b.Wipe()
	r := ref(catalog.NewIDs(b))
	state := w.State()
	old, ok := state.Get(r.Kind, r.ID)
	if !ok {
		t.Errorf("there is no %v", r)
		return
	}
	v := w.Catalog.View()
	body, err := v.Open(r)
	if err != nil {
		t.Errorf("open %v: %v", r, err)
		return
	}
	change(body)
	write, err := catalog.Write(b, r, max(old.Revision, state.Index())+1, body, old.Scopes...)
	if err != nil {
		t.Errorf("seal %v: %v", r, err)
		return
	}
	w.Commit(&fsm.Txn{ID: NewTxnID(), Event: "test.touched", Based: state.LogTime(), Writes: []fsm.Write{write}})
}

// TouchKey is Touch for the record of one of Alice's keys.
func (w *World) TouchKey(t *testing.T, key string) {
	w.Touch(t, func(ids catalog.IDs) fsm.Ref { return ids.Key(AliceScope, key) }, func(any) {})
}

// SwapKeyPolicy gives one of Alice's keys the custom policy "{}" in place of the default policy. It writes directly to
// the log, so the policy is not validated.
func (w *World) SwapKeyPolicy(t *testing.T, key string) {
	t.Helper()
	b := w.Barrier()
	defer b.Wipe()
	ids, state := catalog.NewIDs(b), w.State()
	ref := ids.Key(AliceScope, key)
	old, ok := state.Get(ref.Kind, ref.ID)
	if !ok {
		t.Errorf("there is no %v", ref)
		return
	}
	body, err := w.Catalog.View().Open(ref)
	if err != nil {
		t.Errorf("open %v: %v", ref, err)
		return
	}
	body.(*kms.Key).DefaultPolicy = false
	revision := max(old.Revision, state.Index()) + 1
	keyWrite, err := catalog.Write(b, ref, revision, body, old.Scopes...)
	if err != nil {
		t.Errorf("seal %v: %v", ref, err)
		return
	}
	policyWrite, err := catalog.Write(b, ids.Policy(AliceScope, key), revision,
		&kms.Policy{Schema: 1, Scope: AliceScope, KeyID: key, Document: "{}"})
	if err != nil {
		t.Errorf("seal a policy: %v", err)
		return
	}
	w.Commit(&fsm.Txn{ID: NewTxnID(), Event: "test.policy", Based: state.LogTime(),
		Writes: []fsm.Write{keyWrite, policyWrite}})
}

// Restore replaces a cluster's state with a snapshot that was saved from the same cluster.
func Restore(t *testing.T, c *Cluster, saved []byte) {
	t.Helper()
	put := func(ref fsm.Ref, body []byte) {
		t.Helper()
		o := c.Commit(&fsm.Txn{ID: NewTxnID(), Event: "test", Based: c.Now(),
			Writes: []fsm.Write{{Kind: ref.Kind, ID: ref.ID, Revision: c.State().NextRevision(ref.Kind, ref.ID), Body: body}}})
		if o[0].Status != fsm.Applied {
			t.Fatalf("%+v", o)
		}
	}
	s := fsm.Switch{Epoch: fsm.NextEpoch(c.Now(), 1, c.State().Epoch()), Stage: fsm.StageID{1}, Hash: sha256.Sum256(saved)}
	for ; len(saved) > 0; s.Parts++ {
		part := saved[:min(len(saved), fsm.MaxBody)]
		saved = saved[len(part):]
		put(fsm.Ref{Kind: fsm.KindStaged, ID: s.Stage.PartID(s.Parts)}, part)
	}
	put(fsm.Ref{Kind: fsm.KindRestore, ID: fsm.SwitchID}, s.Encode())
}
