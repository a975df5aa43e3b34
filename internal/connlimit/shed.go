package connlimit

import (
	"net"
	"time"
)

const (
	shedsPerSecond = 50              // of connections that were opened during an outage
	outageGap      = 5 * time.Second // An outage has ended if the node has refused nothing for this long.
)

// shedding follows an outage, which is a time in which the node refuses calls.
type shedding struct {
	began, lastRefusal time.Time

	second time.Time // when count began
	count  int
}

// MayShed reports whether a node that cannot serve should close a connection, so that a load balancer can move it.
//
// If all nodes refuse, the clients come straight back, and their handshakes would compete with the election. So
// connections that were opened during the outage are closed at a limited rate.
func (p *Pool) MayShed(conn net.Conn) (may bool) {
	p.update(conn, func(e *entry) {
		s, now := &p.shedding, time.Now()
		if now.Sub(s.lastRefusal) > outageGap {
			s.began = now
		}
		s.lastRefusal = now
		if e.opened.Before(s.began) {
			may = true
			return
		}

		if now.Sub(s.second) >= time.Second {
			s.second = now
			s.count = 0
		}
		s.count++
		may = s.count <= shedsPerSecond
	})
	return may
}
