package gate

import (
	"cmp"
	"context"

	"github.com/lockstep-kms/lockstep/audit"
	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/kms"
)

// systemSource is the source address in the audit records of work that a node starts by itself.
const systemSource = "lockstep"

// Background returns a Request for work that the node starts by itself. The request has no principal and is not
// authenticated. The caller must release it.
func (s *Gate) Background(ctx context.Context) (*Request, error) {
	pin, err := s.Catalog.Pin()
	if err != nil {
		return nil, err
	}
	r := s.newRequest(ctx, &Call{Source: systemSource})
	r.pin, r.isPinned = pin, true
	r.refreshView()
	return r, nil
}

// Background calls Gate.Background. It is for operations that commit transactions of their own.
func (r *Request) Background(ctx context.Context) (*Request, error) {
	b, err := r.gate.Background(ctx)
	if err == nil {
		b.confirmed = r.confirmed // Its view is no older than r's.
	}
	return b, err
}

// BackgroundForCaller is like Background, but the audit events of the returned request name the caller of r as their
// cause.
func (r *Request) BackgroundForCaller(ctx context.Context) (*Request, error) {
	b, err := r.Background(ctx)
	if err == nil {
		b.Principal, b.Call = r.Principal, r.Call
	}
	return b, err
}

// BackgroundIn is like Background, for work in one account and region.
func (s *Gate) BackgroundIn(ctx context.Context, scope kms.Scope) (*Request, error) {
	r, err := s.Background(ctx)
	if err == nil {
		r.Scope = scope
	}
	return r, err
}

// CommitAsCaller is like Commit, for a change that needs the caller's permissions. It authenticates the caller before
// each call of plan.
func (r *Request) CommitAsCaller(ctx context.Context, plan func() (*Change, error)) (done bool, err error) {
	defer func(was bool) { r.changing = was }(r.changing)
	r.changing = true
	return r.Commit(ctx, func() (*Change, error) {
		c, err := r.attempt(func(*Request) (any, error) { return plan() })
		if err != nil {
			return nil, err
		}
		return c.(*Change), nil
	})
}

// Commit calls plan and proposes the resulting change, and retries both if something that plan has read from r.View
// changes in between. So plan itself must read all that it decides on. If plan returns nil, there is nothing to do and
// done is false. Commit records the events in Change.Audit.
func (r *Request) Commit(ctx context.Context, plan func() (*Change, error)) (done bool, err error) {
	if err := r.leaseOrConfirm(ctx); err != nil {
		return false, markNodeWide(err)
	}
	defer r.refreshView() // That ends the recording.
	for range maxAttempts {
		r.View = r.View.Recording()
		c, err := plan()
		if err != nil || c == nil {
			return false, err
		}
		if r.readUnguarded() {
			if err := r.confirmChange(ctx); err != nil {
				return false, markNodeWide(err)
			}
			continue
		}
		if err := r.admit(c); err != nil {
			return false, r.fileRequest(ctx, err)
		}
		txn := fsm.Txn{ID: newTxnID(), Event: c.Event, Based: r.basedAt(), Writes: c.Writes}
		if err := r.View.Guard(&txn); err != nil {
			return false, err
		}
		outcome, err := r.proposeBackground(ctx, &txn, c)
		if err != nil {
			return false, markNodeWide(err)
		}
		switch outcome.Status {
		case fsm.Applied, fsm.Repeated:
			return true, nil
		case fsm.Conflict, fsm.Stale:
			if err := r.checkRetryable(&txn); err != nil {
				return false, err
			}
		default:
			return false, outcomeError(outcome)
		}
	}
	return false, errContended()
}

// Event returns an audit event of the cluster itself, for Change.Audit.
func (r *Request) Event(name string, details ...audit.Pair) *audit.Record {
	rec := &audit.Record{
		Time: r.gate.Now(), RequestID: r.Call.RequestID, Source: systemSource, Name: name,
		Region: cmp.Or(r.Scope.Region, r.gate.Regions[0]), SourceIP: systemSource, UserAgent: systemSource,
		Identity:  audit.Identity{Type: "Service", PrincipalID: r.gate.NodeName},
		Recipient: r.Scope.Account, Service: true, Details: append([]audit.Pair{}, details...),
		Node: r.gate.NodeName, Epoch: r.epoch, Index: r.index, TraceID: r.traceID.String(),
	}
	if p := r.Principal; p != nil { // Attribute the event to the caller that triggered it.
		rec.Identity = identityOf(p, r.started)
		rec.SourceIP, rec.UserAgent = r.Call.Source, r.Call.UserAgent
	}
	return rec
}

// ResourceEvent is like Event, for a resource of an account. arn is empty if the resource has none.
func (r *Request) ResourceEvent(name string, owner kms.Scope, kind, arn string, details ...audit.Pair) *audit.Record {
	if kind == TypeKey {
		details = append(audit.Texts("keyId", arn), details...)
	}
	rec := r.Event(name, details...)
	rec.Source, rec.Region, rec.Recipient = "kms.amazonaws.com", owner.Region, owner.Account
	if r.Principal == nil {
		rec.Identity.AccountID = owner.Account
	}
	if arn != "" {
		rec.Resources = []audit.Resource{{ARN: arn, AccountID: owner.Account, Type: kind}}
	}
	return rec
}

// StateChanged returns the audit event of a change that has no more specific one.
func (r *Request) StateChanged(c *Change, resources ...audit.Resource) *audit.Record {
	rec := r.Event(audit.EventStateChanged, audit.Pair{Key: "change", Value: c.Event},
		audit.Int("records", int64(len(c.Writes))))
	rec.Resources = resources
	return rec
}

// ObserveScheduled tells the observer how scheduled work ended. The event is one of kms.ScheduledEvents.
func (r *Request) ObserveScheduled(event string, err error) {
	r.gate.Observer.Scheduled(event, kms.CodeOf(err))
}

// NodeWideError wraps an error from proposing a transaction when the cause lies with the node, such as a lost quorum.
// Any other transaction would currently fail in the same way.
type NodeWideError struct{ error }

// Unwrap returns the wrapped error.
func (u *NodeWideError) Unwrap() error { return u.error }

// markNodeWide wraps the error of a proposal in a NodeWideError if the node caused it rather than the transaction.
func markNodeWide(err error) error {
	switch kms.CodeOf(err) {
	case kms.CodeNoQuorum, kms.CodeThrottled, kms.CodeUnavailable:
		return &NodeWideError{err}
	}
	return err
}
