package keys

import (
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/catalog"
	"github.com/lockstep-kms/lockstep/service/gate"
)

// A key's record lists all its versions. The record must stay so far below the limits on a record and a transaction
// that the key can always be disabled and deleted.
const (
	maxKeyBytes           = 120 << 10 // description, tags and versions
	maxKeyBytesAllRegions = 176 << 10 // the same, summed over all regions of a multi-Region key
	versionBytes          = 110       // upper bound for one kms.Material without its description and VaultForm
	vaultFormBytes        = 48
	waitingBytes          = 10
)

// textBytes returns the size of a key's description and tags.
func textBytes(k *kms.Key) int {
	size := len(k.Description)
	for key, value := range k.Tags {
		size += len(key) + len(value)
	}
	return size
}

// spareBytes returns by how much k's record may still grow. The result is negative if it is too large.
func spareBytes(k *kms.Key) int {
	spare := maxKeyBytes
	if k.MultiRegion != nil {
		spare = min(spare, maxKeyBytesAllRegions/len(k.MultiRegion.Regions))
	}
	for _, m := range k.AllMaterials() {
		if spare -= versionBytes + len(m.Description); m.Vault != nil {
			spare -= vaultFormBytes
		}
		if m.Waits() {
			spare -= waitingBytes
		}
	}
	return spare - textBytes(k)
}

// checkRoom refuses to write k if that makes its record too large. A record that is too large already, for example
// after a merge, can still be written without growing.
func checkRoom(r *gate.Request, k *kms.Key) error {
	spare := spareBytes(k)
	if spare >= 0 {
		return nil
	}
	if stored, _, err := r.LookUp(k.Scope, kms.KeyRef{ID: k.ID}); err == nil && spare >= spareBytes(&stored.Key) {
		return nil
	}
	return kms.Errorf(kms.CodeLimitExceeded, "A key with %d versions has no room for that many versions, regions "+
		"and bytes of description and tags. Use a new key.", len(k.Materials))
}

// versionsLeft returns how many more versions fit into k and its related keys in other regions.
func versionsLeft(k *catalog.Key, related []*catalog.Key) int {
	left := min(kms.MaxKeyVersions-len(k.Materials), spareBytes(&k.Key)/versionBytes)
	for _, other := range related {
		left = min(left, spareBytes(&other.Key)/versionBytes)
	}
	return max(0, left)
}

// checkVersionFits returns an error if k cannot be rotated again.
func checkVersionFits(k *catalog.Key, related []*catalog.Key) error {
	if versionsLeft(k, related) > 0 {
		return nil
	}
	return kms.Errorf(kms.CodeLimitExceeded, "%s has %d versions and no room for another. It keeps working; "+
		"for new material, use a new key.", k.ARN, len(k.Materials))
}
