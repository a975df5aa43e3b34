package limit

import (
	"context"
	"hash/maphash"
	"sync"
	"time"
)

// BackoffConfig configures a Backoff. A zero field takes its default.
type BackoffConfig struct {
	Now func() time.Time // the clock, time.Now by default
	// Entries is the size of each of the two tables of failures: one by source address, and one by source address and
	// identity. The default is 16384. An entry takes about 50 bytes.
	Entries int
	Free    int           // failures that are not delayed, 5 by default; negative for none
	First   time.Duration // the first delay, 100 ms by default
	Longest time.Duration // the longest delay, 2 s by default, at most an hour
	// Failures are forgotten after this long without a new failure. The default is 10 minutes.
	Forget           time.Duration
	Waiting          int // maximum number of responses delayed at once, 512 by default
	WaitingPerSource int // maximum number of responses delayed at once for one source, 32 by default
}

// Backoff delays the responses to failed authentication. It keeps two counts: the failures of each claimed identity at
// a source, and the failing identities at that source. The longer of the two resulting delays applies. A source is an
// IPv4 address or an IPv6 /64, the typical allocation of one subscriber.
//
// Callers behind one NAT share their source's delay, but only for failed attempts. Once a source has reached the
// longest delay, further identities from it are not recorded, because they could not increase the delay. With the
// defaults, one source thus occupies at most eleven table entries. An attacker needs more than a thousand sources to
// evict the entries of other callers.
//
// A nil *Backoff delays nothing.
type Backoff struct {
	now          func() time.Time
	start        time.Time
	freeFailures int
	firstDelay   time.Duration
	maxDelay     time.Duration

	sourceSeed, identitySeed maphash.Seed
	pairs                    *table // failures per source and identity
	sources                  *table // failing identities per source

	maxWaiting, maxWaitingPerSource int // limits on the number of delayed responses
	mu                              sync.Mutex
	waiting                         int            // guarded by mu
	waitingBySource                 map[uint64]int // by source, without zero entries; guarded by mu
}

// NewBackoff returns a Backoff with no recorded failures.
func NewBackoff(c BackoffConfig) *Backoff {
	if c.Now == nil {
		c.Now = time.Now
	}
	forget := orDefault(c.Forget, 10*time.Minute)
	entries := orDefault(c.Entries, defaultEntries)
	return &Backoff{
		now:                 c.Now,
		start:               c.Now(),
		freeFailures:        max(orDefault(c.Free, 5), 0),
		firstDelay:          orDefault(c.First, 100*time.Millisecond),
		maxDelay:            min(orDefault(c.Longest, 2*time.Second), time.Hour),
		sourceSeed:          maphash.MakeSeed(),
		identitySeed:        maphash.MakeSeed(),
		pairs:               newTable(entries, forget),
		sources:             newTable(entries, forget),
		maxWaiting:          orDefault(c.Waiting, 512),
		maxWaitingPerSource: orDefault(c.WaitingPerSource, 32),
		waitingBySource:     make(map[uint64]int),
	}
}

// Failed records a failed attempt and returns how long its response must be delayed, which may be 0. The first
// BackoffConfig.Free failures are not delayed. After them, the delay doubles with each failure.
func (b *Backoff) Failed(source, identity string) time.Duration {
	if b == nil {
		return 0
	}
	now := b.elapsed()
	group := b.hashSource(source)
	identities := b.sources.update(group, now, 0, false)
	useful := b.delay(identities) < b.maxDelay
	failures := b.pairs.update(b.hashPair(group, identity), now, 1, useful)
	if failures == 1 {
		identities = b.sources.update(group, now, 1, true)
	}
	return max(b.delay(failures), b.delay(identities))
}

// Succeeded forgets the failures of the given source and identity. It is cheap, and takes a lock only if there are
// failures to forget. Other identities that failed at the source still count, so that owning one credential does not
// help to guess another.
func (b *Backoff) Succeeded(source, identity string) {
	if b == nil || b.pairs.numKeys.Load() == 0 {
		return
	}
	group := b.hashSource(source)
	pair := b.hashPair(group, identity)
	if !b.pairs.has(pair) {
		return
	}
	if now := b.elapsed(); b.pairs.remove(pair, now) {
		b.sources.update(group, now, -1, false)
	}
}

// Wait waits for d or until ctx ends, and returns true. It returns false immediately if too many responses are already
// waiting, in total or for this source. The caller then responds with 429 (RFC 6585, section 4). The limits only bound
// the resources that waiting responses use. They do not slow down guessing, because a 429 also tells the client that
// its attempt failed.
func (b *Backoff) Wait(ctx context.Context, source string, d time.Duration) bool {
	if b == nil || d <= 0 {
		return true
	}
	group := b.hashSource(source)
	if !b.tryAddWaiter(group) {
		return false
	}
	defer b.removeWaiter(group)
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
	case <-ctx.Done():
	}
	return true
}

func (b *Backoff) tryAddWaiter(group uint64) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.waiting >= b.maxWaiting || b.waitingBySource[group] >= b.maxWaitingPerSource {
		return false
	}
	b.waiting++
	b.waitingBySource[group]++
	return true
}

func (b *Backoff) removeWaiter(group uint64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.waiting--
	if b.waitingBySource[group]--; b.waitingBySource[group] == 0 {
		delete(b.waitingBySource, group)
	}
}

// delay returns the delay after n failures.
func (b *Backoff) delay(n int) time.Duration {
	if n <= b.freeFailures {
		return 0
	}
	d := b.firstDelay
	for i := b.freeFailures + 1; i < n && d < b.maxDelay; i++ {
		d *= 2
	}
	return min(d, b.maxDelay)
}

// hashSource hashes the network that a source belongs to. A source that is not an address is hashed as a string.
func (b *Backoff) hashSource(source string) uint64 {
	addr, ok := parseAddr(source)
	switch {
	case !ok:
		return maphash.String(b.sourceSeed, source)
	case addr.Is4():
		a := addr.As4()
		return maphash.Bytes(b.sourceSeed, a[:])
	default:
		a := addr.As16()
		return maphash.Bytes(b.sourceSeed, a[:8])
	}
}

// hashPair hashes a source and an identity. The parameter group is the source's hash. The identity is hashed with a
// different seed, because the XOR of two equal hashes would be 0.
func (b *Backoff) hashPair(group uint64, identity string) uint64 {
	return group ^ maphash.String(b.identitySeed, identity)
}

// elapsed returns the monotonic time since start.
func (b *Backoff) elapsed() time.Duration { return b.now().Sub(b.start) }

// orDefault returns v, or def when v is 0.
func orDefault[T comparable](v, def T) T {
	var zero T
	if v == zero {
		return def
	}
	return v
}
