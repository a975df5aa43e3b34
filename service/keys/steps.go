package keys

import (
	"cmp"
	"slices"

	"github.com/lockstep-kms/lockstep/audit"
	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/catalog"
	"github.com/lockstep-kms/lockstep/service/gate"
)

// This file plans the changes of scheduled work. Package schedule decides when each is due.

const (
	destroyBatch           = 200 // grants or materials that one transaction deletes
	maxMaterialsInLastStep = 100 // a key with more materials than this is destroyed in several transactions
)

// Step is one unit of scheduled work on a key.
type Step struct {
	Key    *catalog.Key
	Change string // event name of the transaction
	Event  string // event name of the audit record; "" for an intermediate step
	Plan   func(*gate.Request, *gate.Change, *catalog.Key) error
}

// ExpireStep returns the step that destroys the imported material with the given id.
func ExpireStep(k *catalog.Key, id string) Step {
	expire := func(r *gate.Request, c *gate.Change, k *catalog.Key) error {
		changed := k.Key
		return dropMaterial(r, c, k, &changed, id)
	}
	return Step{k, "key.material_expired", kms.EventDeleteExpiredKeyMaterial, expire}
}

// RotateStep returns the step that rotates a key on its schedule.
func RotateStep(k *catalog.Key) Step { return Step{k, "key.rotated", kms.EventRotateKey, rotateDue} }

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
	if err := rotate(r, c, k, &changed, related, kms.RotationAutomatic); err != nil {
		return err
	}

	c.Details = audit.Texts("previousKeyMaterialId", k.Current().ID, "currentKeyMaterialId", changed.Newest().ID)
	return nil
}

// DestroyStep returns the next step in destroying a key. The first steps delete the key's grants in separate
// transactions. If the key has many materials, most of them are deleted in the same way. The last step deletes the key
// and everything that remains. A step commits only if the key's record is unchanged, so canceling the deletion stops
// the remaining steps. A new leader can resume at any point.
func DestroyStep(r *gate.Request, k *catalog.Key) Step {
	grants := len(r.View.Grants(k.Scope, k.Raw, "", 1)) > 0
	materials := !sharesMaterial(r, k) && len(liveMaterials(r, k)) > maxMaterialsInLastStep
	switch {
	case (grants || materials) && !k.Destroying:
		return Step{k, "key.destroying", "", beginDestruction}
	case grants:
		return Step{k, "grant.deleted", "", destroyGrants}
	case materials:
		return Step{k, "key.material_deleted", "", destroyMaterials}
	}
	return Step{k, "key.destroyed", kms.EventDeleteKey, destroyKey}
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
		left := grantTombstone(g)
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

// tombstoneOf returns what remains of a destroyed key.
func tombstoneOf(k *kms.Key) kms.Key {
	left := *k
	left.Description, left.Tags = "", nil
	return left
}

// destroyKey deletes a key with its aliases, policy and usage record. It also deletes the key's material unless other
// regions need it.
func destroyKey(r *gate.Request, c *gate.Change, k *catalog.Key) error {
	ids := r.View.IDs()
	left := tombstoneOf(&k.Key)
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

// waitPeriodEnd returns the end, in Unix ms, of a waiting period that starts now. The clocks may be behind the latest
// time that the cluster has recorded. The period then counts from the recorded time, so that slow clocks do not shorten
// it. If the clocks stay behind and jump forward later, fsm.Clock records the jump and extends the period.
func waitPeriodEnd(r *gate.Request, days int32) int64 {
	return max(r.LogNow(), cmp.Or(r.View.Clock().Seen, r.View.LogTime())) + int64(days)*dayMillis
}

// checkMaterialLeft returns an error if the scheduler has already destroyed some of k's material, so that its deletion
// cannot be canceled.
func checkMaterialLeft(r *gate.Request, k *catalog.Key) error {
	if !k.Destroying {
		return nil
	}
	view := r.View
	for _, m := range k.AllMaterials() {
		if view.Has(view.IDs().Material(m.ID)) {
			view = view.Peek("the scheduler destroys the first material before the others")
		} else if !m.Missing {
			return kms.Errorf(kms.CodeInvalidState, "%s is being destroyed: some of its key material is gone.", k.ARN)
		}
	}
	return nil
}
