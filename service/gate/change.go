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

// Change is what a decision wants to write, and the answer once it is written.
type Change struct {
	Event  string
	Guards []fsm.Guard      // for the records that the decision read itself; the gate adds its own
	Below  []fsm.ScopeGuard // for the scopes that it read or adds to
	Writes []fsm.Write
	Answer any
}

// Put adds the write of a record, sealed for the request's view.
func (c *Change) Put(r *Request, ref fsm.Ref, body any, scopes ...fsm.ScopeID) error {
	return c.write(r.View.Put(ref, body, scopes...))
}

// Delete adds the write that leaves a tombstone with the last body.
func (c *Change) Delete(r *Request, ref fsm.Ref, body any) error {
	return c.write(r.View.Delete(ref, body))
}

func (c *Change) write(w fsm.Write, err error) error {
	c.Writes = append(c.Writes, w)
	return err
}

// Guard adds guards for records that the decision read.
func (c *Change) Guard(guards ...fsm.Guard) { c.Guards = append(c.Guards, guards...) }

// Absent guards that there is no such record. err is the result of looking it up. If the record exists, the change is refused with the
// message taken.
func (c *Change) Absent(err error, ref fsm.Ref, taken string, args ...any) error {
	if err == nil {
		return kms.Errorf(kms.CodeAlreadyExists, taken, args...)
	}
	if !errors.Is(err, catalog.ErrNotFound) {
		return err
	}
	c.Guard(catalog.Absent(ref))
	return nil
}

// Room guards that a scope has fewer than most members. If it is full, the change is refused; who and what are for the message.
func (c *Change) RequireBelow(r *Request, scope fsm.ScopeID, most uint64, who, what string) error {
	if r.View.Members(scope) >= most {
		return kms.Errorf(kms.CodeLimitExceeded, "%s has %d %s, which is the limit.", who, most, what)
	}
	c.Below = append(c.Below, fsm.ScopeGuard{Scope: scope, Below: most})
	return nil
}

// change decides and proposes until no other change comes in between, for contendedFor at most. After a conflict it queues with this
// node's other changes of the same record. It also queues if others are waiting already.
func (r *Request) change(ctx context.Context) (any, error) {
	if err := r.gate.Audit.Healthy(); err != nil {
		return nil, err
	}
	r.guarding = true
	until := time.Now().Add(contendedFor)
	var leave func() // leaves the lane; nil if it is in none
	defer func() {
		if leave != nil {
			leave()
		}
	}()
	for met := false; ctx.Err() == nil && time.Now().Before(until); {
		var txn fsm.Txn
		answer, err := r.decide(ctx, func(r *Request) (any, error) { return r.plan(&txn) })
		if err != nil {
			return nil, err
		}
		if leave == nil && len(txn.Writes) > 0 {
			if ref := (fsm.Ref{Kind: txn.Writes[0].Kind, ID: txn.Writes[0].ID}); met || r.gate.lanes.Busy(ref) {
				patience, cancel := context.WithDeadline(ctx, until)
				leave, err = r.gate.lanes.Enter(patience, r.Principal.Account, ref)
				cancel()
				if err != nil {
					return nil, err
				}
				r.refreshView() // others came first meanwhile
				continue
			}
		}
		outcome, err := r.gate.Node.Propose(ctx, &txn)
		if err != nil {
			return nil, err
		}
		r.refreshView() // Propose returned when the catalog had opened the outcome
		switch outcome.Status {
		case fsm.Applied, fsm.Repeated:
			r.index, r.applied = outcome.Index, true
			if outcome.Status == fsm.Repeated && r.Call.IdempotencyKey != "" {
				return r.repeat(ctx, outcome.Refs, len(txn.Writes) > 0)
			}
			return answer, nil // also if this very transaction had been applied before
		case fsm.Full:
			// The memory has room left for changes that take rights away, if they are remembered for the short time.
			if !txn.Long || !r.Op.Revokes {
				return nil, refused(outcome)
			}
			r.brief = true
		case fsm.Conflict, fsm.Stale:
			if err := r.mayDecideAgain(&txn); err != nil {
				return nil, err
			}
			met = true
			r.Logger.DebugContext(ctx, "a change is decided again", "operation", r.Op.Name, "conflict", outcome.Detail)
		default:
			return nil, refused(outcome)
		}
	}
	return nil, errContended()
}

// mayDecideAgain returns why a transaction that met a conflict would only meet it again.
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

// repeat answers a request whose idempotency key was used before, from the records that the first request wrote. No transaction
// guards the caller's rights now, and the outcome may come from this node's own memory. So it is confirmed, authenticated and
// authorized like a read. If this call has sent the writes, it may itself be the first one, proposed twice.
func (r *Request) repeat(ctx context.Context, refs []fsm.Ref, sent bool) (answer any, err error) {
	if err = r.confirm(ctx); err == nil {
		answer, err = r.attempt(func(r *Request) (any, error) { return r.handler.replay(r, &Records{r, refs}) })
	}
	if err != nil && sent && kms.CodeOf(err).Class() == kms.ClassUnavailable { // which would say that nothing was changed
		return nil, kms.Errorf(kms.CodeOutcomeUnknown, "This node cannot answer for the change now. Repeat the request with the same idempotency key.").WithCause(err)
	}
	return answer, err
}

// refused is what an outcome that did not apply means for the caller.
func refused(o fsm.Outcome) error {
	switch o.Status {
	case fsm.Mismatch:
		return kms.Errorf(kms.CodeIdempotencyMismatch, "The idempotency key was used for another request.")
	case fsm.Full:
		return kms.Errorf(kms.CodeThrottled, "The cluster remembers as many recent changes as it can; try again later.").RetryIn(10 * time.Second)
	default:
		return kms.Errorf(kms.CodeInternal, "The change was refused: %s.", o.Status)
	}
}

// plan decides a change on the current view and makes its transaction.
func (r *Request) plan(txn *fsm.Txn) (any, error) {
	known, err := r.identify(txn)
	if err != nil {
		return nil, err
	}
	if known {
		// Only the log says whether the request is the same one. Were the first one forgotten just
		// now, this transaction does not hold and the change is decided.
		txn.Event, txn.Guards, txn.Writes = "request.repeated", never(), nil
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

// LogNow is the time of what the request dates, in ms: the voters' clocks, and not before the last change unless wrong
// clocks have dated that.
func (r *Request) LogNow() int64 {
	now := r.gate.Node.Clock()
	if last := r.View.LogTime(); last-now <= fsm.TimeAhead {
		return max(now, last)
	}
	return now
}

// based is what a transaction that is built now has as Based.
func (r *Request) based() int64 { return max(r.gate.Node.Clock(), r.View.LogTime()) }

// newTxnID returns a random transaction id.
func newTxnID() (id fsm.TxnID) {
	rand.Read(id[:])
	return id
}

// identify gives the transaction its id, and says whether the view remembers it.
func (r *Request) identify(txn *fsm.Txn) (known bool, err error) {
	txn.Based = r.based()
	key := r.Call.IdempotencyKey
	if key == "" {
		txn.ID = newTxnID()
		return false, nil
	}
	ids := r.View.IDs()
	id := ids.Hash("txn", r.Principal.Account, r.Principal.UserID, r.Op.Name, key)
	txn.ID, txn.Long = fsm.TxnID(id[:16]), !r.brief
	fields, err := canonical(r.Call.Request)
	if err != nil {
		return false, err
	}
	txn.Request = ids.Hash("request", append(fields, r.Op.Name, r.Scope.Region)...)
	_, known = r.View.Txn(txn.ID, txn.Request)
	return known, nil
}

// canonical returns every field of a request, in order: equal requests have equal fields, on nodes of two releases, too. So those that
// came after the first release count when they are given.
func canonical(request any) ([]string, error) {
	v := reflect.ValueOf(request).Elem()
	fields := make([]string, 0, v.NumField()+2)
	for i := range v.NumField() {
		if v.Type().Field(i).Tag.Get("since") != "" && v.Field(i).IsZero() {
			continue
		}
		text, err := json.Marshal(v.Field(i).Interface()) // sorts maps
		if err != nil {
			return nil, kms.Errorf(kms.CodeInvalidRequest, "The field %s cannot be represented.", v.Type().Field(i).Name)
		}
		fields = append(fields, string(text))
	}
	return fields, nil
}

// never is a guard that does not hold in any state: no record has that id.
func never() []fsm.Guard {
	return []fsm.Guard{{Kind: fsm.KindMaterial, ID: "-", Revision: 1}}
}

// guards returns the guards of everything the decision read, each once.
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

// Records are those that the first request of an id wrote, as the current view has them.
type Records struct {
	request *Request
	Refs    []fsm.Ref
}

// Record opens the record of T's kind among them. What is gone meanwhile is answered from its
// tombstone.
func Record[T any](rs *Records, kind fsm.Kind) (*T, error) {
	for _, ref := range rs.Refs {
		if ref.Kind != kind {
			continue
		}
		body, err := rs.request.View.Open(ref)
		if err != nil {
			return nil, NotFound(err, "What the first request made is gone.")
		}
		if t, ok := body.(*T); ok {
			return t, nil
		}
	}
	return nil, kms.Errorf(kms.CodeIdempotencyMismatch, "The idempotency key was used for another request.")
}
