package gate

import (
	"cmp"
	"context"
	"slices"

	"github.com/lockstep-kms/lockstep/audit"
	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/kms"
)

// This file has the only calls of Node.Propose. Each writes the change's intents to the audit log first.

// proposeCall proposes the transaction of the call itself. If it may have been applied, its intents remain in r.intents
// for Request.audit to conclude.
func (r *Request) proposeCall(ctx context.Context, txn *fsm.Txn, answer any) (fsm.Outcome, error) {
	if len(txn.Writes) > 0 {
		if err := r.intend(txn.ID[:], r.responseElements(answer)); err != nil {
			return fsm.Outcome{}, err
		}
	}
	outcome, err := r.gate.Node.Propose(ctx, txn)
	if !isApplied(outcome, err) && kms.CodeOf(err) != kms.CodeOutcomeUnknown {
		r.gate.Audit.Withdraw(r.intents...)
		r.intents = nil
	}
	return outcome, err
}

// intend writes the intents of the call and of its included operation. The planned response has the IDs of what the
// call creates.
func (r *Request) intend(transaction []byte, planned []audit.Pair) error {
	call := r.callRecord()
	call.Resources = slices.Clone(call.Resources) // A replay of the response resolves them again.
	call.Response = planned
	call.NoSync = r.handler.prepares
	events := []*audit.Record{&call}
	if op := r.included.op; op != nil {
		included := call
		included.Source, included.Name, included.Parameters = op.Source, op.Name, r.included.parameters
		included.Response = audit.Texts("keyId", r.ResolvedKeyARN())
		events = append(events, &included)
	}
	if err := r.gate.Audit.Intend(transaction, events...); err != nil {
		return err
	}
	for _, e := range events {
		r.Call.AuditBytes += e.Size
	}
	r.intents = events
	return nil
}

// proposeBackground proposes the transaction of Commit, and records the change's events.
func (r *Request) proposeBackground(ctx context.Context, txn *fsm.Txn, c *Change) (outcome fsm.Outcome, err error) {
	events := c.Audit
	if len(events) == 0 && !audit.IsBookkeeping(c.Event) {
		events = append(events, r.StateChanged(c))
	}
	for _, e := range events {
		e.Sealing = r.sealing()
	}
	blocked := r.gate.Audit.Change(txn.ID[:], events, func() (bool, error) {
		outcome, err = r.gate.Node.Propose(ctx, txn)
		r.refreshView()
		for _, e := range events {
			e.Epoch, e.Index = r.epoch, r.index
		}
		return isApplied(outcome, err), err
	})
	return outcome, cmp.Or(blocked, err)
}

func isApplied(o fsm.Outcome, err error) bool {
	return err == nil && (o.Status == fsm.Applied || o.Status == fsm.Repeated)
}
