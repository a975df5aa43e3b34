// Package connlimit bounds what connections hold while the node waits for their other end. Refusing newcomers would let one slow
// source keep out all others, so a full room takes from the source that holds most.
package connlimit

import (
	"net/netip"
	"slices"
	"sync"
)

// Source is who is behind an address, with or without a port. For IPv6 that is the /64, since whoever has one address of it has them
// all. What is no IP address is one source.
func Source(addr string) netip.Prefix {
	at, err := netip.ParseAddrPort(addr)
	ip := at.Addr()
	if err != nil {
		ip, _ = netip.ParseAddr(addr)
	}
	ip = ip.Unmap()
	p, _ := ip.Prefix(min(ip.BitLen(), 64)) // the bits fit
	return p
}

// Room is safe for concurrent use.
type Budget struct {
	capacity int

	mu     sync.Mutex
	guests []*holder            // guarded by mu: oldest first
	of     map[netip.Prefix]int // guarded by mu: their sizes by source, without zeros
	taken  int                  // guarded by mu: the sum
}

type holder struct {
	from  netip.Prefix
	size  int
	evict func()
}

// New returns an empty room.
func New(capacity int) *Budget { return &Budget{capacity: capacity, of: map[netip.Prefix]int{}} }

// Enter always lets in. To make room it evicts the oldest guests of the source that holds most. evict must end what its guest
// waits for, without waiting itself. It is called at most once, and never after leave has returned.
func (r *Budget) Admit(from netip.Prefix, size int, evict func()) (leave func()) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.of[from] += size
	r.taken += size
	for r.taken > r.capacity && len(r.guests) > 0 {
		out := slices.MaxFunc(r.guests, func(a, b *holder) int { return r.of[a.from] - r.of[b.from] })
		r.remove(out)
		out.evict()
	}
	g := &holder{from, size, evict}
	r.guests = append(r.guests, g)
	return func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		r.remove(g)
	}
}

func (r *Budget) remove(g *holder) {
	i := slices.Index(r.guests, g)
	if i < 0 {
		return
	}
	r.guests = slices.Delete(r.guests, i, i+1)
	r.taken -= g.size
	if r.of[g.from] -= g.size; r.of[g.from] == 0 {
		delete(r.of, g.from)
	}
}

// Taken returns how much the guests hold.
func (r *Budget) Taken() int {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.taken
}
