package operator_test

import (
	"context"
	"crypto/ed25519"
	"crypto/sha256"
	"testing"

	"github.com/lockstep-kms/lockstep/audit/chain"
	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/servicetest"
)

// Every node has its own audit key, and a single record that each new head overwrites.
func TestAuditAnchors(t *testing.T) {
	w := newWorld(t, servicetest.Options{})
	nodes := []*servicetest.Node{w.Node, w.Cluster.Node(servicetest.Options{})}
	ctx := context.Background()
	checkpoint := func() *kms.AuditCheckpointAnswer {
		t.Helper()
		return w.Must(t, w.Root, kms.OpGetAuditCheckpoint, &kms.Empty{}).(*kms.AuditCheckpointAnswer)
	}
	if got := checkpoint(); len(got.Anchors) != 0 || len(got.ClusterID) != 32 {
		t.Errorf("before there is a head: %+v", got)
	}
	keys := map[string]ed25519.PublicKey{}
	for _, n := range nodes {
		first, err := n.AuditAnchor(ctx)
		if err != nil || first.Seq != 0 {
			t.Fatalf("%+v, %v", first, err)
		}
		again, err := n.AuditAnchor(ctx)
		if err != nil || string(again.Seed) != string(first.Seed) {
			t.Fatalf("%s has another key the second time (%v)", n.Name, err)
		}
		keys[n.Name] = first.Key().Public().(ed25519.PublicKey)
	}
	if keys[nodes[0].Name].Equal(keys[nodes[1].Name]) {
		t.Error("two nodes have one audit key")
	}
	if got := checkpoint(); len(got.Anchors) != 0 {
		t.Errorf("keys without a head are anchors: %+v", got)
	}
	for seq := uint64(1); seq <= 3; seq++ {
		for _, n := range nodes {
			head := chain.Head{Node: n.Name, Seq: seq, Hash: sha256.Sum256([]byte(n.Name)), Time: int64(1000 * seq)}
			if err := n.AnchorAudit(ctx, head); err != nil {
				t.Fatal(err)
			}
		}
	}
	got := checkpoint()
	if len(got.Anchors) != 2 {
		t.Fatalf("%+v", got)
	}
	for i, n := range nodes {
		name := n.Name
		a := got.Anchors[i]
		if a.Node != name || a.Seq != 3 || a.Hash != chain.Hash(sha256.Sum256([]byte(name))).String() || a.Time != kms.Time(3000) || !keys[name].Equal(ed25519.PublicKey(a.PublicKey)) {
			t.Errorf("%+v", a)
		}
	}
	records := 0
	w.State().Ascend(fsm.KindAuditAnchor, "", func(fsm.ID, fsm.Record) bool { records++; return true })
	if records != 2 {
		t.Errorf("%d records for two nodes", records)
	}
	_, err := w.Do(w.Alice, kms.OpGetAuditCheckpoint, &kms.Empty{})
	servicetest.Want(t, "a tenant's root", err, kms.CodeAccessDenied)
}

// A backup that is restored while a node creates its audit key may not contain that key.
func TestAuditKeyThatIsGone(t *testing.T) {
	w := newWorld(t, servicetest.Options{})
	ref := w.Catalog.View().IDs().AuditAnchor(w.Name)
	w.SetFaults(servicetest.Faults{AfterPropose: func(*fsm.Txn) error {
		drop := fsm.Txn{ID: fsm.TxnID{9}, Event: "gone", Based: w.Now(), Writes: []fsm.Write{{Kind: ref.Kind, ID: ref.ID, Revision: w.State().NextRevision(ref.Kind, ref.ID), Term: 1, Body: []byte{1}, Delete: true}}}
		if o := w.Commit(&drop)[0]; o.Status != fsm.Applied {
			t.Errorf("the key stays: %+v", o)
		}
		return w.CatchUp(t.Context())
	}})
	if a, err := w.AuditAnchor(t.Context()); kms.CodeOf(err) != kms.CodeNotFound {
		t.Errorf("%+v, %v", a, err)
	}
	w.SetFaults(servicetest.Faults{})
	if a, err := w.AuditAnchor(t.Context()); err != nil || a == nil {
		t.Errorf("another one: %+v, %v", a, err)
	}
}

// An anchor is set aside once, and only if it is older than the replacement.
func TestRetireAuditAnchor(t *testing.T) {
	w := newWorld(t, servicetest.Options{})
	_, err := w.AuditAnchor(t.Context())
	servicetest.Want(t, "key", err, "")
	for _, c := range []struct {
		replacedAt             int64
		anchored, former, left uint64
	}{{4, 7, 0, 7}, {5, 8, 8, 0}, {5, 9, 8, 9}} {
		servicetest.Want(t, "anchor", w.AnchorAudit(t.Context(), chain.Head{Seq: c.anchored, Time: 5}), "")
		former, err := w.RetireAuditAnchor(t.Context(), "00ff", c.replacedAt,
			func(uint64, chain.Hash) bool { return false })
		servicetest.Want(t, "retire", err, "")
		if a, err := w.AuditAnchor(t.Context()); err != nil || a.Seq != c.left || former.Seq != c.former {
			t.Errorf("%+v: former %d, anchor %+v, %v", c, former.Seq, a, err)
		}
	}
}
