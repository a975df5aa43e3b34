package keys

import (
	"encoding/hex"
	"slices"
	"strconv"

	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/catalog"
	"github.com/lockstep-kms/lockstep/service/gate"
)

// MergedID returns the ID that imported material has in Key.Merged. Its original ID is a fingerprint, which would
// collide if the key had the same material as another version.
func MergedID(ids catalog.IDs, id string, version uint32) string {
	merged := ids.Hash("merged material", id, strconv.Itoa(int(version)))
	return hex.EncodeToString(merged[:])
}

func containsMaterial(all []kms.Material, id string) bool {
	return slices.ContainsFunc(all, func(m kms.Material) bool { return m.ID == id })
}

// changeMerged changes the entries of k.Merged that stand for the imported material with the given ID, and returns
// them.
func changeMerged(r *gate.Request, k *kms.Key, id string, change func(*kms.Material)) (changed []kms.Material) {
	k.Merged = slices.Clone(k.Merged)
	for i := range k.Merged {
		if m := &k.Merged[i]; m.ID == MergedID(r.View.IDs(), id, m.Version) {
			change(m)
			changed = append(changed, *m)
		}
	}
	return changed
}

// reimportMerged renews the entries of k.Merged that stand for the imported material m, and returns them.
func reimportMerged(r *gate.Request, k *kms.Key, m kms.Material) []kms.Material {
	return changeMerged(r, k, m.ID, func(was *kms.Material) { *was = reimported(*was, &m) })
}
