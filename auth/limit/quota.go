package limit

import (
	"hash/maphash"
	"math"
	"sync"
	"sync/atomic"
	"time"
)

// QuotaConfig configures a Quota.
type QuotaConfig struct {
	// PerSecond is the request rate of one identity. The interval between requests is rounded to a nanosecond. Zero or
	// less means unlimited.
	PerSecond float64
	// Burst is the number of requests allowed at once after a pause. The default is one second's worth, but at least 1.
	Burst int
	Now   func() time.Time // the clock, time.Now by default
	// Entries is the number of identities that are tracked separately. The default is 16384. An entry takes 64 bytes.
	Entries int
}

// Quota limits the requests of each identity like a token bucket. The bucket holds up to Burst tokens and refills at
// PerSecond, and each request takes one token.
//
// It uses the generic cell rate algorithm (ITU-T I.371), which represents a bucket by a single value: the time at which
// it is full again. A request updates that value with one compare-and-swap and shares nothing with the requests of
// other identities. A token count plus a time, as in golang.org/x/time/rate, would need a mutex.
//
// A full bucket is the same as a new bucket, so it can be given to another identity without loss. When all buckets are
// in use, new identities share one overflow bucket. They are still limited, and they do not affect the identities that
// already have a bucket.
//
// A nil *Quota limits nothing.
type Quota struct {
	now       func() time.Time
	start     time.Time
	interval  time.Duration // time between two requests at the configured rate
	tolerance time.Duration // interval multiplied by the burst size
	seed      maphash.Seed

	mu       sync.Mutex // held while an identity claims a bucket
	buckets  []bucket   // a hash table with linear probing; the length is a power of two
	overflow bucket     // shared by the identities that found no free bucket
}

// bucket is the state of one identity.
type bucket struct {
	// key is the hash of the identity that owns the bucket. It is 0 if the bucket was never used, and a reserved value
	// while the owner is being changed. It is written with Quota.mu held.
	key    atomic.Uint64
	fullAt atomic.Int64 // when the bucket is full again, in nanoseconds since Quota.start
}

const (
	// With at most a quarter of the table in use, 64 probes almost always find a free bucket.
	bucketsPerEntry = 4
	maxProbes       = 64

	keyBeingClaimed = 1 // key of a bucket while its owner is being changed

	maxInterval  = 24 * time.Hour
	maxTolerance = 1 << 61 // small enough not to overflow when added to the time since start
)

// NewQuota returns a Quota with all buckets full. It returns nil if the rate in c is not positive and finite.
func NewQuota(c QuotaConfig) *Quota {
	if !(c.PerSecond > 0) || math.IsInf(c.PerSecond, 1) {
		return nil
	}
	if c.Now == nil {
		c.Now = time.Now
	}
	interval := math.Round(min(max(float64(time.Second)/c.PerSecond, 1), float64(maxInterval)))
	burst := float64(c.Burst)
	if c.Burst <= 0 {
		burst = max(math.Round(c.PerSecond), 1)
	}
	entries := min(max(orDefault(c.Entries, defaultEntries), 1), maxEntries)
	size := bucketsPerEntry
	for size < entries*bucketsPerEntry {
		size *= 2
	}
	return &Quota{
		now:       c.Now,
		start:     c.Now(),
		interval:  time.Duration(interval),
		tolerance: time.Duration(min(interval*burst, maxTolerance)),
		seed:      maphash.MakeSeed(),
		buckets:   make([]bucket, size),
	}
}

// Take counts one request of the identity. If the request exceeds the quota, ok is false and retry is the time until
// the next request is allowed.
func (q *Quota) Take(identity string) (ok bool, retry time.Duration) {
	if q == nil {
		return true, 0
	}
	now := q.now().Sub(q.start)
	key := hashKey(maphash.String(q.seed, identity))
	for {
		b, full, owned := q.find(key, now)
		if b == nil {
			b, owned = &q.overflow, true
			full = b.fullAt.Load()
		}
		if !owned {
			if q.claim(key, now) {
				return true, 0
			}
			continue
		}
		next := max(time.Duration(full), now) + q.interval
		if wait := next - now - q.tolerance; wait > 0 {
			return false, wait
		}
		if b.fullAt.CompareAndSwap(full, int64(next)) {
			return true, 0
		}
	}
}

// claim assigns a bucket to key and counts the first request. Both happen under the lock: until a request is counted,
// the bucket is full, and another identity could take it. The result is false if another request won a race.
func (q *Quota) claim(key uint64, now time.Duration) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	b, full, owned := q.find(key, now)
	if b == nil || owned {
		return false
	}
	owner := b.key.Load()
	b.key.Store(keyBeingClaimed)
	if !b.fullAt.CompareAndSwap(full, int64(now+q.interval)) {
		b.key.Store(owner) // The previous owner has just used the bucket again.
		return false
	}
	b.key.Store(key)
	return true
}

// find returns the bucket that key owns, or else a bucket that key may claim, or nil if all are in use. The search ends
// at the first bucket that was never used. No key can be stored beyond that bucket, because a used bucket never becomes
// unused again.
//
// The result full is the bucket's fullAt. A compare-and-swap of fullAt from this value succeeds only while key still
// owns the bucket. The reason is the order of the accesses: find reads fullAt before the owner, while claim clears the
// owner before it increases fullAt.
func (q *Quota) find(key uint64, now time.Duration) (b *bucket, full int64, owned bool) {
	mask := uint64(len(q.buckets) - 1)
	for i := range min(maxProbes, uint64(len(q.buckets))) {
		candidate := &q.buckets[(key+i)&mask]
		t := candidate.fullAt.Load()
		owner := candidate.key.Load()
		if owner == key {
			return candidate, t, true
		}
		if b == nil && time.Duration(t) <= now {
			b, full = candidate, t
		}
		if owner == 0 {
			break
		}
	}
	return b, full, false
}
