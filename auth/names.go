package auth

import (
	"maps"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"
)

// Names looks up map entries by a name taken from a condition key. The lookup is case-insensitive, but an exact match
// takes precedence. Policies may look up thousands of names, so the case-folded map is built only once. The zero value
// is ready to use. All calls to Find on one Names must pass the same map.
type Names struct{ folded map[string]string }

// Find returns the value for name in the given map.
func (n *Names) Find(all map[string]string, name string) (string, bool) {
	if v, ok := all[name]; ok || len(all) == 0 {
		return v, ok
	}
	if n.folded == nil {
		n.folded = FoldKeys(all)
	}
	v, ok := n.folded[Fold(name)]
	return v, ok
}

// FoldKeys returns a copy of m with case-folded keys. If several keys fold to the same string, the first in sorted
// order wins.
func FoldKeys[V any](m map[string]V) map[string]V {
	folded := make(map[string]V, len(m))
	for _, k := range slices.Sorted(maps.Keys(m)) {
		name := Fold(k)
		if _, ok := folded[name]; !ok {
			folded[name] = m[k]
		}
	}
	return folded
}

// Fold returns the canonical form of s. Two strings have the same canonical form if they are equal under
// strings.EqualFold.
func Fold(s string) string {
	return strings.Map(func(r rune) rune {
		if r < utf8.RuneSelf { // Fast path. The canonical rune is the smallest equivalent: upper case in ASCII.
			if 'a' <= r && r <= 'z' {
				r -= 'a' - 'A'
			}
			return r
		}
		least := r
		for o := unicode.SimpleFold(r); o != r; o = unicode.SimpleFold(o) {
			least = min(least, o)
		}
		return least
	}, s)
}
