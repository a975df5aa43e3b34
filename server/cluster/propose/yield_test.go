package propose

import (
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/fsm"
)

// The leader's changes of a record wait for one that has just lost, and for nothing else, until it is through or does not come back.
func TestYields(t *testing.T) {
	about := func(id fsm.ID) *fsm.Txn { return &fsm.Txn{Writes: []fsm.Write{{Kind: fsm.KindKey, ID: id}}} }
	y := yields{until: map[fsm.Ref]time.Duration{}}
	if y.settled(about("k"), fsm.Conflict, 0) || !y.waits(about("k"), yieldFor-1) || y.waits(about("other"), 0) || y.waits(&fsm.Txn{}, 0) {
		t.Error("who lost is not waited for, or others wait")
	}
	if y.waits(about("k"), yieldFor) {
		t.Error("one that does not come back is waited for")
	}
	if !y.settled(about("k"), fsm.Applied, 1) || y.waits(about("k"), 1) || y.settled(about("k"), fsm.Applied, 1) {
		t.Error("one that is through is waited for")
	}
	y.settled(about("k"), fsm.Conflict, 1)
	if y.settled(about("other"), fsm.Applied, 1+yieldFor); len(y.until) > 0 {
		t.Error("what nobody waits for is kept")
	}
}
