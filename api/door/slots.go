package door

import (
	"crypto/tls"
	"net/netip"
	"slices"
	"sync"
	"time"
)

// slots limits the connections of a door without HTTP. At a limit, the oldest connection without valid credentials
// makes room, because all clients behind a load balancer share one address.
type slots struct {
	mu       sync.Mutex
	open     []*Conn              // oldest first; guarded by mu
	bySource map[netip.Prefix]int // guarded by mu; holds no zero counts
}

// take reports whether c may be served.
func (s *slots) take(c *Conn) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if crowded := s.bySource[c.from] >= perSourceConnLimit; crowded || len(s.open) >= connLimit {
		now := time.Now()
		i := slices.IndexFunc(s.open, func(o *Conn) bool { return (o.from == c.from || !crowded) && !o.isKnown(now) })
		if i < 0 {
			return false
		}
		conn := s.open[i].Conn
		if t, ok := conn.(*tls.Conn); ok {
			conn = t.NetConn() // Closing TLS can wait for the client.
		}
		conn.Close()
		s.remove(i)
	}
	s.open = append(s.open, c)
	s.bySource[c.from]++
	return true
}

func (s *slots) release(c *Conn) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if i := slices.Index(s.open, c); i >= 0 {
		s.remove(i)
	}
}

func (s *slots) remove(i int) {
	from := s.open[i].from
	s.open = slices.Delete(s.open, i, i+1)
	if s.bySource[from]--; s.bySource[from] == 0 {
		delete(s.bySource, from)
	}
}

// KeepWhile protects the connection from eviction while known returns true. Another goroutine calls known.
func (c *Conn) KeepWhile(known func() bool) { c.known.Store(&known) }

// isKnown remembers a yes for a second, so that a flood does not have every connection checked for each new one.
func (c *Conn) isKnown(now time.Time) bool {
	if known := c.known.Load(); known != nil && !now.Before(c.knownUntil) && (*known)() {
		c.knownUntil = now.Add(time.Second)
	}
	return now.Before(c.knownUntil)
}
