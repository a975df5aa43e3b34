package catalog

import (
	"encoding/hex"
	"iter"

	"github.com/lockstep-kms/lockstep/kms"
)

// Glance is what a search reads of a key. It costs no allocation, where the Key of an idle one costs several.
type KeySummary struct {
	KeyKind
	Raw     [16]byte
	Labels  string // the description, then " NAME=VALUE" for each tag: in one piece, since a search mostly waits for memory
	Aliases []string

	item keyItem
}

// Key returns all of the key.
func (g *KeySummary) Key() *Key { return g.item.key() }

// AppendID appends the key's id.
func (g *KeySummary) AppendID(text []byte) []byte {
	if k := g.item.packed.whole.Load(); k != nil {
		return append(text, k.ID...)
	}
	text = hex.AppendEncode(text, g.Raw[:4])
	for _, group := range [...][]byte{g.Raw[4:6], g.Raw[6:8], g.Raw[8:10], g.Raw[10:]} {
		text = hex.AppendEncode(append(text, '-'), group)
	}
	return text
}

func (g *KeySummary) at(item keyItem, now int64) {
	p := item.packed
	g.item, g.Raw, g.KeyKind, g.Labels = item, item.raw(), p.class.KeyKind, p.labels
	if k := p.whole.Load(); k != nil && p.class.origin == kms.OriginExternal { // only these have material that expires
		g.State = k.StateAt(now)
	}
}

// Glances yields the keys after one, in the order of Keys, with their states at a time. It walks keys and aliases side by side, so
// it looks nothing up. The Glance is used again for the next key.
func (v *View) KeySummaries(s kms.Scope, after [16]byte, now int64) iter.Seq[*KeySummary] {
	return func(yield func(*KeySummary) bool) {
		r := v.region(s)
		if r == nil {
			return
		}
		aliases := r.byTarget.Iter()
		defer aliases.Release()
		more := aliases.Seek(targetPivot(after, ""))
		var g KeySummary
		pivot := keyPivot(after)
		r.keys.Ascend(pivot, func(item keyItem) bool {
			for g.Aliases = g.Aliases[:0]; more && !keyLess(item, aliases.Item().keyItem); more = aliases.Next() {
				if a := aliases.Item(); !keyLess(a.keyItem, item) {
					g.Aliases = append(g.Aliases, a.name)
				}
			}
			g.at(item, now)
			return !keyLess(pivot, item) || yield(&g)
		})
	}
}
