package servicetest

import "github.com/lockstep-kms/lockstep/fsm"

// Bury stores the tombstones that an owner would leave by creating and deleting count objects.
func (c *Cluster) Bury(kind fsm.Kind, owner fsm.ScopeID, count int) {
	for more := true; more; {
		txn := &fsm.Txn{ID: NewTxnID(), Event: "test.buried", Based: c.Now()}
		w := fsm.Write{Kind: kind, Revision: c.State().NextRevision(kind, ""), Delete: true, Body: []byte("body"),
			Scopes: []fsm.ScopeID{owner}}
		if !kind.Clear() {
			w.Term = 1
		}
		for i := range min(count, fsm.MaxWrites) {
			w.ID = fsm.ID(append(txn.ID[:], byte(i)))
			txn.Writes = append(txn.Writes, w)
		}
		if o := c.Commit(txn)[0]; o.Status != fsm.Applied {
			c.t.Fatalf("%+v", o)
		}
		more = count > 0 // The last transaction is empty, and lets the state drop the surplus.
		count -= len(txn.Writes)
	}
}
