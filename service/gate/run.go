package gate

import (
	"cmp"
	"context"
	"reflect"

	"github.com/lockstep-kms/lockstep/auth"
	"github.com/lockstep-kms/lockstep/auth/policy"
	"github.com/lockstep-kms/lockstep/kms"
)

// run serves the call, up to but not including its audit record.
func (r *Request) run(ctx context.Context) (any, error) {
	pin, err := r.gate.Catalog.Pin()
	if err != nil {
		return nil, err
	}
	r.pin, r.isPinned = pin, true
	r.refreshView()
	if err := r.awaitIndex(ctx); err != nil {
		return nil, err
	}
	switch {
	case r.handler.Change != nil && r.handler.Read == nil:
		if r.handler.fresh {
			if err := r.confirm(ctx); err != nil {
				return nil, err
			}
		}
		return r.runChange(ctx)
	case r.handler.urgent:
	case r.handler.lasting:
		err = r.confirmOrLease(ctx)
	case r.Op.Crypto, r.Call.AllowStale, r.handler.whileCutOff && r.IsCutOff():
		r.leased = true
		if err = r.CheckLease(); err == nil {
			r.refreshView() // A valid lease proves only that the latest view is recent enough, so switch to it.
		}
	default:
		err = r.confirm(ctx)
	}
	if err != nil {
		return nil, err
	}
	if r.handler.Read == nil {
		return r.runAdmin(ctx)
	}
	answer, err := r.decide(ctx, r.handler.Read)
	if _, writes := answer.(*Change); writes { // See ReadOrWrite.
		return r.runChange(ctx)
	}
	return answer, err
}

// IsCutOff reports whether the node has a site and cannot reach the leader.
func (r *Request) IsCutOff() bool {
	_, cutOff := r.gate.Node.CutOff()
	return cutOff
}

// refreshView switches the request to the latest view.
func (r *Request) refreshView() {
	r.View = r.pin.View()
	r.epoch, r.index = r.View.Epoch(), r.View.Index()
}

// awaitIndex waits until the view has reached the epoch and index that the caller has already seen. A later epoch
// includes every index of an earlier epoch.
func (r *Request) awaitIndex(ctx context.Context) error {
	c := r.Call
	if c.MinEpoch < r.epoch || c.MinEpoch == r.epoch && c.MinIndex <= r.index {
		return nil
	}
	if r.authenticate() != nil || r.Principal.Account == "" {
		// Do not wait on behalf of an unauthenticated caller. The credentials may be valid but too new for this node.
		// Such a caller is still served, because decide catches up with the leader before it refuses a request.
		return nil
	}
	if c.MinEpoch == r.epoch {
		ctx, cancel := context.WithTimeout(ctx, indexWait)
		defer cancel()
		err := r.gate.Catalog.WaitOpened(ctx, c.MinIndex)
		if err == nil {
			r.refreshView()
			return nil
		}
		if ctx.Err() == nil {
			return err
		}
	}
	return kms.Errorf(kms.CodeIndexNotReached, "This node has not reached the requested log position %d.%d yet; it "+
		"is at %d.%d (epoch.index).",
		c.MinEpoch, c.MinIndex, r.epoch, r.View.Index())
}

// confirm catches up with the leader. It switches to a view that includes every change that was committed before the
// request arrived.
func (r *Request) confirm(ctx context.Context) error {
	if err := r.gate.Node.Confirm(ctx); err != nil {
		return err
	}
	// Once sealing has begun, the view is not updated any more. It may then be outdated although Confirm succeeded.
	if err := r.pin.Sealing(); err != nil {
		return err
	}
	r.refreshView()
	r.confirmed = true
	return nil
}

// NeedsCreate is an error that tells the gate to create a resource on first use, such as the managed key of
// alias/aws/NAME, and decide again. Clients never see this error.
type NeedsCreate struct {
	Refusal error // the error to return if the resource is not created
	Make    func(context.Context) error
}

// Error implements error.
func (u *NeedsCreate) Error() string { return u.Refusal.Error() }

// WithoutCreate replaces a *NeedsCreate error with its Refusal, so that nothing is created. It returns other errors
// unchanged.
func WithoutCreate(err error) error {
	if u, ok := err.(*NeedsCreate); ok {
		return u.Refusal
	}
	return err
}

// decide authenticates the caller and calls verdict, which authorizes and runs the operation. If the request is
// refused, the cause may be that this node's state is outdated. So decide catches up with the leader and repeats both
// steps, and only the second result counts. If verdict returns a *NeedsCreate, decide creates the resource and tries
// again.
func (r *Request) decide(ctx context.Context, verdict func(*Request) (any, error)) (any, error) {
	for created := false; ; {
		answer, err := r.attempt(verdict)
		if !r.confirmed && r.mayBeOutdated(err) && !r.standsWithoutLeader(err) {
			if r.confirmErr = r.confirm(ctx); r.confirmErr == nil || r.handler.itemized && r.gate.Node.Lease() == nil {
				r.refreshView() // A valid lease proves only that the latest view is recent enough.
				r.proxyWait = 0 // The second attempt repeats the calls of the first.
				answer, err = r.attempt(verdict)
			}
			if err != nil && r.confirmErr != nil {
				return nil, r.confirmErr
			}
		}
		first, ok := err.(*NeedsCreate)
		if !ok {
			return answer, err
		}
		if !r.confirmed { // The resource may already exist in a newer view.
			err = r.confirm(ctx)
		} else if r.Call.NoCreate {
			err = first.Refusal
		} else if !created {
			created, err = true, first.Make(ctx)
		} else {
			err = errContended()
		}
		if err != nil {
			return nil, err
		}
	}
}

// mayBeOutdated reports whether a newer view might not cause err. Stored state decides which aliases are valid.
func (r *Request) mayBeOutdated(err error) bool {
	return err != r.malformed && (kms.IsRefusal(err) || kms.CodeOf(err) == kms.CodeInvalidAliasName)
}

// attempt authenticates the caller, validates the request if that has not been done yet, and calls verdict on the
// current view of the state.
func (r *Request) attempt(verdict func(*Request) (any, error)) (any, error) {
	// Discard what the previous attempt collected.
	if r.changing {
		r.View = r.View.Recording()
	}
	r.workLeft, r.loopWorkSpent = policy.MaxWork, 0
	r.resourceCount, r.usedKeyCount, r.pendingDeletion, r.parts = 0, 0, nil, nil
	r.item, r.included = nil, includedOperation{}
	r.materials = r.materialBuf[:0]
	if err := r.authenticate(); err != nil {
		return nil, err
	}
	if err := r.resolveOperation(); err != nil {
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
	if d := r.Call.Dialect; d != nil {
		if err := d.Check(r); err != nil {
			return nil, err
		}
	}
	if r.malformed != nil {
		return nil, r.malformed
	}
	defer r.EndTurn()
	answer, err := verdict(r)
	if !r.viewOutdated {
		return answer, err
	}
	WipeAnswer(answer)
	r.viewOutdated = false
	r.refreshView()
	return r.attempt(verdict) // The request keeps its turn, so it does not wait again.
}

// authenticate identifies the caller. A web identity stays anonymous until the operation has verified the token in the
// request.
func (r *Request) authenticate() error {
	if r.Op.Open {
		r.Principal = &auth.Principal{Type: auth.TypeWebIdentity}
		return nil
	}
	d := r.Call.Dialect
	if d != nil {
		account, err := d.LoginAccount(r.View)
		if err != nil {
			return err
		}
		r.Call.Auth.Account = cmp.Or(account, r.Call.Auth.Account)
	}
	p, err := r.gate.Authenticator.Authenticate(r.View, &r.Call.Auth)
	if err != nil {
		return err
	}
	if s := p.Session; s != nil {
		if s.Counted && (d == nil || !d.CountedUse()) && !r.handler.countsUse {
			return auth.RejectedSession(s.AccessKeyID,
				"This API does not accept limited-use tokens, because it does not count token uses.")
		}
		if err := s.CheckIssued(r.started.UnixMilli()); err != nil && s.CheckIssued(r.LogNow()) != nil {
			// The session seems to have been issued in the future. It is rejected only if this node's clock and the
			// cluster's clock agree on that, so that a single wrong clock does not end valid sessions.
			return err
		}
	}
	r.Principal, r.Scope.Account = p, p.Account
	r.Call.Authenticated = true
	return nil
}

// takeQuota counts the request against the quota of its identity.
func (r *Request) takeQuota() error {
	id := r.identity()
	if id == "" {
		return nil // The caller has no identity yet.
	}
	ok, retry := r.gate.Quota.Take(id)
	if ok {
		return nil
	}
	return kms.Errorf(kms.CodeThrottled,
		"The identity has exceeded its request rate limit; try again later.").RetryIn(retry).
		Because(kms.ReasonRateLimit)
}

// runAdmin authorizes and performs an operation on the cluster itself. It releases the catalog before it acts. The
// operation may seal the node, and sealing would otherwise wait for this very request.
func (r *Request) runAdmin(ctx context.Context) (any, error) {
	if !r.handler.urgent {
		if err := r.gate.Audit.Healthy(); err != nil {
			return nil, err
		}
	}
	_, err := r.decide(ctx, func(r *Request) (any, error) { return nil, r.handler.Authorize(r) })
	if err != nil {
		return nil, err
	}
	r.Release()
	if r.Op.Mutates && !r.handler.urgent && !isRehearsal(r.Call.Request) {
		if err := r.intend(nil, nil); err != nil {
			return nil, err
		}
	}
	answer, index, err := r.handler.act(ctx, r)
	r.index = max(r.index, index)
	r.applied = err == nil && r.Op.Mutates
	return answer, err
}

// isRehearsal reports whether a request only asks what its operation would do.
func isRehearsal(request any) bool {
	for _, name := range []string{"DryRun", "Drill"} {
		field := reflect.ValueOf(request).Elem().FieldByName(name)
		if field.IsValid() && field.Bool() {
			return true
		}
	}
	return false
}
