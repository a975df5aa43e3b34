package door

import (
	"net/http"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lockstep-kms/lockstep/internal/connlimit"
	"github.com/lockstep-kms/lockstep/kms"
)

// Limiter limits the number of concurrent requests. Acquire a slot only after the body is read, so that slow clients
// cannot starve others.
type Limiter struct {
	slots        chan struct{} // has an element for each slot in use
	refusedCount atomic.Uint64
	reserve      slotCounter // counts the extra slots that Door.acquire hands out once limit is reached
}

// NewLimiter returns a Limiter that allows limit concurrent requests.
func NewLimiter(limit int) *Limiter {
	return &Limiter{slots: make(chan struct{}, limit),
		reserve: slotCounter{limit: limit / 2, perSourceLimit: limit / 16, bySource: map[netip.Prefix]int{}}}
}

// Acquire takes a slot and reports whether one was free. If so, the caller must call Release. HTTP requests use
// Door.Admit instead.
func (g *Limiter) Acquire() bool {
	select {
	case g.slots <- struct{}{}:
		return true
	default:
		return false
	}
}

// Slot is the capacity that a request holds in a Limiter.
type Slot interface{ Release() }

// acquire takes a slot of g for the request q, or returns nil if it gets none within Config.QueueTime.
func (d *Door) acquire(g *Limiter, q *http.Request) Slot { return d.acquireWithin(d.queueTime, g, q) }

// acquireWithin falls back on g's reserve if g is full, so that a single client address cannot lock out all others. The
// reserve has half as many slots as g's limit, and each address may use an eighth of the reserve. After that, the
// request waits in line.
func (d *Door) acquireWithin(patience time.Duration, g *Limiter, q *http.Request) Slot {
	if g.Acquire() {
		return g
	}
	p := reserveSlot{g, connlimit.Source(d.Source(q))}
	if g.reserve.add(p.source) {
		return p
	}
	p.Release()
	if patience > 0 {
		select {
		case g.slots <- struct{}{}:
			return g
		case <-time.After(patience):
		case <-q.Context().Done():
		}
	}
	g.refusedCount.Add(1)
	return nil
}

type reserveSlot struct {
	limiter *Limiter
	source  netip.Prefix
}

// Release implements Slot.
func (p reserveSlot) Release() { p.limiter.reserve.remove(p.source) }

// InUse returns the number of slots in use, not counting the reserve.
func (g *Limiter) InUse() int { return len(g.slots) }

// Refused returns the number of requests that got no slot.
func (g *Limiter) Refused() uint64 { return g.refusedCount.Load() }

// errBusy returns the error for a request that got no slot.
func errBusy() error {
	return kms.Busy(
		"The node is busy: it has reached its concurrent request limit. Try again later, or use another node.")
}

// Limit returns the maximum number of concurrent requests.
func (g *Limiter) Limit() int { return cap(g.slots) }

// Release frees a slot that Acquire took.
func (g *Limiter) Release() { <-g.slots }

// slotCounter limits the reserve slots of a Limiter, in total and per client address.
type slotCounter struct {
	limit, perSourceLimit int

	mu       sync.Mutex
	total    int                  // guarded by mu
	bySource map[netip.Prefix]int // guarded by mu; holds no zero counts
}

// add counts a slot and reports whether it is within the limits.
func (c *slotCounter) add(from netip.Prefix) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.total++
	c.bySource[from]++
	return c.total <= c.limit && c.bySource[from] <= c.perSourceLimit
}

func (c *slotCounter) remove(from netip.Prefix) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.total--
	if c.bySource[from]--; c.bySource[from] == 0 {
		delete(c.bySource, from)
	}
}
