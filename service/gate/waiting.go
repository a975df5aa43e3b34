package gate

import (
	"cmp"
	"context"
	"time"

	"github.com/lockstep-kms/lockstep/internal/fairqueue"
	"github.com/lockstep-kms/lockstep/kms"
)

// This file is how a request waits for other requests or for a service. api/door/DESIGN.md has the reasons.

const (
	// shortWait is how long a request may wait while it holds one of the node's slots for concurrent requests.
	shortWait = 100 * time.Millisecond
	// longestWait leaves time to do the work and respond before a door's write timeout.
	longestWait = 45 * time.Second
	// maxRestarts keeps a request that waits several times from starting over forever on a busy cluster.
	maxRestarts = 3
)

// Queue is a kind of work that requests do in turns.
type Queue struct {
	Turns     *fairqueue.Set
	PerCaller int           // jobs that one caller may have in one queue of Turns
	Patience  time.Duration // longest wait for a turn
	Full      error         // for a request that may not wait, or by default has waited in vain
	Expired   error         // if set, for a request that has waited in vain
}

// heldTurn is the turn that a request has. It has at most one, so it never holds one while it waits for another.
type heldTurn struct {
	*fairqueue.Turn
	set  *fairqueue.Set
	name string
}

// Enqueue waits for the caller's turn in the queue of that name, and then calls Recheck. The request keeps the turn
// until it calls EndTurn, needs another or is decided. So a handler that starts over does not wait again.
func (r *Request) Enqueue(q Queue, name string) error {
	if err := r.hold(q, name); err != nil {
		return err
	}

	return r.Recheck()
}

func (r *Request) hold(q Queue, name string) error {
	if r.viewOutdated { // A batch goes on after an item's error.
		return errViewOutdated()
	}
	if r.turn.set == q.Turns && r.turn.name == name {
		return nil
	}

	r.EndTurn()
	turn, err := r.awaitTurn(q, name)
	if err == nil {
		r.turn = heldTurn{turn, q.Turns, name}
	}

	return err
}

// EndTurn gives up the turn, if the request has one.
func (r *Request) EndTurn() {
	if r.turn.Turn != nil {
		r.turn.Leave()
		r.turn = heldTurn{}
	}
}

// awaitTurn returns a turn that has started.
func (r *Request) awaitTurn(q Queue, name string) (*fairqueue.Turn, error) {
	account, caller := cmp.Or(r.Scope.Account, "anonymous/"+name), cmp.Or(r.identity(), r.Call.Source)
	turn := q.Turns.Join(name, caller, q.PerCaller)
	if turn == nil {
		return nil, q.Full
	}

	// A free turn is taken even if the context has ended. That also happens when a client closes only the sending half
	// of its connection.
	if turn.Started() {
		return turn, nil
	}

	ctx, cancel := context.WithTimeout(r.Ctx, q.Patience)
	defer cancel()
	defer context.AfterFunc(r.gate.Closing, cancel)()
	allowed := r.Wait(ctx, turn.Wait, account, account+"/"+caller)
	if turn.Started() {
		return turn, nil
	}

	turn.Leave()
	switch {
	case r.Ctx.Err() != nil:
		return nil, r.errContextEnded()
	case r.gate.Closing.Err() != nil:
		return nil, kms.Errorf(kms.CodeUnavailable, "The node is stopping; nothing was changed. Use another node.")
	case allowed && q.Expired != nil:
		return nil, q.Expired
	default:
		return nil, q.Full
	}
}

// Wait calls a function that may block until its context ends. If that takes long, the request moves to the door's
// waiting room, where it counts against the given shares. If those have no place left, Wait ends the context and
// returns false. Call Recheck before relying on an earlier decision.
func (r *Request) Wait(ctx context.Context, block func(context.Context), shares ...string) (allowed bool) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	capacity, moved := r.Call.Capacity, make(chan bool, 1)
	timer := time.AfterFunc(shortWait, func() {
		ok := capacity == nil || capacity.MoveToWaitingRoom(shares...)
		if !ok {
			cancel()
		}
		moved <- ok
	})
	defer func() { // Even after a panic, the door must not release the request while it moves.
		if !timer.Stop() {
			r.waited = true
			allowed = <-moved
		}
	}()

	block(ctx)
	return true
}

// Recheck returns an error if the request has waited long and its decision may no longer hold, for example because a
// permission was revoked. The handler must return the error. The gate then runs it again on the latest view.
func (r *Request) Recheck() error {
	if !r.waited {
		return r.pin.Err()
	}

	r.waited = false
	if err := r.pin.Sealing(); err != nil {
		return err
	}
	if r.changing || r.handler == nil { // The guards of a change cover what it has read.
		return nil
	}
	if err := r.CheckLease(); err != nil {
		return err
	}
	if r.handler.lasting && !r.leased { // A session outlives the state on which it was issued.
		if err := r.gate.Node.Confirm(r.Ctx); err != nil {
			return err
		}
	}
	if r.View.SameState(r.pin.View()) {
		return nil
	}

	r.restarts++
	r.viewOutdated = r.restarts <= maxRestarts
	return errViewOutdated()
}

func errViewOutdated() error {
	return kms.Errorf(kms.CodeUnavailable, "The cluster's data changed while the request was queued; try again.")
}

// identity returns the id of the caller's user or role, or "" if it has none. Sessions count as their role.
func (r *Request) identity() string {
	switch p := r.Principal; {
	case p == nil:
		return ""
	case p.Session != nil && p.Session.OfKey == "":
		return p.Session.RoleID
	default:
		return p.UserID
	}
}
