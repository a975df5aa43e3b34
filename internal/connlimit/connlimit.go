// Package connlimit limits the resources that connections hold while the node waits for their other end. Refusing new
// connections would let one slow source lock out all others, so a full budget instead evicts from the source that holds
// the most.
package connlimit

import (
	"net/netip"
	"slices"
	"sync"
)

// Source returns the source that an address, with or without a port, is accounted to. For IPv6 this is the /64, because
// a client with one address in a /64 has them all. All addresses that are not IP addresses count as one source.
func Source(addr string) netip.Prefix {
	at, err := netip.ParseAddrPort(addr)
	ip := at.Addr()
	if err != nil {
		ip, _ = netip.ParseAddr(addr)
	}
	ip = ip.Unmap()
	p, _ := ip.Prefix(min(ip.BitLen(), 64)) // The prefix length is always valid.
	return p
}

// Budget shares a fixed capacity among connections. It is safe for concurrent use.
type Budget struct {
	capacity int

	mu       sync.Mutex
	holders  []*holder            // oldest first; guarded by mu
	bySource map[netip.Prefix]int // total size by source, with no zero entries; guarded by mu
	taken    int                  // total size of all holders; guarded by mu
}

type holder struct {
	from  netip.Prefix
	size  int
	evict func()
}

// New returns an empty budget with the given capacity.
func New(capacity int) *Budget { return &Budget{capacity: capacity, bySource: map[netip.Prefix]int{}} }

// Admit adds a holder of the given size, and never refuses. To make room, it evicts the oldest holders of the source
// that holds the most. evict must interrupt its holder's wait without blocking. It is called at most once, and never
// after leave has returned.
func (r *Budget) Admit(from netip.Prefix, size int, evict func()) (leave func()) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.bySource[from] += size
	r.taken += size
	for r.taken > r.capacity && len(r.holders) > 0 {
		out := slices.MaxFunc(r.holders, func(a, b *holder) int { return r.bySource[a.from] - r.bySource[b.from] })
		r.remove(out)
		out.evict()
	}
	g := &holder{from, size, evict}
	r.holders = append(r.holders, g)
	return func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		r.remove(g)
	}
}

func (r *Budget) remove(g *holder) {
	i := slices.Index(r.holders, g)
	if i < 0 {
		return
	}
	r.holders = slices.Delete(r.holders, i, i+1)
	r.taken -= g.size
	if r.bySource[g.from] -= g.size; r.bySource[g.from] == 0 {
		delete(r.bySource, g.from)
	}
}

// Taken returns the total size of all holders.
func (r *Budget) Taken() int {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.taken
}
