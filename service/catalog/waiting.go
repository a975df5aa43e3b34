package catalog

import "iter"

// Waiting yields the keys that have versions which wait for other sites, in all accounts and regions.
func (v *View) Waiting() iter.Seq[*Key] {
	v.ReadUnguarded("all keys")
	return func(yield func(*Key) bool) {
		v.waiting.Scan(func(item dueItem) bool { return yield(item.key()) })
	}
}

// AnyWaiting reports whether Waiting yields a key.
func (v *View) AnyWaiting() bool {
	v.ReadUnguarded("all keys")
	return v.waiting.Len() > 0
}
