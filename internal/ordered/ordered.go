// Package ordered has the copy-on-write B-tree in which the state and the catalog keep their items.
package ordered

import "github.com/tidwall/btree"

// Set is the part of btree.BTreeG that Lockstep uses. It takes no locks.
//
// It is an interface for the sake of the compiler. Go compiles every method of a generic type again in each package
// that can reach the type through struct fields, which for these trees takes seconds in each of dozens of packages.
type Set[T any] interface {
	Get(key T) (T, bool)
	Min() (T, bool)
	Len() int
	Scan(visit func(T) bool)
	Ascend(from T, visit func(T) bool)
	Cursor() Cursor[T]

	Set(item T) (old T, replaced bool)
	Load(item T) (old T, replaced bool) // like Set, but faster for a new greatest item
	Delete(key T) (old T, deleted bool)
	Copy() Set[T] // takes constant time, and counts as a change of the original
}

// Cursor steps through a set that does not change meanwhile. Seek and Next report whether there is an item.
type Cursor[T any] interface {
	Seek(from T) bool
	Next() bool
	Item() T
}

// New returns an empty set whose nodes have fewer than 2*degree items.
func New[T any](less func(a, b T) bool, degree int) Set[T] {
	return tree[T]{btree.NewBTreeGOptions(less, btree.Options{Degree: degree, NoLocks: true})}
}

type tree[T any] struct{ *btree.BTreeG[T] }

// Cursor implements Set. Without locks, the iterator needs no Release.
func (t tree[T]) Cursor() Cursor[T] { return new(t.Iter()) }

// Copy implements Set.
func (t tree[T]) Copy() Set[T] { return tree[T]{t.BTreeG.Copy()} }

// Map is the part of btree.Map that Lockstep uses. It is an interface for the same reason as Set.
type Map[V any] interface {
	Get(key string) (V, bool)
	Len() int
	Scan(visit func(string, V) bool)
	Ascend(from string, visit func(string, V) bool)

	Set(key string, value V) (old V, replaced bool)
	Delete(key string) (old V, deleted bool)
	Copy() Map[V] // takes constant time, and counts as a change of the original
}

// NewMap returns an empty map whose nodes have fewer than 2*degree items.
func NewMap[V any](degree int) Map[V] { return treeMap[V]{btree.NewMap[string, V](degree)} }

type treeMap[V any] struct{ *btree.Map[string, V] }

// Copy implements Map.
func (t treeMap[V]) Copy() Map[V] { return treeMap[V]{t.Map.Copy()} }
