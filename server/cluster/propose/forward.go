package propose

import (
	"context"
	"errors"
	"fmt"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/server/cluster/rpc"
	"github.com/lockstep-kms/lockstep/transport"
)

// Result is the leader's response for one transaction.
type Result struct {
	Status fsm.Status `cbor:"1,keyasint,omitempty"`
	Index  uint64     `cbor:"2,keyasint,omitempty"`
	Detail string     `cbor:"3,keyasint,omitempty"`
	Kind   rpc.Kind   `cbor:"4,keyasint,omitempty"` // error kind; set if there is no outcome
	Msg    string     `cbor:"5,keyasint,omitempty"`
}

// forward sends a batch to the leader, then finishes or requeues each of its transactions.
func (pr *Proposer) forward(leader string, batch []*pendingTxn) {
	ctx, cancel := context.WithTimeout(pr.ctx, pr.cfg.Timeout)
	defer cancel()
	wires := make([][]byte, len(batch))
	for i, p := range batch {
		wires[i] = p.encoded
	}
	results, err := pr.cfg.Forward(ctx, leader, wires)
	if err == nil && len(results) != len(batch) {
		err = fmt.Errorf("the leader returned %d results for %d transactions", len(results), len(batch))
	}
	if err != nil {
		pr.failBatch(batch, err, !transport.NeverRan(err) && !isBatchRefusal(err))
		return
	}
	var again []*pendingTxn
	for i, p := range batch {
		outcome, err := results[i].outcome()
		switch {
		case err == nil:
			p.finish(outcome, nil)
		case pr.handleFailure(p, err, err.Kind == rpc.KindOutcomeUnknown):
			again = append(again, p)
		}
	}
	pr.requeue(again)
}

// isBatchRefusal reports whether err means that the leader refused a whole batch without queuing any of it; see Serve.
func isBatchRefusal(err error) bool {
	switch rpc.KindOf(err) {
	case rpc.KindNotLeader, rpc.KindNoMember, rpc.KindInvalid, rpc.KindTooLarge, rpc.KindThrottled, rpc.KindClosed:
		return true
	}
	return false
}

// Serve is the leader's side of forward. A transaction that is still in flight when ctx ends is reported as having an
// unknown outcome.
func (pr *Proposer) Serve(ctx context.Context, wires [][]byte) ([]Result, error) {
	if pr.cfg.LeaderClock() == nil {
		return nil, rpc.Errorf(rpc.KindNotLeader, "node %s is not the leader", pr.cfg.Name)
	}
	if len(wires) > maxForwardTxns {
		return nil, rpc.Errorf(rpc.KindTooLarge, "too many transactions (%d) in one call", len(wires))
	}
	results := make([]Result, len(wires))
	batch := make([]*pendingTxn, len(wires)) // nil where results is already filled in
	var good []*pendingTxn
	for i, wire := range wires {
		t, err := fsm.DecodeTxn(wire)
		if err != nil {
			results[i] = Result{Kind: rpc.KindInvalid, Msg: err.Error()}
			continue
		}
		batch[i] = newPending(t, wire)
		batch[i].remote = true
		good = append(good, batch[i])
	}
	if err := pr.queue.push(false, good...); err != nil {
		return nil, err
	}
	for i, p := range batch {
		if p == nil {
			continue
		}
		select {
		case <-p.done:
			results[i] = resultOf(p.outcome, p.err)
		case <-ctx.Done():
			results[i] = pr.resultAfterTimeout(p)
		}
	}
	return results, nil
}

// resultAfterTimeout abandons a transaction that did not finish in time and returns its result.
func (pr *Proposer) resultAfterTimeout(p *pendingTxn) Result {
	if p.state.Swap(abandoned) == queued {
		return Result{Kind: rpc.KindNotLeader, Msg: "the leader did not process the change"}
	}
	select {
	case <-p.done:
		return resultOf(p.outcome, p.err)
	default:
		return Result{Kind: rpc.KindOutcomeUnknown, Msg: "the leader does not know the outcome yet"}
	}
}

func resultOf(o fsm.Outcome, err error) Result {
	if err != nil {
		e := asError(err)
		return Result{Kind: e.Kind, Msg: e.Msg}
	}
	return Result{Status: o.Status, Index: o.Index, Detail: o.Detail}
}

func (p Result) outcome() (fsm.Outcome, *rpc.Error) {
	if p.Kind != "" {
		return fsm.Outcome{}, &rpc.Error{Kind: p.Kind, Msg: p.Msg}
	}
	return fsm.Outcome{Status: p.Status, Index: p.Index, Detail: p.Detail}, nil
}

func asError(err error) *rpc.Error {
	var e *rpc.Error
	if errors.As(err, &e) {
		return e
	}
	if kind := rpc.KindOf(err); kind != "" {
		return &rpc.Error{Kind: kind, Msg: err.Error()}
	}
	return rpc.Errorf(rpc.KindNoQuorum, "%v", err)
}
