package gate

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"reflect"
	"time"

	"github.com/lockstep-kms/lockstep/audit"
	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/internal/fairqueue"
	"github.com/lockstep-kms/lockstep/internal/limits"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/catalog"
)

// Change holds the writes that an operation has decided on, and the response to return once they are applied. The
// gate derives the transaction's guards from what the operation has read from r.View.
type Change struct {
	Event  string
	Writes []fsm.Write
	Answer any
	// AnswerAfter, if set, replaces Answer once the change is applied. Request.View then includes the change.
	AnswerAfter func() any
	// Audit holds the audit events of a change that is passed to Commit. The default is Request.StateChanged.
	Audit []*audit.Record
	// Details is for the audit event of a scheduled step.
	Details []audit.Pair

	BeyondLimit bool // whether the change may add to the keys of a full account

	// MergedWithShares lets a merge that key shares have authorized bring another history's settings without approval.
	MergedWithShares bool

	effects []string // see UseApproval
}

// Put adds a write that stores body in the record ref, encrypted with the keyring of r.View. The record becomes a
// member of the given scopes (sets of records).
func (c *Change) Put(r *Request, ref fsm.Ref, body any, scopes ...fsm.ScopeID) error {
	return c.write(r.View.Put(ref, body, scopes...))
}

// Delete adds a write that replaces a record with a tombstone containing its last body. It refuses key material and
// the values of secrets, so that the callers of Destroy are the only places where those end.
func (c *Change) Delete(r *Request, ref fsm.Ref, body any) error {
	if ref.Kind.Irreplaceable() {
		return errors.New("only Change.Destroy deletes key material or the value of a secret")
	}
	return c.write(r.View.Delete(ref, body))
}

// Destroy is Delete for key material and the value of a secret. The body must contain neither. architecture_test.go
// names the functions that may call it.
func (c *Change) Destroy(r *Request, ref fsm.Ref, body any) error {
	return c.write(r.View.Delete(ref, body))
}

func (c *Change) write(w fsm.Write, err error) error {
	c.Writes = append(c.Writes, w)
	return err
}

// RequireAbsent takes the error of a lookup. It returns CodeAlreadyExists, with a message built from format and args,
// if the object was found, and nil if it does not exist.
func RequireAbsent(err error, format string, args ...any) error {
	if err == nil {
		return kms.Errorf(kms.CodeAlreadyExists, format, args...)
	}
	if errors.Is(err, catalog.ErrNotFound) {
		return nil
	}
	return err
}

// RequireBelow returns CodeLimitExceeded unless a scope (a set of records) has fewer members than the limit.
func (r *Request) RequireBelow(scope fsm.ScopeID, l *limits.Limit, holder string) error {
	if most := r.Limits().Max(l); !r.View.HasFewer(scope, uint64(most)) {
		return l.Reached(holder, most)
	}
	return nil
}

// leaseOrConfirm switches to a view from which a change may start: the latest under a valid lease, or a confirmed one.
// Even a read without a guard is then no older than the revocation bound.
func (r *Request) leaseOrConfirm(ctx context.Context) error {
	if !r.confirmed && r.gate.Node.Lease() != nil {
		return r.confirmChange(ctx)
	}
	r.refreshView() // A valid lease proves only that the latest view is recent enough.
	return r.pin.Sealing()
}

// confirmChange is like confirm, but it waits out an election and fails as the change's proposal would.
func (r *Request) confirmChange(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, leaderWait)
	defer cancel()
	var err error
	for range leaderWait / time.Second { // Each attempt takes a second, unless too many requests wait.
		err = r.confirm(ctx)
		if kms.CodeOf(err) != kms.CodeCannotConfirm {
			return err
		}
	}
	e := kms.Errorf(kms.CodeNoQuorum, "Nothing was changed: %s", kms.AsError(err).Message).RetryIn(time.Second)
	e.Reason = string(kms.CodeNoQuorum)
	return e
}

// readUnguarded reports whether the decision must be repeated on a confirmed view, because no guard covers a read.
func (r *Request) readUnguarded() bool { return !r.confirmed && r.View.Unguarded() != "" }

// runChange serves an operation that writes: it builds the transaction and proposes it. If a concurrent change
// conflicts, it starts over, for at most conflictRetryTimeout of its own turn.
//
// To avoid repeated conflicts, the request joins this node's queue for the first record that it writes. It does so
// after a conflict, or if other changes are already in that queue.
func (r *Request) runChange(ctx context.Context) (any, error) {
	if err := r.gate.Audit.Healthy(); err != nil {
		return nil, err
	}
	if err := r.leaseOrConfirm(ctx); err != nil {
		_ = r.authenticate() // The audit record names the caller, if this node knows it.
		return nil, err
	}
	r.changing = true
	until := time.Now().Add(conflictRetryTimeout)
	var turn *fairqueue.Turn // in the record's queue. Unlike Request.turn, it outlasts each decision.
	defer func() {
		if turn != nil {
			turn.End(r.Ctx)
		}
	}()
	for conflicted := false; ctx.Err() == nil && time.Now().Before(until); {
		var txn fsm.Txn
		answer, err := r.decide(ctx, func(r *Request) (any, error) { return r.plan(&txn) })
		if err != nil {
			return nil, r.fileRequest(ctx, err)
		}
		if !conflicted {
			until = time.Now().Add(conflictRetryTimeout) // Waiting for an RSA key may have used up the time.
		}
		if len(txn.Writes) > 0 && r.gate.Handlers[r.Op].irreplaceable {
			err := r.CheckSecondSite(ctx)
			if kms.CodeOf(err) == kms.CodeUnavailable && !r.confirmed && r.confirm(ctx) == nil {
				continue // A newer view may have another setting, or know the request as a repeated one.
			} else if err != nil {
				return nil, err
			}
		}
		if r.readUnguarded() {
			if err := r.confirmChange(ctx); err != nil {
				return nil, err
			}
			until = time.Now().Add(conflictRetryTimeout) // An election may have used up the time.
			continue
		}
		if turn == nil && len(txn.Writes) > 0 {
			record := string(rune(txn.Writes[0].Kind)) + string(txn.Writes[0].ID)
			if conflicted || r.gate.records.turns.Busy(record) {
				left := time.Until(until)
				if turn, err = r.awaitTurn(r.gate.records, record); err != nil {
					return nil, err
				}
				if err := r.pin.Sealing(); err != nil {
					return nil, err
				}
				until = time.Now().Add(left)
				r.refreshView() // Other changes were applied during the wait.
				continue
			}
		}
		if txn.Event != eventRepeated {
			if err := r.View.Guard(&txn); err != nil {
				return nil, err
			}
		}
		outcome, err := r.proposeCall(ctx, &txn, answer)
		if err != nil {
			return nil, err
		}
		r.refreshView() // Propose returns only after the catalog has caught up with the outcome.
		switch outcome.Status {
		case fsm.Applied, fsm.Repeated:
			r.index, r.applied = outcome.Index, true
			if outcome.Status == fsm.Repeated && r.Call.IdempotencyKey != "" {
				r.replayed = true
				return r.replayResponse(ctx, outcome.Refs, len(txn.Writes) > 0)
			}
			if r.answerAfter != nil {
				answer = r.answerAfter()
			}
			return answer, nil // Without an idempotency key, Repeated means that this very txn was applied.
		case fsm.Full:
			// The table in which the cluster remembers recent transaction ids is full. It has spare room for changes
			// that revoke permissions, but only for ids with the short retention time. Retry a revocation that way.
			if !txn.Long || !r.Op.Revokes {
				return nil, outcomeError(outcome)
			}
			r.shortMemory = true
		case fsm.Conflict, fsm.Stale:
			if err := r.checkRetryable(&txn); err != nil {
				return nil, err
			}
			conflicted = true
			r.Logger.DebugContext(ctx, "retrying a change after a conflict",
				"operation", r.Op.Name, "conflict", outcome.Detail)
		default:
			return nil, outcomeError(outcome)
		}
	}
	return nil, errContended()
}

// checkRetryable checks whether a transaction that conflicted is worth retrying. It returns an error if a restore
// blocks the transaction or the node is being sealed, because every retry would then conflict too.
func (r *Request) checkRetryable(txn *fsm.Txn) error {
	if r.View.State().Fences(txn) {
		return kms.Errorf(kms.CodeUnavailable, "A backup is being restored, so key material and secrets cannot be "+
			"written. Try again in a minute.").RetryIn(time.Second)
	}
	return r.pin.Sealing()
}

func errContended() error {
	return kms.Errorf(kms.CodeConflict,
		"The request repeatedly conflicted with concurrent changes; nothing was changed.")
}

// replayResponse responds to a request whose idempotency key was used before. It rebuilds the response from refs, the
// records that the first request wrote.
//
// A replay commits no transaction, so no guard checks that the caller still has its permissions. Instead,
// replayResponse first catches up with the leader, and then authenticates and authorizes the caller again.
//
// The parameter sent reports whether this call proposed the writes. If so, the "first request" may be this call itself,
// whose proposal was delivered twice.
func (r *Request) replayResponse(ctx context.Context, refs []fsm.Ref, sent bool) (answer any, err error) {
	if err = r.confirm(ctx); err == nil {
		answer, err = r.attempt(func(r *Request) (any, error) { return r.handler.replay(r, &Records{r, refs}) })
	}
	// These errors would wrongly tell the caller that nothing was changed.
	if class := kms.CodeOf(err).Class(); sent && (class == kms.ClassUnavailable || class == kms.ClassThrottled) {
		return nil, kms.Errorf(kms.CodeOutcomeUnknown, "This node cannot confirm whether the change was applied. "+
			"Repeat the request with the same idempotency key.").WithCause(err)
	}
	return answer, err
}

// outcomeError converts the outcome of a transaction that was not applied into an error for the caller.
func outcomeError(o fsm.Outcome) error {
	switch o.Status {
	case fsm.Mismatch:
		return kms.Errorf(kms.CodeIdempotencyMismatch, "The idempotency key was used for another request.")
	case fsm.Full:
		return kms.Errorf(kms.CodeThrottled,
			"The cluster has reached its limit on recent idempotency keys; try again later.").RetryIn(10 * time.Second)
	default:
		return kms.Errorf(kms.CodeInternal, "The change was refused: %s.", o.Status)
	}
}

// eventRepeated is the event of the transaction that looks up an earlier request with the same idempotency key.
const eventRepeated = "request.repeated"

// plan runs the operation's handler on the current view of the state. It builds the transaction in txn and returns the
// response to send once txn is applied.
func (r *Request) plan(txn *fsm.Txn) (any, error) {
	known, err := r.assignTxnID(txn)
	if err != nil {
		return nil, err
	}
	if known {
		// The idempotency key was used before. Propose a transaction without writes, so that the state machine reports
		// whether the earlier request was the same. If the state machine has forgotten the key by then, failingGuard
		// causes a conflict, and the retry treats the request as new.
		txn.Event, txn.Guards, txn.Writes = eventRepeated, failingGuard(), nil
		return nil, nil
	}
	c, err := r.handler.Change(r)
	if err == nil && r.handler.grows {
		err = r.CheckGrowth()
	}
	if err == nil {
		err = r.admit(c)
	}
	if err != nil {
		return nil, err
	}
	txn.Event = c.Event
	txn.Writes = c.Writes
	r.answerAfter = c.AnswerAfter
	return c.Answer, nil
}

// CheckGrowth returns an error while the node has no memory for further stored data.
func (r *Request) CheckGrowth() error {
	if r.gate.CheckGrowth == nil {
		return nil
	}
	return r.gate.CheckGrowth()
}

// LogNow returns the current time, in Unix ms, for timestamps that the request writes. It is the median of the voters'
// clocks. If the last change is dated later by at most fsm.TimeAhead, LogNow returns that change's time instead, to
// keep timestamps in order. A larger difference means that wrong clocks dated the change.
func (r *Request) LogNow() int64 {
	now := r.gate.Node.Clock()
	if last := r.View.LogTime(); last-now <= fsm.TimeAhead {
		return max(now, last)
	}
	return now
}

// basedAt returns the time, in ms, at which a new transaction counts as built (Txn.Based). It is the later of the
// voters' median clock and the time of the last change.
func (r *Request) basedAt() int64 { return max(r.gate.Node.Clock(), r.View.LogTime()) }

// newTxnID returns a random transaction id.
func newTxnID() (id fsm.TxnID) {
	rand.Read(id[:])
	return id
}

// assignTxnID sets the transaction's id. The id is derived from the call's idempotency key, or is random if the call
// has none. known reports whether a transaction with that id was applied recently.
func (r *Request) assignTxnID(txn *fsm.Txn) (known bool, err error) {
	txn.Based = r.basedAt()
	key := r.Call.IdempotencyKey
	if key == "" {
		txn.ID = newTxnID()
		return false, nil
	}
	ids := r.View.IDs()
	id := ids.Hash("txn", r.Principal.Account, r.Principal.UserID, r.Op.Name, key)
	txn.ID, txn.Long = fsm.TxnID(id[:16]), !r.shortMemory
	fields, err := canonicalFields(r.Call.Request)
	if err != nil {
		return false, err
	}
	txn.Request = ids.Hash("request", append(fields, r.Op.Name, r.Scope.Region)...)
	_, known = r.View.Txn(txn.ID, txn.Request)
	return known, nil
}

// canonicalFields returns the encoding of each field of a request, in order. Equal requests must give equal results,
// even on nodes of different releases. So a field that was added after the first release is included only if it is set.
func canonicalFields(request any) ([]string, error) {
	v := reflect.ValueOf(request).Elem()
	fields := make([]string, 0, v.NumField()+2)
	for i := range v.NumField() {
		if v.Type().Field(i).Tag.Get("since") != "" && v.Field(i).IsZero() {
			continue
		}
		text, err := json.Marshal(v.Field(i).Interface()) // json.Marshal sorts map keys.
		if err != nil {
			return nil, kms.Errorf(kms.CodeInvalidRequest, "The request field %s cannot be encoded as JSON.",
				v.Type().Field(i).Name)
		}
		fields = append(fields, string(text))
	}
	return fields, nil
}

// failingGuard returns a precondition that no transaction can meet: it requires a record that never exists.
func failingGuard() []fsm.Guard {
	return []fsm.Guard{{Kind: fsm.KindMaterial, ID: "-", Revision: 1}}
}

// Records identifies the records that a request wrote. When the request is retried with the same idempotency key, the
// response is rebuilt from them; see Record.
type Records struct {
	request *Request
	Refs    []fsm.Ref
}

// Record decrypts and returns the record of the given kind in rs. If the record has since been deleted, the body comes
// from its tombstone.
func Record[T any](rs *Records, kind fsm.Kind) (*T, error) {
	for _, ref := range rs.Refs {
		if ref.Kind != kind {
			continue
		}
		body, err := rs.request.View.Open(ref)
		if err != nil {
			return nil, NotFound(err, "The resource that the original request created no longer exists.")
		}
		if t, ok := body.(*T); ok {
			return t, nil
		}
	}
	return nil, kms.Errorf(kms.CodeIdempotencyMismatch, "The idempotency key was used for another request.")
}
