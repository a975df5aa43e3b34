package gate

import (
	"context"

	"github.com/lockstep-kms/lockstep/audit"
	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/kms"
)

// systemSource is the source address in audit records of what a node does by itself.
const systemSource = "lockstep"

// Background returns a request of the node itself, which the caller releases. It has no principal and is not authenticated.
func (s *Gate) Background(ctx context.Context) (*Request, error) {
	hold, err := s.Catalog.Hold()
	if err != nil {
		return nil, err
	}
	r := &Request{Gate: s, Ctx: ctx, Call: &Call{Source: systemSource}, started: s.Now()}
	r.Hold, r.held = hold, true
	r.refreshView()
	return r, nil
}

// Commit decides and proposes until no other change comes in between. If plan returns nil, there is nothing to do.
func (r *Request) Commit(ctx context.Context, plan func() (*Change, error)) (done bool, err error) {
	for range maxAttempts {
		c, err := plan()
		if err != nil || c == nil {
			return false, err
		}
		txn := fsm.Txn{ID: newTxnID(), Event: c.Event, Based: r.based(), Writes: c.Writes, ScopeGuards: c.Below,
			Guards: r.guards(c.Guards)}
		outcome, err := r.Node.Propose(ctx, &txn)
		if err != nil {
			if nodeWide(err) {
				err = &Unheard{err}
			}
			return false, err
		}
		r.refreshView()
		switch outcome.Status {
		case fsm.Applied, fsm.Repeated:
			return true, nil
		case fsm.Conflict, fsm.Stale:
			if err := r.mayDecideAgain(&txn); err != nil {
				return false, err
			}
		default:
			return false, refused(outcome)
		}
	}
	return false, errContended()
}

// AuditEvent writes the record of something that the cluster did, or may have done, by itself. If it cannot be written now, it is
// written later.
func (r *Request) AuditEvent(name string, s kms.Scope, arn string, err error, details ...audit.Pair) error {
	rec := audit.Record{
		Time: r.Now(), RequestID: r.Call.RequestID, Source: "kms.amazonaws.com", Name: name, Region: s.Region, SourceIP: systemSource, UserAgent: systemSource,
		Identity: audit.Identity{Type: "Service", PrincipalID: r.NodeName, AccountID: s.Account}, Recipient: s.Account,
		Service: true, Details: append(audit.Texts("keyId", arn), details...), Resources: []audit.Resource{{ARN: arn, AccountID: s.Account, Type: TypeKey}},
		Node: r.NodeName, Epoch: r.epoch, Index: r.index, TraceID: r.traced.String(),
	}
	if p := r.Principal; p != nil { // who caused it
		rec.Identity = identityOf(p, r.started)
		rec.SourceIP, rec.UserAgent = r.Call.Source, r.Call.UserAgent
	}
	if err != nil {
		e := kms.AsError(err)
		rec.ErrorCode, rec.ErrorMessage = string(e.Code), e.Message
	}
	blocked := r.Audit.Append(&rec)
	if blocked != nil {
		r.Audit.Later(rec)
	}
	return blocked
}

// Unheard is an error of proposing that the next transaction would have, too.
type Unheard struct{ error }

// Unwrap returns the error itself.
func (u *Unheard) Unwrap() error { return u.error }

// nodeWide reports whether an error of proposing is about the node, not the transaction, so that the next one would have it, too.
func nodeWide(err error) bool {
	switch kms.CodeOf(err) {
	case kms.CodeNoQuorum, kms.CodeThrottled, kms.CodeUnavailable:
		return true
	}
	return false
}
