package catalog

import (
	"iter"

	"github.com/lockstep-kms/lockstep/kms"
)

// NamedKeys yields the keys after one, in the order of Keys, each with the names of its aliases. It walks both trees side by side, so
// it looks nothing up. The list of names is used again for the next key.
func (v *View) NamedKeys(s kms.Scope, after [16]byte) iter.Seq2[*Key, []string] {
	return func(yield func(*Key, []string) bool) {
		r := v.region(s)
		if r == nil {
			return
		}
		aliases := r.byTarget.Iter()
		defer aliases.Release()
		more := aliases.Seek(targetPivot(after, ""))
		var names []string
		pivot := keyPivot(after)
		r.keys.Ascend(pivot, func(item keyItem) bool {
			for names = names[:0]; more && !keyLess(item, aliases.Item().keyItem); more = aliases.Next() {
				if a := aliases.Item(); !keyLess(a.keyItem, item) {
					names = append(names, a.name)
				}
			}
			return !keyLess(pivot, item) || yield(item.key(), names)
		})
	}
}
