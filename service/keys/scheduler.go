package keys

import (
	"context"
	"errors"
	"slices"

	"github.com/lockstep-kms/lockstep/audit"
	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/catalog"
	"github.com/lockstep-kms/lockstep/service/gate"
)

// The scheduler rotates, expires and destroys what is due. It runs wherever the leader is. When something
// is due stands in the key's record, and whoever does it guards that record: two leaders, or one that lost an
// answer, never do it twice. Nothing is done before a majority of the voters say that its time has come, and
// nothing is destroyed before its wait is over: see held.go.

const (
	dueBatch      = 1 << 17 // keys that one run looks at: those that fail again and again stand before the others
	destroyBatch  = 200     // grants or materials that one transaction deletes
	manyMaterials = 100
)

// RunDue does what is due. The leader calls it again and again; a node that does not lead does nothing. It
// returns the first error, after it has tried the other keys.
func RunDue(ctx context.Context, s *gate.Gate) error {
	view := s.Catalog.View()
	if view == nil || view.Held() {
		return nil
	}
	var first error
	for _, k := range view.Due(s.Node.Clock(), dueBatch) {
		if ctx.Err() != nil {
			return ctx.Err()
		}
		if !s.Node.Due(k.Due()) {
			continue
		}
		if err := runKey(ctx, s, k.Scope, k.Raw); err != nil {
			if concernsAll(err) {
				return err
			}
			s.Logger.WarnContext(ctx, "scheduled work on a key failed and is tried again", "key", k.ARN, "error", err)
			if first == nil {
				first = err
			}
		}
	}
	return first
}

// concernsAll reports whether an error will meet every other key too.
func concernsAll(err error) bool {
	switch kms.CodeOf(err) {
	case kms.CodeSealed, kms.CodeAuditBlocked: // not CodeUnavailable: that is a record of this key
		return true
	}
	_, all := errors.AsType[*gate.Unheard](err)
	return all
}

// runKey does what is due of one key, one thing after the other.
func runKey(ctx context.Context, s *gate.Gate, scope kms.Scope, raw [16]byte) error {
	for {
		if err := s.Audit.Healthy(); err != nil {
			return err
		}
		r, err := s.BackgroundIn(ctx, scope)
		if err != nil {
			return err
		}
		done, err := runStep(r, ctx, raw)
		r.Release()
		if err != nil || !done {
			return err
		}
	}
}

// runStep does the first thing that is due of a key, if there is one, and records it.
func runStep(r *gate.Request, ctx context.Context, raw [16]byte) (done bool, err error) {
	var next step
	done, err = r.Commit(ctx, func() (*gate.Change, error) {
		if next, err = nextStep(r, raw); err != nil || next.plan == nil {
			return nil, err
		}
		c := &gate.Change{Event: next.Change, Guards: []fsm.Guard{next.key.Guard()}}
		return c, next.plan(r, c, next.key)
	})
	r.WipeGenerated()
	if next.event != "" {
		r.ObserveScheduled(next.event, err)
	} else if err != nil && next.plan != nil { // a part of a deletion, which cannot go on
		r.ObserveScheduled(kms.EventDeleteKey, err)
	}
	unknown := kms.CodeOf(err) == kms.CodeOutcomeUnknown
	if next.event == "" || !done && !unknown {
		return done, err
	}
	if done {
		r.Logger.InfoContext(r.Ctx, "scheduled work is done", "event", next.event, "key", next.key.ARN)
	}
	// What may have been done has a record too: nobody finds it due again, to write one later.
	var details []audit.Pair
	if next.event == kms.EventDeleteKey { // so that what is left of the key can be looked up when the tombstone is gone
		details = append(details, audit.Int(kms.DetailKeyringTerm, int64(r.View.Term())))
	}
	if blocked := r.AuditEvent(next.event, r.Scope, next.key.ARN, err, details...); err == nil {
		err = blocked
	}
	return done, err
}

// step is one thing that is due of a key.
type step struct {
	key    *catalog.Key
	Change string // event name of the transaction
	event  string // of the audit record; "" for one that goes on
	plan   func(*gate.Request, *gate.Change, *catalog.Key) error
}

// nextStep returns what is due first of a key, on the request's view.
func nextStep(r *gate.Request, raw [16]byte) (step, error) {
	k, err := r.View.Key(r.Scope, raw)
	if errors.Is(err, catalog.ErrNotFound) {
		return step{}, nil
	}
	if err != nil {
		return step{}, err
	}
	due := func(at int64) bool { return at > 0 && r.LogNow() >= at && r.Node.Due(at) }
	over := func(w wait) bool { return w.isOver(r) }
	switch m := expired(k, over); {
	case k.State == kms.StatePendingDeletion && over(deletionWait(&k.Key)):
		return destroyStep(r, k), nil
	case m != nil:
		return step{k, "key.material_expired", kms.EventDeleteExpiredKeyMaterial, func(r *gate.Request, c *gate.Change, k *catalog.Key) error {
			changed := k.Key
			return dropMaterial(r, c, k, &changed, m.ID)
		}}, nil
	case k.Rotation != nil && k.State == kms.StateEnabled && due(k.Rotation.Next):
		return step{k, "key.rotated", kms.EventRotateKey, rotateDue}, nil
	}
	return step{}, nil
}

// expired returns imported material whose wait is over, or nil.
func expired(k *catalog.Key, over func(wait) bool) *kms.Material {
	all := k.AllMaterials()
	for i := range all {
		if !all[i].Missing && all[i].Expires > 0 && over(expiryWait(&all[i])) {
			return &all[i]
		}
	}
	return nil
}

// rotateDue gives a key new material when its period is over. The next date counts from this one, not from when it
// was done, unless that has passed too.
func rotateDue(r *gate.Request, c *gate.Change, k *catalog.Key) error {
	changed := k.Key
	period := int64(k.Rotation.Period) * day
	next := k.Rotation.Next + period
	if now := r.LogNow(); next <= now {
		next = now + period
	}
	changed.Rotation = &kms.Rotation{Period: k.Rotation.Period, Next: next}
	related, err := related(r, k, c)
	if err != nil {
		return err
	}
	return rotate(r, c, k, &changed, related, kms.RotationAutomatic)
}

// destroyStep returns the next part of a key's destruction. Its grants and most of many materials go first,
// in transactions of their own, and then the key with what is left. Each part guards the key, so a
// cancellation stops the rest, and it does not matter where another leader goes on.
func destroyStep(r *gate.Request, k *catalog.Key) step {
	grants := len(r.View.Grants(k.Scope, k.Raw, "", 1)) > 0
	materials := !sharesMaterial(r, k) && len(liveMaterials(r, k)) > manyMaterials
	switch {
	case (grants || materials) && !k.Destroying:
		return step{k, "key.destroying", "", beginDestruction}
	case grants:
		return step{k, "grant.deleted", "", destroyGrants}
	case materials:
		return step{k, "key.material_deleted", "", destroyMaterials}
	}
	return step{k, "key.destroyed", kms.EventDeleteKey, destroyKey}
}

// beginDestruction says in the key's record that it is going in parts.
func beginDestruction(r *gate.Request, c *gate.Change, k *catalog.Key) error {
	changed := k.Key
	changed.Destroying = true
	return writeKey(r, c, &changed)
}

// sharesMaterial reports whether keys of other regions need the material.
func sharesMaterial(r *gate.Request, k *catalog.Key) bool {
	return k.MultiRegion != nil && len(k.MultiRegion.Regions) > 1
}

// liveMaterials returns the materials of a key that have a record.
func liveMaterials(r *gate.Request, k *catalog.Key) []kms.Material {
	all := k.AllMaterials()
	return slices.DeleteFunc(all, func(m kms.Material) bool { return !r.View.Has(r.View.IDs().Material(m.ID)) })
}

func destroyGrants(r *gate.Request, c *gate.Change, k *catalog.Key) error {
	for _, g := range r.View.Grants(k.Scope, k.Raw, "", destroyBatch) {
		// What is left is small: grants can be so large that few would fit into a transaction.
		left := &kms.Grant{Schema: 1, Scope: g.Scope, KeyID: g.KeyID, ID: g.ID, GranteePrincipal: g.GranteePrincipal, RetiringPrincipal: g.RetiringPrincipal}
		if err := c.Delete(r, fsm.Ref{Kind: fsm.KindGrant, ID: g.Record}, left); err != nil {
			return err
		}
	}
	return nil
}

func destroyMaterials(r *gate.Request, c *gate.Change, k *catalog.Key) error {
	live := liveMaterials(r, k)
	for _, m := range live[:min(len(live), destroyBatch)] {
		if err := deleteMaterial(r, c, k.Raw, m.Version, m.ID); err != nil {
			return err
		}
	}
	return nil
}

// destroyKey deletes a key, its aliases, policy, usage and, unless other regions need it, its material.
func destroyKey(r *gate.Request, c *gate.Change, k *catalog.Key) error {
	ids := r.View.IDs()
	left := k.Key
	left.Description, left.Tags = "", nil
	if err := c.Delete(r, ids.Key(k.Scope, k.ID), &left); err != nil {
		return err
	}
	if !k.DefaultPolicy {
		if err := c.Delete(r, ids.Policy(k.Scope, k.ID), &kms.Policy{Schema: 1, Scope: k.Scope, KeyID: k.ID}); err != nil {
			return err
		}
	}
	// Guarded, so that no alias and no record of use that comes meanwhile outlives the key.
	c.Below = append(c.Below, r.View.Unchanged(ids.AliasesOf(k.Scope, k.ID)))
	c.Guard(r.View.Guard(ids.Usage(k.Scope, k.ID)))
	for _, a := range r.View.AliasesOf(k.Scope, k.Raw, "", gate.MaxAliasesOfKey) {
		if err := c.Delete(r, fsm.Ref{Kind: fsm.KindAlias, ID: a.Record}, &a.Alias); err != nil {
			return err
		}
	}
	if ref := ids.Usage(k.Scope, k.ID); r.View.Has(ref) {
		if err := c.Delete(r, ref, &kms.Usage{Schema: 1, Scope: k.Scope, KeyID: k.ID}); err != nil {
			return err
		}
	}
	return leaveRelated(r, c, k)
}

// leaveRelated takes a key that is destroyed out of its multi-Region key, and deletes material that no key has any
// more. The window of a primary key that waited for its last replica begins.
func leaveRelated(r *gate.Request, c *gate.Change, k *catalog.Key) error {
	related, err := related(r, k, c)
	if err != nil {
		return err
	}
	for _, other := range related {
		changed := other.Key
		left := slices.DeleteFunc(slices.Clone(k.MultiRegion.Regions), func(region string) bool { return region == k.Scope.Region })
		changed.MultiRegion = &kms.MultiRegion{Primary: k.MultiRegion.Primary, Regions: left}
		if changed.State == kms.StatePendingReplicaDeletion && len(left) == 1 {
			changed.State, changed.Deletion = kms.StatePendingDeletion, windowEnd(r, changed.Window)
		}
		if err := writeKey(r, c, &changed); err != nil {
			return err
		}
	}
	for _, m := range liveMaterials(r, k) {
		if slices.ContainsFunc(related, func(other *catalog.Key) bool { return other.Holds(m.ID) }) {
			continue
		}
		if err := deleteMaterial(r, c, k.Raw, m.Version, m.ID); err != nil {
			return err
		}
	}
	return nil
}
