// Package connlimit limits the resources that connections hold while the node waits for the remote end. When the limit
// is reached, the package evicts connections of the source address that holds the most. Refusing new connections
// instead would let one slow client lock out all others.
package connlimit

import (
	"net/netip"
	"slices"
	"sync"
)

// Source returns the network that is charged for the connections of an address. addr may include a port. For IPv4 the
// network is the address itself. For IPv6 it is the /64, because a client usually controls its whole /64. All non-IP
// addresses count as one source.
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
	usedSize int                  // total size of all holders; guarded by mu
}

// holder is one connection's share of a Budget.
type holder struct {
	from  netip.Prefix
	size  int
	evict func()
}

// New returns an empty budget with the given capacity.
func New(capacity int) *Budget { return &Budget{capacity: capacity, bySource: map[netip.Prefix]int{}} }

// Admit reserves size units of the budget for a connection, and never refuses. To make room, it evicts the oldest
// connections of the source that holds the most. The caller calls leave to release the reservation. If this connection
// is evicted, the Budget calls evict, which must interrupt the connection's wait without blocking. evict is called at
// most once, and never after leave has returned.
func (r *Budget) Admit(from netip.Prefix, size int, evict func()) (leave func()) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.bySource[from] += size
	r.usedSize += size
	for r.usedSize > r.capacity && len(r.holders) > 0 {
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
	r.usedSize -= g.size
	if r.bySource[g.from] -= g.size; r.bySource[g.from] == 0 {
		delete(r.bySource, g.from)
	}
}

// Used returns how much of the capacity is reserved.
func (r *Budget) Used() int {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.usedSize
}
