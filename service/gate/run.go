package gate

import (
	"context"

	"github.com/lockstep-kms/lockstep/auth"
	"github.com/lockstep-kms/lockstep/auth/policy"
	"github.com/lockstep-kms/lockstep/kms"
)

// run serves the call up to the audit record.
func (r *Request) run(ctx context.Context) (any, error) {
	hold, err := r.gate.Catalog.Hold()
	if err != nil {
		return nil, err
	}
	r.hold, r.held = hold, true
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
		if err = r.gate.Node.Lease(); err == nil {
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
	r.View = r.hold.View()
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
		err := r.gate.Catalog.WaitOpened(ctx, c.MinIndex)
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
	if err := r.gate.Node.Confirm(ctx); err != nil {
		return err
	}
	if err := r.hold.Sealing(); err != nil { // a sealed node confirms its records, not this view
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
		answer, err := r.attempt(verdict)
		if !r.confirmed && kms.IsRefusal(err) && err != r.malformed {
			if r.unconfirmed = r.confirm(ctx); r.unconfirmed == nil || r.handler.itemized && r.gate.Node.Lease() == nil {
				r.refreshView() // a lease vouches for what is opened now
				answer, err = r.attempt(verdict)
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

// attempt authenticates and decides once, on the current view.
func (r *Request) attempt(verdict func(*Request) (any, error)) (any, error) {
	r.reads, r.granted, r.scanned = r.reads[:0], r.granted[:0], r.scanned[:0] // of the previous decision
	r.work, r.looped = policy.MaxWork, 0
	r.found, r.usedKeys, r.pendingDeletion, r.parts = 0, 0, nil, nil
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
	return r.attempt(verdict) // which has the turn already
}

// authenticate finds out who calls. A web identity has no name here until the operation has verified the token in the request.
func (r *Request) authenticate() error {
	if r.Op.Open {
		r.Principal = &auth.Principal{Type: auth.TypeWebIdentity}
		return nil
	}
	p, err := r.gate.Authenticator.Authenticate(r.View, &r.Call.Auth)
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
	ok, retry := r.gate.Quota.Take(id)
	if ok {
		return nil
	}
	return kms.Errorf(kms.CodeThrottled, "The identity makes more requests than it may; try again later.").RetryIn(retry)
}

// act authorizes an operation of the cluster itself and carries it out. It releases the view first, since sealing waits for
// everybody who holds one.
func (r *Request) act(ctx context.Context) (any, error) {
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
	answer, index, err := r.handler.act(ctx, r)
	r.index = max(r.index, index)
	r.applied = err == nil && r.Op.Mutates
	return answer, err
}
