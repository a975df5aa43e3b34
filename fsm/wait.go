package fsm

import (
	"container/heap"
	"context"
)

// waiter represents one blocked call of Wait.
type waiter struct {
	index     uint64        // immutable
	done      chan struct{} // closed when the index is reached or the state machine stopped
	err       error         // set before done is closed
	heapIndex int           // position in the waiters heap, or -1 once removed; guarded by FSM.mu
}

// waiters is a heap ordered by index, so that advancing the view wakes only the waiters it satisfies.
type waiters []*waiter

func (w waiters) Len() int           { return len(w) }
func (w waiters) Less(i, j int) bool { return w[i].index < w[j].index }
func (w waiters) Swap(i, j int) {
	w[i], w[j] = w[j], w[i]
	w[i].heapIndex, w[j].heapIndex = i, j
}

// Push implements heap.Interface.
func (w *waiters) Push(x any) {
	x.(*waiter).heapIndex = len(*w)
	*w = append(*w, x.(*waiter))
}

// Pop implements heap.Interface.
func (w *waiters) Pop() any {
	last := len(*w) - 1
	x := (*w)[last]
	(*w)[last] = nil
	*w = (*w)[:last]
	x.heapIndex = -1
	return x
}

// Wait blocks until View().Index() is at least index. It returns an error if ctx ends or the state machine stops first.
func (f *FSM) Wait(ctx context.Context, index uint64) error {
	if f.View().Index() >= index {
		return nil
	}
	f.mu.Lock()
	if f.view.Load().Index() >= index {
		f.mu.Unlock()
		return nil
	}
	if f.err != nil {
		f.mu.Unlock()
		return f.err
	}
	w := &waiter{index: index, done: make(chan struct{})}
	heap.Push(&f.waiters, w)
	f.mu.Unlock()
	select {
	case <-w.done:
		return w.err
	case <-ctx.Done():
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if w.heapIndex < 0 {
		return w.err
	}
	heap.Remove(&f.waiters, w.heapIndex)
	return ctx.Err()
}

// wakeWaiters wakes the waiters whose index has been reached. If err is not nil, it wakes all waiters with err. The
// caller holds mu.
func (f *FSM) wakeWaiters(index uint64, err error) {
	for len(f.waiters) > 0 && (err != nil || f.waiters[0].index <= index) {
		w := heap.Pop(&f.waiters).(*waiter)
		w.err = err
		close(w.done)
	}
}
