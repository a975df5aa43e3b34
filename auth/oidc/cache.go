package oidc

import (
	"context"
	"time"
)

// How long what we know of an issuer lasts.
const (
	minFresh        = 5 * time.Minute
	defaultFresh    = time.Hour
	maxFresh        = 24 * time.Hour
	maxStale        = 24 * time.Hour   // after keys ceased to be fresh, if the issuer is unreachable
	staleInterval   = 5 * time.Second  // between attempts while stale keys serve, so that a dead issuer does not hold up every login
	refetchInterval = 30 * time.Second // so that made-up key ids do not flood the issuer
	maxSources      = 256
)

// An issuer that failed is asked again as soon as somebody needs it, so that the first login after its return succeeds. It
// may be as dead as before, and who waits holds a place that logins by other issuers need.
const (
	retryInterval = time.Second     // from a failure to the next attempt, for which logins wait
	patience      = 2 * time.Second // of a login, after a failure
	maxPatient    = 4               // logins that wait for one such attempt; others are told of the failure at once
)

// sourceKey has the CA because whoever chooses the CA chooses who may answer for the issuer.
type sourceKey struct{ owner, issuer, ca string }

// source is what is known of one issuer. Its fields are guarded by Verifier.mu.
type source struct {
	set       *keySet   // the last good answer, or nil
	flight    *flight   // the fetch that is under way, or nil
	failure   error     // of the last fetch, nil if it succeeded
	failed    time.Time // when that was
	refetched time.Time // when a fetch that did not fail was last made for a key that the set lacks
	used      uint64    // Verifier.uses at the last look-up
}

// keySet is one answer of an issuer. It is immutable.
type keySet struct {
	keys  []key
	fresh time.Time // until then it is used without asking
}

// flight is one fetch, for all who wait for it.
type flight struct {
	done    chan struct{} // closed when set and err, which are immutable then, are there
	set     *keySet
	err     error
	patient int // guarded by Verifier.mu: who waits in spite of a failure
}

// current returns the keys of p's issuer: fresh ones, or else those of a fetch, or else stale ones.
// Stale keys are for an issuer that cannot be asked; one that answers decides, even with no keys.
func (v *Verifier) current(ctx context.Context, p *Provider) (*keySet, error) {
	v.mu.Lock()
	now := v.now()
	s := v.source(p)
	if s.set != nil && now.Before(s.set.fresh) {
		defer v.mu.Unlock()
		return s.set, nil
	}
	if s.flight == nil && s.failure != nil && s.usable(now) && now.Sub(s.failed) < staleInterval {
		defer v.mu.Unlock()
		return s.set, nil
	}
	answer := v.ask(ctx, p, s)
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

// newer returns keys that are newer than those of set, which lacks the key of a token, or set itself
// if it asked the issuer for such a key a short while ago.
func (v *Verifier) newer(ctx context.Context, p *Provider, set *keySet) (*keySet, error) {
	v.mu.Lock()
	now := v.now()
	s := v.source(p)
	if s.set != nil && s.set != set {
		defer v.mu.Unlock()
		return s.set, nil
	}
	if s.flight == nil {
		if !s.refetched.IsZero() && now.Sub(s.refetched) < refetchInterval {
			defer v.mu.Unlock()
			return set, nil
		}
		s.refetched = now
	}
	answer := v.ask(ctx, p, s)
	v.mu.Unlock()
	return answer()
}

// usable reports whether the last good answer may serve while the issuer fails.
func (s *source) usable(now time.Time) bool {
	return s.set != nil && now.Before(s.set.fresh.Add(maxStale))
}

// ask starts a fetch from the issuer, or joins one in progress. The caller holds v.mu, and releases it before calling the returned wait function.
func (v *Verifier) ask(ctx context.Context, p *Provider, s *source) func() (*keySet, error) {
	f, before := v.fly(ctx, p, s), s.failure
	var enough <-chan time.Time
	if before != nil {
		if f.patient == maxPatient {
			return func() (*keySet, error) { return nil, before }
		}
		f.patient++
		enough = time.After(patience)
	}
	return func() (*keySet, error) {
		select {
		case <-f.done:
			return f.set, f.err
		case <-enough:
			return nil, before
		case <-ctx.Done():
			return nil, fail(Unreachable, ctx.Err(), "The provider did not answer in time.")
		}
	}
}

// source returns what is known of p's issuer. It forgets another one when there are too many: that costs a fetch, and frees its
// refetch limit. v.mu is held.
func (v *Verifier) source(p *Provider) *source {
	v.lookups++
	k := sourceKey{p.Owner, p.Issuer, p.CA}
	s := v.sources[k]
	if s == nil {
		if len(v.sources) >= maxSources {
			v.forgetOne()
		}
		s = &source{}
		v.sources[k] = s
	}
	s.used = v.lookups
	return s
}

// forgetOne evicts the least recently used issuer of the owner with the most issuers, so that one owner cannot crowd out the others.
func (v *Verifier) forgetOne() {
	count := map[string]int{}
	for k := range v.sources {
		count[k.owner]++
	}
	var out sourceKey
	var oldest *source
	for k, s := range v.sources {
		if more := count[k.owner] - count[out.owner]; oldest == nil || more > 0 || more == 0 && s.used < oldest.used {
			out, oldest = k, s
		}
	}
	delete(v.sources, out)
}

// fly starts a fetch, or joins the one that is under way. The fetch does not end with the request
// that started it, since others may have joined. v.mu is held.
func (v *Verifier) fly(ctx context.Context, p *Provider, s *source) *flight {
	if s.flight != nil {
		return s.flight
	}
	f := &flight{done: make(chan struct{})}
	s.flight = f
	k := sourceKey{p.Owner, p.Issuer, p.CA}
	var pause time.Duration
	if s.failure != nil {
		pause = min(retryInterval-v.now().Sub(s.failed), retryInterval) // clocks are set back, too
	}
	go func() {
		time.Sleep(pause)
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), v.timeout)
		defer cancel()
		keys, fresh, err := v.fetch(ctx, k)
		v.land(s, f, keys, fresh, err)
	}()
	return f
}

func (v *Verifier) land(s *source, f *flight, keys []key, fresh time.Duration, err error) {
	v.mu.Lock()
	defer v.mu.Unlock()
	now := v.now()
	s.flight = nil
	s.failure = err
	if err != nil {
		s.failed, s.refetched = now, time.Time{}
		f.err = err
	} else {
		s.set = &keySet{keys: keys, fresh: now.Add(fresh)}
		f.set = s.set
	}
	close(f.done)
}
