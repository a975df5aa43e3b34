package lease

import (
	"sync"
	"time"

	"github.com/lockstep-kms/lockstep/server/cluster/membership"
)

// Promise is what a leader knows of one member's lease. The zero value has ended.
type Promise struct {
	end    time.Duration
	newest time.Duration // the latest Start that the member has asked for, by its own clock
}

// Note must be called before the leader responds to a poll that asks for a period.
func (p *Promise) Note(asked Period, now time.Duration) {
	end := now + asked.Bound + membership.MaxClockDrift(asked.Bound)
	if asked.Start <= p.newest { // A newer poll arrived first, and its lease may last longer.
		end = max(end, p.end)
	}
	p.end = end
	p.newest = max(p.newest, asked.Start)
}

// End returns the time by which every lease of the member has expired.
func (p *Promise) End() time.Duration { return p.end }

// LongestBound remembers the longest recent revocation bound, for as long as a lease taken under it may last.
type LongestBound struct {
	mu          sync.Mutex
	bound       time.Duration // guarded by mu
	lastInForce time.Duration // boot time at which bound was last in force; guarded by mu
}

// Note records the current bound and returns the longest bound that a lease may still have.
func (l *LongestBound) Note(bound, now time.Duration) time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	if bound >= l.bound || now-l.lastInForce > l.bound {
		l.bound = bound
		l.lastInForce = now
	}
	return l.bound
}
