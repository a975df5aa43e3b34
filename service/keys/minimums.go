package keys

import (
	"slices"

	"github.com/lockstep-kms/lockstep/kms"
)

// ResolveMinimum returns the minimum version to store when a caller asks for one, given the present minimum. The two
// differ only in a gap of the version numbers, where the result retires no more versions than it would without the gap.
func (k *TransitKey) ResolveMinimum(asked, present int) (minimum int, inGap bool) {
	return resolveMinimum(&k.record, asked, present)
}

func resolveMinimum(k *kms.Key, asked, present int) (minimum int, inGap bool) {
	if asked <= 1 || asked >= int(k.Current().Version) {
		return asked, false
	}
	below := 0
	for _, m := range slices.Concat(k.Materials, k.Merged) {
		if int(m.Version) <= asked {
			below = max(below, int(m.Version))
		}
	}
	next := slices.IndexFunc(k.Materials, func(m kms.Material) bool { return int(m.Version) > asked })
	if below == asked || k.Materials[next].Vault != nil { // The versions that a move left out exist in Vault.
		return asked, false
	}
	// A gap is much wider than a key has versions, so the nearer end shows from where the caller has counted. Merged
	// versions do not count, because without the gap they would share the numbers of the key's own.
	switch back := int(k.Materials[next].Version) - asked; {
	case back <= next:
		return int(k.Materials[next-back].Version), true
	case back <= kms.MaxKeyVersions:
		return 1, true
	case asked-below <= len(k.Materials)-next:
		return asked, true
	}
	return min(asked, present), true // Without the gap there would be no such version.
}
