package fsm

import (
	"encoding/hex"
	"testing"
)

func TestFailoverBeginsAnEpoch(t *testing.T) {
	n := newNode(t)
	n.commit(Applied, txn(1, key("k", 1), levelWrite(2, 1), levelWrite(3, 1)))
	n.BeginEpoch(500) // A recovery.
	first := n.View().PutFailover(1000)
	if got := hex.EncodeToString(first.Body); got != "821903e81901f4" {
		t.Errorf("the record is %s", got)
	}
	n.commit(Applied, txn(2, first))
	n.commit(Conflict, txn(3, n.View().PutFailover(1000)))
	n.commit(Conflict, txn(4, member(FailoverID, "noise", n.revision())))
	n.commit(Stale, txn(5, key("k", 600))) // The nodes left behind may have used this revision.
	n.commit(Applied, txn(6, n.View().PutFailover(2000)))
	for _, v := range []*View{n.View(), reloaded(t, n).View()} {
		if v.Epoch() != 2000 || v.Began() != 2000 || v.RestoreEpoch() != 500 || !v.FailedOver() {
			t.Errorf("epoch %d, began %d, restored %d", v.Epoch(), v.Began(), v.RestoreEpoch())
		}
	}
	if n.BeginEpoch(3000); n.View().RestoreEpoch() != 3000 || n.View().FailedOver() {
		t.Errorf("a recovery after a failover leaves the restore epoch at %d", n.View().RestoreEpoch())
	}
}
