package catalog

import (
	"encoding/hex"
	"iter"

	"github.com/lockstep-kms/lockstep/kms"
)

// KeySummary holds the fields of a key that a search reads. Producing a summary allocates nothing, whereas building the
// Key of an idle key takes several allocations.
type KeySummary struct {
	KeyKind
	Raw [16]byte
	// Labels is the description followed by " NAME=VALUE" for each tag. It is a single string because memory access
	// dominates the cost of a search.
	Labels  string
	Aliases []string

	item keyItem
}

// Key returns the complete key.
func (g *KeySummary) Key() *Key { return g.item.key() }

// AppendID appends the key's id.
func (g *KeySummary) AppendID(text []byte) []byte {
	if k := g.item.packed.unpacked.Load(); k != nil {
		return append(text, k.ID...)
	}
	text = hex.AppendEncode(text, g.Raw[:4])
	for _, group := range [...][]byte{g.Raw[4:6], g.Raw[6:8], g.Raw[8:10], g.Raw[10:]} {
		text = hex.AppendEncode(append(text, '-'), group)
	}
	return text
}

func (g *KeySummary) fill(v *View, item keyItem, now int64) {
	p := item.packed
	g.item, g.Raw, g.KeyKind, g.Labels = item, item.raw(), p.class.KeyKind, p.labels
	// Only keys with imported material can expire, and only those in key stores can be unavailable.
	if k := p.unpacked.Load(); k != nil && p.class.origin != kms.OriginAWSKMS {
		g.State = v.KeyState(&k.Key, now)
	}
}

// KeySummaries yields a summary of each key whose id is greater than the parameter after, in the same order as Keys.
// Each summary has the key's state at the given time. KeySummaries walks the key and alias trees side by side to avoid
// lookups. The yielded KeySummary is reused for the next key.
func (v *View) KeySummaries(s kms.Scope, after [16]byte, now int64) iter.Seq[*KeySummary] {
	v.ReadUnguarded("all keys")
	return func(yield func(*KeySummary) bool) {
		r := v.region(s)
		if r == nil {
			return
		}
		aliases := r.byTarget.Cursor()
		more := aliases.Seek(targetPivot(after, ""))
		var g KeySummary
		pivot := keyPivot(after)
		r.keys.Ascend(pivot, func(item keyItem) bool {
			for g.Aliases = g.Aliases[:0]; more && !keyLess(item, aliases.Item().keyItem); more = aliases.Next() {
				if a := aliases.Item(); !keyLess(a.keyItem, item) {
					g.Aliases = append(g.Aliases, a.name)
				}
			}
			g.fill(v, item, now)
			return !keyLess(pivot, item) || yield(&g)
		})
	}
}
