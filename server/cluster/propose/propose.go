// Package propose takes transactions to the leader's log, and brings their outcomes back.
//
// A transaction waits in a queue. One goroutine takes as many as fit. If this node leads, it packs them into one log entry; otherwise it
// sends them to the leader. A transaction that failed and may be tried again returns to the queue, unchanged: the state machine knows it by
// its id, so proposing it twice applies it once. It counts as failed only if it is certainly in no log; otherwise its outcome is unknown.
package propose

import (
	"context"
	"errors"
	"math"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/fsm/level"
	"github.com/lockstep-kms/lockstep/server/cluster/rpc"
)

const (
	maxQueued    = 4096      // transactions waiting on one node
	maxFlights   = 8         // entries given to Raft and not yet applied
	maxForwards  = 4         // batches on their way to the leader
	fewCallers   = 4         // whose batches leave at once
	forwardBytes = 512 << 10 // of one batch
	forwardTxns  = 1024
	entryBytes   = fsm.MaxCommand - fsm.BatchOverhead
)

// Config says what a Proposer needs of the node that it is on.
type Config struct {
	Name    string // of the node
	FSM     *fsm.FSM
	Boot    func() time.Duration // since some fixed moment, running through suspend and never set
	Timeout time.Duration        // a leader is looked for so long, and from a fault on the outcome

	// Refuses says why nothing is proposed on this node now; nil: it is.
	Refuses func() error
	// Split says why nothing but the membership may change now; nil: everything may.
	Split func() error
	// Leads returns what tells the log time of an entry that is logged now; nil while this node does not lead.
	Leads func() (stamp func() int64)
	// Log gives an entry to Raft.
	Log func(entry []byte) raft.ApplyFuture
	// Leader names the node that leads as far as known here, or "".
	Leader func() string
	// Forward has the leader Serve transactions.
	Forward func(ctx context.Context, leader string, txns [][]byte) ([]Result, error)
}

// Proposer is one node's way to the leader's log. Safe for concurrent use.
type Proposer struct {
	ctx      context.Context
	cfg      Config
	queue    *queue        // transactions that wait to be packed or forwarded
	yields   yields        // what the leader's own transactions wait for
	flights  chan flight   // entries given to Raft, in order
	forwards chan struct{} // a token for each batch on its way to the leader

	underway  atomic.Int64  // transactions in those batches
	gathering gathering     // the next one; the dispatcher's own
	patience  time.Duration // until the next look at what could not be sent; the dispatcher's own
	callers   int           // the most transactions at a time of late, which fades with each batch; the dispatcher's own
}

// New makes a Proposer that works until ctx ends, once Run is called.
func New(ctx context.Context, cfg Config) *Proposer {
	return &Proposer{
		ctx: ctx, cfg: cfg, queue: newQueue(), yields: yields{until: map[fsm.Ref]time.Duration{}},
		flights: make(chan flight, maxFlights), forwards: make(chan struct{}, maxForwards),
	}
}

// Run sends what is proposed, until the context ends.
func (pr *Proposer) Run() {
	go pr.settleFlights() // nobody waits for it: Raft forgets some futures when it shuts down
	pr.dispatch()
}

// Close refuses what is proposed from now on.
func (pr *Proposer) Close() { pr.queue.close() }

// Propose returns what became of t. A leader is looked for during Timeout, and from the moment on that an attempt may have been
// logged the outcome is for as long again. inner is for what concerns the membership: it goes on while the states are split, for a
// split to be repaired. The error is an *rpc.Error, or a *kms.Error for what needs a level that is not taken.
func (pr *Proposer) Propose(ctx context.Context, t *fsm.Txn, inner bool) (fsm.Outcome, error) {
	if err := pr.cfg.Refuses(); err != nil {
		return fsm.Outcome{}, err
	}
	wire, err := fsm.EncodeTxn(t)
	if errors.Is(err, fsm.ErrTooLarge) {
		return fsm.Outcome{}, rpc.Errorf(rpc.KindTooLarge, "the change does not fit a log entry")
	}
	if err != nil {
		return fsm.Outcome{}, rpc.Errorf(rpc.KindInvalid, "not a transaction: %v", err)
	}
	if !inner || !t.TakesLevel() { // who takes a level has asked the nodes themselves
		if err := level.AllowWrites(pr.cfg.FSM.View(), t); err != nil {
			return fsm.Outcome{}, err
		}
	}
	p := newPending(t, wire)
	p.inner = inner
	if err := pr.queue.push(false, p); err != nil {
		return fsm.Outcome{}, err
	}
	return pr.attend(ctx, p)
}

// attend waits until p is done or its time is up.
func (pr *Proposer) attend(ctx context.Context, p *pending) (fsm.Outcome, error) {
	timer := time.NewTimer(pr.cfg.Timeout)
	defer timer.Stop()
	for {
		select {
		case <-p.done:
			return p.outcome, p.err
		case <-timer.C:
			if fault := p.fault.Load(); fault != 0 {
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

// giveUp stops waiting for p and takes it out of the queue. Only what never left the queue is known
// to have failed.
func (pr *Proposer) giveUp(p *pending) (fsm.Outcome, error) {
	inQueue := p.state.Swap(abandoned) == queued
	if o, met := pr.cfg.FSM.View().Txn(p.txn.ID, p.txn.Request); met {
		return o, nil
	}
	select {
	case <-p.done:
		return p.outcome, p.err
	default:
	}
	if inQueue && !p.unknown.Load() {
		return fsm.Outcome{}, pr.noQuorum()
	}
	return fsm.Outcome{}, rpc.Errorf(rpc.KindOutcomeUnknown, "the change was sent, but its outcome is not known")
}

func (pr *Proposer) noQuorum() error {
	if pr.ctx.Err() != nil {
		return rpc.Errorf(rpc.KindClosed, "the node is stopping")
	}
	return rpc.Errorf(rpc.KindNoQuorum, "no leader took the change in time; it was not made")
}

// dispatch takes transactions from the queue until the node closes.
func (pr *Proposer) dispatch() {
	var again <-chan time.Time // set while there is nobody to send to
	for {
		select {
		case <-pr.queue.wake:
		case <-again:
		case <-pr.ctx.Done():
			return
		}
		again, pr.patience = nil, rpc.RetryGap
		for pr.send() {
		}
		if pr.queue.waiting() {
			again = time.After(pr.patience)
		}
	}
}

// send dispatches one batch. It returns false if there is no batch or no destination.
func (pr *Proposer) send() bool {
	if stamp := pr.cfg.Leads(); stamp != nil {
		split := pr.cfg.Split()
		if split != nil {
			outer := pr.queue.take(math.MaxInt, math.MaxInt, func(p *pending) bool { return !p.inner })
			pr.settle(outer, split, false)
		}
		now := pr.cfg.Boot()
		batch := pr.queue.take(entryBytes, fsm.MaxTxns, func(p *pending) bool { return p.inner || split == nil && (p.remote || !pr.yields.waits(p.txn, now)) })
		return len(batch) > 0 && pr.pack(stamp, batch)
	}
	for _, p := range pr.queue.take(forwardBytes, forwardTxns, func(p *pending) bool { return p.remote }) {
		p.finish(fsm.Outcome{}, rpc.Errorf(rpc.KindNotLeader, "node %s does not lead", pr.cfg.Name))
	}
	leader := pr.cfg.Leader()
	if leader == "" || leader == pr.cfg.Name {
		return false
	}
	if left := pr.gathers(); left > 0 {
		pr.patience = min(pr.patience, left)
		return false
	}
	select {
	case pr.forwards <- struct{}{}:
	default: // the next to come back wakes the dispatcher, which must be free to lead meanwhile
		return false
	}
	batch := pr.queue.take(forwardBytes, forwardTxns, func(p *pending) bool { return !p.remote })
	if len(batch) == 0 {
		<-pr.forwards
		return false
	}
	pr.underway.Add(int64(len(batch)))
	pr.gathering, pr.callers = gathering{}, pr.callers*7/8
	go func() {
		pr.forward(leader, batch)
		pr.underway.Add(-int64(len(batch)))
		<-pr.forwards
		pr.queue.nudge()
	}()
	return true
}

// flight is an entry given to Raft and what is in it.
type flight struct {
	future raft.ApplyFuture
	batch  []*pending
}

// pack writes a batch as one entry. Raft takes an entry only when its thread is not writing: what
// arrives meanwhile becomes the next, larger one.
func (pr *Proposer) pack(stamp func() int64, batch []*pending) bool {
	if err := pr.cfg.Refuses(); err != nil {
		pr.settle(batch, err, false)
		return true
	}
	txns := make([]fsm.Txn, len(batch))
	for i, p := range batch {
		txns[i] = *p.txn
	}
	encode := fsm.EncodeBatch
	if level.Taken(pr.cfg.FSM.View(), level.ShortBatches) {
		encode = fsm.EncodeShortBatch
	}
	// Their bytes are at hand, but to encode them takes 0.2 µs each, and checks once more what no node could pass over in the log.
	data, err := encode(stamp(), txns)
	if err != nil {
		pr.settle(batch, rpc.Errorf(rpc.KindInvalid, "not a transaction: %v", err), false)
		return true
	}
	future := pr.cfg.Log(data)
	select {
	case pr.flights <- flight{future, batch}:
		return true
	case <-pr.ctx.Done():
		pr.settle(batch, rpc.Errorf(rpc.KindClosed, "the node is stopping"), true)
		return false
	}
}

// settleFlights waits for Raft's answers, in order.
func (pr *Proposer) settleFlights() {
	for {
		select {
		case f := <-pr.flights:
			err := f.future.Error()
			outcomes, _ := f.future.Response().([]fsm.Outcome)
			switch {
			case err != nil:
				pr.settle(f.batch, err, !neverLogged(err))
			case len(outcomes) != len(f.batch):
				pr.settle(f.batch, rpc.Errorf(rpc.KindOutcomeUnknown, "the state machine has stopped"), true)
			default:
				now := pr.cfg.Boot()
				for i, p := range f.batch {
					if p.remote && pr.yields.settled(p.txn, outcomes[i].Status, now) {
						pr.queue.nudge()
					}
					p.finish(outcomes[i], nil)
				}
			}
		case <-pr.ctx.Done():
			return
		}
	}
}

// neverLogged reports whether Raft refused an entry before it could reach any log. Everything that
// is not listed here may have been logged.
func neverLogged(err error) bool {
	return errors.Is(err, raft.ErrNotLeader) || errors.Is(err, raft.ErrEnqueueTimeout) ||
		errors.Is(err, raft.ErrLeadershipTransferInProgress)
}

// settle ends an attempt of a whole batch that failed.
func (pr *Proposer) settle(batch []*pending, err error, logged bool) {
	var again []*pending
	for _, p := range batch {
		if pr.retries(p, err, logged) {
			again = append(again, p)
		}
	}
	pr.requeue(again)
}

// retries notes a failed attempt of p and says whether p returns to the queue; otherwise it is done.
func (pr *Proposer) retries(p *pending, err error, logged bool) bool {
	if logged {
		p.unknown.Store(true)
		p.fault.CompareAndSwap(0, int64(pr.cfg.Boot()))
	}
	switch {
	case p.remote && logged:
		p.finish(fsm.Outcome{}, rpc.Errorf(rpc.KindOutcomeUnknown, "the entry may have been logged: %v", err))
		return false
	case p.remote && rpc.KindOf(err) == "":
		p.finish(fsm.Outcome{}, rpc.Errorf(rpc.KindNotLeader, "%v", err))
		return false
	case p.remote || !p.unknown.Load() && !rpc.Elsewhere(err):
		p.finish(fsm.Outcome{}, asError(err))
		return false
	}
	return p.state.CompareAndSwap(flying, queued) // not when nobody waits for it any more
}

// requeue puts transactions back after a moment: what just failed would fail again at once.
func (pr *Proposer) requeue(again []*pending) {
	if len(again) > 0 {
		time.AfterFunc(rpc.RetryGap, func() { _ = pr.queue.push(true, again...) })
	}
}
