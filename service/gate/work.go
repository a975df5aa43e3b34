package gate

import (
	"time"

	"github.com/lockstep-kms/lockstep/auth"
	"github.com/lockstep-kms/lockstep/auth/policy"
	"github.com/lockstep-kms/lockstep/kms"
)

// loopWork is what the decisions of one request may cost together when it decides on many things.
const loopWork = 4 * policy.MaxWork

// quickWork is what a decision may cost without a turn.
const quickWork = policy.MaxWork / 20

// evaluate asks the policies. If that turns out to be costly, it begins again when the account has its turn.
func (r *Request) evaluate(q *auth.Query) (auth.Decision, error) {
	if all := r.work; r.turn == nil && all > quickWork {
		r.work = quickWork
		if d := auth.Decide(q); r.work >= 0 {
			r.work += all - quickWork
			return d, nil
		}
		r.work = all
		if err := r.TakeTurn(); err != nil {
			return auth.Decision{}, err
		}
		defer r.endTurn()
	}
	return auth.Decide(q), nil
}

// ErrWork refuses a request whose decision would hold a processor for long. What it names is the caller's to change, or its
// administrator's.
func ErrWork() error {
	return kms.Errorf(kms.CodeLimitExceeded, "The policies that apply to this request take more work than one request may cost: "+
		"use fewer values with wildcards and policy variables in them, or less context, fewer tags or claims in the request.")
}

// Another lets a loop decide on one thing more, which may cost as much as any decision; false when all of them took as much as they
// may. It fails when nobody waits for the answer any longer.
func (r *Request) NextItem() (bool, error) {
	if r.Ctx.Err() != nil {
		return false, r.errEnded()
	}
	if err := r.TakeTurn(); err != nil {
		return false, err
	}
	r.looped += policy.MaxWork - r.work
	r.work = policy.MaxWork
	return r.looped < loopWork, nil
}

// TakeTurn comes before work that holds a processor much longer than an encryption does, see turns.Cores. The turn lasts until
// the decision ends, which must wait for nothing else from here on.
func (r *Request) TakeTurn() error {
	if r.turn != nil {
		return nil
	}
	var ok bool
	if r.turn, ok = r.gate.cores.Wait(r.Ctx, r.Principal.Account); !ok {
		return r.errEnded()
	}
	if r.overtaken = r.Op.Crypto && r.leased && r.hold.View() != r.View; r.overtaken { // the line can be seconds long: attempt begins again
		return kms.Errorf(kms.CodeUnavailable, "The state changed while the request waited; try again.")
	}
	return r.hold.Err() // sealed while it waited
}

func (r *Request) endTurn() {
	if r.turn != nil {
		r.turn()
		r.turn = nil
	}
}

func (r *Request) errEnded() error {
	return kms.Errorf(kms.CodeUnavailable, "The request ended before it was answered.").RetryIn(time.Second).WithCause(r.Ctx.Err())
}
