package fsm

import (
	"bytes"
	"cmp"
	"strings"

	"github.com/lockstep-kms/lockstep/storage"
)

// StorageLevel is the format level from which tombstones have owners, lose their bodies, and are capped. Nodes of
// earlier releases keep them whole for TombstoneAge, so below this level the states would diverge.
const StorageLevel = 4

// These are the caps on the tombstones of one kind and owner. Beyond them, the oldest are dropped or lose their bodies.
// Many are kept because dropping one raises the kind's floor, and a floor close to the present would make concurrent
// writes Stale.
const (
	MaxTombstones      = 10_000
	MaxTombstoneBodies = 2 << 20 // bytes
)

// bareBody stands for the body that a tombstone has lost, because no record is empty.
const bareBody = "\x00"

// BareBody is the body of a write that re-encrypts a tombstone without a body.
const BareBody = bareBody

// Bare reports whether the record is a tombstone without a body.
func (r Record) Bare() bool { return r.Deleted && string(r.Body) == bareBody }

// capsTombstones reports whether the tombstones of the kind lose their bodies and are capped.
func (k Kind) capsTombstones() bool {
	switch k {
	case KindKey:
		// The report on destroyed keys reads these. A key waits at least TombstoneAge for its deletion, so there are no
		// more of them than keys that were alive at one time.
		return false
	case KindRekey:
		// The only record of this kind says when the keyring's terms ended.
		return false
	}
	// The other kinds in clear text are never deleted, or have a few fixed ids.
	return !k.Clear() || k == KindStaged
}

// pool names the tombstones that share the caps. The owner is zero for those that have none.
type pool struct {
	kind  Kind
	owner ScopeID
}

func (p pool) compare(other pool) int {
	return cmp.Or(cmp.Compare(p.kind, other.kind), bytes.Compare(p.owner[:], other.owner[:]))
}

// markPrefix begins the id of a pool's mark. The mark is a tombstone that stands for all those that the pool has
// dropped early, and has at least their revisions and stamps. Like any tombstone, it ends by age.
const markPrefix = "*dropped early "

func (p pool) markID() ID { return ID(markPrefix + string(p.owner[:])) }

type poolSize struct{ tombstones, bodyBytes int }

// hasTooMany reports whether a pool of that size must drop tombstones. Secret values have maxValueTombstones instead.
func (p pool) hasTooMany(size poolSize) bool {
	return size.tombstones > MaxTombstones && p.kind != KindSecretValue
}

// pooled is the key of a tombstone in pools.members. A pool's bare tombstones are its oldest, and come first.
type pooled struct {
	pool
	hasBody bool
	stamp   int64
	id      ID
}

func pooledLess(a, b pooled) bool {
	switch {
	case a.pool != b.pool:
		return a.compare(b.pool) < 0
	case a.hasBody != b.hasBody:
		return b.hasBody
	case a.stamp != b.stamp:
		return a.stamp < b.stamp
	}
	return a.id < b.id
}

// pools indexes the tombstones that are capped. It is derived from the records, and no View needs it.
type pools struct {
	members  *storage.Tree[pooled, struct{}]
	sizes    *storage.Tree[pool, poolSize]
	crowded  *storage.Tree[pool, struct{}]      // the pools that exceed a cap
	withBody *storage.Tree[tombstone, struct{}] // oldest first
}

func newPools() pools {
	less := func(a, b pool) bool { return a.compare(b) < 0 }
	return pools{
		members:  storage.NewTreeFunc[pooled, struct{}](pooledLess),
		sizes:    storage.NewTreeFunc[pool, poolSize](less),
		crowded:  storage.NewTreeFunc[pool, struct{}](less),
		withBody: storage.NewTreeFunc[tombstone, struct{}](tombstoneLess),
	}
}

// include adds key to the set, or removes it if in is false.
func include[K any](set *storage.Tree[K, struct{}], key K, in bool) {
	if in {
		set.Set(key, struct{}{})
	} else {
		set.Delete(key)
	}
}

// trackTombstone updates the pools for a record that is added (sign 1) or removed (sign -1).
func (s *state) trackTombstone(kind Kind, id ID, e *entry, sign int) {
	if !e.deleted() || !kind.capsTombstones() {
		return
	}
	if strings.HasPrefix(string(id), markPrefix) {
		s.marked[kind] = max(s.marked[kind], e.revision)
		return
	}
	p := pool{kind: kind}
	if e.numScopes() > 0 {
		p.owner = e.scope(0)
	}
	hasBody := e.body() != bareBody
	include(s.pools.members, pooled{p, hasBody, e.stamp, id}, sign > 0)
	size, _ := s.pools.sizes.Get(p)
	size.tombstones += sign
	if hasBody {
		size.bodyBytes += sign * len(e.body())
		include(s.pools.withBody, tombstone{e.stamp, kind, id}, sign > 0)
	}
	if size.tombstones == 0 {
		s.pools.sizes.Delete(p)
	} else {
		s.pools.sizes.Set(p, size)
	}
	include(s.pools.crowded, p, p.hasTooMany(size) || size.bodyBytes > MaxTombstoneBodies)
}

// dropOldBodies takes the bodies of the tombstones that are too old for a retry to ask for them.
func (s *state) dropOldBodies() {
	for range maxDroppedPerCommand {
		t, _, ok := s.pools.withBody.Min()
		if !ok || s.logTime-t.stamp < LongMemory {
			return
		}
		s.dropBody(t.kind, t.id)
	}
}

// capTombstones brings the crowded pools back to their caps. A new tombstone can cost a pool both a tombstone and a
// body, hence the two steps for each.
func (s *state) capTombstones() {
	for range 2 * maxDroppedPerCommand {
		p, _, ok := s.pools.crowded.Min()
		if !ok {
			return
		}
		size, _ := s.pools.sizes.Get(p)
		if p.hasTooMany(size) {
			s.dropEarly(p, s.pools.first(pooled{pool: p}))
		} else {
			s.dropBody(p.kind, s.pools.first(pooled{pool: p, hasBody: true}))
		}
	}
}

// first returns the id of the first tombstone that does not sort before from.
func (p *pools) first(from pooled) (id ID) {
	p.members.Ascend(from, func(t pooled, _ struct{}) bool {
		id = t.id
		return false
	})
	return id
}

// dropBody makes a tombstone bare. The tombstone keeps its keyring term, which the report on destroyed keys reads.
func (s *state) dropBody(kind Kind, id ID) {
	e, _ := s.records[kind].Get(id)
	bare := *e
	bare.data = e.data[:len(e.data)-len(e.body())] + bareBody
	s.setEntry(kind, id, &bare)
}

// dropEarly drops a tombstone before its age, and notes that in the pool's mark.
func (s *state) dropEarly(p pool, id ID) {
	e, _ := s.records[p.kind].Delete(id)
	s.removeDerived(p.kind, id, e)
	// The floor keeps the mark's revision from falling, also after an earlier mark has ended.
	mark := newEntry(max(e.revision, s.floor(p.kind)), e.term(), true, e.stamp, []byte(bareBody), nil)
	if old, ok := s.records[p.kind].Get(p.markID()); ok {
		mark.stamp = max(mark.stamp, old.stamp)
	}
	s.setEntry(p.kind, p.markID(), mark)
}

// floor returns the revision that every write of the kind must exceed.
func (t *tables) floor(kind Kind) uint64 { return max(t.floors[kind], t.marked[kind]) }

// DroppedEarly returns the log time, in ms, of the owner's latest deletion of the kind whose tombstone may have been
// dropped before its age. It returns 0 if there is none. A tombstone without an owner may have been anyone's.
func (v *View) DroppedEarly(kind Kind, owner ScopeID) int64 {
	own, _ := v.GetAny(kind, pool{kind, owner}.markID())
	ownerless, _ := v.GetAny(kind, pool{kind: kind}.markID())
	return max(own.Stamp, ownerless.Stamp)
}
