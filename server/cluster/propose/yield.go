package propose

import (
	"maps"
	"sync"
	"time"

	"github.com/lockstep-kms/lockstep/fsm"
)

// maxYield limits how long the leader's own changes to a record wait for another node to retry its change. The retry
// takes a few milliseconds, because that node must first catch up with the conflicting change.
const maxYield = 100 * time.Millisecond

// yields tracks the records on which a change from another node has just failed with a conflict. The leader delays its
// own changes to these records, so that the other node's retry can succeed. Without the delay, the leader would always
// win, because it sees each new revision first.
type yields struct {
	mu    sync.Mutex
	until map[fsm.Ref]time.Duration // guarded by mu: end of each wait, in boot time
}

// recordOutcome records the outcome of another node's transaction. It reports whether the leader's own changes were
// waiting for that transaction and may now proceed.
func (y *yields) recordOutcome(t *fsm.Txn, status fsm.Status, now time.Duration) bool {
	ref, ok := firstRecord(t)
	if !ok {
		return false
	}
	y.mu.Lock()
	defer y.mu.Unlock()
	maps.DeleteFunc(y.until, func(_ fsm.Ref, until time.Duration) bool { return now >= until })
	_, waited := y.until[ref]
	if status == fsm.Conflict || status == fsm.Stale {
		y.until[ref] = now + maxYield
		return false
	}
	delete(y.until, ref)
	return waited
}

// mustWait reports whether a transaction of this node has to yield to another node's retry.
func (y *yields) mustWait(t *fsm.Txn, now time.Duration) bool {
	ref, ok := firstRecord(t)
	y.mu.Lock()
	defer y.mu.Unlock()
	return ok && now < y.until[ref]
}

// firstRecord returns the first record that a transaction writes.
func firstRecord(t *fsm.Txn) (fsm.Ref, bool) {
	if len(t.Writes) == 0 {
		return fsm.Ref{}, false
	}
	return fsm.Ref{Kind: t.Writes[0].Kind, ID: t.Writes[0].ID}, true
}
