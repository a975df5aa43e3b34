package kms

import (
	"cmp"
	"slices"
)

// AllMaterials returns a new slice of all the key's materials: its versions, the materials that were merged in from a
// backup, and any imported material that awaits the next rotation.
func (k *Key) AllMaterials() []Material {
	all := slices.Concat(k.Materials, k.Merged)
	if k.Announced != nil {
		all = append(all, *k.Announced)
	}
	return all
}

// Holds reports whether the key has the material with the given id. Material that was deleted or has expired does not
// count.
func (k *Key) Holds(id string) bool {
	return slices.ContainsFunc(k.AllMaterials(), func(m Material) bool { return m.ID == id && !m.Missing })
}

// DecryptingMaterial returns a material that may have produced ciphertexts of the given version. It prefers the key's
// own material and falls back to material that was merged in from a backup.
func (k *Key) DecryptingMaterial(version uint32) (Material, bool) {
	if m, ok := k.MaterialVersion(version); ok {
		return m, true
	}
	for _, m := range k.Merged {
		if m.Version == version && !m.Missing {
			return m, true
		}
	}
	return Material{}, false
}

// ListedVersions returns the versions that Vault's clients see, in ascending order. Those clients take the highest for
// the one to use, so the list ends with the current version. It has the merged versions that fill a gap.
func (k *Key) ListedVersions() []Material {
	current := k.Current().Version
	all := slices.DeleteFunc(slices.Concat(k.Materials, k.Merged), func(m Material) bool {
		return m.Version > current || m.Version < k.Materials[0].Version
	})
	slices.SortStableFunc(all, func(a, b Material) int { return cmp.Compare(a.Version, b.Version) })
	return slices.CompactFunc(all, func(a, b Material) bool { return a.Version == b.Version })
}
