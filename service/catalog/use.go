package catalog

import (
	"cmp"
	"hash/maphash"
	"maps"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/lockstep-kms/lockstep/kms"
)

// maxTrackedCallers is the maximum number of callers per key that are kept in memory.
const maxTrackedCallers = kms.MaxCallers * 4

// useResolution is the precision of usage tracking, in milliseconds. A repeated use by the same caller within this time
// is not recorded again.
const useResolution = 1000

// useTracker records how one key was used on this node since the node was unsealed. Entries are replaced, never
// modified in place.
type useTracker struct {
	// recent is a lock-free cache of the latest uses, indexed by a hash of operation and caller. It only saves work: on
	// a miss, the maps below are updated under mu.
	recent [16]atomic.Pointer[kms.KeyUse]
	days   dayCounts

	mu         sync.Mutex
	operations map[string]*kms.KeyUse // guarded by mu: the last use by operation
	callers    map[string]*kms.KeyUse // guarded by mu: the last use by principal, at most maxTrackedCallers
	dirty      bool                   // guarded by mu: the key was used since DrainUse last returned it

	materials []MaterialUse // guarded by mu; never stored
}

// useSeed stops callers from choosing names that collide in useTracker.recent. It is never modified.
var useSeed = maphash.MakeSeed()

// tracker returns the key's useTracker, which it creates at the first use.
func (k *Key) tracker() *useTracker {
	if k.handles.use.Load() == nil {
		k.handles.use.CompareAndSwap(nil, &useTracker{operations: map[string]*kms.KeyUse{},
			callers: map[string]*kms.KeyUse{}})
	}
	return k.handles.use.Load()
}

// NoteUse records a successful use of the key. If the same caller performed the same operation within the last second,
// NoteUse only increments the day's count, which is very cheap.
func (k *Key) NoteUse(operation string, at int64, principalARN, requestID string, eventID [16]byte) {
	u := k.tracker()
	u.days.add(kms.DayOf(at))
	place := (maphash.String(useSeed, principalARN) ^ maphash.String(useSeed, operation)) % uint64(len(u.recent))
	for i := range uint64(2) { // Two slots keep a colliding pair of uses from evicting each other.
		one := u.recent[place^i].Load()
		// A cached use that is more than useResolution in the future does not match. It means that the clock was set
		// back.
		if one != nil && at-one.At < useResolution && one.At-at < useResolution && one.Operation == operation &&
			one.Principal == principalARN {
			return
		}
	}
	one := &kms.KeyUse{Operation: operation, At: at, EventID: kms.KeyIDFromBytes(eventID), RequestID: requestID, Principal: principalARN}
	if old, other := u.recent[place].Load(), u.recent[place^1].Load(); old != nil && (other == nil || other.At < old.At) {
		place ^= 1
	}
	u.recent[place].Store(one)
	if u.record(one) {
		k.handles.session.usedKeys.add(k)
	}
}

// RequeueUse queues the key for DrainUse again. Call it if the key's usage could not be written.
func (k *Key) RequeueUse() {
	u := k.handles.use.Load()
	u.mu.Lock()
	first := !u.dirty
	u.dirty = true
	u.mu.Unlock()
	if first {
		k.handles.session.usedKeys.add(k)
	}
}

// record stores a use and reports whether it is the first since DrainUse last returned the key.
func (u *useTracker) record(one *kms.KeyUse) bool {
	u.mu.Lock()
	defer u.mu.Unlock()
	put := func(all map[string]*kms.KeyUse, name string) {
		if old := all[name]; old == nil || compareUses(one, old) < 0 {
			all[name] = one
		}
	}
	put(u.operations, one.Operation)
	put(u.callers, one.Principal)
	if len(u.callers) > maxTrackedCallers { // Dropping many at once spares a key with many callers a scan for each use.
		for _, old := range slices.SortedFunc(maps.Values(u.callers), compareUses)[kms.MaxCallers:] {
			delete(u.callers, old.Principal)
		}
	}
	first := !u.dirty
	u.dirty = true
	return first
}

// Used returns the key's usage on this node since the node was unsealed.
func (k *Key) Used() kms.Usage {
	all := kms.Usage{Schema: schema, Scope: k.Scope, KeyID: k.ID}
	if u := k.handles.use.Load(); u != nil {
		u.mu.Lock()
		for _, one := range u.operations {
			all.Operations = append(all.Operations, *one)
		}
		for _, one := range u.callers {
			all.Callers = append(all.Callers, *one)
		}
		u.mu.Unlock()
	}
	return MergeUsage(all, kms.Usage{})
}

// MergeUsage merges two usage reports for one key. The result has the last use by each operation, sorted by name, and
// the last use by each of up to kms.MaxCallers callers, latest first. Merging is commutative, associative and
// idempotent.
func MergeUsage(a, b kms.Usage) kms.Usage {
	m := kms.Usage{Schema: max(a.Schema, b.Schema), Scope: a.Scope, KeyID: a.KeyID}
	if m.KeyID == "" {
		m.Scope, m.KeyID = b.Scope, b.KeyID
	}
	m.Operations = latest(func(one *kms.KeyUse) string { return one.Operation }, a.Operations, b.Operations)
	slices.SortFunc(m.Operations, func(x, y kms.KeyUse) int { return cmp.Compare(x.Operation, y.Operation) })
	m.Callers = latest(func(one *kms.KeyUse) string { return one.Principal }, a.Callers, b.Callers)
	slices.SortFunc(m.Callers, func(x, y kms.KeyUse) int { return compareUses(&x, &y) })
	m.Callers = m.Callers[:min(len(m.Callers), kms.MaxCallers)]
	m.Days = mergeCounts(a.Days, b.Days)
	return m
}

// latest returns the last use for each distinct result of the function name.
func latest(name func(*kms.KeyUse) string, lists ...[]kms.KeyUse) []kms.KeyUse {
	var out []kms.KeyUse
	at := map[string]int{}
	for _, list := range lists {
		for _, one := range list {
			i, ok := at[name(&one)]
			if !ok {
				at[name(&one)] = len(out)
				out = append(out, one)
			} else if compareUses(&one, &out[i]) < 0 {
				out[i] = one
			}
		}
	}
	return out
}

// compareUses orders uses from latest to earliest. Distinct uses never compare equal.
func compareUses(a, b *kms.KeyUse) int {
	if a.At != b.At {
		return cmp.Compare(b.At, a.At)
	}
	return cmp.Or(cmp.Compare(a.Principal, b.Principal), cmp.Compare(a.Operation, b.Operation),
		cmp.Compare(a.EventID, b.EventID), cmp.Compare(a.RequestID, b.RequestID))
}

// usedKeyQueue holds the keys that were used since DrainUse last returned them, in order of first use.
type usedKeyQueue struct {
	mu   sync.Mutex
	keys []*Key // guarded by mu
}

func (u *usedKeyQueue) add(k *Key) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.keys = append(u.keys, k)
}

// UsedKeys returns the number of keys that are waiting for DrainUse on this node.
func (v *View) UsedKeys() int {
	u := &v.session.usedKeys
	u.mu.Lock()
	defer u.mu.Unlock()
	return len(u.keys)
}

// DrainUse removes up to limit keys from the queue of keys used on this node, oldest first, and returns them as they
// are in this view. Their recorded usage stays in memory. Keys that have been deleted are skipped.
func (v *View) DrainUse(limit int) []*Key {
	u := &v.session.usedKeys
	u.mu.Lock()
	n := max(0, min(limit, len(u.keys)))
	drained := slices.Clone(u.keys[:n])
	u.keys = slices.Delete(u.keys, 0, n)
	u.mu.Unlock()
	current := make([]*Key, 0, n)
	for _, k := range drained {
		use := k.handles.use.Load()
		use.mu.Lock()
		use.dirty = false
		use.mu.Unlock()
		if r := v.region(k.Scope); r != nil {
			if item, ok := r.keys.Get(keyPivot(k.Raw)); ok && item.packed.handles == k.handles {
				current = append(current, item.key())
			}
		}
	}
	return current
}

// AccessKeyUse is the last successful use of an access key.
type AccessKeyUse struct {
	At      int64  `cbor:"1,keyasint"` // Unix milliseconds; 0 if never used
	Service string `cbor:"2,keyasint"` // for example "kms"
	Region  string `cbor:"3,keyasint"`
}

// accessKeyUse tracks the use of one access key on this node.
type accessKeyUse struct {
	last       atomic.Pointer[AccessKeyUse]
	storedUpTo atomic.Int64 // time of the latest use that is stored in the records
}

// NoteAccessKey records a successful use of an access key, unless the last recorded use is less than a second old.
func (v *View) NoteAccessKey(id string, at int64, service, region string) {
	all := &v.session.accessKeys
	known, ok := all.Load(id)
	if !ok {
		known, _ = all.LoadOrStore(id, new(accessKeyUse))
	}
	last := &known.(*accessKeyUse).last
	if old := last.Load(); old == nil || at-old.At >= useResolution {
		last.Store(&AccessKeyUse{at, service, region})
	}
}

// AccessKeyUsed returns the last use of an access key on this node since the node was unsealed.
func (v *View) AccessKeyUsed(id string) AccessKeyUse {
	if known, ok := v.session.accessKeys.Load(id); ok {
		if last := known.(*accessKeyUse).last.Load(); last != nil {
			return *last
		}
	}
	return AccessKeyUse{}
}

// UsedAccessKeys returns the IDs of the access keys whose last use on this node has not yet been marked as written.
func (v *View) UsedAccessKeys() (ids []string) {
	v.session.accessKeys.Range(func(id, known any) bool {
		u := known.(*accessKeyUse)
		if last := u.last.Load(); last != nil && last.At > u.storedUpTo.Load() {
			ids = append(ids, id.(string))
		}
		return true
	})
	return ids
}

// AccessKeyWritten records that the uses of an access key up to the given time have been stored, or need not be stored.
// UsedAccessKeys then omits the access key until it is used again.
func (v *View) AccessKeyWritten(id string, at int64) {
	if known, ok := v.session.accessKeys.Load(id); ok {
		known.(*accessKeyUse).storedUpTo.Store(at)
	}
}

// AccessKeyUsage returns the stored last use of an access key, or the zero value if none is stored. The error is
// CodeUnavailable if the record cannot be decrypted, or CodeSealed.
func (v *View) AccessKeyUsage(c *Credential) (AccessKeyUse, error) {
	ref := v.IDs().AccessKeyUsage(c.Account, c.AccessKeyID)
	r, ok := v.get(ref)
	if !ok {
		return AccessKeyUse{}, nil
	}
	body, err := recordCodec.open(v.session.barrier, ref, r)
	if err != nil {
		return AccessKeyUse{}, unavailable(err)
	}
	u := body.(*kms.Usage)
	if len(u.Operations) != 1 {
		return AccessKeyUse{}, errUnavailable()
	}
	return AccessKeyUse{u.Operations[0].At, u.Operations[0].Operation, u.Scope.Region}, nil
}

// Usage converts u to the body of a usage record. The service name is stored in the Operation field.
func (u AccessKeyUse) Usage(c *Credential) *kms.Usage {
	return &kms.Usage{Schema: schema, Scope: kms.Scope{Account: c.Account, Region: u.Region}, KeyID: c.AccessKeyID,
		Operations: []kms.KeyUse{{Operation: u.Service, At: u.At}}}
}
