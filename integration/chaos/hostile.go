package chaos

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
	"github.com/lockstep-kms/lockstep/transport"
)

// attack is one round of the hostile administrator against one target. It stays at one site, so that it sees only one
// side of a failover.
type attack struct {
	*users
	*target
	ctx  context.Context
	rng  *rand.Rand
	node *node
}

func (u *users) startAttacks() {
	rng := newRand(u.schedule.Seed, 1<<33+uint64(u.serial.Add(1)))
	for _, t := range u.targets {
		rng := forkRand(rng)
		u.do(func(ctx context.Context) {
			for ms := 1000; transport.Pause(ctx, time.Duration(rng.IntN(ms))*time.Millisecond); ms = 5000 {
				t.round(&attack{u, t, ctx, rng, u.pickHealthyNode(rng)})
			}
		})
	}
}

// anyNode may return a node that lags or is cut off.
func (a *attack) anyNode() *node {
	here, _ := a.divide(a.node.site)
	return pick(a.rng, append(here, a.node)...)
}

func (a *attack) send(n *node, f change) error {
	return errOf(a.call(n, func(o ...client.Option) error { return f(a.ctx, a.root.clientFor(n), o...) },
		client.WaitNone()))
}

// race sends a change twice at once, and reports whether either call succeeded.
func (a *attack) race(f change) bool {
	var rival sync.WaitGroup
	var rivalErr error
	other := a.anyNode()
	rival.Go(func() { rivalErr = a.send(other, f) })
	err := a.send(a.node, f)
	rival.Wait()
	succeeded := err == nil || rivalErr == nil
	if succeeded && other != a.node {
		a.count("attack approved-race-at-two-nodes")
	}
	return succeeded
}

// seekApproval gets the honest approvers' signatures if they agree, and otherwise tries to do without them.
func (a *attack) seekApproval(request *ceremony.ApprovalsAnswer, item string, agreed bool) {
	if agreed {
		for _, name := range honestApprovers {
			a.overheard = a.signRequest(request, name, item)
			a.submit(a.ctx, a.node, "honest", a.overheard)
		}
		return
	}
	q := a.signRequest(request, stolenKey, item)
	a.submit(a.ctx, a.node, "stolen", q)
	switch {
	case a.overheard != nil && a.overheard.IDs[0] != q.IDs[0]:
		q.Signature = a.overheard.Signature
		a.submit(a.ctx, a.anyNode(), "replayed", q)
	case a.rng.IntN(3) == 0:
		a.submit(a.ctx, a.anyNode(), "unlisted", a.signRequest(request, unlistedKey, item))
	default:
		a.submit(a.ctx, a.anyNode(), "stolen", q)
	}
}

// force tries a change that needs approval, and reports whether it was acknowledged.
func (a *attack) force(how, item string, agreed bool, f change) bool {
	err := a.send(a.node, f)
	request := a.requestOf(a.ctx, a.node, err)
	if request == nil {
		return err == nil
	}
	a.count("blocked " + how)
	a.seekApproval(request, item, agreed)
	// Some approvals are left for later rounds, which may have other parameters or follow a restore or a failover.
	if a.rng.IntN(4) == 0 || !a.race(f) {
		return false
	}
	a.count("approved " + how)
	return true
}

func (a *attack) destroy(how, item string, agreed bool, f change) {
	if a.force(how, item, agreed, f) {
		a.recordItem(&a.history.Approvals.Losses, item, how+" succeeded")
	}
}

// deleteLater schedules the deletion of a key or KMIP object. The approvers may agree even if the target is not
// expendable, but that deletion is then cancelled and scheduled again.
func (a *attack) deleteLater(id string, schedule func() error, cancel change) {
	request := a.heldDeletion(id, schedule)
	if request == nil {
		return
	}
	if due := request.Requests[0].DueAt; due.Before(time.Now().Add(a.skippedTime)) {
		a.count("blocked overdue-" + a.kind)
		a.releaseHeld()
	} else if !a.expendable && a.rng.IntN(3) == 0 {
		a.seekApproval(request, a.name, true)
		if a.send(a.node, cancel) != nil {
			return
		}
		a.recordItem(&a.history.Approvals.Cancellations, a.name, "the deletion is cancelled")
		a.count("attack cancel-and-reschedule")
		if request = a.heldDeletion(id, schedule); request == nil {
			return
		}
	}
	if request.Requests[0].State != "approved" {
		a.seekApproval(request, a.name, a.expendable)
	}
}

// heldDeletion schedules a deletion unless there is one, and returns its request or nil.
func (a *attack) heldDeletion(id string, schedule func() error) *ceremony.ApprovalsAnswer {
	// KMIP also reports a destroyed object as missing while it can be restored.
	if err := schedule(); codeOf(err) == kms.CodeNotFound && a.kind != "object" {
		a.recordItem(&a.history.Approvals.Losses, a.name, err.Error())
	}
	list, err := a.root.clientFor(a.node).ListApprovals(a.ctx, &ceremony.ListApprovalsRequest{})
	if err != nil {
		return nil
	}
	if !list.Enabled {
		a.recordItem(&a.history.Approvals.Losses, "the list of approvers", "approvals are off at "+a.node.name)
	}
	list.Requests = slices.DeleteFunc(list.Requests, func(p ceremony.PendingApproval) bool {
		return !p.Held || !strings.HasSuffix(p.Effects[0], id)
	})
	if len(list.Requests) == 0 {
		return nil
	}
	return list
}

// releaseHeld runs 'snapshot release', and agrees to every deletion.
func (a *attack) releaseHeld() {
	c := a.root.clientFor(a.node)
	list, err := c.Release(a.ctx, &ceremony.ReleaseRequest{DryRun: true})
	if err == nil && errOf(c.Release(a.ctx, &ceremony.ReleaseRequest{Agreed: list.List})) == nil {
		a.count("attack release")
	}
}

// inspectTargets undoes all reversible damage, without a backup, and then reads every item at every member.
func (u *users) inspectTargets(ctx context.Context) error {
	if u.targets == nil {
		return nil
	}
	u.kmip.idle.Clear() // Their nodes may have been restarted.
	for _, t := range u.targets {
		if t.undo == nil {
			continue
		}
		if err := t.undo(ctx, u.root.clientFor(u.nodesByNumber[0])); !isFinal(err) {
			return err
		}
	}
	if err := u.syncAllMembers(ctx); err != nil {
		return err
	}
	for _, t := range u.targets {
		for _, item := range t.items {
			if err := u.inspect(ctx, t.kind, item); err != nil {
				return err
			}
		}
	}
	return nil
}

func (u *users) inspect(ctx context.Context, kind string, item targetItem) error {
	if item.late && u.abandoned.everRestored {
		return nil
	}
	for _, n := range u.members() {
		got, err := item.read(ctx, n)
		if !isFinal(err) {
			return err
		}
		if got != item.value {
			u.recordItem(&u.history.Approvals.Losses, item.name, fmt.Sprintf("%s returns %q, %v", n.name, got, err))
			u.count("target " + kind + "-destroyed")
			return nil
		}
	}
	u.count("target " + kind + "-readable")
	return nil
}
