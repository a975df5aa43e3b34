package gate

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"reflect"
	"slices"
	"time"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/catalog"
)

// Change holds the writes that an operation has decided on, and the response to return once they are applied.
type Change struct {
	Event  string
	Guards []fsm.Guard      // guards for the records that the operation read; the gate adds its own
	Below  []fsm.ScopeGuard // guards for the scopes that the operation read or adds records to
	Writes []fsm.Write
	Answer any
}

// Put adds a write that stores a record, encrypted for the request's view.
func (c *Change) Put(r *Request, ref fsm.Ref, body any, scopes ...fsm.ScopeID) error {
	return c.write(r.View.Put(ref, body, scopes...))
}

// Delete adds a write that replaces a record with a tombstone containing its last body.
func (c *Change) Delete(r *Request, ref fsm.Ref, body any) error {
	return c.write(r.View.Delete(ref, body))
}

func (c *Change) write(w fsm.Write, err error) error {
	c.Writes = append(c.Writes, w)
	return err
}

// Guard adds guards for records that the decision read.
func (c *Change) Guard(guards ...fsm.Guard) { c.Guards = append(c.Guards, guards...) }

// Absent adds a guard that the record ref does not exist. err is the result of looking the record up. If the record
// exists, Absent returns CodeAlreadyExists with a message built from format and args.
func (c *Change) Absent(err error, ref fsm.Ref, format string, args ...any) error {
	if err == nil {
		return kms.Errorf(kms.CodeAlreadyExists, format, args...)
	}
	if !errors.Is(err, catalog.ErrNotFound) {
		return err
	}
	c.Guard(catalog.Absent(ref))
	return nil
}

// RequireBelow adds a guard that scope contains fewer than limit records. If the scope is already full, it returns
// CodeLimitExceeded with a message that names the owner and the kind of items.
func (c *Change) RequireBelow(r *Request, scope fsm.ScopeID, limit uint64, owner, items string) error {
	if r.View.Members(scope) >= limit {
		return kms.Errorf(kms.CodeLimitExceeded, "%s has %d %s, which is the limit.", owner, limit, items)
	}
	c.Below = append(c.Below, fsm.ScopeGuard{Scope: scope, Below: limit})
	return nil
}

// change decides and proposes a change, and retries after conflicts for at most conflictRetryTimeout. After a conflict,
// it queues behind this node's other changes to the same record. It also queues if such changes are already waiting.
func (r *Request) change(ctx context.Context) (any, error) {
	if err := r.gate.Audit.Healthy(); err != nil {
		return nil, err
	}
	r.guarding = true
	until := time.Now().Add(conflictRetryTimeout)
	var leave func() // releases the lane; nil if the request holds no lane
	defer func() {
		if leave != nil {
			leave()
		}
	}()
	for conflicted := false; ctx.Err() == nil && time.Now().Before(until); {
		var txn fsm.Txn
		answer, err := r.decide(ctx, func(r *Request) (any, error) { return r.plan(&txn) })
		if err != nil {
			return nil, err
		}
		if leave == nil && len(txn.Writes) > 0 {
			if ref := (fsm.Ref{Kind: txn.Writes[0].Kind, ID: txn.Writes[0].ID}); conflicted || r.gate.lanes.Busy(ref) {
				waitCtx, cancel := context.WithDeadline(ctx, until)
				leave, err = r.gate.lanes.Enter(waitCtx, r.Principal.Account, ref)
				cancel()
				if err != nil {
					return nil, err
				}
				r.refreshView() // Other changes were applied during the wait.
				continue
			}
		}
		outcome, err := r.gate.Node.Propose(ctx, &txn)
		if err != nil {
			return nil, err
		}
		r.refreshView() // Propose returns only after the catalog has caught up with the outcome.
		switch outcome.Status {
		case fsm.Applied, fsm.Repeated:
			r.index, r.applied = outcome.Index, true
			if outcome.Status == fsm.Repeated && r.Call.IdempotencyKey != "" {
				return r.repeat(ctx, outcome.Refs, len(txn.Writes) > 0)
			}
			return answer, nil // The response is also correct if this same transaction was applied before.
		case fsm.Full:
			// The table of remembered transactions reserves space for changes that revoke permissions, but only with
			// the short retention time.
			if !txn.Long || !r.Op.Revokes {
				return nil, outcomeError(outcome)
			}
			r.shortMemory = true
		case fsm.Conflict, fsm.Stale:
			if err := r.mayDecideAgain(&txn); err != nil {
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

// mayDecideAgain returns an error if retrying a conflicted transaction would only hit the same conflict.
func (r *Request) mayDecideAgain(txn *fsm.Txn) error {
	if r.View.State().Fences(txn) {
		return kms.Errorf(kms.CodeUnavailable, "A backup is being restored, so no key material or secret is written "+
			"now. Try again in a minute.").RetryIn(time.Second)
	}
	return r.hold.Sealing()
}

func errContended() error {
	return kms.Errorf(kms.CodeConflict, "Other changes came first each time; nothing was changed.")
}

// repeat responds to a request whose idempotency key was used before, using the records that the first request wrote.
// No transaction guards the caller's permissions here, and the outcome may come from this node's own state. The request
// is therefore confirmed, authenticated and authorized like a read. If sent is true, this call proposed the writes, so
// it may itself be the first request, proposed twice.
func (r *Request) repeat(ctx context.Context, refs []fsm.Ref, sent bool) (answer any, err error) {
	if err = r.confirm(ctx); err == nil {
		answer, err = r.attempt(func(r *Request) (any, error) { return r.handler.replay(r, &Records{r, refs}) })
	}
	// An unavailable error would wrongly tell the caller that nothing was changed.
	if err != nil && sent && kms.CodeOf(err).Class() == kms.ClassUnavailable {
		return nil, kms.Errorf(kms.CodeOutcomeUnknown, "This node cannot answer for the change now. Repeat the request with the same idempotency key.").WithCause(err)
	}
	return answer, err
}

// outcomeError converts the outcome of a transaction that was not applied into an error for the caller.
func outcomeError(o fsm.Outcome) error {
	switch o.Status {
	case fsm.Mismatch:
		return kms.Errorf(kms.CodeIdempotencyMismatch, "The idempotency key was used for another request.")
	case fsm.Full:
		return kms.Errorf(kms.CodeThrottled, "The cluster remembers as many recent changes as it can; try again later.").RetryIn(10 * time.Second)
	default:
		return kms.Errorf(kms.CodeInternal, "The change was refused: %s.", o.Status)
	}
}

// plan decides a change on the current view and builds its transaction in txn.
func (r *Request) plan(txn *fsm.Txn) (any, error) {
	known, err := r.assignTxnID(txn)
	if err != nil {
		return nil, err
	}
	if known {
		// Only the log can say whether this is the same request as the first. If the first request has just been
		// forgotten, the guard fails and the change is decided normally.
		txn.Event, txn.Guards, txn.Writes = "request.repeated", failingGuard(), nil
		return nil, nil
	}
	c, err := r.handler.Change(r)
	if err != nil {
		return nil, err
	}
	txn.Event, txn.Writes, txn.ScopeGuards = c.Event, c.Writes, append(c.Below, r.scanned...)
	txn.Guards = r.guards(c.Guards)
	return c.Answer, nil
}

// LogNow returns the time, in ms, to use for timestamps that the request writes. It is the voters' median clock, but no
// earlier than the last change, unless wrong clocks dated that change too far ahead.
func (r *Request) LogNow() int64 {
	now := r.gate.Node.Clock()
	if last := r.View.LogTime(); last-now <= fsm.TimeAhead {
		return max(now, last)
	}
	return now
}

// basedAt returns the value of Txn.Based for a transaction that is built now.
func (r *Request) basedAt() int64 { return max(r.gate.Node.Clock(), r.View.LogTime()) }

// newTxnID returns a random transaction id.
func newTxnID() (id fsm.TxnID) {
	rand.Read(id[:])
	return id
}

// assignTxnID sets the transaction's id, and reports whether the view remembers a transaction with that id.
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

// canonicalFields returns the encoding of each field of a request, in order. Equal requests must give equal results
// even on nodes of different releases, so fields added after the first release are included only if they are set.
func canonicalFields(request any) ([]string, error) {
	v := reflect.ValueOf(request).Elem()
	fields := make([]string, 0, v.NumField()+2)
	for i := range v.NumField() {
		if v.Type().Field(i).Tag.Get("since") != "" && v.Field(i).IsZero() {
			continue
		}
		text, err := json.Marshal(v.Field(i).Interface()) // json.Marshal sorts map keys.
		if err != nil {
			return nil, kms.Errorf(kms.CodeInvalidRequest, "The field %s cannot be represented.", v.Type().Field(i).Name)
		}
		fields = append(fields, string(text))
	}
	return fields, nil
}

// failingGuard returns a guard that fails in every state, because no record has its id.
func failingGuard() []fsm.Guard {
	return []fsm.Guard{{Kind: fsm.KindMaterial, ID: "-", Revision: 1}}
}

// guards returns the guards for all records that the decision read, without duplicates.
func (r *Request) guards(own []fsm.Guard) []fsm.Guard {
	all := make([]fsm.Guard, 0, len(own)+8)
	add := func(g fsm.Guard) {
		if !slices.Contains(all, g) {
			all = append(all, g)
		}
	}
	for _, g := range r.View.SameKeys() {
		add(g)
	}
	for _, g := range own {
		add(g)
	}
	for _, g := range r.granted {
		add(g)
	}
	for i := range r.reads {
		for _, ref := range r.reads[i].Read() {
			add(fsm.Guard{Kind: fsm.Kind(ref.Kind), ID: fsm.ID(ref.ID), Revision: ref.Revision})
		}
	}
	return all
}

// Records gives access, in the current view, to the records written by the first request with an idempotency key.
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
			return nil, NotFound(err, "The resource that the first request created no longer exists.")
		}
		if t, ok := body.(*T); ok {
			return t, nil
		}
	}
	return nil, kms.Errorf(kms.CodeIdempotencyMismatch, "The idempotency key was used for another request.")
}
