// Package fairqueue has the queues in which requests wait. Each is bounded, and leaves every account its share.
package fairqueue

import (
	"context"
	"sync"
)

// Queue lets a few run at a time, and a few more wait for it.
type Queue struct {
	running chan struct{} // a token for each that runs
	Turns
}

// NewQueue returns a queue with three limits: running jobs, running plus waiting jobs (most), and the latter per account (each).
func NewQueue(running, most, each int) *Queue {
	return &Queue{running: make(chan struct{}, running), Turns: NewTurns(most, each)}
}

// Wait waits for a turn of the account. It is refused when too many wait, or when ctx ends first; else leave gives the turn back.
func (q *Queue) Wait(ctx context.Context, account string) (leave func(), ok bool) {
	if !q.Enter(account) {
		return nil, false
	}
	select {
	case q.running <- struct{}{}:
		return func() { <-q.running; q.Leave(account) }, true
	case <-ctx.Done():
		q.Leave(account)
		return nil, false
	}
}

// Turns bounds how many wait or run, in all and of one account.
type Turns struct {
	most, each int
	mu         sync.Mutex
	of         map[string]int // guarded by mu: by account
	all        int            // guarded by mu: their sum
}

// NewTurns returns bounds for so many, in all and of one account.
func NewTurns(most, each int) Turns {
	return Turns{most: most, each: each, of: map[string]int{}}
}

// Enter reports whether the account may wait or run; one that may calls Leave at the end.
func (t *Turns) Enter(account string) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.all >= t.most || t.of[account] >= t.each {
		return false
	}
	t.all++
	t.of[account]++
	return true
}

// Leave gives back what Enter took.
func (t *Turns) Leave(account string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.all--
	if t.of[account]--; t.of[account] == 0 {
		delete(t.of, account)
	}
}
