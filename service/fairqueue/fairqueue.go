// Package fairqueue provides bounded queues for requests. Per-account limits keep one account from starving the others.
package fairqueue

import (
	"context"
	"sync"
)

// Queue limits the number of running jobs and the number of jobs that wait to run.
type Queue struct {
	running chan struct{} // holds one token per running job
	Turns
}

// NewQueue returns a queue with three limits. The parameter running limits the jobs that run at once. The parameters
// total and perAccount limit the jobs that run or wait, in all accounts and in one account.
func NewQueue(running, total, perAccount int) *Queue {
	return &Queue{running: make(chan struct{}, running), Turns: NewTurns(total, perAccount)}
}

// Wait blocks until a job of the account may run. The caller must call leave when the job ends. ok is false if too many
// jobs are waiting or if ctx ends first.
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

// Turns limits the number of waiting or running jobs, in total and per account.
type Turns struct {
	maxTotal, maxPerAccount int
	mu                      sync.Mutex
	byAccount               map[string]int // guarded by mu
	total                   int            // guarded by mu: sum over all accounts
}

// NewTurns returns a Turns with the given total and per-account limits.
func NewTurns(total, perAccount int) Turns {
	return Turns{maxTotal: total, maxPerAccount: perAccount, byAccount: map[string]int{}}
}

// Enter admits a job of the account and reports whether the limits allowed it. If Enter returns true, the caller must
// call Leave when the job ends.
func (t *Turns) Enter(account string) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.total >= t.maxTotal || t.byAccount[account] >= t.maxPerAccount {
		return false
	}
	t.total++
	t.byAccount[account]++
	return true
}

// Leave releases the slot that Enter took.
func (t *Turns) Leave(account string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.total--
	if t.byAccount[account]--; t.byAccount[account] == 0 {
		delete(t.byAccount, account)
	}
}
