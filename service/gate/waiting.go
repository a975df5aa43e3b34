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

// heldTurn is the turn that a request has. It has at most one, so it never holds one while it waits for another.
type heldTurn struct {
	*fairqueue.Turn
	set  *fairqueue.Set
	name string
}

// enqueue waits for the caller's turn in the queue of that name, and then calls Recheck. The request keeps the turn
// until it calls EndTurn, needs another or is decided. So a handler that starts over does not wait again.
func (r *Request) enqueue(q queue, name string) error {
	if err := r.hold(q, name); err != nil {
		return err
	}

	return r.Recheck()
}

func (r *Request) hold(q queue, name string) error {
	if r.viewOutdated { // A batch goes on after an item's error.
		return errViewOutdated()
	}
	if r.turn.set == q.turns && r.turn.name == name {
		return nil
	}

	r.EndTurn()
	turn, err := r.awaitTurn(q, name)
	if err == nil {
		r.turn = heldTurn{turn, q.turns, name}
	}

	return err
}

// EndTurn gives up the turn, if the request has one.
func (r *Request) EndTurn() {
	if r.turn.Turn != nil {
		r.turn.End(r.Ctx)
		r.turn = heldTurn{}
	}
}

// awaitTurn returns a turn that has started.
func (r *Request) awaitTurn(q queue, name string) (*fairqueue.Turn, error) {
	caller := cmp.Or(r.identity(), r.Call.Source)
	turn := q.turns.Join(name, caller, q.perCaller)
	if turn == nil {
		return nil, q.full
	}

	// A free turn is taken even if the context has ended. That also happens when a client closes only the sending half
	// of its connection.
	if !turn.Queued() {
		return turn, nil
	}

	// Most waits are short, and must cost little beside a signature.
	timer := time.NewTimer(shortWait)
	defer timer.Stop()
	select {
	case <-turn.Ready():
		return turn, nil
	case <-timer.C:
	}

	account := cmp.Or(r.Scope.Account, "anonymous/"+name)
	if err := r.waitLong(q, turn, account, account+"/"+caller); err != nil {
		turn.End(r.Ctx)
		return nil, err
	}

	return turn, nil
}

// waitLong waits for a turn in the door's waiting room.
func (r *Request) waitLong(q queue, turn *fairqueue.Turn, shares ...string) error {
	r.waited = true
	if err := r.moveToWaitingRoom(shares); err != nil && !turn.Started() {
		refusal := *kms.AsError(q.full) // Clients know the queue's status, but only the door knows the limit.
		refusal.Message = kms.AsError(err).Message
		return &refusal
	}

	timer := time.NewTimer(q.patience - shortWait)
	defer timer.Stop()
	select {
	case <-turn.Ready():
	case <-r.Ctx.Done():
	case <-r.gate.Closing.Done():
	case <-timer.C:
	}

	switch {
	case r.Ctx.Err() != nil:
		return r.errContextEnded()
	case turn.Started():
		return nil
	case r.gate.Closing.Err() != nil:
		return kms.Errorf(kms.CodeUnavailable, "The node is stopping; nothing was changed. Use another node.")
	default:
		return cmp.Or(q.expired, q.full)
	}
}

func (r *Request) moveToWaitingRoom(shares []string) error {
	if r.Call.Capacity == nil {
		return nil
	}
	return r.Call.Capacity.MoveToWaitingRoom(shares...)
}

// Wait calls a function that may block until its context ends. If that takes long, the request moves to the door's
// waiting room, where it counts against the given shares. If those have no place left, Wait ends the context and
// returns false. Call Recheck before relying on an earlier decision.
func (r *Request) Wait(ctx context.Context, block func(context.Context), shares ...string) (allowed bool) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	moved := make(chan bool, 1)
	timer := time.AfterFunc(shortWait, func() {
		ok := r.moveToWaitingRoom(shares) == nil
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
	if r.handler == nil {
		return nil
	}
	if !r.changing {
		if err := r.checkCurrent(); err != nil {
			return err
		}
	}

	// The guards of a change cover what it has read. It starts over only to avoid work that they would reject.
	guarded := r.changing && r.restarts >= maxRestarts
	if guarded || r.View.SameState(r.pin.View()) {
		return nil
	}

	r.restarts++
	r.viewOutdated = r.restarts <= maxRestarts
	return errViewOutdated()
}

// checkCurrent returns an error if the node's latest view may be too old for a read.
func (r *Request) checkCurrent() error {
	if err := r.CheckLease(); err != nil {
		return err
	}
	if r.handler.lasting && !r.leased { // A session outlives the state on which it was issued.
		return r.gate.Node.Confirm(r.Ctx)
	}

	return nil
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
