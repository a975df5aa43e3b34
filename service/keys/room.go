package keys

import (
	"github.com/lockstep-kms/lockstep/internal/limits"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/catalog"
	"github.com/lockstep-kms/lockstep/service/gate"
)

// checkRoom refuses to write k if that makes its record too large. A record that is too large already, for example
// after a merge, can still be written without growing.
func checkRoom(r *gate.Request, k *kms.Key) error {
	spare := limits.SpareKeyBytes(k)
	if spare >= 0 {
		return nil
	}
	stored, _, err := r.LookUp(k.Scope, kms.KeyRef{ID: k.ID})
	if err == nil && spare >= limits.SpareKeyBytes(&stored.Key) {
		return nil
	}
	return limits.KeyVersions.Errorf("The key has %d versions. With this change, its versions, regions, description "+
		"and tags would exceed the size limit. Use a new key.", len(k.Materials))
}

// versionsLeft returns how many more versions fit into k and its related keys in other regions.
func versionsLeft(k *catalog.Key, related []*catalog.Key) int {
	left := limits.VersionsLeft(&k.Key)
	for _, other := range related {
		left = min(left, limits.VersionsLeft(&other.Key))
	}
	return left
}

// checkVersionFits returns an error if k cannot be rotated again.
func checkVersionFits(k *catalog.Key, related []*catalog.Key) error {
	if versionsLeft(k, related) > 0 {
		return nil
	}
	return limits.KeyVersions.Errorf("The key %s has %d versions and no room for another. The key keeps working; for "+
		"new material, use a new key.", k.ARN, len(k.Materials))
}
