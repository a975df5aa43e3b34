package client

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/lockstep-kms/lockstep/kms"
)

// askFunc makes one attempt at a node. Concurrent attempts each get their own options.
type askFunc func(context.Context, *node, *options) error

// tryNodes calls the function ask for one node after another, starting with the node that last responded. It stops when
// a call succeeds, when an error cannot be retried, or when the attempts are used up. After it has tried every node, it
// pauses for the time that the last error's Retry-After asks for. The Retry-After of a busy node delays only the next
// attempt at that node. With a site, each attempt goes to the best node that the round has not tried yet.
func (c *Client) tryNodes(ctx context.Context, t target, o *options, ask askFunc) error {
	a := c.newAttempts(t, o)
	ask = a.busy.pace(ask)
	for i, asked := 0, 0; i < a.limit; i++ {
		at := i % len(a.order)
		if at == 0 && a.pauseFor != nil && !pause(ctx, a.pauseFor) {
			break
		}
		if !a.sortRest(ctx, at) {
			continue
		}
		if !a.busy.await(ctx, a.order[at]) {
			if i-asked >= len(a.order) { // No node can be asked in time.
				break
			}
			continue
		}

		asked = i
		n, err := a.make(ctx, i, ask)
		if err == nil {
			a.noteSuccess(n)
			return nil
		}
		err = a.noteFailure(n, err)
		if !a.mayGoOnAfter(err) {
			return a.finalError(err)
		}
		a.remember(n, err)
		if ctx.Err() != nil || a.mayRepeatWrite() {
			break
		}
	}
	return a.combinedError()
}

// attempts is the state of one call of tryNodes.
type attempts struct {
	client  *Client
	target  target
	options *options
	began   time.Time

	order     []*node
	limit     int
	preferred int32 // the index of the node that had responded last when the call began
	isListed  bool  // The order is that of the configuration.
	isRanked  bool  // The order follows the sites.

	busy     *busyNodes
	failed   []error // the last error from each node
	pauseFor error   // the error whose Retry-After delays the next round
	doubted  bool    // An earlier attempt may have applied the write.
}

func (c *Client) newAttempts(t target, o *options) attempts {
	a := attempts{client: c, target: t, options: o, began: time.Now(), order: c.nodesInTryOrder(),
		limit: c.cfg.Attempts, isRanked: t.bySite && c.ranking != nil, failed: make([]error, len(c.nodes)),
		busy: &busyNodes{client: c, readyAt: map[*node]time.Time{}}}
	a.preferred = int32(a.order[0].index)
	// With a spread, all clients must still agree on the node that collects the shares of an unseal.
	a.isListed = c.cfg.Spread > 0 && !t.bySite
	if t.aboutNode || a.isListed {
		a.order = slices.Clone(c.nodes)
	}
	if t.once {
		a.limit = min(a.limit, len(a.order))
	}
	if t.firstAddrOnly {
		a.order, a.limit = c.nodes[:1], min(a.limit, 2)
	}

	o.meta.Attempts = 0
	c.routing.charge(-1, maxDebt)
	return a
}

// sortRest puts the best of the round's remaining nodes first, and reports whether that one is worth asking.
func (a *attempts) sortRest(ctx context.Context, at int) bool {
	if a.target.anyNode() {
		a.client.sortAvoided(a.order[at:])
	}
	return !a.isRanked || a.client.ranking.sort(ctx, a.order[at:], a.target.isChange)
}

// make makes attempt number i, and returns the node that ended it. A hedge may have gone to another than the first.
func (a *attempts) make(ctx context.Context, i int, ask askFunc) (*node, error) {
	c, meta, at := a.client, a.options.meta, i%len(a.order)
	n, others := a.order[at], slices.Concat(a.order[at+1:], a.order[:at])
	if len(others) == 0 {
		others = []*node{n}
	}

	meta.Attempts++
	n, err := c.askAround(ctx, a.target, a.options, n, others[:min(len(others), a.limit-i-1)], a.failed, ask)
	switch {
	case errors.As(err, new(*leftBehindError)) && i < len(a.order)-1:
		a.limit++ // Passing a node over is no attempt.
		meta.Attempts--
		c.seen.sort(a.order[i+1:])
	case !a.isRanked && neverSent(err) && isTimeout(err) && i < len(a.order)-2:
		// A whole site may be gone, and each of its addresses would take as long.
		c.seen.compare(ctx, careOfReads, nil)
		c.seen.sort(a.order[i+1:])
	}
	if err == nil || errors.As(err, new(*Error)) {
		meta.Addr = n.baseURL
	}
	return n, err
}

func (a *attempts) noteSuccess(n *node) {
	routing := a.client.routing
	if !a.isListed {
		routing.preferred.CompareAndSwap(a.preferred, int32(n.index)) // A probe may have changed it since.
	}
	routing.readmit(n)
	routing.hasServed.Store(true)
}

// noteFailure tells the routing of a failure, and returns the error as the caller must see it.
func (a *attempts) noteFailure(n *node, err error) error {
	c, code := a.client, kms.CodeOf(err)
	balancerMayHaveOthers := c.mayBeBalanced && a.target.bySite && c.routing.hasServed.Load()
	if balancerMayHaveOthers && (code == kms.CodeSealed || code == kms.CodeNoLease) {
		a.limit = balancedAttempts
	}
	if a.isRanked {
		c.ranking.noteFailure(n, err)
	}
	if a.target.writes && responseLost(err) {
		return markUnknown(err)
	}
	return err
}

func (a *attempts) anyMayHaveApplied() bool { return slices.ContainsFunc(a.failed, mayHaveApplied) }

func (a *attempts) mayGoOnAfter(err error) bool {
	code := kms.CodeOf(err)
	isBehind := a.isRanked && code == kms.CodeIndexNotReached
	// A node throttles a retry before it looks the write up, so that does not settle an earlier attempt.
	isUnsettled := a.target.isChange && code == kms.CodeThrottled && a.anyMayHaveApplied()
	return isBehind || isUnsettled || mayRetry(err, a.target.retry)
}

// finalError returns the result of a call that ends with a refusal.
func (a *attempts) finalError(err error) error {
	if a.doubted && hidesOutcome(err) && !mayHaveApplied(err) {
		return markUnknown(err)
	}
	return err
}

// remember keeps a node's error. If an earlier attempt on that node may have applied the write, it keeps that one's
// instead: the caller must learn that the write may have happened, even if the retry was rejected.
func (a *attempts) remember(n *node, err error) {
	a.doubted = a.doubted || (a.target.writes && leavesDoubt(err))
	earlier := a.failed[n.index]
	unrecorded := kms.CodeOf(earlier) == kms.CodeAuditBlocked && !mayHaveApplied(err)
	inDoubt := mayHaveApplied(earlier) || unrecorded || (isBusy(err) && leavesDoubt(earlier))
	if !a.target.writes || !inDoubt {
		a.failed[n.index] = err
	}
	if !isBusy(err) {
		a.pauseFor = err
	}
}

// mayRepeatWrite reports whether a retry could make the change a second time, because a wait for a site has outlasted
// the idempotency key.
func (a *attempts) mayRepeatWrite() bool {
	return a.options.idempotencyKey != "" && time.Since(a.began) >= retryWindow && a.anyMayHaveApplied()
}

// combinedError returns the result of a call that no node has settled. Callers back off when they get a 429, so other
// nodes' errors replace it only if the call may have had an effect.
func (a *attempts) combinedError() error {
	refusal := a.busy.refusal()
	if refusal != nil && (a.target.hedged || a.target.slow || !slices.ContainsFunc(a.failed, leavesDoubt)) {
		return refusal
	}
	return a.client.combineErrors(a.failed)
}
