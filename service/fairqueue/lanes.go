package fairqueue

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/kms"
)

// A request that waits holds one of the node's places, which all tenants share.
const (
	lanesAll     = 256 // changes that wait for their turn or have it
	lanesAccount = 64  // of them from one account
)

// Lanes order the changes of one record once they have conflicted: the one that has waited longest is next. Without a conflict nobody
// waits, and changes of different records never wait for each other.
type Lanes struct {
	places Turns
	mu     sync.Mutex
	of     map[fsm.Ref][]chan struct{} // guarded by mu: who waits, the first has the turn; a channel is closed when its turn comes
}

// NewLanes returns lanes in which nobody waits.
func NewLanes() *Lanes {
	return &Lanes{places: NewTurns(lanesAll, lanesAccount), of: map[fsm.Ref][]chan struct{}{}}
}

// Busy reports whether somebody has the turn of a record.
func (l *Lanes) Busy(ref fsm.Ref) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.of[ref]) > 0
}

// Enter waits for a turn to change a record; leave passes the turn on. It fails at once when too many wait, and when ctx ends.
func (l *Lanes) Enter(ctx context.Context, account string, ref fsm.Ref) (leave func(), err error) {
	if !l.places.Enter(account) {
		return nil, kms.Errorf(kms.CodeThrottled, "Too many changes wait for others of the same records; try again later.").RetryIn(time.Second)
	}
	turn := make(chan struct{})
	l.mu.Lock()
	if l.of[ref] = append(l.of[ref], turn); len(l.of[ref]) == 1 {
		close(turn)
	}
	l.mu.Unlock()
	leave = func() {
		l.leave(ref, turn)
		l.places.Leave(account)
	}
	select {
	case <-turn:
		return leave, nil
	case <-ctx.Done():
		leave()
		return nil, kms.Errorf(kms.CodeUnavailable, "The changes that came before this one did not end in time; nothing was changed.").RetryIn(time.Second)
	}
}

// leave takes a waiter out of the queue, and passes the turn on if it had it.
func (l *Lanes) leave(ref fsm.Ref, turn chan struct{}) {
	l.mu.Lock()
	defer l.mu.Unlock()
	line := l.of[ref]
	i := slices.Index(line, turn)
	line = slices.Delete(line, i, i+1)
	if l.of[ref] = line; len(line) == 0 {
		delete(l.of, ref)
	} else if i == 0 {
		close(line[0])
	}
}
