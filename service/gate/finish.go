package gate

import (
	"errors"
	"fmt"
	"reflect"
	"time"

	"github.com/lockstep-kms/lockstep/internal/secret"
	"github.com/lockstep-kms/lockstep/kms"
)

// leave decides whether an answer or a refusal may be sent: only with its audit record written, while the lease holds, and if
// the node was not sealed meanwhile.
func (r *Request) finish(answer any, err error) (any, error) {
	r.answer = answer
	if kms.CodeOf(err) == kms.CodeSealed && r.held && !r.gate.Catalog.Sealed() && r.hold.Err() == nil {
		// The node is not sealed: the key was destroyed while this call used it, which wipes its material.
		err = kms.Errorf(kms.CodeUnavailable, "The key material was taken away while it was used; try again.").RetryIn(time.Second)
	}
	blocked := r.audit(answer, err)
	if blocked != nil && !(r.handler.urgent && r.applied) { // an urgent change that was made is recorded later
		WipeAnswer(answer)
		return nil, r.auditBlocked(blocked)
	}
	if err == nil {
		// All that took time, so check again. The call has its record already: if the answer is withheld now, that is an event.
		if err = r.stillValid(); err != nil {
			if blocked := r.withheld(err); blocked != nil {
				err = r.auditBlocked(blocked)
			}
		}
	}
	if err != nil {
		WipeAnswer(answer)
		return nil, kms.AsError(err)
	}
	return answer, nil
}

// stillValid returns an error if the answer must not be sent any more.
func (r *Request) stillValid() error {
	if r.leased {
		if err := r.gate.Node.Lease(); err != nil {
			return err
		}
	}
	if !r.held {
		return nil
	}
	err := r.hold.Err()
	if err != nil && r.applied {
		return kms.Errorf(kms.CodeOutcomeUnknown, "The change was made, but this node was sealed before it could answer. Another node answers a request with the same idempotency key.")
	}
	return err
}

// ErrApplied is a cause of CodeAuditBlocked when the change was made nevertheless.
var ErrApplied = errors.New("the change was made")

func (r *Request) auditBlocked(err error) error {
	if !r.applied {
		return kms.AsError(err)
	}
	return kms.Errorf(kms.CodeAuditBlocked, "The change was made, but its audit record could not be written; the answer is withheld. Once records can be written again, a request with the same idempotency key gets it.").
		RetryIn(kms.AsError(err).RetryAfter).WithCause(fmt.Errorf("%w: %w", ErrApplied, err))
}

// abandoned ends a call that panicked: it releases everything, and counts and records the call like any other. Nobody knows how
// far a change came, so it counts as made.
func (r *Request) abandoned() {
	r.generated.Wipe()
	r.Release()
	WipeAnswer(r.answer)
	r.applied = r.Op.Mutates
	err := kms.AsError(errPanicked)
	r.observe(err)
	// The answer says no more than that it failed, with or without a record.
	if r.eventID == ([16]byte{}) {
		_ = r.audit(nil, err)
	} else { // the call has its record
		_ = r.withheld(err)
	}
}

var errPanicked = errors.New("serving the call panicked")

// WipeAnswer overwrites the secrets of an answer that is not sent.
func WipeAnswer(answer any) { wipeFields(reflect.Indirect(reflect.ValueOf(answer))) }

func wipeFields(v reflect.Value) {
	if v.Kind() != reflect.Struct {
		return
	}
	for i := range v.NumField() {
		if f := v.Field(i); f.Type() == reflect.TypeFor[kms.Sensitive]() {
			secret.Wipe(f.Bytes())
		} else if f.Kind() == reflect.Slice && f.Type().Elem().Kind() == reflect.Struct && f.CanInterface() {
			for j := range f.Len() {
				wipeFields(f.Index(j))
			}
		}
	}
}
