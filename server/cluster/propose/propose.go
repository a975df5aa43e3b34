// Package propose delivers transactions to the leader's log and returns their outcomes.
//
// Transactions wait in a queue, from which one goroutine takes them in batches. If this node is the leader, it packs a
// batch into one log entry; otherwise it forwards the batch to the leader. A failed transaction that may be retried
// returns to the queue unchanged. The state machine recognizes it by its id, so a transaction that is proposed twice is
// applied once. A transaction is reported as failed only if it cannot have reached any node's log. Otherwise its
// outcome is reported as unknown.
package propose

import (
	"context"
	"errors"
	"math"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/server/cluster/rpc"
)

const (
	maxQueued           = 4096      // transactions waiting on one node
	maxSubmittedEntries = 8         // entries given to Raft and not yet applied
	maxForwards         = 4         // batches on their way to the leader
	fewCallers          = 4         // With at most this many callers, batches are sent immediately.
	maxForwardBytes     = 512 << 10 // maximum size of a forwarded batch
	maxForwardTxns      = 1024
	maxEntryBytes       = fsm.MaxCommand - fsm.BatchOverhead
)

// Config holds the parts of the node that a Proposer needs.
type Config struct {
	Name string // name of the node
	FSM  *fsm.FSM
	Boot func() time.Duration // Boot reads a monotonic clock that keeps running during suspend and is never set.
	// Timeout limits the search for a leader. After an attempt with an unknown outcome, it also limits the wait for
	// that outcome.
	Timeout time.Duration

	// CheckCanPropose returns the reason why this node cannot propose now, or nil if it can.
	CheckCanPropose func() error
	// CheckDigestSplit returns the reason why only membership changes are allowed now, or nil if all changes are
	// allowed.
	CheckDigestSplit func() error
	// LeaderClock returns a function that gives the log time for a new entry. It returns nil while this node is not the
	// leader.
	LeaderClock func() (stamp func() int64)
	// Submit submits an entry to Raft.
	Submit func(entry []byte) raft.ApplyFuture
	// Leader returns the name of the leader as far as this node knows, or "".
	Leader func() string
	// Forward sends transactions to the leader's Serve method.
	Forward func(ctx context.Context, leader string, txns [][]byte) ([]Result, error)
}

// Proposer submits one node's transactions to the leader's log. It is safe for concurrent use.
type Proposer struct {
	ctx          context.Context
	cfg          Config
	queue        *queue              // transactions that wait to be packed or forwarded
	yields       yields              // records on which the leader lets another node's retry go first
	submitted    chan submittedEntry // entries given to Raft, in order
	forwardSlots chan struct{}       // a token for each batch on its way to the leader

	underway   atomic.Int64  // number of transactions that were sent and have no result yet
	nextBatch  growingBatch  // the next batch; owned by the dispatcher
	retryDelay time.Duration // delay before retrying unsent transactions; owned by the dispatcher
	// peakCallers is the recent peak of concurrent transactions, which decays with each batch. It is owned by the
	// dispatcher.
	peakCallers int
}

// New returns a Proposer. It works from the call to Run until ctx ends.
func New(ctx context.Context, cfg Config) *Proposer {
	return &Proposer{
		ctx: ctx, cfg: cfg, queue: newQueue(), yields: yields{until: map[fsm.Ref]time.Duration{}},
		submitted: make(chan submittedEntry, maxSubmittedEntries), forwardSlots: make(chan struct{}, maxForwards),
	}
}

// Run dispatches proposed transactions until the context ends.
func (pr *Proposer) Run() {
	// Run does not wait for this goroutine, because Raft never resolves some futures when it shuts down.
	go pr.collectResults()
	pr.dispatch()
}

// Close makes all further proposals fail.
func (pr *Proposer) Close() { pr.queue.close() }

// Propose submits t and returns its outcome. It looks for a leader for up to Timeout. Once an attempt may have been
// logged, it waits up to another Timeout for the outcome.
//
// The parameter membership marks a change of the cluster's members. Other writes are blocked while the nodes' states
// differ and none has a majority. Membership changes stay allowed, because the repair needs them.
//
// The error is an *rpc.Error.
func (pr *Proposer) Propose(ctx context.Context, t *fsm.Txn, membership bool) (fsm.Outcome, error) {
	if err := pr.cfg.CheckCanPropose(); err != nil {
		return fsm.Outcome{}, err
	}
	wire, err := fsm.EncodeTxn(t)
	if errors.Is(err, fsm.ErrTooLarge) {
		return fsm.Outcome{}, rpc.Errorf(rpc.KindTooLarge, "the change is too large for a log entry")
	}
	if err != nil {
		return fsm.Outcome{}, rpc.Errorf(rpc.KindInvalid, "invalid transaction: %v", err)
	}
	p := newPending(t, wire)
	p.membership = membership
	epoch := pr.cfg.FSM.View().Epoch()
	if err := pr.queue.push(false, p); err != nil {
		return fsm.Outcome{}, err
	}

	o, err := pr.awaitOutcome(ctx, p)
	if err == nil && p.maybeLogged.Load() && !pr.settlesAllAttempts(ctx, t, o, epoch) {
		return fsm.Outcome{}, rpc.Errorf(rpc.KindOutcomeUnknown, "the change was sent again, and the cluster no "+
			"longer knows whether the first attempt was applied")
	}
	return o, err
}

// settlesAllAttempts reports whether the outcome of the last attempt also holds for the earlier ones, which began in
// the given epoch. Only a state that would remember an applied attempt can deny it. The retry memory expires, a restore
// empties it, and a failover loses its end.
func (pr *Proposer) settlesAllAttempts(ctx context.Context, t *fsm.Txn, o fsm.Outcome, epoch uint64) bool {
	switch o.Status {
	case fsm.Applied, fsm.Repeated, fsm.Mismatch:
		return true
	}

	ctx, cancel := context.WithTimeout(ctx, pr.cfg.Timeout)
	defer cancel()
	if pr.cfg.FSM.Wait(ctx, o.Index) != nil {
		return false
	}
	v := pr.cfg.FSM.View()
	return v.Epoch() == epoch && (o.Status != fsm.Stale || t.InWindow(v.LogTime()))
}

// awaitOutcome waits until p is done or times out.
func (pr *Proposer) awaitOutcome(ctx context.Context, p *pendingTxn) (fsm.Outcome, error) {
	timer := time.NewTimer(pr.cfg.Timeout)
	defer timer.Stop()
	for {
		select {
		case <-p.done:
			return p.outcome, p.err
		case <-timer.C:
			if fault := p.maybeLoggedAt.Load(); fault != 0 {
				if left := time.Duration(fault) + pr.cfg.Timeout - pr.cfg.Boot(); left > 0 {
					timer.Reset(left)
					continue
				}
			}
		case <-ctx.Done():
		case <-pr.ctx.Done():
		}
		return pr.giveUp(p)
	}
}

// giveUp stops waiting for p and removes it from the queue. If an attempt may have reached a log, it reports an unknown
// outcome. Otherwise it reports a definite failure.
func (pr *Proposer) giveUp(p *pendingTxn) (fsm.Outcome, error) {
	inQueue := p.state.Swap(abandoned) == queued
	if o, met := pr.cfg.FSM.View().Txn(p.txn.ID, p.txn.Request); met {
		return o, nil
	}
	select {
	case <-p.done:
		return p.outcome, p.err
	default:
	}
	if inQueue && !p.maybeLogged.Load() {
		return fsm.Outcome{}, pr.noQuorumError()
	}
	return fsm.Outcome{}, rpc.Errorf(rpc.KindOutcomeUnknown, "the change was sent, but its outcome is not known")
}

func (pr *Proposer) noQuorumError() error {
	if pr.ctx.Err() != nil {
		return rpc.Errorf(rpc.KindClosed, "the node is stopping")
	}
	return rpc.Errorf(rpc.KindNoQuorum, "no leader accepted the change in time; it was not made")
}

// dispatch takes transactions from the queue until the node closes.
func (pr *Proposer) dispatch() {
	var again <-chan time.Time // set while queued transactions cannot be sent
	for {
		select {
		case <-pr.queue.wake:
		case <-again:
		case <-pr.ctx.Done():
			return
		}
		again, pr.retryDelay = nil, rpc.RetryGap
		for pr.send() {
		}
		if pr.queue.hasItems() {
			again = time.After(pr.retryDelay)
		}
	}
}

// send dispatches one batch. It returns false if there is no batch or no destination.
func (pr *Proposer) send() bool {
	if stamp := pr.cfg.LeaderClock(); stamp != nil {
		split := pr.cfg.CheckDigestSplit()
		if split != nil {
			outer := pr.queue.take(math.MaxInt, math.MaxInt, func(p *pendingTxn) bool { return !p.membership })
			pr.failBatch(outer, split, false)
		}
		if !pr.queue.hasForwarded() && pr.letsBatchGrow() { // A forwarded batch has grown at its own node.
			return false
		}
		now := pr.cfg.Boot()
		batch := pr.queue.take(maxEntryBytes, fsm.MaxTxns, func(p *pendingTxn) bool {
			return p.membership || split == nil && (p.remote || !pr.yields.mustWait(p.txn, now))
		})
		return len(batch) > 0 && pr.submitBatch(stamp, batch)
	}
	for _, p := range pr.queue.take(maxForwardBytes, maxForwardTxns, func(p *pendingTxn) bool { return p.remote }) {
		p.finish(fsm.Outcome{}, rpc.Errorf(rpc.KindNotLeader, "node %s is not the leader", pr.cfg.Name))
	}
	leader := pr.cfg.Leader()
	if leader == "" || leader == pr.cfg.Name {
		return false
	}
	if pr.letsBatchGrow() {
		return false
	}
	select {
	case pr.forwardSlots <- struct{}{}:
	default:
		// Too many batches are on their way. Do not wait for one: this goroutine must stay free in case the node
		// becomes the leader. The goroutine is woken when a batch returns.
		return false
	}
	batch := pr.queue.take(maxForwardBytes, maxForwardTxns, func(p *pendingTxn) bool { return !p.remote })
	if len(batch) == 0 {
		<-pr.forwardSlots
		return false
	}
	pr.noteSent(batch)
	go func() {
		pr.forward(leader, batch)
		pr.underway.Add(-int64(len(batch)))
		<-pr.forwardSlots
		pr.queue.wakeDispatcher()
	}()
	return true
}

// submittedEntry is an entry that was submitted to Raft, with the transactions in it.
type submittedEntry struct {
	future raft.ApplyFuture
	batch  []*pendingTxn
}

// submitBatch submits a batch to Raft as one entry. Raft accepts an entry only while it is not writing, so transactions
// that arrive in the meantime form the next, larger entry.
func (pr *Proposer) submitBatch(stamp func() int64, batch []*pendingTxn) bool {
	if err := pr.cfg.CheckCanPropose(); err != nil {
		pr.failBatch(batch, err, false)
		return true
	}
	txns := make([]fsm.Txn, len(batch))
	for i, p := range batch {
		txns[i] = *p.txn
	}
	// Each transaction is already encoded in p.encoded, but encoding it again costs only 0.2 µs. Doing so validates it
	// once more, which matters because no node can skip a bad log entry.
	data, err := fsm.EncodeShortBatch(stamp(), txns)
	if err != nil {
		pr.failBatch(batch, rpc.Errorf(rpc.KindInvalid, "invalid transaction: %v", err), false)
		return true
	}
	pr.noteSent(batch)
	future := pr.cfg.Submit(data)
	select {
	case pr.submitted <- submittedEntry{future, batch}:
		return true
	case <-pr.ctx.Done():
		pr.failBatch(batch, rpc.Errorf(rpc.KindClosed, "the node is stopping"), true)
		return false
	}
}

// collectResults waits for the results of the entries submitted to Raft, in order.
func (pr *Proposer) collectResults() {
	for {
		select {
		case f := <-pr.submitted:
			err := f.future.Error()
			outcomes, _ := f.future.Response().([]fsm.Outcome)
			if pr.underway.Add(-int64(len(f.batch))) == 0 && pr.queue.hasItems() {
				pr.queue.wakeDispatcher()
			}
			switch {
			case err != nil:
				pr.failBatch(f.batch, err, !neverLogged(err))
			case len(outcomes) != len(f.batch):
				pr.failBatch(f.batch, rpc.Errorf(rpc.KindOutcomeUnknown, "the state machine has stopped"), true)
			default:
				now := pr.cfg.Boot()
				for i, p := range f.batch {
					if p.remote && pr.yields.recordOutcome(p.txn, outcomes[i].Status, now) {
						pr.queue.wakeDispatcher()
					}
					p.finish(outcomes[i], nil)
				}
			}
		case <-pr.ctx.Done():
			return
		}
	}
}

// neverLogged reports whether Raft refused an entry before it could reach any log. After any error not listed here, the
// entry may have been logged.
func neverLogged(err error) bool {
	return errors.Is(err, raft.ErrNotLeader) || errors.Is(err, raft.ErrEnqueueTimeout) ||
		errors.Is(err, raft.ErrLeadershipTransferInProgress)
}

// failBatch handles a failed attempt of a whole batch by finishing or requeuing each transaction.
func (pr *Proposer) failBatch(batch []*pendingTxn, err error, logged bool) {
	var again []*pendingTxn
	for _, p := range batch {
		if pr.handleFailure(p, err, logged) {
			again = append(again, p)
		}
	}
	pr.requeue(again)
}

// handleFailure records a failed attempt of p and reports whether p should be requeued. Otherwise p is finished or
// abandoned.
func (pr *Proposer) handleFailure(p *pendingTxn, err error, logged bool) bool {
	if logged {
		p.maybeLogged.Store(true)
		p.maybeLoggedAt.CompareAndSwap(0, int64(pr.cfg.Boot()))
	}
	switch {
	case p.remote && logged:
		p.finish(fsm.Outcome{}, rpc.Errorf(rpc.KindOutcomeUnknown, "the change may have been written to the "+
			"Raft log: %v", err))
		return false
	case p.remote && rpc.KindOf(err) == "":
		p.finish(fsm.Outcome{}, rpc.Errorf(rpc.KindNotLeader, "%v", err))
		return false
	case p.remote || !p.maybeLogged.Load() && !rpc.Retryable(err):
		p.finish(fsm.Outcome{}, asError(err))
		return false
	}
	return p.state.CompareAndSwap(inFlight, queued) // An abandoned transaction is not requeued.
}

// requeue returns transactions to the queue after a short delay, because an immediate retry would fail again.
func (pr *Proposer) requeue(again []*pendingTxn) {
	if len(again) > 0 {
		time.AfterFunc(rpc.RetryGap, func() { _ = pr.queue.push(true, again...) })
	}
}
