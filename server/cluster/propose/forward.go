package propose

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/server/cluster/rpc"
	"github.com/lockstep-kms/lockstep/transport"
)

// Result is what became of one transaction, as the leader answers.
type Result struct {
	Status fsm.Status `cbor:"1,keyasint,omitempty"`
	Index  uint64     `cbor:"2,keyasint,omitempty"`
	Detail string     `cbor:"3,keyasint,omitempty"`
	Kind   rpc.Kind   `cbor:"4,keyasint,omitempty"` // set when there is no outcome
	Msg    string     `cbor:"5,keyasint,omitempty"`
}

const (
	gatherAtMost = 40 * time.Millisecond // a batch grows for so long
	gatherAlone  = 3 * time.Millisecond  // and waits so long for its next transaction, while no other batch is under way
)

// gathers returns for how much longer the next batch should grow before it leaves. Every batch costs every node a write to its disk, whatever
// is in it. So under load it waits for half of the callers: one half is answered while the other is replicated. A few callers never wait.
func (pr *Proposer) gathers() time.Duration {
	waiting, _ := pr.queue.depth()
	underway := int(pr.underway.Load())
	if pr.callers = max(pr.callers, waiting+underway); waiting == 0 || pr.callers <= fewCallers || 2*waiting >= pr.callers {
		return 0
	}
	now, g := time.Now(), &pr.gathering
	if g.size == 0 {
		g.began = now
	}
	if waiting > g.size {
		g.size, g.grew = waiting, now
	}
	left := gatherAtMost - now.Sub(g.began)
	if underway == 0 {
		return min(left, gatherAlone-now.Sub(g.grew))
	}
	return left
}

// gathering is a batch that grows.
type gathering struct {
	size        int
	began, grew time.Time
}

// forward sends a batch to the leader and settles it.
func (pr *Proposer) forward(leader string, batch []*pending) {
	ctx, cancel := context.WithTimeout(pr.ctx, pr.cfg.Timeout)
	defer cancel()
	wires := make([][]byte, len(batch))
	for i, p := range batch {
		wires[i] = p.wire
	}
	results, err := pr.cfg.Forward(ctx, leader, wires)
	if err == nil && len(results) != len(batch) {
		err = fmt.Errorf("the leader answered %d of %d transactions", len(results), len(batch))
	}
	if err != nil {
		pr.settle(batch, err, !transport.NeverRan(err) && !refusedWhole(err))
		return
	}
	var again []*pending
	for i, p := range batch {
		outcome, err := results[i].outcome()
		switch {
		case err == nil:
			p.finish(outcome, nil)
		case pr.retries(p, err, err.Kind == rpc.KindOutcomeUnknown):
			again = append(again, p)
		}
	}
	pr.requeue(again)
}

// refusedWhole reports whether err is the leader's refusal of a whole batch, of which nothing was
// queued then; see Serve.
func refusedWhole(err error) bool {
	switch rpc.KindOf(err) {
	case rpc.KindNotLeader, rpc.KindNoMember, rpc.KindInvalid, rpc.KindTooLarge, rpc.KindThrottled, rpc.KindClosed:
		return true
	}
	return false
}

// Serve is the leader's side of forward. The answer to what is not finished when the caller's
// time is up is that the outcome is unknown.
func (pr *Proposer) Serve(ctx context.Context, wires [][]byte) ([]Result, error) {
	if pr.cfg.Leads() == nil {
		return nil, rpc.Errorf(rpc.KindNotLeader, "node %s does not lead", pr.cfg.Name)
	}
	if len(wires) > forwardTxns {
		return nil, rpc.Errorf(rpc.KindTooLarge, "%d transactions in one call", len(wires))
	}
	results := make([]Result, len(wires))
	batch := make([]*pending, len(wires)) // nil where results has the answer already
	var good []*pending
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
			results[i] = pr.resultOfLate(p)
		}
	}
	return results, nil
}

// resultOfLate answers for a transaction that is not done in time.
func (pr *Proposer) resultOfLate(p *pending) Result {
	if p.state.Swap(abandoned) == queued {
		return Result{Kind: rpc.KindNotLeader, Msg: "the leader did not get to it"}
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
