package approval

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/catalog"
	"github.com/lockstep-kms/lockstep/service/gate"
	"github.com/lockstep-kms/lockstep/service/keys"
	"github.com/lockstep-kms/lockstep/service/objects"
)

// rejectedDeletions returns the deletions that an approver has rejected. They stay held while approvals are off.
func rejectedDeletions(r *gate.Request) []catalog.Pending {
	// Key shares are the way out of unreadable records. Keys and objects carry their own rejections.
	p, _ := r.View.Approvers()
	all, _ := r.View.Peek("a rejection outlasts approvals").PendingApprovals(cmp.Or(p, &kms.Approvers{}), r.LogNow())
	return slices.DeleteFunc(all, func(a catalog.Pending) bool { return a.RejectedBy == "" })
}

// cancelRejectedFirst returns nil if no deletion is rejected. Otherwise its result makes the gate cancel them, and then
// decide the request again. Each takes a transaction, because a key's record can fill half of one.
func cancelRejectedFirst(r *gate.Request) error {
	rejected := rejectedDeletions(r)
	if len(rejected) == 0 {
		return nil
	}

	cancelAll := func(b *gate.Request) error {
		for _, a := range rejected {
			_, err := b.Commit(r.Ctx, func() (*gate.Change, error) { return planCancellation(b, a) })
			if err != nil && !errors.Is(err, catalog.ErrNotFound) {
				return err
			}
		}
		return nil
	}
	return &gate.NeedsCreate{
		Refusal: kms.Errorf(kms.CodeInvalidState, "Cancel the deletions that approvers have rejected first."),
		Make:    func(context.Context) error { return r.Aside(cancelAll) },
	}
}

// planCancellation returns nil if the rejected deletion is no longer scheduled.
func planCancellation(r *gate.Request, a catalog.Pending) (*gate.Change, error) {
	if a.Key == nil {
		return objects.CancelErasure(r, a.Object, a.Effects[0])
	}

	r.Scope = a.Key.Scope
	k, err := r.View.Key(a.Key.Scope, a.Key.Raw)
	if err != nil || r.View.KeyDeletion(&k.Key) != a.Effects[0] {
		return nil, err
	}

	// An account must not keep approvals on by being full.
	c := &gate.Change{Event: "key.deletion_cancelled", BeyondLimit: true}
	c.Audit = append(c.Audit, r.ResourceEvent("CancelRejectedDeletion", k.Scope, gate.TypeKey, k.ARN))
	kept := keys.WithoutDeletion(k.Key)
	return c, c.Put(r, a.Subject, kept, r.View.IDs().ScopesOfKey(kept)...)
}
