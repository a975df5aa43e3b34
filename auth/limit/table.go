package limit

import (
	"math"
	"sync"
	"sync/atomic"
	"time"
)

const (
	defaultEntries = 16384
	maxEntries     = 1 << 22 // limits the memory that a configuration can allocate
	slotsPerSet    = 8       // keys per set; fills one cache line
)

// table counts failures by key in a fixed number of sets with eight slots each. Each key maps to one set, and a new key
// evicts the oldest key of that set. Keys are hashed with a secret seed, so an attacker cannot target a set.
type table struct {
	forgetAfter time.Duration
	sets        []set
	numKeys     atomic.Int64 // number of stored keys
}

// set holds eight keys and their failure counts.
type set struct {
	keys  [slotsPerSet]atomic.Uint64 // written with mu held, read without it; 0 marks a free slot
	mu    sync.Mutex
	slots [slotsPerSet]slot // guarded by mu
}

type slot struct {
	failures int
	last     time.Duration // time of the last failure
}

func newTable(entries int, forget time.Duration) *table {
	entries = min(max(entries, 1), maxEntries)
	return &table{forgetAfter: forget, sets: make([]set, (entries+slotsPerSet-1)/slotsPerSet)}
}

// update changes the failure count of key by the given amount, and returns the new count. The parameter add says
// whether to insert a missing key. If the key stays missing, the result is 0.
func (t *table) update(key uint64, now time.Duration, by int, add bool) int {
	key = hashKey(key)
	s := t.set(key)
	s.mu.Lock()
	defer s.mu.Unlock()
	i, found := s.find(key)
	if !found {
		if !add {
			return 0
		}
		i = s.oldest()
		if s.keys[i].Load() == 0 {
			t.numKeys.Add(1)
		}
		s.keys[i].Store(key)
		s.slots[i] = slot{last: now}
	}
	c := &s.slots[i]
	if now-c.last > t.forgetAfter {
		c.failures = 0
		if !add { // Treat an expired entry as missing.
			by = 0
		}
	}
	c.failures = min(max(c.failures+by, 0), math.MaxInt32)
	c.last = now
	if c.failures == 0 {
		t.free(s, i)
	}
	return s.slots[i].failures
}

// has reports whether key is stored. It takes no lock.
func (t *table) has(key uint64) bool {
	key = hashKey(key)
	_, found := t.set(key).find(key)
	return found
}

// remove deletes key and reports whether it had unexpired failures.
func (t *table) remove(key uint64, now time.Duration) bool {
	key = hashKey(key)
	s := t.set(key)
	s.mu.Lock()
	defer s.mu.Unlock()
	i, found := s.find(key)
	if !found {
		return false
	}
	current := now-s.slots[i].last <= t.forgetAfter
	t.free(s, i)
	return current
}

// free empties a slot. The caller holds s.mu.
func (t *table) free(s *set, i int) {
	s.keys[i].Store(0)
	s.slots[i] = slot{}
	t.numKeys.Add(-1)
}

// set returns the set of key. The index is the upper 32 bits of key, scaled to the number of sets.
func (t *table) set(key uint64) *set {
	return &t.sets[(key>>32)*uint64(len(t.sets))>>32]
}

func (s *set) find(key uint64) (i int, found bool) {
	for i := range s.keys {
		if s.keys[i].Load() == key {
			return i, true
		}
	}
	return 0, false
}

// oldest returns a free slot, or else the slot with the oldest last failure. The caller holds s.mu.
func (s *set) oldest() int {
	oldest := 0
	for i := range s.keys {
		if s.keys[i].Load() == 0 {
			return i
		}
		if s.slots[i].last < s.slots[oldest].last {
			oldest = i
		}
	}
	return oldest
}

// hashKey turns a hash into a table key. It avoids the two reserved values: 0, which marks a free slot, and 1, which
// marks a bucket that is changing its owner.
func hashKey(hash uint64) uint64 { return max(hash, keyBeingClaimed+1) }
