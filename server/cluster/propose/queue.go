package propose

import (
	"sync"
	"sync/atomic"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/server/cluster/rpc"
)

// pending is a transaction on its way.
type pending struct {
	txn    *fsm.Txn
	wire   []byte // fsm.EncodeTxn; as long as in an entry
	remote bool   // came from another node, which tries again itself
	inner  bool   // concerns the membership: goes on while the states are split, for a split to be repaired
	done   chan struct{}

	outcome fsm.Outcome // set before done is closed
	err     error       // set before done is closed

	state atomic.Int32 // queued, flying or abandoned
	// unknown says that an attempt may have reached a log; from fault on the outcome is looked for.
	unknown atomic.Bool
	fault   atomic.Int64 // boot time of the first such attempt; 0: none
}

const (
	queued int32 = iota
	flying
	abandoned
)

func newPending(t *fsm.Txn, wire []byte) *pending {
	return &pending{txn: t, wire: wire, done: make(chan struct{})}
}

func (p *pending) finish(o fsm.Outcome, err error) {
	p.outcome, p.err = o, err
	close(p.done)
}

// queue is the transactions that wait to be packed or forwarded.
type queue struct {
	wake chan struct{} // has a token when the dispatcher should look

	mu      sync.Mutex
	items   []*pending // guarded by mu
	refused uint64     // guarded by mu: counts those for which there was no place
	closed  bool       // guarded by mu
}

func newQueue() *queue { return &queue{wake: make(chan struct{}, 1)} }

// push adds transactions, all or none. Those that return from an attempt always fit.
func (q *queue) push(again bool, items ...*pending) error {
	q.mu.Lock()
	defer q.mu.Unlock()
	switch {
	case q.closed:
		return rpc.Errorf(rpc.KindClosed, "the node is stopping")
	case !again && len(q.items)+len(items) > maxQueued:
		q.refused += uint64(len(items))
		return rpc.Errorf(rpc.KindThrottled, "too many changes wait to be replicated")
	}
	q.items = append(q.items, items...)
	q.nudge()
	return nil
}

// nudge has the dispatcher look.
func (q *queue) nudge() {
	select {
	case q.wake <- struct{}{}:
	default:
	}
}

// take claims waiting transactions within the limits, at least one if there is one that want accepts.
func (q *queue) take(maxBytes, maxTxns int, want func(*pending) bool) (batch []*pending) {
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
		if len(batch) > 0 && (size+len(p.wire) > maxBytes || len(batch) == maxTxns) {
			full = true
			kept = append(kept, p)
			continue
		}
		if p.state.CompareAndSwap(queued, flying) {
			batch, size = append(batch, p), size+len(p.wire)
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

func (q *queue) waiting() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return len(q.items) > 0
}

// Queue is how many wait in one place, how many may, and how many were refused since the start because it was full.
type Queue struct {
	Name         string
	Depth, Limit int
	Refused      uint64
}

// Queues says what waits here.
func (pr *Proposer) Queues() []Queue {
	waiting, refused := pr.queue.depth()
	return []Queue{
		{"proposals", waiting, maxQueued, refused},
		{"flights", len(pr.flights), maxFlights, 0},
		{"forwards", len(pr.forwards), maxForwards, 0},
	}
}

func (q *queue) depth() (waiting int, refused uint64) {
	q.mu.Lock()
	defer q.mu.Unlock()
	return len(q.items), q.refused
}
