package oidc

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"sync"
	"time"

	"github.com/lockstep-kms/lockstep/internal/egress"
)

// dial connects to an issuer. Anyone who may configure a provider chooses the address, and so does the issuer, through
// jwks_uri and redirects.
func (v *Verifier) dial(ctx context.Context, _, address string) (net.Conn, error) {
	conn, err := egress.Dial(ctx, address, &v.reach, v.reach.Proxy)
	if errors.Is(err, egress.ErrUnlisted) || errors.Is(err, egress.ErrUnnamed) {
		return nil, fmt.Errorf("%w in issuer_hosts", err)
	}
	return conn, err
}

// Rate limits for fetches. Unauthenticated callers can submit tokens, so they control when fetches happen. After an
// idle period a burst of fetches may start at once, followed by one fetch per interval. There are three limits: for all
// fetches together, for each issuer, and for each Provider.Owner. An owner over its limit is not refused. Instead it
// may use only half of the total burst and half of the issuer's burst, which leaves the rest for other owners.
const (
	burstAll, intervalAll = maxCachedIssuers, 50 * time.Millisecond
	// One issuer needs a sizable burst, because each account that trusts it fetches the keys separately.
	burstIssuer, intervalIssuer = 32, 250 * time.Millisecond
	burstOwner, intervalOwner   = 8, 5 * time.Second
)

// fetchLimiter limits the rate of a node's fetches, in total and per issuer.
type fetchLimiter struct {
	mu sync.Mutex
	// fullAt holds one token bucket for each limit, represented by the time at which the bucket is full again. The key
	// is an issuer, an owner, or "" for the total. Guarded by mu.
	fullAt map[string]time.Time
}

var errTooManyFetches = errors.New("oidc: too many fetch requests")

// wait waits until a fetch may start. It fails immediately if that would be after the deadline of ctx.
func (p *fetchLimiter) wait(ctx context.Context, owner, issuer string) error {
	owner = "of " + owner // The prefix keeps owner keys apart from issuer URLs.
	p.mu.Lock()
	now := time.Now()
	maps.DeleteFunc(p.fullAt, func(_ string, free time.Time) bool { return !free.After(now) })
	later := func(of string, every time.Duration) time.Time {
		if free, ok := p.fullAt[of]; ok {
			return free.Add(every)
		}
		return now.Add(every)
	}
	one, all, own := later(issuer, intervalIssuer), later("", intervalAll), later(owner, intervalOwner)
	part := time.Duration(1)
	if own.Sub(now) > burstOwner*intervalOwner {
		// The owner is over its limit. Halve the bursts, and do not charge this fetch to the owner's bucket, so that
		// the bucket can refill.
		part, own = 2, p.fullAt[owner]
	}
	begin := max(one.Sub(now)-burstIssuer/part*intervalIssuer, all.Sub(now)-burstAll/part*intervalAll, 0)
	if end, ok := ctx.Deadline(); ok && end.Sub(now) <= begin {
		p.mu.Unlock()
		return errTooManyFetches
	}
	p.fullAt[issuer], p.fullAt[""], p.fullAt[owner] = one, all, own
	p.mu.Unlock()
	select {
	case <-time.After(begin):
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}
