package keys

import (
	"context"
	"errors"
	"iter"
	"slices"
	"time"

	"github.com/lockstep-kms/lockstep/audit"
	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/catalog"
	"github.com/lockstep-kms/lockstep/service/gate"
)

// The scheduler rotates keys, expires material and destroys keys when they are due. It runs on the leader. The due time
// is stored in the key's record, and a step commits only if that record is unchanged. So no step is done twice, even if
// there are two leaders or a response is lost. A step waits until a majority of the voters agree that its time has
// come. A destruction also waits until the cluster has observed its whole waiting period; see held.go.

const (
	// dueBatch is the number of keys that one call of RunDue examines, earliest due time first. Keys whose work keeps
	// failing stay at the front of that order. The number is large so that they cannot crowd out the other keys.
	dueBatch               = 1 << 17
	destroyBatch           = 200 // grants or materials that one transaction deletes
	maxMaterialsInLastStep = 100 // a key with more materials than this is destroyed in several transactions

	// rsaBudget is the time after which one call of RunDue begins no further rotation of an RSA key. Each takes up to
	// seconds, and the leader's other jobs wait until RunDue returns.
	rsaBudget = 10 * time.Second
)

// RunDue performs the scheduled work that is due, except for rotations of RSA keys beyond rsaBudget. The leader calls
// it periodically, and on other nodes it does nothing. If work on a key fails, RunDue tries the remaining keys and then
// returns the first error.
func RunDue(ctx context.Context, s *gate.Gate) error {
	view := s.Catalog.View()
	if view == nil || view.Held() {
		return nil
	}
	var first error
	due := view.DueExcept(s.Node.Clock(), dueBatch, refusedRotations(view, s.MaxKeyBytes))
	for k := range inTurn(due, s.Node.Clock) {
		if ctx.Err() != nil {
			return ctx.Err()
		}
		if !s.Node.Due(k.Due()) {
			continue
		}
		if err := runKey(ctx, s, k.Scope, k.Raw); err != nil {
			if affectsAllKeys(err) {
				return err
			}
			s.Logger.WarnContext(ctx, "scheduled work on a key failed and will be retried", "key", k.ARN, "error", err)
			if first == nil {
				first = err
			}
		}
	}
	return first
}

// refusedRotations returns a filter that selects the rotations of full accounts, which would otherwise crowd out all
// later work. It lets each account's first one through, whose failure tells the operator.
func refusedRotations(view *catalog.View, limit int64) func(*catalog.Key) bool {
	refused := map[string]int{}
	return func(k *catalog.Key) bool {
		if k.Rotation == nil || k.State != kms.StateEnabled || view.KeyBytes(k.Scope.Account) < limit {
			return false
		}
		refused[k.Scope.Account]++
		return refused[k.Scope.Account] > 1
	}
}

// inTurn yields the keys that are due in the order in which to work on them. Rotations of RSA keys come last, and only
// until rsaBudget has passed on the clock. Accounts take turns at them, so that one's backlog does not starve another.
func inTurn(due []*catalog.Key, clock func() int64) iter.Seq[*catalog.Key] {
	return func(yield func(*catalog.Key) bool) {
		var rounds [][]*catalog.Key // Round n has the nth RSA rotation of each account.
		counts := map[string]int{}
		for _, k := range due {
			if k.Spec.IsRSA() && k.Rotation != nil && k.State == kms.StateEnabled {
				n := counts[k.Scope.Account]
				if counts[k.Scope.Account]++; n == len(rounds) {
					rounds = append(rounds, nil)
				}
				rounds[n] = append(rounds[n], k)
			} else if !yield(k) {
				return
			}
		}
		end := clock() + rsaBudget.Milliseconds()
		for _, k := range slices.Concat(rounds...) {
			if clock() >= end || !yield(k) {
				return
			}
		}
	}
}

// affectsAllKeys reports whether the work on every other key would fail with the same error.
func affectsAllKeys(err error) bool {
	switch kms.CodeOf(err) {
	case kms.CodeSealed, kms.CodeAuditBlocked: // CodeUnavailable may concern only one key's record.
		return true
	}
	_, all := errors.AsType[*gate.NodeWideError](err)
	return all
}

// runKey performs all due steps for one key, in order.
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

// runStep performs and audits the first due step for a key, if there is one.
func runStep(r *gate.Request, ctx context.Context, raw [16]byte) (done bool, err error) {
	var next step
	done, err = r.Commit(ctx, func() (*gate.Change, error) {
		if next, err = nextStep(r, raw); err != nil || next.plan == nil {
			return nil, err
		}
		c := &gate.Change{Event: next.Change}
		return c, next.plan(r, c, next.key)
	})
	r.WipeGenerated()
	if next.event != "" {
		r.ObserveScheduled(next.event, err)
	} else if err != nil && next.plan != nil {
		// An intermediate step of a deletion failed, so the deletion cannot continue.
		r.ObserveScheduled(kms.EventDeleteKey, err)
	}
	unknown := kms.CodeOf(err) == kms.CodeOutcomeUnknown
	if next.event == "" || !done && !unknown {
		return done, err
	}
	if done {
		r.Logger.InfoContext(r.Ctx, "scheduled work is done", "event", next.event, "key", next.key.ARN)
	}
	// A step with an unknown outcome is audited too. If it was applied, it will not come due again, so there is no
	// later chance to audit it.
	var details []audit.Pair
	// Record the keyring term (the number of the current keyring key). With it, an operator can later find out whether
	// encrypted copies of the deleted key may remain, even after the key's tombstone is gone.
	if next.event == kms.EventDeleteKey {
		details = append(details, audit.Int(kms.DetailKeyringTerm, int64(r.View.Term())))
	}
	if blocked := r.AuditEvent(next.event, r.Scope, next.key.ARN, err, details...); err == nil {
		err = blocked
	}
	return done, err
}

// step is one unit of scheduled work on a key.
type step struct {
	key    *catalog.Key
	Change string // event name of the transaction
	event  string // event name of the audit record; "" for an intermediate step
	plan   func(*gate.Request, *gate.Change, *catalog.Key) error
}

// nextStep returns the first step that is due for a key in the request's view.
func nextStep(r *gate.Request, raw [16]byte) (step, error) {
	k, err := r.View.Key(r.Scope, raw)
	if errors.Is(err, catalog.ErrNotFound) {
		return step{}, nil
	}
	if err != nil {
		return step{}, err
	}
	due := func(at int64) bool { return at > 0 && r.LogNow() >= at && r.Node.Due(at) }
	over := func(w waitPeriod) bool { return w.isOver(r) }
	switch m := findExpiredMaterial(k, over); {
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

// findExpiredMaterial returns an imported material of k that has expired, or nil if there is none. The given function
// decides whether a material's lifetime has ended.
func findExpiredMaterial(k *catalog.Key, over func(waitPeriod) bool) *kms.Material {
	all := k.AllMaterials()
	for i := range all {
		if !all[i].Missing && all[i].Expires > 0 && over(expiryWait(&all[i])) {
			return &all[i]
		}
	}
	return nil
}

// rotateDue gives a key new material at the end of its rotation period. The next rotation date is counted from the
// scheduled date rather than from now, unless the result would already be in the past. A rotation for which there is no
// room stays overdue, which raises an alert.
func rotateDue(r *gate.Request, c *gate.Change, k *catalog.Key) error {
	if err := r.CheckRoom(k.Scope.Account); err != nil { // An RSA key would be generated in vain at every attempt.
		return err
	}
	if k.Rotation.Seconds != 0 { // Only such schedules add versions fast enough to fill the memory.
		if err := r.CheckGrowth(); err != nil {
			return err
		}
	}
	changed, schedule := k.Key, *k.Rotation
	period := schedule.Interval().Milliseconds()
	if schedule.Next += period; schedule.Next <= r.LogNow() {
		schedule.Next = r.LogNow() + period
	}
	changed.Rotation = &schedule
	related, err := keysInOtherRegions(r, k)
	if err != nil {
		return err
	}
	return rotate(r, c, k, &changed, related, kms.RotationAutomatic)
}

// destroyStep returns the next step in destroying a key. The first steps delete the key's grants in separate
// transactions. If the key has many materials, most of them are deleted in the same way. The last step deletes the key
// and everything that remains. A step commits only if the key's record is unchanged, so canceling the deletion stops
// the remaining steps. A new leader can resume at any point.
func destroyStep(r *gate.Request, k *catalog.Key) step {
	grants := len(r.View.Grants(k.Scope, k.Raw, "", 1)) > 0
	materials := !sharesMaterial(r, k) && len(liveMaterials(r, k)) > maxMaterialsInLastStep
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

// beginDestruction marks the key's record as being destroyed in several steps.
func beginDestruction(r *gate.Request, c *gate.Change, k *catalog.Key) error {
	changed := k.Key
	changed.Destroying = true
	return writeKey(r, c, &changed)
}

// sharesMaterial reports whether k is a multi-Region key whose counterparts in other regions use the same material.
func sharesMaterial(r *gate.Request, k *catalog.Key) bool {
	return k.MultiRegion != nil && len(k.MultiRegion.Regions) > 1
}

// liveMaterials returns the materials of k whose secret bytes are currently stored.
func liveMaterials(r *gate.Request, k *catalog.Key) []kms.Material {
	all := k.AllMaterials()
	view := r.View.Peek("the key's record stands for its materials, which can be too many to guard")
	return slices.DeleteFunc(all, func(m kms.Material) bool { return !view.Has(view.IDs().Material(m.ID)) })
}

func destroyGrants(r *gate.Request, c *gate.Change, k *catalog.Key) error {
	for _, g := range r.View.Grants(k.Scope, k.Raw, "", destroyBatch) {
		// The tombstone keeps only a few fields, because full grants can be so large that few would fit in a
		// transaction.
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

// destroyKey deletes a key with its aliases, policy and usage record. It also deletes the key's material unless other
// regions need it.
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
	return detachFromOtherRegions(r, c, k)
}

// detachFromOtherRegions updates the counterparts of the destroyed key k, if there are any, so that they no longer list
// k's region. It deletes the material of k that no counterpart uses. A primary key that is scheduled for deletion waits
// for its replica keys. If k was the last of them, the primary key's waiting period starts now.
func detachFromOtherRegions(r *gate.Request, c *gate.Change, k *catalog.Key) error {
	related, err := keysInOtherRegions(r, k)
	if err != nil {
		return err
	}
	for _, other := range related {
		changed := other.Key
		left := slices.DeleteFunc(slices.Clone(k.MultiRegion.Regions), func(region string) bool { return region == k.Scope.Region })
		changed.MultiRegion = &kms.MultiRegion{Primary: k.MultiRegion.Primary, Regions: left}
		if changed.State == kms.StatePendingReplicaDeletion && len(left) == 1 {
			changed.State, changed.Deletion = kms.StatePendingDeletion, waitPeriodEnd(r, changed.Window)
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
