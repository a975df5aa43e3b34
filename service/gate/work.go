package gate

import (
	"runtime"
	"time"

	"github.com/lockstep-kms/lockstep/auth"
	"github.com/lockstep-kms/lockstep/auth/policy"
	"github.com/lockstep-kms/lockstep/kms"
)

// maxLoopWork is the total policy evaluation budget of a request that decides on many items.
const maxLoopWork = 4 * policy.MaxWork

// maxQuickWork is how much work a policy evaluation may do before it has to wait for a CPU core with TakeTurn.
const maxQuickWork = policy.MaxWork / 20

// evaluate evaluates the policies. If the evaluation exceeds maxQuickWork, it waits for the caller's CPU turn and
// starts over with the full budget.
func (r *Request) evaluate(q *auth.Query) (auth.Decision, error) {
	if all := r.workLeft; r.turn.Turn == nil && all > maxQuickWork {
		r.workLeft = maxQuickWork
		if d := auth.Decide(q); r.workLeft >= 0 {
			r.workLeft += all - maxQuickWork
			return d, nil
		}
		r.workLeft = all
		if err := r.TakeTurn(); err != nil {
			return auth.Decision{}, err
		}
		defer r.EndTurn()
	}
	return auth.Decide(q), nil
}

// ErrPolicyTooExpensive returns the error for a request whose policy evaluation would use too much CPU time. The
// message lists the causes that the caller or an administrator can fix.
func ErrPolicyTooExpensive() error {
	return kms.Errorf(kms.CodeLimitExceeded, "The policies that apply to this request are too complex to evaluate. "+
		"Use fewer wildcards and policy variables in the policies, or send fewer context pairs, tags or claims.")
}

// NextItem must be called before each item of a loop that authorizes many items. It waits for the caller's turn on a
// CPU core and resets the work budget for evaluating policies. It returns false once the items together have used up
// maxLoopWork. It returns an error if the request's context has ended.
func (r *Request) NextItem() (bool, error) {
	if r.Ctx.Err() != nil {
		return false, r.errContextEnded()
	}
	if err := r.TakeTurn(); err != nil {
		return false, err
	}
	r.loopWorkSpent += policy.MaxWork - r.workLeft
	r.workLeft = policy.MaxWork
	return r.loopWorkSpent < maxLoopWork, nil
}

// StartItem must be called before each item of a batch whose items count as separate requests. Each item counts against
// the caller's quota and has a full budget for evaluating policies, which read their condition keys from message.
//
// Such a batch can take seconds. So it waits for a new turn on a CPU core if the previous item was slow, or if policies
// have used up one budget. It then goes on with the latest view. If r.View has changed, the handler must not reuse its
// earlier decisions.
func (r *Request) StartItem(index int, message any, afterSlowItem bool) error {
	r.item = message
	if index == 0 {
		return r.TakeTurn()
	}
	if r.Ctx.Err() != nil {
		return r.errContextEnded()
	}
	if index > r.itemsCharged { // The gate may run the handler again, and an item counts only once.
		r.itemsCharged = index
		if err := r.takeQuota(); err != nil {
			return err
		}
	}
	r.loopWorkSpent += policy.MaxWork - r.workLeft
	r.workLeft = policy.MaxWork
	if !afterSlowItem && r.loopWorkSpent < policy.MaxWork {
		return nil
	}
	r.loopWorkSpent = 0
	return r.renewTurn()
}

// renewTurn lets the account's other requests run, and then switches to the latest view.
func (r *Request) renewTurn() error {
	r.EndTurn()
	if err := r.awaitCore(); err != nil {
		return err
	}
	if err := r.pin.Sealing(); err != nil || r.View.SameState(r.pin.View()) {
		return err
	}
	r.refreshView()
	return r.authenticate()
}

// TakeTurn waits for the caller's turn on a CPU core. Call it before work that takes much longer than an encryption.
// The request keeps the turn until its handler returns, so the handler must not block on anything else after this call.
func (r *Request) TakeTurn() error {
	if r.turn.Turn != nil { // A handler that has started over must not lose its turn in another queue.
		return nil
	}
	if err := r.awaitCore(); err != nil {
		return err
	}
	// A cryptographic operation has done little so far, so it starts over on a new state even after a short wait.
	if r.Op.Crypto && r.leased && !r.View.SameState(r.pin.View()) {
		r.viewOutdated = true
		return errViewOutdated()
	}
	return r.Recheck()
}

func (r *Request) awaitCore() error {
	if err := r.hold(r.gate.cores, r.Principal.Account); err != nil {
		return err
	}

	runtime.Gosched() // Other ready goroutines run first, so that the account's other requests join the queue.
	return nil
}

func (r *Request) errContextEnded() error {
	return kms.Errorf(kms.CodeUnavailable,
		"The request was cancelled or timed out before it completed.").RetryIn(time.Second).WithCause(r.Ctx.Err())
}
