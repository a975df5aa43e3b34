package kms

import "slices"

// AllMaterials returns a new list of every material that the key names: its versions, the announced one, and those
// that were merged from another history.
func (k *Key) AllMaterials() []Material {
	all := slices.Concat(k.Materials, k.Merged)
	if k.Announced != nil {
		all = append(all, *k.Announced)
	}
	return all
}

// Holds reports whether the key needs the record of the material with that id.
func (k *Key) Holds(id string) bool {
	return slices.ContainsFunc(k.AllMaterials(), func(m Material) bool { return m.ID == id && !m.Missing })
}

// DecryptingMaterial returns a material that ciphertexts of a version may have been made with: the key's own if it has
// that version, or else a merged one.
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
