package gate

import (
	"cmp"
	"errors"
	"fmt"
	"reflect"
	"time"

	"github.com/lockstep-kms/lockstep/audit"
	"github.com/lockstep-kms/lockstep/internal/secret"
	"github.com/lockstep-kms/lockstep/kms"
)

// finish writes the call's audit record and returns the response or error to send. If the record cannot be written, the
// caller gets an audit error instead. A response is also withheld if the lease that it relied on has expired, or if the
// node was sealed in the meantime.
func (r *Request) finish(answer any, err error) (any, error) {
	r.answer = answer
	if kms.CodeOf(err) == kms.CodeSealed && r.isPinned && !r.gate.Catalog.Sealed() && r.pin.Err() == nil {
		// Wiped key material reports CodeSealed, but the node is not sealed. So the material was wiped because the key
		// was destroyed while this call was using it.
		err = kms.Errorf(kms.CodeUnavailable,
			"The key material was removed during the request; try again.").RetryIn(time.Second)
	}
	blocked := r.audit(answer, err)
	if blocked != nil && !(r.handler.urgent && r.applied) { // An applied Urgent change is audited later.
		WipeAnswer(answer)
		return nil, r.errAuditBlocked(blocked)
	}
	if err == nil {
		// The lease may have expired, or the node may have been sealed, while the call was served and audited. The
		// call's audit record is already written, so withholding the response is recorded as a separate event.
		if err = r.checkStillValid(); err != nil {
			if blocked := r.auditWithheld(err); blocked != nil {
				err = r.errAuditBlocked(blocked)
			}
		}
	}
	if err != nil {
		WipeAnswer(answer)
		return nil, kms.AsError(err)
	}
	return answer, nil
}

// CheckLease returns an error if the node has no lease. A sealed node gives up its lease, so in that case the error
// names the seal, and not a lost connection.
func (r *Request) CheckLease() error {
	if err := r.gate.Node.Lease(); err != nil {
		return cmp.Or(r.pin.Sealing(), err)
	}
	return nil
}

// checkStillValid returns an error if the response may no longer be sent.
func (r *Request) checkStillValid() error {
	if r.leased {
		if err := r.CheckLease(); err != nil {
			return err
		}
	}
	if !r.isPinned {
		return nil
	}
	err := r.pin.Err()
	if err != nil && r.applied {
		return errSealedAfterChange()
	}
	return err
}

func errSealedAfterChange() error {
	return kms.Errorf(kms.CodeOutcomeUnknown, "The change was made, but this node was sealed before it could "+
		"respond. Retry on another node with the same idempotency key.")
}

// ErrApplied is a cause of a CodeAuditBlocked error when the change was applied even though it could not be audited.
var ErrApplied = errors.New("the change was made")

func (r *Request) errAuditBlocked(err error) error {
	if !r.applied && len(r.intents) > 0 { // Clients would repeat the change after CodeAuditBlocked.
		return kms.Errorf(kms.CodeOutcomeUnknown, "The change may have been made, but this node cannot write its "+
			"audit log. Retry on another node with the same idempotency key.").WithCause(err)
	}
	if !r.applied {
		return kms.AsError(err)
	}
	if errors.Is(err, audit.ErrSealing) {
		return errSealedAfterChange()
	}
	return kms.Errorf(kms.CodeAuditBlocked, "The change was made, but its audit record could not be stored, so the "+
		"response is withheld. When the audit log is writable again, retry with the same idempotency key to get "+
		"the response.").
		RetryIn(kms.AsError(err).RetryAfter).WithCause(fmt.Errorf("%w: %w", ErrApplied, err))
}

// finishAfterPanic ends a call that panicked. It releases all resources, then reports the call to the metrics and
// audits it like any other. A change is treated as applied, because it is unknown how far the call got.
func (r *Request) finishAfterPanic() {
	r.generatedMaterial.Wipe()
	r.Release()
	WipeAnswer(r.answer)
	r.applied = r.Op.Mutates
	err := kms.AsError(errPanicked)
	r.observe(err)
	// Audit errors are ignored, because the response reports only a failure either way.
	if r.eventID == ([16]byte{}) {
		_ = r.audit(nil, err)
	} else { // The call already has an audit record.
		_ = r.auditWithheld(err)
	}
}

var errPanicked = errors.New("serving the call panicked")

// WipeAnswer overwrites the secrets in a response that will not be sent.
func WipeAnswer(answer any) { wipeFields(reflect.Indirect(reflect.ValueOf(answer))) }

func wipeFields(v reflect.Value) {
	if v.Kind() != reflect.Struct {
		return
	}
	for i := range v.NumField() {
		if f := v.Field(i); f.Type() == reflect.TypeFor[kms.Sensitive]() {
			secret.Wipe(f.Bytes())
		} else if f.Type() == reflect.TypeFor[*kms.Object]() {
			wipeFields(f.Elem())
		} else if f.Kind() == reflect.Slice && f.Type().Elem().Kind() == reflect.Struct && f.CanInterface() {
			for j := range f.Len() {
				wipeFields(f.Index(j))
			}
		}
	}
}
