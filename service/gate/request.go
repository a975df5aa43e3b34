package gate

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"time"

	"github.com/lockstep-kms/lockstep/auth"
	"github.com/lockstep-kms/lockstep/auth/policy"
	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/internal/secret"
	"github.com/lockstep-kms/lockstep/internal/trace"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/catalog"
)

// Request is one call while it is served. It belongs to the goroutine of Do.
type Request struct {
	*Gate
	Ctx     context.Context // the context of Do; log lines name the request by it
	traced  trace.ID
	Call    *Call
	Op      *kms.Operation
	handler *Handler
	started time.Time

	Caller
	Parsed
	Decision
	Recorded
	Outcome
}

// Caller is who calls, and from where.
type Caller struct {
	Principal *auth.Principal
	Scope     kms.Scope // the caller's account and the call's region
}

// Parsed is what the operation's check has read from the message.
type Parsed struct {
	checked   bool  // check has run
	malformed error // what check, or the door, found wrong

	Key    kms.KeyRef // that the request is about
	DryRun bool       // the caller only asks whether the request would succeed
	Tokens []string   // grant tokens; their form was checked
}

// Decision has the state that a decision is based on, and what allowed it. When the view changes, the request is decided again.
type Decision struct {
	Hold        catalog.Hold
	held        bool
	View        *catalog.View // changes between decisions only
	confirmed   bool          // the view has everything that was committed when the request arrived
	unconfirmed error         // why the view could not be confirmed, see OfItem
	leased      bool          // the answer relies on the lease, not on a confirmed view

	Work      policy.Work   // how much work decisions may still take
	looped    policy.Work   // how much earlier ones took, see Another
	turn      func()        // gives back the turn, see TakeTurn
	overtaken bool          // the view is no longer the latest after the wait for the turn
	query     auth.Query    // of the latest decision on a key
	Facts     Facts         // of the latest decision
	Effect    policy.Effect // of the latest decision
	room      [2]keptValues // memory for Facts.kept, as long as they fit

	SawContext bool // a policy or a grant has asked for the encryption context

	Guarding bool             // keep the records that authorize the request: its transaction guards them
	reads    []auth.Decision  // of a change: the decisions that authorized it
	granted  []fsm.Guard      // of a change: the grants and accounts that authorized it
	scanned  []fsm.ScopeGuard // of a change: the scopes that its authorization looked through
}

// Outcome is the result of the call.
type Outcome struct {
	epoch, index uint64 // for the answer
	applied      bool   // a change is done
	brief        bool   // the change is remembered for fsm.ShortMemory only
	answer       any    // given to leave; wiped if it is not sent

	Generated       secret.Bytes    // material of the key that is being made
	Used            [2]*catalog.Key // keys that were used if the call succeeds
	UsedKeys        int
	PendingDeletion *catalog.Key // a key that was refused because it is to be deleted

	foundOut map[reflect.Type]any // see Once
	redeemed *redeemed            // see KeyShares
}

// Once calls find once for the request, however often the request is decided, and returns the same value each time. The type T
// identifies the value.
func Once[T any](r *Request, find func() (T, error)) (T, error) {
	key := reflect.TypeFor[T]()
	if before, ok := r.foundOut[key]; ok {
		return before.(T), nil
	}
	now, err := find()
	if err == nil {
		if r.foundOut == nil {
			r.foundOut = map[reflect.Type]any{}
		}
		r.foundOut[key] = now
	}
	return now, err
}

// Release lets go of the catalog, which cannot be sealed while a request holds it. It may be called more than once.
func (r *Request) Release() {
	r.endTurn()
	if r.held {
		r.held = false
		r.Hold.Release()
	}
}

// abandoned ends a call that panicked: it releases everything, and counts and records the call like any other. Nobody knows how
// far a change came, so it counts as made.
func (r *Request) abandoned() {
	r.Generated.Wipe()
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

// run serves the call up to the audit record.
func (r *Request) run(ctx context.Context) (any, error) {
	hold, err := r.Catalog.Hold()
	if err != nil {
		return nil, err
	}
	r.Hold, r.held = hold, true
	r.refreshView()
	if err := r.awaitIndex(ctx); err != nil {
		return nil, err
	}
	switch {
	case r.handler.Change != nil:
		if r.handler.fresh {
			if err := r.confirm(ctx); err != nil {
				return nil, err
			}
		}
		return r.change(ctx)
	case r.handler.urgent:
	case r.Op.Crypto, r.Call.Stale && !r.handler.lasting:
		r.leased = true
		if err = r.Node.Lease(); err == nil {
			r.refreshView() // the lease vouches for what is opened now, not for the view taken before
		}
	default:
		err = r.confirm(ctx)
	}
	if err != nil {
		return nil, err
	}
	if r.handler.Read != nil {
		return r.decide(ctx, r.handler.Read)
	}
	return r.act(ctx)
}

// look takes the latest view.
func (r *Request) refreshView() {
	r.View = r.Hold.View()
	r.epoch, r.index = r.View.Epoch(), r.View.Index()
}

// awaitIndex waits until the view has what the caller has seen. Every later epoch has all indexes of an earlier one.
func (r *Request) awaitIndex(ctx context.Context) error {
	c := r.Call
	if c.MinEpoch < r.epoch || c.MinEpoch == r.epoch && c.MinIndex <= r.index {
		return nil
	}
	if r.authenticate() != nil || r.Principal.Account == "" {
		return nil // do not wait for strangers; a caller whom this node does not know yet is confirmed before the refusal
	}
	if c.MinEpoch == r.epoch {
		ctx, cancel := context.WithTimeout(ctx, indexWait)
		defer cancel()
		err := r.Catalog.WaitOpened(ctx, c.MinIndex)
		if err == nil {
			r.refreshView()
			return nil
		}
		if ctx.Err() == nil {
			return err
		}
	}
	return kms.Errorf(kms.CodeIndexNotReached, "This node has not reached %d.%d yet; it is at %d.%d.", c.MinEpoch, c.MinIndex, r.epoch, r.View.Index())
}

// confirm takes a view that is not older than the request.
func (r *Request) confirm(ctx context.Context) error {
	if err := r.Node.Confirm(ctx); err != nil {
		return err
	}
	if err := r.Hold.Sealing(); err != nil { // a sealed node confirms its records, not this view
		return err
	}
	r.refreshView()
	r.confirmed = true
	return nil
}

// Unmade is the error of a decision that needs something which is made at its first use, such as the key of alias/aws/NAME.
// decide makes it and decides again; callers never see this error.
type NeedsCreate struct {
	Refusal error // the answer if it is not made
	Make    func(context.Context) error
}

// Error implements error.
func (u *NeedsCreate) Error() string { return u.Refusal.Error() }

// AsItIs returns the refusal in place of an *Unmade, so that nothing is made.
func WithoutCreate(err error) error {
	if u, ok := err.(*NeedsCreate); ok {
		return u.Refusal
	}
	return err
}

// decide authenticates the caller and decides. A refusal may be wrong because the view is stale. So it does both again on a
// confirmed view, and only that decision counts. If an *Unmade is in the way, it makes that and decides again.
func (r *Request) decide(ctx context.Context, verdict func(*Request) (any, error)) (any, error) {
	for met := false; ; {
		answer, err := r.Attempt(verdict)
		if !r.confirmed && kms.IsRefusal(err) && err != r.malformed {
			if r.unconfirmed = r.confirm(ctx); r.unconfirmed == nil || r.handler.itemized && r.Node.Lease() == nil {
				r.refreshView() // a lease vouches for what is opened now
				answer, err = r.Attempt(verdict)
			}
			if err != nil && r.unconfirmed != nil {
				return nil, r.unconfirmed
			}
		}
		first, ok := err.(*NeedsCreate)
		if !ok {
			return answer, err
		}
		if !r.confirmed { // it may be made already
			err = r.confirm(ctx)
		} else if !met {
			met, err = true, first.Make(ctx)
		} else {
			err = errContended()
		}
		if err != nil {
			return nil, err
		}
	}
}

// Attempt authenticates and decides once, on the current view.
func (r *Request) Attempt(verdict func(*Request) (any, error)) (any, error) {
	r.reads, r.granted, r.scanned = r.reads[:0], r.granted[:0], r.scanned[:0] // of the previous decision
	r.Work, r.looped = policy.MaxWork, 0
	r.Found, r.UsedKeys, r.PendingDeletion, r.Parts = 0, 0, nil, nil
	if err := r.authenticate(); err != nil {
		return nil, err
	}
	if !r.checked {
		r.checked = true
		if err := r.takeQuota(); err != nil {
			return nil, err
		}
		if r.malformed == nil {
			r.malformed = r.handler.check(r)
		}
	}
	if r.malformed != nil {
		return nil, r.malformed
	}
	defer r.endTurn()
	answer, err := verdict(r)
	if !r.overtaken {
		return answer, err
	}
	WipeAnswer(answer)
	r.overtaken = false
	r.refreshView()
	return r.Attempt(verdict) // which has the turn already
}

// authenticate finds out who calls. A web identity has no name here until the operation has verified the token in the request.
func (r *Request) authenticate() error {
	if r.Op.Open {
		r.Principal = &auth.Principal{Type: auth.TypeWebIdentity}
		return nil
	}
	p, err := r.Authenticator.Authenticate(r.View, &r.Call.Auth)
	if err != nil {
		return err
	}
	if s := p.Session; s != nil {
		if err := s.CheckIssued(r.started.UnixMilli()); err != nil && s.CheckIssued(r.LogNow()) != nil {
			return err // by this node's clock and by the voters', so that one wrong clock ends no session
		}
	}
	r.Principal, r.Scope.Account = p, p.Account
	return nil
}

// takeQuota counts the request against the quota of its identity. Sessions count against their role.
func (r *Request) takeQuota() error {
	id := r.Principal.UserID
	if s := r.Principal.Session; s != nil && s.OfKey == "" {
		id = s.RoleID
	}
	if id == "" {
		return nil // nobody yet
	}
	ok, retry := r.Quota.Take(id)
	if ok {
		return nil
	}
	return kms.Errorf(kms.CodeThrottled, "The identity makes more requests than it may; try again later.").RetryIn(retry)
}

// act authorizes an operation of the cluster itself and carries it out. It releases the view first, since sealing waits for
// everybody who holds one.
func (r *Request) act(ctx context.Context) (any, error) {
	if !r.handler.urgent {
		if err := r.Audit.Healthy(); err != nil {
			return nil, err
		}
	}
	_, err := r.decide(ctx, func(r *Request) (any, error) { return nil, r.handler.Authorize(r) })
	if err != nil {
		return nil, err
	}
	r.Release()
	answer, index, err := r.handler.act(ctx, r)
	r.index = max(r.index, index)
	r.applied = err == nil && r.Op.Mutates
	return answer, err
}

// leave decides whether an answer or a refusal may be sent: only with its audit record written, while the lease holds, and if
// the node was not sealed meanwhile.
func (r *Request) finish(answer any, err error) (any, error) {
	r.answer = answer
	if kms.CodeOf(err) == kms.CodeSealed && r.held && !r.Catalog.Sealed() && r.Hold.Err() == nil {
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
		if err := r.Node.Lease(); err != nil {
			return err
		}
	}
	if !r.held {
		return nil
	}
	err := r.Hold.Err()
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

// await waits after a change until the members know it, for as long as the call says. By default it waits only if the change takes
// rights away. It returns the members that WaitAll still awaits, or nil.
func (r *Request) await(ctx context.Context) []string {
	var limit time.Duration
	switch r.Call.Wait {
	case WaitNone:
		return nil
	case WaitDefault:
		if !r.Op.Revokes {
			return nil
		}
		limit = revokeWait
	case WaitAll:
		limit = r.Call.Timeout
	}
	if limit > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, limit)
		defer cancel()
	}
	awaiting, err := r.awaitAll(ctx)
	if r.Call.Wait != WaitAll || err == nil && len(awaiting) == 0 {
		return nil
	}
	return append([]string{}, awaiting...)
}

// awaitAll asks the leader who has not seen the change. With WaitAll it tries again while there is no leader.
func (r *Request) awaitAll(ctx context.Context) ([]string, error) {
	const pause = 100 * time.Millisecond
	for {
		awaiting, err := r.Node.AwaitAll(ctx, r.index)
		if err == nil || r.Call.Wait != WaitAll || ctx.Err() != nil {
			return awaiting, err
		}
		select {
		case <-ctx.Done():
			return nil, err
		case <-time.After(pause):
		}
	}
}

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

// NotFound replaces catalog.ErrNotFound by a message for the caller. It returns other errors unchanged.
func NotFound(err error, format string, args ...any) error {
	if errors.Is(err, catalog.ErrNotFound) {
		return kms.Errorf(kms.CodeNotFound, format, args...)
	}
	return err
}
