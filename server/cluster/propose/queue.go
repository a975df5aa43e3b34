package propose

import (
	"slices"
	"sync"
	"sync/atomic"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/server/cluster/rpc"
)

// pendingTxn is a transaction that has been proposed and has no outcome yet.
type pendingTxn struct {
	txn        *fsm.Txn
	encoded    []byte // result of fsm.EncodeTxn; same size as in a log entry
	remote     bool   // forwarded by another node, which does its own retries
	membership bool   // a membership change; allowed even while the nodes' states differ
	done       chan struct{}

	outcome fsm.Outcome // set before done is closed
	err     error       // set before done is closed

	state atomic.Int32 // queued, inFlight or abandoned
	// maybeLogged is set if an attempt may have reached a log. The wait for the outcome then starts at maybeLoggedAt.
	maybeLogged   atomic.Bool
	maybeLoggedAt atomic.Int64 // boot time of the first such attempt, or 0
}

const (
	queued int32 = iota
	inFlight
	abandoned
)

func newPending(t *fsm.Txn, wire []byte) *pendingTxn {
	return &pendingTxn{txn: t, encoded: wire, done: make(chan struct{})}
}

func (p *pendingTxn) finish(o fsm.Outcome, err error) {
	p.outcome, p.err = o, err
	close(p.done)
}

// queue holds the transactions that wait to be packed or forwarded.
type queue struct {
	wake chan struct{} // holds a token when the dispatcher should check the queue

	mu      sync.Mutex
	items   []*pendingTxn // guarded by mu
	refused uint64        // guarded by mu: transactions refused because the queue was full
	closed  bool          // guarded by mu
}

func newQueue() *queue { return &queue{wake: make(chan struct{}, 1)} }

// push adds all of the transactions or none. If the parameter again is true, they are retries and the size limit does
// not apply.
func (q *queue) push(again bool, items ...*pendingTxn) error {
	q.mu.Lock()
	defer q.mu.Unlock()
	switch {
	case q.closed:
		return rpc.Errorf(rpc.KindClosed, "the node is stopping")
	case !again && len(q.items)+len(items) > maxQueued:
		q.refused += uint64(len(items))
		return rpc.Errorf(rpc.KindThrottled, "too many changes are waiting to be replicated")
	}
	q.items = append(q.items, items...)
	q.wakeDispatcher()
	return nil
}

// wakeDispatcher makes the dispatcher check the queue.
func (q *queue) wakeDispatcher() {
	select {
	case q.wake <- struct{}{}:
	default:
	}
}

// take removes and returns the queued transactions that the filter function selects, up to maxBytes and maxTxns. The
// first such transaction is returned even if it exceeds maxBytes.
func (q *queue) take(maxBytes, maxTxns int, want func(*pendingTxn) bool) (batch []*pendingTxn) {
	q.mu.Lock()
	defer q.mu.Unlock()
	size, kept := 0, q.items[:0]
	full := false
	for _, p := range q.items {
		if p.state.Load() == abandoned {
			continue
		}
		if full || !want(p) {
			kept = append(kept, p)
			continue
		}
		if len(batch) > 0 && (size+len(p.encoded) > maxBytes || len(batch) == maxTxns) {
			full = true
			kept = append(kept, p)
			continue
		}
		if p.state.CompareAndSwap(queued, inFlight) {
			batch, size = append(batch, p), size+len(p.encoded)
		}
	}
	clear(q.items[len(kept):])
	q.items = kept
	return batch
}

func (q *queue) close() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.closed, q.items = true, nil
}

func (q *queue) hasItems() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return len(q.items) > 0
}

func (q *queue) hasForwarded() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return slices.ContainsFunc(q.items, func(p *pendingTxn) bool { return p.remote })
}

// Queue describes one queue: its depth, its limit, and the number of items refused since startup because it was full.
type Queue struct {
	Name         string
	Depth, Limit int
	Refused      uint64
}

// Queues returns the statistics of the Proposer's queues.
func (pr *Proposer) Queues() []Queue {
	waiting, refused := pr.queue.depth()
	return []Queue{
		{"proposals", waiting, maxQueued, refused},
		{"flights", len(pr.submitted), maxSubmittedEntries, 0},
		{"forwards", len(pr.forwardSlots), maxForwards, 0},
	}
}

func (q *queue) depth() (waiting int, refused uint64) {
	q.mu.Lock()
	defer q.mu.Unlock()
	return len(q.items), q.refused
}
