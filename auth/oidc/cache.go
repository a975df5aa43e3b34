package oidc

import (
	"context"
	"time"

	"github.com/lockstep-kms/lockstep/internal/dial"
)

// Limits of the cache of issuers' keys.
const (
	// Keys are used without a new fetch while they are fresh. The issuer's Cache-Control header says how long that is,
	// between minFresh and maxFresh. If the header gives no time, defaultFresh applies.
	minFresh     = 5 * time.Minute
	defaultFresh = time.Hour
	maxFresh     = 24 * time.Hour
	maxStale     = 24 * time.Hour // how long expired keys are still used while the issuer is unreachable
	// A failing issuer is tried at most once per staleInterval while its expired keys are still usable. This keeps the
	// issuer from delaying every login.
	staleInterval = 5 * time.Second
	// Fetches for unknown key ids are spaced by this interval, so that made-up ids cannot flood the issuer.
	refetchInterval  = 30 * time.Second
	maxCachedIssuers = 256
)

// These constants govern retries after a failed fetch. A login that needs the issuer starts a retry and waits for it,
// so that the first login after the issuer's recovery succeeds. The wait is short, because it may still be down.
const (
	retryInterval = time.Second     // delay between a failure and the next attempt
	retryWait     = 2 * time.Second // how long a login waits for a retry
)

// issuerKey identifies a cached issuer. It includes the CA, because the CA determines which servers are trusted to
// supply the issuer's keys.
type issuerKey struct{ owner, issuer, ca string }

// issuerState is the cached state of one issuer. Its fields are guarded by Verifier.mu.
type issuerState struct {
	set         *keySet       // the last keys fetched successfully, or nil
	pending     *pendingFetch // the fetch in progress, or nil
	failure     error         // error of the last fetch, or nil
	failedAt    time.Time     // time of the last failure
	refetchedAt time.Time     // when an unknown key id last caused a fetch; zero after a failed fetch
	lastUsed    uint64        // value of Verifier.lookups at the last lookup
}

// keySet is the result of one fetch from an issuer. It is immutable.
type keySet struct {
	keys       []key
	freshUntil time.Time // The keys are used without a new fetch until this time.
}

// pendingFetch is one fetch, shared by all callers that wait for it.
type pendingFetch struct {
	done chan struct{} // closed once the fields set and err are final
	set  *keySet
	err  error
}

// currentKeys returns the keys of p's issuer. It uses fresh cached keys if possible, and otherwise fetches them. It
// falls back to stale keys only if the issuer is unreachable. A successful fetch always replaces the cache, even if it
// returns no keys.
func (v *Verifier) currentKeys(ctx context.Context, p *Provider) (*keySet, error) {
	v.mu.Lock()
	now := v.now()
	s := v.stateOf(p)
	if s.set != nil && now.Before(s.set.freshUntil) {
		defer v.mu.Unlock()
		return s.set, nil
	}
	// Only the login that starts a retry waits for it, if the stale keys can serve the others.
	if s.failure != nil && s.usable(now) && (s.pending != nil || now.Sub(s.failedAt) < staleInterval) {
		defer v.mu.Unlock()
		return s.set, nil
	}
	answer := v.beginWait(ctx, p, s)
	v.mu.Unlock()

	set, err := answer()
	if err == nil {
		return set, nil
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	if s.usable(v.now()) {
		return s.set, nil
	}
	return nil, err
}

// refetchKeys is called when the given key set lacks a token's signing key. It returns newer keys, fetching them if
// necessary. It returns the same key set if an unknown key has already caused a fetch within refetchInterval.
func (v *Verifier) refetchKeys(ctx context.Context, p *Provider, set *keySet) (*keySet, error) {
	v.mu.Lock()
	now := v.now()
	s := v.stateOf(p)
	if s.set != nil && s.set != set {
		defer v.mu.Unlock()
		return s.set, nil
	}
	if s.pending == nil {
		if !s.refetchedAt.IsZero() && now.Sub(s.refetchedAt) < refetchInterval {
			defer v.mu.Unlock()
			return set, nil
		}
		s.refetchedAt = now
	}
	answer := v.beginWait(ctx, p, s)
	v.mu.Unlock()
	return answer()
}

// usable reports whether the cached keys may still be used while the issuer is failing.
func (s *issuerState) usable(now time.Time) bool {
	return s.set != nil && now.Before(s.set.freshUntil.Add(maxStale))
}

// beginWait starts a fetch from the issuer, or joins the fetch in progress, and returns a function that waits for the
// result. The caller holds v.mu and must release it before calling that function.
func (v *Verifier) beginWait(ctx context.Context, p *Provider, s *issuerState) func() (*keySet, error) {
	f, before := v.startFetch(ctx, p, s), s.failure
	var enough <-chan time.Time
	if before != nil {
		enough = time.After(retryWait)
	}
	return func() (*keySet, error) {
		select {
		case <-f.done:
			return f.set, f.err
		case <-enough:
			return nil, before
		case <-ctx.Done():
			return nil, fail(Unreachable, ctx.Err(), "The provider did not respond in time.")
		}
	}
}

// stateOf returns the cached state of p's issuer. It adds an entry if there is none, and evicts another issuer if the
// cache is full. The caller holds v.mu.
func (v *Verifier) stateOf(p *Provider) *issuerState {
	v.lookups++
	k := issuerKey{p.Owner, p.Issuer, p.CA}
	s := v.issuers[k]
	if s == nil {
		if len(v.issuers) >= maxCachedIssuers {
			v.evictIssuer()
		}
		s = &issuerState{}
		v.issuers[k] = s
	}
	s.lastUsed = v.lookups
	return s
}

// evictIssuer evicts one issuer from the cache. It picks the Provider.Owner with the most cached issuers, and evicts
// that owner's least recently used issuer, so that one owner cannot crowd out the others.
func (v *Verifier) evictIssuer() {
	count := map[string]int{}
	for k := range v.issuers {
		count[k.owner]++
	}
	var out issuerKey
	var oldest *issuerState
	for k, s := range v.issuers {
		if more := count[k.owner] - count[out.owner]; oldest == nil || more > 0 || more == 0 &&
			s.lastUsed < oldest.lastUsed {
			out, oldest = k, s
		}
	}
	delete(v.issuers, out)
}

// startFetch starts a fetch, or returns the fetch in progress. The fetch is not canceled with the request that started
// it, because other requests may have joined. The caller holds v.mu.
func (v *Verifier) startFetch(ctx context.Context, p *Provider, s *issuerState) *pendingFetch {
	if s.pending != nil {
		return s.pending
	}
	f := &pendingFetch{done: make(chan struct{})}
	s.pending = f
	k := issuerKey{p.Owner, p.Issuer, p.CA}
	var pause time.Duration
	if s.failure != nil {
		// Wait until retryInterval after the failure. The min bounds the wait if the clock was set back.
		pause = min(retryInterval-v.now().Sub(s.failedAt), retryInterval)
	}
	go func() {
		time.Sleep(pause)
		ctx, cancel := dial.WithTimeout(context.WithoutCancel(ctx), v.timeout)
		defer cancel()
		keys, fresh, err := v.fetch(ctx, k)
		v.finishFetch(s, f, keys, fresh, err)
	}()
	return f
}

func (v *Verifier) finishFetch(s *issuerState, f *pendingFetch, keys []key, fresh time.Duration, err error) {
	v.mu.Lock()
	defer v.mu.Unlock()
	now := v.now()
	s.pending = nil
	s.failure = err
	if err != nil {
		s.failedAt, s.refetchedAt = now, time.Time{}
		f.err = err
	} else {
		s.set = &keySet{keys: keys, freshUntil: now.Add(fresh)}
		f.set = s.set
	}
	close(f.done)
}
