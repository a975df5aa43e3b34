package propose

import (
	"maps"
	"sync"
	"time"

	"github.com/lockstep-kms/lockstep/fsm"
)

// yieldFor is how long at most the leader's own changes of a record wait for another node's that is decided again. That takes it
// some milliseconds: it has to learn first what came before.
const yieldFor = 100 * time.Millisecond

// yields are the records of which another node's change has just lost to a faster one. The leader is the first to know what came
// before: while its own callers change a record all the time, nobody else's change of it would ever get through.
type yields struct {
	mu    sync.Mutex
	until map[fsm.Ref]time.Duration // guarded by mu: boot time
}

// settled notes what became of another node's transaction, and reports whether that ended the wait for it.
func (y *yields) settled(t *fsm.Txn, status fsm.Status, now time.Duration) bool {
	ref, ok := changed(t)
	if !ok {
		return false
	}
	y.mu.Lock()
	defer y.mu.Unlock()
	maps.DeleteFunc(y.until, func(_ fsm.Ref, until time.Duration) bool { return now >= until })
	_, waited := y.until[ref]
	if status == fsm.Conflict || status == fsm.Stale {
		y.until[ref] = now + yieldFor
		return false
	}
	delete(y.until, ref)
	return waited
}

// waits reports whether a transaction of this node has to wait.
func (y *yields) waits(t *fsm.Txn, now time.Duration) bool {
	ref, ok := changed(t)
	y.mu.Lock()
	defer y.mu.Unlock()
	return ok && now < y.until[ref]
}

// changed returns the record that a transaction is about.
func changed(t *fsm.Txn) (fsm.Ref, bool) {
	if len(t.Writes) == 0 {
		return fsm.Ref{}, false
	}
	return fsm.Ref{Kind: t.Writes[0].Kind, ID: t.Writes[0].ID}, true
}
