package propose

import (
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/fsm"
)

// The leader's changes to a record wait for a proposal that has just lost a conflict on that record, until it succeeds
// or fails to return in time. Other changes do not wait.
func TestYields(t *testing.T) {
	about := func(id fsm.ID) *fsm.Txn { return &fsm.Txn{Writes: []fsm.Write{{Kind: fsm.KindKey, ID: id}}} }
	y := yields{until: map[fsm.Ref]time.Duration{}}
	if y.recordOutcome(about("k"), fsm.Conflict, 0) || !y.mustWait(about("k"), maxYield-1) ||
		y.mustWait(about("other"), 0) || y.mustWait(&fsm.Txn{}, 0) {
		t.Error("who lost is not waited for, or others wait")
	}
	if y.mustWait(about("k"), maxYield) {
		t.Error("one that does not come back is waited for")
	}
	if !y.recordOutcome(about("k"), fsm.Applied, 1) || y.mustWait(about("k"), 1) ||
		y.recordOutcome(about("k"), fsm.Applied, 1) {
		t.Error("one that is through is waited for")
	}
	y.recordOutcome(about("k"), fsm.Conflict, 1)
	if y.recordOutcome(about("other"), fsm.Applied, 1+maxYield); len(y.until) > 0 {
		t.Error("what nobody waits for is kept")
	}
}
