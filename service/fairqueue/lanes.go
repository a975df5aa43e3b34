package fairqueue

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/kms"
)

// Limits on the changes that Lanes queues. Each waiting change counts toward the node's limit on concurrent requests,
// which all accounts share.
const (
	maxLaneChanges           = 256 // changes that are waiting or running
	maxLaneChangesPerAccount = 64  // the same limit for one account
)

// Lanes keeps a first-in, first-out queue for each record. Changes that conflicted on a record use its queue to run one
// at a time. Changes to different records never wait for each other.
type Lanes struct {
	slots Turns
	mu    sync.Mutex
	// queues holds the waiters of each record. The first waiter has the turn, and a waiter's channel is closed when its
	// turn comes. Guarded by mu.
	queues map[fsm.Ref][]chan struct{}
}

// NewLanes returns an empty Lanes.
func NewLanes() *Lanes {
	return &Lanes{slots: NewTurns(maxLaneChanges, maxLaneChangesPerAccount), queues: map[fsm.Ref][]chan struct{}{}}
}

// Busy reports whether any change is in the record's queue.
func (l *Lanes) Busy(ref fsm.Ref) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.queues[ref]) > 0
}

// Enter joins the record's queue and blocks until all earlier changes have left it. The caller must call leave when its
// change is done. Enter fails immediately if too many changes are waiting, and it fails if ctx ends first.
func (l *Lanes) Enter(ctx context.Context, account string, ref fsm.Ref) (leave func(), err error) {
	if !l.slots.Enter(account) {
		return nil, kms.Errorf(kms.CodeThrottled,
			"Too many changes to the same records are queued; try again later.").RetryIn(time.Second)
	}
	turn := make(chan struct{})
	l.mu.Lock()
	if l.queues[ref] = append(l.queues[ref], turn); len(l.queues[ref]) == 1 {
		close(turn)
	}
	l.mu.Unlock()
	leave = func() {
		l.leave(ref, turn)
		l.slots.Leave(account)
	}
	select {
	case <-turn:
		return leave, nil
	case <-ctx.Done():
		leave()
		return nil, kms.Errorf(kms.CodeUnavailable,
			"The request timed out waiting for earlier changes; nothing was changed.").RetryIn(time.Second)
	}
}

// leave removes a waiter from the record's queue. If that waiter held the turn, the next waiter gets it.
func (l *Lanes) leave(ref fsm.Ref, turn chan struct{}) {
	l.mu.Lock()
	defer l.mu.Unlock()
	line := l.queues[ref]
	i := slices.Index(line, turn)
	line = slices.Delete(line, i, i+1)
	if l.queues[ref] = line; len(line) == 0 {
		delete(l.queues, ref)
	} else if i == 0 {
		close(line[0])
	}
}
