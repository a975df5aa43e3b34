// Package lease keeps the books of the freshness lease, on which the promise of bounded revocation rests. It sends
// nothing and waits for nothing: package cluster carries the polls.
//
// A member has a [Lease], and serves only while time is left on it. The leader has a [Promise] for each member, and a
// revocation that does not reach the member waits for its end. The invariant is that no lease outlasts the promise,
// however polls and their responses are delayed, reordered or lost.
//
// Times are readings of a boot clock. A member's times and the leader's are never compared. A member also ends its
// lease by the wall clock, because the boot clock stops while a hypervisor pauses the machine.
package lease

import (
	"sync"
	"sync/atomic"
	"time"
)

// Lease certifies that a node's catalog has every change that was acknowledged before the node asked for it. It is safe
// for concurrent use, and Left takes no lock.
type Lease struct {
	now    Clocks
	latest Clocks
	bound  func() time.Duration

	current atomic.Pointer[Period] // nil if there is no lease
	drops   atomic.Uint64          // number of calls of Drop

	mu        sync.Mutex    // held to change current or drops
	reported  time.Duration // the bound of the last request; guarded by mu
	decreases uint64        // how often reported has decreased; guarded by mu
}

// Clocks reads the boot clock and the wall clock. The latter must not be Go's monotonic reading.
type Clocks func() (boot, wall time.Duration)

// Period is the time for which a lease is valid.
type Period struct {
	Start time.Duration // when the node asked for the lease
	Bound time.Duration
	wall  time.Duration // Start by the wall clock
}

// Request is a poll that is on its way, with the period that it asks for.
type Request struct {
	Period
	drops     uint64
	decreases uint64
}

// New returns a Lease with no time left. bound returns the revocation bound that is in force.
func New(now Clocks, bound func() time.Duration) *Lease {
	return &Lease{now: now, latest: now, bound: bound}
}

// CheckWith makes Left use a cheaper clock, which must never be behind the boot clock. Call it before any other method.
func (l *Lease) CheckWith(latest Clocks) { l.latest = latest }

// Left returns the rest of the lease, or 0. A lease lasts for the shorter of two bounds: its own, and the one in force.
func (l *Lease) Left() time.Duration {
	p := l.current.Load()
	if p == nil {
		return 0
	}
	boot, wall := l.latest()
	return max(0, min(p.Bound, l.bound())-max(boot-p.Start, wall-p.wall))
}

// Period returns the period of the lease, even if it has expired. It is zero if there is no lease.
func (l *Lease) Period() Period {
	if p := l.current.Load(); p != nil {
		return *p
	}
	return Period{}
}

// Ask must be called before a poll is sent. report returns the bound that the poll tells the leader, which is 0 for a
// sealed node. The leader will wait no longer than that, so Ask shortens the current lease to it.
func (l *Lease) Ask(report func() time.Duration) Request {
	boot, wall := l.now()
	q := Request{Period: Period{Start: boot, wall: wall}, drops: l.drops.Load()}
	q.Bound = report()
	l.mu.Lock()
	defer l.mu.Unlock()
	if q.Bound < l.reported {
		l.decreases++
	}
	l.reported = q.Bound
	q.decreases = l.decreases
	if p := l.current.Load(); q.Bound == 0 {
		l.current.Store(nil)
	} else if p != nil && p.Bound > q.Bound {
		l.current.Store(&Period{Start: p.Start, Bound: q.Bound, wall: p.wall})
	}
	return q
}

// Renew takes the lease that q asked for, and reports whether it did. The leader must have responded to q, and the
// catalog must have reached the index of that response. mayServe runs under a lock that Drop takes too.
//
// A request is void if the lease was dropped since, or a shorter bound was reported. A leader that heard of either
// completes a revocation without waiting for this lease.
func (l *Lease) Renew(q Request, mayServe func() bool) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if q.Bound == 0 || q.drops != l.drops.Load() || q.decreases != l.decreases || !mayServe() {
		return false
	}
	if old := l.current.Load(); old != nil && q.Start <= old.Start {
		return false
	}
	l.current.Store(&q.Period)
	return true
}

// Drop ends the lease, and voids the requests that are on their way.
func (l *Lease) Drop() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.drops.Add(1)
	l.current.Store(nil)
}
