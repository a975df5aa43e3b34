package rejoin

import (
	"context"
	"crypto/rand"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
	"github.com/lockstep-kms/lockstep/server/cluster/membership"
)

// allSettledAt returns the time from which the ancestor's last 30 days count, or 0 while a former state needs it.
func allSettledAt(v *fsm.View) int64 {
	_, last := v.EpochCount()
	for _, record := range membership.All(v) {
		for _, f := range record.FormerStates(v) {
			if f.Settled == 0 {
				return 0
			}
			last = max(last, f.Settled)
		}
	}
	return last
}

// Ancestor describes the metadata that the cluster keeps for a rejoin, or returns nil if there is none.
func (n *Node) Ancestor() *ceremony.AncestorState {
	v := n.FSM.View()
	epoch, since := v.Ancestors()
	if epoch == 0 {
		return nil
	}
	a := &ceremony.AncestorState{Since: kms.Time(since), Records: v.Count(fsm.KindAncestor) - 1} // One is a marker.
	if from := allSettledAt(v); from != 0 {
		a.Until = new(kms.Time(expiry(v, from)))
	}
	return a
}

// DropExpiredAncestor removes the ancestor if it has expired. The leader calls it periodically.
func (n *Node) DropExpiredAncestor(ctx context.Context) (err error) {
	if t := planDrop(n.FSM.View(), n.Cluster.LogNow()); t != nil {
		_, err = n.Cluster.Propose(ctx, t) // After a conflict, the next call decides again.
	}
	return err
}

func planDrop(v *fsm.View, now int64) *fsm.Txn {
	epoch, _ := v.Ancestors()
	if from := allSettledAt(v); epoch == 0 || from == 0 || !hasExpired(v, from) {
		return nil
	}
	// Every failover and recovery writes the clock, and every restore writes the switch.
	_, clock := v.PutClock(v.Clock())
	_, restore := v.Restored()
	t := &fsm.Txn{Event: "ancestor.removed", Based: now, Writes: []fsm.Write{v.DropAncestors()},
		Guards: []fsm.Guard{clock, {Kind: fsm.KindRestore, ID: fsm.SwitchID, Revision: restore}}}
	rand.Read(t.ID[:])
	return t
}
