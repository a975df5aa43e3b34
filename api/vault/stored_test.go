package vault

import (
	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/catalog"
	"github.com/lockstep-kms/lockstep/service/servicetest"
)

// rootScope is the account and region in which the root's requests act.
var rootScope = kms.Scope{Account: servicetest.Operator, Region: servicetest.FirstRegion}

// editRecord changes a record without any check, as an earlier release stored it.
func editRecord[T any](c caller, ref fsm.Ref, edit func(*T)) {
	c.t.Helper()
	view := c.node.Catalog.View()
	record, _ := c.cluster.State().Get(ref.Kind, ref.ID)
	body, err := catalog.OpenVersion(view, ref, record.Revision, record.Body)
	if err != nil {
		c.t.Fatal(err)
	}

	edit(body.(*T))
	write, err := view.Put(ref, body, record.Scopes...)
	if err != nil {
		c.t.Fatal(err)
	}
	txn := &fsm.Txn{ID: servicetest.NewTxnID(), Event: "test.edited", Based: c.cluster.Now(),
		Writes: []fsm.Write{write}}
	if outcome := c.cluster.Commit(txn)[0]; outcome.Status != fsm.Applied {
		c.t.Fatalf("got %+v, want the edit to be applied", outcome)
	}
	if err := c.node.CatchUp(c.t.Context()); err != nil {
		c.t.Fatal(err)
	}
}

// storeAsRelease2 drops the transit type and key size, which keys that were moved at level 2 do not have.
func (m move) storeAsRelease2() {
	m.t.Helper()
	id := m.direct(kms.OpDescribeKey, &kms.DescribeKeyRequest{KeyID: m.alias}).(*kms.KeyAnswer).Key.KeyID
	editRecord(m.caller, m.node.Catalog.View().IDs().Key(rootScope, id), func(k *kms.Key) { k.Transit = nil })
}

// storeAsRelease4 drops the marks of a secret's undo values, which were only soft-deleted at level 4.
func (c caller) storeAsRelease4(name string) {
	c.t.Helper()
	editRecord(c, c.node.Catalog.View().IDs().Secret(rootScope, name), func(s *kms.Secret) {
		for i := range s.Versions {
			s.Versions[i].UndoOnly = false
		}
	})
}
