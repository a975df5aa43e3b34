package client

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/lockstep-kms/lockstep/api/wire"
)

// The nodes that a failover left behind serve their own copy until they hear of it. This file keeps calls away from
// them. It sends nothing until a node says that it misses another site (wire.HeaderIfNewest).

// care says how much a call spends on finding the newest nodes.
type care struct {
	validFor    time.Duration // how long a comparison vouches for a node
	wait        time.Duration // how long a node has to tell its health
	retrySilent bool          // wait again for a node that was last found silent a while ago
}

// A change at a node that was left behind is lost, so it waits long enough for a connection to a far site.
var (
	careOfReads   = care{validFor: probeInterval, wait: firstProbeWait}
	careOfChanges = care{validFor: time.Second, wait: time.Second, retrySilent: true}
)

// sighting is what the client knows of one node.
type sighting struct {
	health      *Health       // the last that it told; it is kept while the node is down, which undoes no failover
	comparedAt  time.Time     // when it was last compared with the others
	comparedFor time.Duration // the care.wait of that comparison; a brief one does not vouch for a change
	askedAt     time.Time     // when the running request for its health began; zero if there is none
	silentAt    time.Time     // when such a request timed out; zero if the last one did not
	endedAs     uint64        // sightings.ended when the last such request ended
	failed      bool          // the last such request failed
	named       bool          // Config.OnLeftBehind has been told of it
}

// sightings compares the nodes of a client.
type sightings struct {
	client *Client

	mu      sync.Mutex
	nodes   []sighting    // by index of the node; guarded by mu
	ended   uint64        // how many requests for health have ended; guarded by mu
	changed chan struct{} // closed and replaced when a request for health ends; guarded by mu
}

func newSightings(c *Client) *sightings {
	return &sightings{client: c, nodes: make([]sighting, len(c.nodes)), changed: make(chan struct{})}
}

// leftBehindError stands for the attempt at a node that was not sent the request.
type leftBehindError struct{ newer string }

// Error implements error.
func (e *leftBehindError) Error() string {
	return fmt.Sprintf("this node was left behind by a failover, recovery or restore, and the cluster now runs at %s "+
		"(this client skips the node until the client is restarted)", e.newer)
}

// askIfNewest makes one attempt at n, unless n was left behind.
func (c *Client) askIfNewest(ctx context.Context, t target, o *options, n *node, ask askFunc) error {
	if len(c.nodes) == 1 || t.aboutNode || t.firstAddrOnly && !t.isChange {
		return c.withTimeout(ctx, o, n, ask)
	}
	how := careOfReads
	if t.isChange || !t.bySite { // The system routes count as changes.
		how = careOfChanges
	}
	if !c.seen.isCompared(n, how) {
		if c.seen.check(n) == nil {
			o.ifNewest = true
			err := c.withTimeout(ctx, o, n, ask)
			o.ifNewest = false
			if e, ok := errors.AsType[*Error](err); !ok || e.Err.Reason != wire.ReasonCompareEpochs {
				return err
			}
		}
		c.seen.compare(ctx, how, n)
	}
	if err := c.seen.check(n); err != nil {
		return err
	}
	return c.withTimeout(ctx, o, n, ask)
}

// addIfNewest makes a request conditional. For a large one it asks beforehand instead, because a node that refuses it
// closes the connection on the unread body, and the reason may be lost.
func (c *Client) addIfNewest(q *http.Request, n *node) error {
	const largeBody = 64 << 10
	if q.ContentLength <= largeBody {
		q.Header.Set(wire.HeaderIfNewest, "1")
		return nil
	}
	return c.getSystem(q.Context(), n, wire.SealStatusOf, http.Header{wire.HeaderIfNewest: {"1"}},
		func(r *http.Response, body []byte) error {
			if r.StatusCode == http.StatusConflict {
				return responseError(n, r, body)
			}
			return nil
		})
}

func (s *sightings) isCompared(n *node, how care) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	seen := &s.nodes[n.index]
	return seen.comparedFor >= how.wait && time.Since(seen.comparedAt) < how.validFor
}

// check returns a *leftBehindError if another node is known to supersede n.
func (s *sightings) check(n *node) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if i := s.successor(n); i >= 0 {
		return &leftBehindError{s.client.nodes[i].baseURL}
	}
	return nil
}

// successor returns the index of a node that supersedes n, or -1. The caller must hold mu.
func (s *sightings) successor(n *node) int {
	return slices.IndexFunc(s.nodes, func(o sighting) bool { return o.health.Supersedes(s.nodes[n.index].health) })
}

func (s *sightings) note(n *node, h *Health) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.nodes[n.index].health = h
}

// compare asks all nodes for their health, on behalf of the node in doubt. If that is nil, compare returns as soon as
// a node serves that misses no site.
func (s *sightings) compare(ctx context.Context, how care, doubted *node) {
	since := s.askAll()
	for ctx.Err() == nil {
		wait, changed := s.settle(how, doubted, since)
		if wait <= 0 {
			break
		}
		select {
		case <-changed:
		case <-time.After(wait):
		case <-ctx.Done():
		}
	}
	if addrs := s.newlyLeftBehind(); len(addrs) > 0 && s.client.cfg.OnLeftBehind != nil {
		s.client.cfg.OnLeftBehind(addrs)
	}
}

// askAll starts a request for the health of each node that has none running. It returns s.ended.
func (s *sightings) askAll() uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, n := range s.client.nodes {
		if seen := &s.nodes[n.index]; seen.askedAt.IsZero() {
			seen.askedAt = time.Now()
			go s.ask(n)
		}
	}
	return s.ended
}

func (s *sightings) ask(n *node) {
	ctx, cancel := context.WithTimeout(context.Background(), probeTimeout)
	defer cancel()
	_, err := s.client.healthOf(ctx, n)
	s.mu.Lock()
	defer s.mu.Unlock()
	seen := &s.nodes[n.index]
	seen.askedAt = time.Time{}
	seen.silentAt = time.Time{}
	seen.failed = err != nil
	s.ended++
	seen.endedAs = s.ended
	if isTimeout(err) {
		seen.silentAt = time.Now()
	}
	close(s.changed)
	s.changed = make(chan struct{})
}

// settle returns how much longer a comparison has to wait. If that is nothing, it records the comparison. It waits
// for one response of each node since askAll, and not for the requests that later callers have started.
func (s *sightings) settle(how care, doubted *node, since uint64) (wait time.Duration, changed <-chan struct{}) {
	s.mu.Lock()
	defer s.mu.Unlock()
	isSure := false
	for i, seen := range s.nodes {
		switch {
		case seen.endedAs > since:
			isSure = isSure || !seen.failed && seen.health.CanServeCrypto && !seen.health.MissesSite
		case doubted != nil && i == doubted.index:
			wait = max(wait, probeTimeout-time.Since(seen.askedAt))
		case seen.silentAt.IsZero(), how.retrySilent && time.Since(seen.silentAt) > probeInterval:
			wait = max(wait, how.wait-time.Since(seen.askedAt))
		}
	}
	if isSure && doubted == nil {
		wait = 0
	}
	for i := range s.nodes {
		if seen := &s.nodes[i]; wait <= 0 && seen.endedAs > since && !seen.failed {
			seen.comparedAt = time.Now()
			seen.comparedFor = how.wait
		}
	}
	return wait, s.changed
}

func (s *sightings) newlyLeftBehind() (addrs []string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, n := range s.client.nodes {
		isBehind := s.successor(n) >= 0
		if isBehind && !s.nodes[n.index].named {
			addrs = append(addrs, n.baseURL)
		}
		s.nodes[n.index].named = isBehind
	}
	return addrs
}

// sort puts the nodes first that told their health in the last comparison, and were not left behind.
func (s *sightings) sort(nodes []*node) {
	s.mu.Lock()
	defer s.mu.Unlock()
	place := func(n *node) int {
		if seen := s.nodes[n.index]; seen.health == nil || seen.failed || s.successor(n) >= 0 {
			return 1
		}
		return 0
	}
	slices.SortStableFunc(nodes, func(a, b *node) int { return place(a) - place(b) })
}
