package catalog

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/lockstep-kms/lockstep/kms"
)

// This file words the warnings of a restore: the changes that it undoes and that restored.go leaves out. They need no
// confirmation, so adding one breaks no script. Either parameter of each function may be nil, but not both.

// revertedParts names the parts of a record that are marked as changed.
func revertedParts(changed map[string]bool) string {
	maps.DeleteFunc(changed, func(_ string, differs bool) bool { return !differs })
	if len(changed) == 0 {
		return ""
	}
	return "returns to the backup's " + strings.Join(slices.Sorted(maps.Keys(changed)), ", ")
}

func orZero[T any](p *T) *T { return cmp.Or(p, new(T)) }

func describeAccountReversion(is, was *kms.Account) string {
	if is == nil || was == nil {
		return ""
	}
	return revertedParts(map[string]bool{"alias": is.Alias != was.Alias})
}

func describeCredentialReversion(is, was *kms.Credential) string {
	return revertedParts(map[string]bool{"state (inactive)": is != nil && !is.Disabled && orZero(was).Disabled})
}

func describeSuspensionReversion(is, was *kms.Suspension) string {
	return revertedParts(map[string]bool{"state (in force)": orZero(is).Since == 0 && orZero(was).Since != 0})
}

func describeSettingReversion(_, was *kms.Setting) string {
	if was == nil {
		return "returns to its default"
	}
	return ""
}

// describeSecretIDReversion covers a secret id that was deleted and imported again.
func describeSecretIDReversion(is, was *kms.SecretID) string {
	if is == nil || was == nil {
		return ""
	}
	return revertedParts(map[string]bool{
		"accessor": is.Accessor != was.Accessor,
		"expiry":   is.Expires != was.Expires,
		"metadata": !maps.Equal(is.Metadata, was.Metadata),
	})
}

func describeKeyReversion(is, was *kms.Key) string {
	if is == nil || was == nil {
		return ""
	}
	schedule, oldSchedule := orZero(is.Rotation), orZero(was.Rotation)
	stateIsListed := was.State == kms.StateEnabled || (was.Deletion == 0) != (is.Deletion == 0)
	deletionMoves := is.Deletion < was.Deletion || is.Window != was.Window
	changed := map[string]bool{
		"deletion date":     is.State == was.State && deletionMoves,
		"description":       is.Description != was.Description,
		"primary region":    orZero(is.MultiRegion).Primary != orZero(was.MultiRegion).Primary,
		"rotation schedule": schedule.Period != oldSchedule.Period || schedule.Seconds != oldSchedule.Seconds,
		"minimum versions": was.MinDecryption > is.MinDecryption || was.MinEncryption > is.MinEncryption ||
			orZero(is.Transit).OwnMinimums != orZero(was.Transit).OwnMinimums,
		"state (" + string(was.State) + ")": is.State != was.State && !stateIsListed,
		// Rotating to material that was imported before the backup adds no material, so it is not a loss.
		"current version": was.Announced != nil &&
			slices.ContainsFunc(is.Materials, func(m kms.Material) bool { return m.ID == was.Announced.ID }),
	}
	old := map[string]kms.Material{}
	for _, m := range was.AllMaterials() {
		old[m.ID] = m
	}
	changed["expiry or description of imported material"] = slices.ContainsFunc(is.AllMaterials(),
		func(m kms.Material) bool {
			o, ok := old[m.ID]
			return ok && (o.Expires != m.Expires || o.Description != m.Description)
		})
	return revertedParts(changed)
}
