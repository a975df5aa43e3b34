package approval

import (
	"context"
	"encoding/json"
	"fmt"
	"math"
	"slices"
	"sync"

	"github.com/lockstep-kms/lockstep/audit"
	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/internal/approver"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
	"github.com/lockstep-kms/lockstep/service/catalog"
	"github.com/lockstep-kms/lockstep/service/gate"
	"github.com/lockstep-kms/lockstep/service/objects"
)

const (
	pageSize   = 1000
	sweepBatch = 100

	maxRejectionBytes = 160 << 10 // Rejections rewrite their keys, and must fit into one transaction.
)

func entry(v *catalog.View, p *kms.Approvers, a catalog.Pending) ceremony.PendingApproval {
	e := ceremony.PendingApproval{ID: a.ID, State: "pending", Held: a.IsHeld(), Requester: a.Requester,
		Operation: a.Operation, Effects: a.Effects, Names: a.Names, RejectedBy: a.RejectedBy,
		ApprovedBy: append([]string{}, a.ApprovedBy...)}
	if a.IsHeld() {
		e.DueAt = kms.When(a.Date)
		describeSubject(v.Peek("the details of a deletion are only shown"), &e, a)
	} else {
		e.ExpiresAt = kms.When(a.Date)
	}
	if a.RejectedBy != "" {
		e.State = "rejected"
	} else if p.Approves(&a.Approval) {
		e.State = "approved"
	}
	return e
}

// describeSubject adds what helps approvers to recognize a held deletion.
func describeSubject(v *catalog.View, e *ceremony.PendingApproval, a catalog.Pending) {
	if a.Note != nil {
		e.ScheduledBy, e.ScheduledAs = a.Note.Requester, a.Note.Name
	}
	if a.Key == nil {
		stored, _ := v.StoredFetch(a.Object)
		e.LastUsedAt = kms.When(max(stored.At, v.Fetches().Of(a.Object).At))
		return
	}
	e.Description = fmt.Sprintf("%.200s", a.Key.Description)
	var last int64
	if used, _, _ := v.Usage(a.Key); used != nil { // Scheduling the deletion has stored the uses of all nodes.
		for _, use := range used.Operations {
			last = max(last, use.At)
		}
	}
	e.LastUsedAt = kms.When(last)
}

// storeRejection adds a rejection to the key or object of a held deletion.
func storeRejection(r *gate.Request, c *gate.Change, a *catalog.Pending) error {
	c.BeyondLimit = true // An account must not prevent a rejection by being full.
	if a.Key != nil {
		k := a.Key.Key
		k.Note = k.Note.WithRejection(a.RejectedBy)
		return c.Put(r, a.Subject, &k, r.View.IDs().ScopesOfKey(&k)...)
	}
	return objects.RejectErasure(r, c, a.Object, a.RejectedBy)
}

// pending returns the approvers and all requests, or nil if approvals are off.
func pending(v *catalog.View, now int64) (*kms.Approvers, []catalog.Pending, error) {
	p, err := v.Approvers()
	if p == nil {
		return nil, nil, err
	}
	all, err := v.Peek("only the requests that a change writes matter").PendingApprovals(p, now)
	return p, all, err
}

func authorizedPending(r *gate.Request) (*kms.Approvers, []catalog.Pending, error) {
	if err := r.AllowOperation(); err != nil {
		return nil, nil, err
	}
	return pending(r.View, r.LogNow())
}

// Status counts the changes that are waiting for approvers. It returns nil if approvals are off.
func Status(v *catalog.View, now int64) (*ceremony.ApprovalStatus, error) {
	p, all, err := pending(v, now)
	if p == nil || err != nil {
		return nil, err
	}
	s := &ceremony.ApprovalStatus{Required: p.Required, Approvers: len(p.Keys)}
	for _, a := range all {
		switch {
		case p.Approves(&a.Approval):
		case !a.IsHeld():
			s.Pending++
		case a.Date <= now:
			s.Overdue++
			fallthrough
		default:
			s.Held++
		}
	}
	return s, nil
}

func list(r *gate.Request, q *ceremony.ListApprovalsRequest) (any, error) {
	p, all, err := authorizedPending(r)
	if err != nil {
		return nil, err
	}
	if p == nil {
		all = rejectedDeletions(r)
	}
	all = slices.DeleteFunc(all, func(a catalog.Pending) bool { return a.ID <= q.Marker })
	a := answer(r, p, all[:min(len(all), pageSize)])
	if len(all) > pageSize {
		a.NextMarker = all[pageSize-1].ID
	}
	if q.Exceptions {
		a.Exceptions, err = exceptions(r.View)
	}
	return a, err
}

func find(r *gate.Request, ids ...string) (p *kms.Approvers, found []catalog.Pending, err error) {
	p, all, err := authorizedPending(r)
	if err != nil {
		return nil, nil, err
	}
	if p == nil {
		return nil, nil, kms.Errorf(kms.CodeNotFound, "Approvals are off, so there are no requests.")
	}
	for n, id := range ids {
		i := slices.IndexFunc(all, func(a catalog.Pending) bool { return a.ID == id })
		if i < 0 {
			return nil, nil, kms.Errorf(kms.CodeNotFound, "There is no pending request %s. It may have expired, or "+
				"been used, rejected or cancelled. Run 'lockstep approval list' to see the current requests.", id)
		}
		if slices.Contains(ids[:n], id) {
			return nil, nil, kms.Errorf(kms.CodeValidation, "Request %s is listed twice.", id)
		}
		found = append(found, all[i])
	}
	return p, found, nil
}

func describe(r *gate.Request, q *ceremony.DescribeApprovalRequest) (any, error) {
	p, found, err := find(r, q.ID)
	return answer(r, p, found), err
}

// replay responds to a retry with the current configuration, and those of its requests that are still pending.
func replay(r *gate.Request, _ *gate.Records) (any, error) {
	p, all, err := authorizedPending(r)
	if err != nil {
		return nil, err
	}
	ids := gate.FieldOf[[]string](r.Call.Request, "IDs")
	a := answer(r, p, slices.DeleteFunc(all, func(a catalog.Pending) bool { return !slices.Contains(ids, a.ID) }))
	if r.Op == kms.OpEnableApprovals {
		a.Exceptions, err = exceptions(r.View)
	}
	return a, err
}

func sign(r *gate.Request, q *ceremony.SignApprovalsRequest) (*gate.Change, error) {
	p, found, err := find(r, q.IDs...)
	if err != nil {
		return nil, err
	}
	statement := answer(r, p, found).Statement(r.Op == kms.OpApproveRequests)
	if quoted, _ := json.Marshal(string(statement)); len(quoted) > ceremony.MaxStatementBytes {
		return nil, kms.Errorf(kms.CodeValidation,
			"The statement to be signed is too long. Sign fewer requests at a time.")
	}
	name, signature, err := approver.Verify(p.Keys, ceremony.ApprovalNamespace, statement, q.Signature)
	if err != nil {
		return nil, kms.Errorf(kms.CodeInvalidSignature, "The signature was refused: %v.", err)
	}
	c := &gate.Change{Event: "approval.signed"}
	for i := range found {
		if err := decide(r, c, &found[i], name); err != nil {
			return nil, err
		}
	}
	size := 0
	for _, w := range c.Writes {
		size += len(w.Body)
	}
	if len(found) > 1 && r.Op == kms.OpRejectRequests && size > maxRejectionBytes {
		return nil, kms.Errorf(kms.CodeValidation,
			"These keys are too large to reject together. Reject fewer at a time.")
	}
	r.Note("approver", name)
	r.NotePair(audit.Evidence("statement", string(statement)))
	r.NotePair(audit.Evidence("signature", signature))
	c.Answer = answer(r, p, found)
	return c, nil
}

// decide records an approver's decision on one request.
func decide(r *gate.Request, c *gate.Change, a *catalog.Pending, name string) error {
	switch {
	case r.Op == kms.OpRejectRequests:
		a.RejectedBy = name
	case a.RejectedBy != "":
		return kms.Errorf(kms.CodeInvalidState, "%s rejected request %s. To ask again, cancel the deletion and "+
			"schedule it again.", a.RejectedBy, a.ID)
	case slices.Contains(a.ApprovedBy, name):
		return kms.Errorf(kms.CodeInvalidState, "%s has already approved request %s. Each approver counts once.",
			name, a.ID)
	default:
		a.ApprovedBy = append(a.ApprovedBy, name)
	}
	switch {
	case a.IsHeld():
		r.View.Has(a.Subject) // This read makes a concurrent cancellation a conflict.
		if a.RejectedBy != "" {
			if err := storeRejection(r, c, a); err != nil {
				return err
			}
		}
		return c.Put(r, a.Ref, &a.Approval)
	case a.RejectedBy != "":
		return c.Delete(r, a.Ref, &kms.Approval{Schema: 1})
	}
	return c.Put(r, a.Ref, &a.Approval, r.View.IDs().ApprovalsOf(a.Account, a.Caller)...)
}

// Sweep deletes the records of requests that have expired, are void or cannot be decrypted.
func Sweep(ctx context.Context, g *gate.Gate) error {
	r, err := g.Background(ctx)
	if err != nil {
		return err
	}
	defer r.Release()
	if c, err := planSweep(r); c == nil {
		return err
	}
	for more := true; more && ctx.Err() == nil; { // Expired requests count against the limits until they are deleted.
		more, err = r.Commit(ctx, func() (*gate.Change, error) { return planSweep(r) })
	}
	return err
}

func planSweep(r *gate.Request) (*gate.Change, error) {
	p, err := r.View.Approvers()
	if err != nil {
		return nil, err
	}
	c, now := &gate.Change{Event: "approval.expired"}, r.LogNow()
	all := r.View.Peek("a record that stays is left to the next sweep")
	due := sync.OnceValue(func() map[string]bool { return dueDeletions(all, now) })
	all.State().Ascend(fsm.KindApproval, "", func(id fsm.ID, _ fsm.Record) bool {
		ref := fsm.Ref{Kind: fsm.KindApproval, ID: id}
		a, _ := all.Approval(ref, now)
		// The record of a cancelled deletion stays until its date can no longer be scheduled again.
		if p == nil || a == nil || ref != all.ApprovalRef(p, a) || a.Date < now && !due()[a.Effects[0]] {
			err = c.Delete(r, ref, &kms.Approval{Schema: 1})
		}
		return err == nil && len(c.Writes) < sweepBatch
	})
	if err != nil || len(c.Writes) == 0 {
		return nil, err
	}
	return c, nil
}

// dueDeletions returns the effects of the scheduled deletions, including all that are due.
func dueDeletions(v *catalog.View, now int64) map[string]bool {
	effects := map[string]bool{}
	for _, k := range v.Due(now, math.MaxInt) {
		effects[v.KeyDeletion(&k.Key)] = true
	}
	for o := range v.DestroyedObjects() {
		effects[v.ObjectErasure(o)] = true
	}
	return effects
}
