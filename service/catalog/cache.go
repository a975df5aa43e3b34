package catalog

import (
	"hash/maphash"
	"runtime/debug"
	"sync"
	"sync/atomic"

	"github.com/lockstep-kms/lockstep/auth"
	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/internal/secret"
	"github.com/lockstep-kms/lockstep/kms"
)

const (
	cacheShards   = 16
	maxCacheBytes = 96 << 20 // for each cache
	entryBytes    = 200      // an entry and its place in the map

	sweepInterval = 120_000 // ms of log time
	// An outdated principal keeps replaced policies in memory, which its size does not count. So this many changes of
	// policies also cause a sweep.
	sweepAfterPolicyChanges = 256
)

// caches holds the values that requests compute from records, until one of those records changes.
type caches struct {
	sessions    cache[[32]byte, *auth.Session] // by the SHA-256 of the token
	principals  cache[*auth.Session, *auth.Principal]
	credentials cache[string, *auth.Credential] // by access key ID
	secrets     cache[string, *kms.Secret]      // by secretIndexKey
	values      cache[valueKey, []byte]         // still encrypted under their keys

	shardBytes atomic.Int64 // the limit of each shard

	// Only the goroutine that publishes views uses these.
	period        int64
	policyChanges int
}

// followMemoryLimit keeps the five caches together within an eighth of the process's memory limit.
func (c *caches) followMemoryLimit() {
	c.shardBytes.Store(min(maxCacheBytes, debug.SetMemoryLimit(-1)/8/5) / cacheShards)
}

// sweepIfDue frees memory. Correctness does not depend on it.
func (c *caches) sweepIfDue(v *View, batch fsm.Batch) {
	for _, change := range batch.Changes {
		for _, r := range change.Refs {
			if r.Kind == fsm.KindIdentity || r.Kind == fsm.KindManagedPolicy {
				c.policyChanges++
			}
		}
	}
	period := v.LogTime() / sweepInterval
	newPeriod := period != c.period
	if !newPeriod && !batch.Reset && c.policyChanges < sweepAfterPolicyChanges {
		return
	}
	c.period = period
	c.policyChanges = 0
	c.followMemoryLimit()
	c.sessions.sweep(v, newPeriod)
	c.principals.sweep(v, newPeriod)
	c.credentials.sweep(v, newPeriod)
	c.secrets.sweep(v, newPeriod)
	c.values.sweep(v, newPeriod)
}

// wipe overwrites the secrets of the cached sessions. One that was evicted earlier may have been in use then, and was
// left to the garbage collector.
func (c *caches) wipe() {
	c.sessions.deleteFunc(func(e *cacheEntry[*auth.Session]) bool {
		secret.Wipe(e.value.Secret)
		return true
	})
	c.principals.deleteFunc(func(e *cacheEntry[*auth.Principal]) bool {
		secret.Wipe(e.value.Session.Secret)
		return true
	})
}

// cache is a map of bounded size whose values are immutable. It is safe for concurrent use.
type cache[K comparable, V any] [cacheShards]cacheShard[K, V]

type cacheShard[K comparable, V any] struct {
	mu      sync.RWMutex
	entries map[K]*cacheEntry[V] // guarded by mu
	bytes   int                  // guarded by mu
}

type cacheEntry[V any] struct {
	dependencies
	idle  atomic.Bool // not used since the last periodic sweep
	value V
	bytes int
}

// get returns what compute would return for v. Compute must record all its reads in the view that it is given, and
// estimate the size of its result. Errors are not cached. Nothing is recorded in v itself. The key is kept, so it must
// not point into a request.
func (c *cache[K, V]) get(v *View, key K, compute func(*View) (value V, bytes int, err error)) (V, error) {
	s := &c[maphash.Comparable(cacheSeed, key)%cacheShards]
	s.mu.RLock()
	e := s.entries[key]
	s.mu.RUnlock()
	if e != nil && e.unchangedIn(v) {
		if e.idle.Load() {
			e.idle.Store(false)
		}
		return e.value, nil
	}
	recording := v.Recording()
	value, bytes, err := compute(recording)
	if err == nil {
		e = &cacheEntry[V]{dependencies: recording.dependencies(), value: value, bytes: entryBytes + bytes}
		s.put(key, e, int(v.session.caches.shardBytes.Load()))
	}
	return value, err
}

// put evicts random entries to make room. Unlike LRU, that costs a hit nothing, and still has hits when callers cycle
// through more entries than fit.
func (s *cacheShard[K, V]) put(key K, e *cacheEntry[V], limit int) {
	if e.bytes > limit {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.remove(key)
	for victim := range s.entries {
		if s.bytes+e.bytes <= limit {
			break
		}
		s.remove(victim)
	}
	if s.entries == nil {
		s.entries = map[K]*cacheEntry[V]{}
	}
	s.entries[key] = e
	s.bytes += e.bytes
}

func (s *cacheShard[K, V]) remove(key K) {
	if e := s.entries[key]; e != nil {
		s.bytes -= e.bytes
		delete(s.entries, key)
	}
}

// sweep removes the outdated entries. At the start of a period, it also removes those that the last one did not use.
func (c *cache[K, V]) sweep(v *View, newPeriod bool) {
	c.deleteFunc(func(e *cacheEntry[V]) bool { return !e.unchangedIn(v) || newPeriod && e.idle.Swap(true) })
}

func (c *cache[K, V]) deleteFunc(del func(*cacheEntry[V]) bool) {
	for i := range c {
		s := &c[i]
		s.mu.Lock()
		for key, e := range s.entries {
			if del(e) {
				s.remove(key)
			}
		}
		s.mu.Unlock()
	}
}

// The sizes below are estimates, which TestCacheSizes compares with the heap.

func sessionBytes(s *auth.Session) int {
	const parsedPolicy = 12 // bytes for each character
	bytes := 500 + parsedPolicy*len(s.Policy) + len(s.Issuer) + len(s.Federated) + 3*len(s.Subject) + 32*len(s.Links)
	for _, arn := range s.PolicyARNs {
		bytes += len(arn)
	}
	bytes += 32 * len(s.Via)
	if o := s.Origin; o != nil {
		bytes += 80 + len(o.ID) + len(o.Name) + len(o.Issuer)
	}
	return bytes + mapBytes(s.Tags)
}

// principalBytes includes the session, which may have left its own cache.
func principalBytes(p *auth.Principal) int {
	bytes := 500 + 32*cap(p.Identity) + 40*cap(p.Refs) + mapBytes(p.Tags)
	if p.Session != nil {
		bytes += sessionBytes(p.Session)
	}
	return bytes
}

func secretBytes(s *kms.Secret) int {
	return 300 + 2*len(s.Name) + 160*len(s.Versions) + 32*len(s.Gaps) + mapBytes(s.Metadata)
}

func mapBytes(m map[string]string) (bytes int) {
	for key, value := range m {
		bytes += 80 + len(key) + len(value)
	}
	return bytes
}
