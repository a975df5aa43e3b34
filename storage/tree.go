package storage

import (
	"cmp"
	"encoding/binary"

	"github.com/lockstep-kms/lockstep/internal/ordered"
)

// treeDegree gives nodes of at most 31 pairs. A commit copies one node per level for every path that it touches, so
// small nodes mean less copying. Larger nodes would barely speed up lookups.
const treeDegree = 16

// Tree is a persistent ordered map. Snapshot is O(1), and a later change copies only the path that it touches, in O(log
// n).
//
// A single goroutine owns a tree, and only that goroutine may call Set, Load, Delete and Snapshot. Any number of
// goroutines may read a snapshot concurrently, as long as none changes it. Keys and values are shared between a tree
// and its snapshots, and must not be modified in place.
type Tree[K, V any] struct {
	pairs ordered.Set[pair[K, V]]
	rank  func(K) uint64 // returns a sort prefix of a key; nil gives all keys the same rank
	// snapshot caches the last result of Snapshot, and is reset to nil by any change. Taking another snapshot of an
	// unchanged tree is therefore free.
	snapshot *Tree[K, V]
}

type pair[K, V any] struct {
	rank  uint64
	key   K
	value V
}

// NewTree returns an empty tree in the natural order of its keys.
func NewTree[K cmp.Ordered, V any]() *Tree[K, V] {
	return NewTreeFunc[K, V](func(a, b K) bool { return a < b })
}

// NewTreeFunc returns an empty tree ordered by less, a strict order that never changes.
func NewTreeFunc[K, V any](less func(a, b K) bool) *Tree[K, V] {
	return &Tree[K, V]{pairs: ordered.New(
		func(a, b pair[K, V]) bool { return a.rank < b.rank || a.rank == b.rank && less(a.key, b.key) },
		treeDegree,
	)}
}

// NewTreeOfStrings is like NewTree, for strings that usually differ in their first 8 bytes. It stores those bytes in
// the nodes, because following each key's pointer would dominate a search in a large tree.
func NewTreeOfStrings[K ~string, V any]() *Tree[K, V] {
	t := NewTree[K, V]()
	t.rank = func(key K) uint64 {
		var head [8]byte
		copy(head[:], key)
		return binary.BigEndian.Uint64(head[:])
	}
	return t
}

// pivot returns a pair without a value, with which to search the tree for key.
func (t *Tree[K, V]) pivot(key K) pair[K, V] {
	p := pair[K, V]{key: key}
	if t.rank != nil {
		p.rank = t.rank(key)
	}
	return p
}

// Get returns the value under key.
func (t *Tree[K, V]) Get(key K) (V, bool) {
	p, ok := t.pairs.Get(t.pivot(key))
	return p.value, ok
}

// Set stores value under key and returns the value that it replaced. It replaces the stored key too, so that memory
// referenced only by the old key can be freed.
func (t *Tree[K, V]) Set(key K, value V) (old V, replaced bool) {
	t.snapshot = nil
	p, replaced := t.pairs.Set(pair[K, V]{t.pivot(key).rank, key, value})
	return p.value, replaced
}

// Load is like Set, but is faster if key is greater than every key in the tree, and slower otherwise.
func (t *Tree[K, V]) Load(key K, value V) (old V, replaced bool) {
	t.snapshot = nil
	p, replaced := t.pairs.Load(pair[K, V]{t.pivot(key).rank, key, value})
	return p.value, replaced
}

// Delete removes key and returns the value that was there.
func (t *Tree[K, V]) Delete(key K) (old V, deleted bool) {
	t.snapshot = nil
	p, deleted := t.pairs.Delete(t.pivot(key))
	return p.value, deleted
}

// Len returns the number of keys.
func (t *Tree[K, V]) Len() int { return t.pairs.Len() }

// Min returns the lowest key and its value.
func (t *Tree[K, V]) Min() (K, V, bool) {
	p, ok := t.pairs.Min()
	return p.key, p.value, ok
}

// Ascend calls visit for each key in order, until visit returns false. It starts at the first key >= from. The tree
// must not be changed meanwhile.
func (t *Tree[K, V]) Ascend(from K, visit func(K, V) bool) {
	t.pairs.Ascend(t.pivot(from), func(p pair[K, V]) bool { return visit(p.key, p.value) })
}

// All calls visit for every key, in order, until visit returns false. The tree must not be
// changed meanwhile.
func (t *Tree[K, V]) All(visit func(K, V) bool) {
	t.pairs.Scan(func(p pair[K, V]) bool { return visit(p.key, p.value) })
}

// Snapshot returns the tree as it is now, in O(1).
func (t *Tree[K, V]) Snapshot() *Tree[K, V] {
	if t.snapshot == nil {
		t.snapshot = &Tree[K, V]{pairs: t.pairs.Copy(), rank: t.rank}
	}
	return t.snapshot
}
