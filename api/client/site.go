package client

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/lockstep-kms/lockstep/kms"
)

const (
	probeInterval = 5 * time.Second // age at which a node's health is requested again
	probeTimeout  = 3 * time.Second
	// firstProbeWait is how long a new client waits to hear of a node at its site, before it settles for another.
	firstProbeWait = 500 * time.Millisecond
)

// rank says how suitable a node is. A lower rank is tried first.
type rank int

const (
	rankNear       rank = iota // serves at the client's site
	rankNearCutOff             // serves at the client's site, but may miss changes
	rankFar                    // serves elsewhere
	rankFarCutOff              // serves elsewhere, and may miss changes
	rankRefusing               // does not serve, but says so or fails at once
	rankUnknown                // has yet to respond for the first time
	rankSilent                 // let a request time out
)

// ranking orders the nodes of a client that has a site. Calls refresh it in the background, so an idle client sends
// nothing and needs no closing.
type ranking struct {
	client *Client

	mu       sync.Mutex
	ranks    []rank        // by index of the node; guarded by mu
	probedAt time.Time     // start of the latest round of probes; guarded by mu
	settleAt time.Time     // end of firstProbeWait; guarded by mu
	changed  chan struct{} // closed and replaced when a rank is set; guarded by mu
}

func newRanking(c *Client) *ranking {
	return &ranking{client: c, ranks: slices.Repeat([]rank{rankUnknown}, len(c.nodes)), changed: make(chan struct{})}
}

// PreferredAddrs returns the addresses in the order in which an operation would try them now. It serves programs that
// do their own failover. It leaves out the nodes that a failover left behind, and may wait half a second for the
// nodes' health.
func (c *Client) PreferredAddrs(ctx context.Context) (addrs []string) {
	order := c.nodesInTryOrder()
	c.sortAvoided(order)
	if c.ranking != nil {
		c.ranking.sort(ctx, order, false)
	}
	if len(order) > 1 && !slices.ContainsFunc(order, func(n *node) bool { return c.seen.isCompared(n, careOfReads) }) {
		c.seen.compare(ctx, careOfReads, nil)
	}
	c.seen.mu.Lock()
	defer c.seen.mu.Unlock()
	for _, n := range order {
		if c.seen.successor(n) < 0 {
			addrs = append(addrs, n.baseURL)
		}
	}
	return addrs
}

// sort puts the best of the nodes first, and reports whether that node is worth an attempt. A silent node is not, while
// any node serves: every refusal at a site that is cut off would wait for the time-outs of the lost site. For a
// change, being near does not help a node that is cut off.
func (r *ranking) sort(ctx context.Context, nodes []*node, isChange bool) (worthwhile bool) {
	latest := time.Now().Add(r.client.timeLeft(ctx) / 2) // Leave time for the call itself.
	for {
		ranks, wait, changed := r.current()
		wait = min(wait, time.Until(latest))
		for i := range ranks {
			if r.client.routing.isAvoided(r.client.nodes[i]) {
				ranks[i] = max(ranks[i], rankRefusing)
			}
			if isChange && ranks[i] == rankNearCutOff {
				ranks[i] = rankFarCutOff
			}
		}
		slices.SortStableFunc(nodes, func(a, b *node) int { return cmp.Compare(ranks[a.index], ranks[b.index]) })
		best := ranks[nodes[0].index]
		if best <= rankNearCutOff || wait <= 0 || !slices.Contains(ranks, rankUnknown) || ctx.Err() != nil {
			return best <= rankRefusing || slices.Min(ranks) >= rankRefusing
		}
		select {
		case <-changed:
		case <-time.After(wait):
		case <-ctx.Done():
		}
	}
}

// current returns the ranks and what is left of firstProbeWait. It starts a round of probes if one is due.
func (r *ranking) current() (ranks []rank, wait time.Duration, changed <-chan struct{}) {
	r.mu.Lock()
	defer r.mu.Unlock()
	now := time.Now()
	if r.probedAt.IsZero() {
		r.settleAt = now.Add(firstProbeWait)
	}
	if now.Sub(r.probedAt) >= probeInterval {
		r.probedAt = now
		for _, n := range r.client.nodes {
			go func() { r.set(n, r.probe(n)) }()
		}
	}
	return slices.Clone(r.ranks), r.settleAt.Sub(now), r.changed
}

func (r *ranking) probe(n *node) rank {
	ctx, cancel := context.WithTimeout(context.Background(), probeTimeout)
	defer cancel()
	h, err := r.client.healthOf(ctx, n)
	switch site := r.client.cfg.Site; {
	case isTimeout(err):
		return rankSilent
	case err != nil || !h.CanServeCrypto || r.client.seen.check(n) != nil:
		return rankRefusing
	case h.Site == site && h.CutOff:
		return rankNearCutOff
	case h.Site == site:
		return rankNear
	case h.CutOff:
		return rankFarCutOff
	}
	return rankFar
}

func (r *ranking) set(n *node, to rank) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.ranks[n.index] = to
	close(r.changed)
	r.changed = make(chan struct{})
}

// noteFailure sets a node back until its next probe, if err shows that it serves nothing. A node that only lacks a
// leader keeps its rank, since it still decrypts.
func (r *ranking) noteFailure(n *node, err error) {
	e, answered := errors.AsType[*Error](err)
	switch {
	case errors.Is(err, context.Canceled):
	case isTimeout(err):
		r.set(n, rankSilent)
	case !answered, e.RequestID == "", slices.Contains(notServing, e.Err.Code):
		r.set(n, rankRefusing)
	}
}

var notServing = []kms.Code{kms.CodeSealed, kms.CodeNoLease, kms.CodeAuditBlocked}

func isTimeout(err error) bool {
	var e interface{ Timeout() bool }
	return errors.As(err, &e) && e.Timeout()
}
