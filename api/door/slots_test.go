package door

import (
	"fmt"
	"net"
	"net/netip"
	"testing"

	"github.com/lockstep-kms/lockstep/internal/connlimit"
)

func TestSlotsOfKnownClientsAreLimited(t *testing.T) {
	s := &slots{bySource: map[netip.Prefix]int{}}
	pipe, _ := net.Pipe()
	take := func(host int, known bool) bool {
		c := &Conn{Conn: pipe, from: connlimit.Source(fmt.Sprint("10.0.0.", host))}
		c.KeepWhile(func() bool { return known })
		return s.take(c)
	}
	take(99, false)
	stranger := s.open[0]
	for host := range connLimit / perSourceConnLimit {
		for i := range perSourceConnLimit + 1 {
			if got := take(host, true); got != (i < perSourceConnLimit) {
				t.Fatalf("connection %d of host %d is served: %t", i, host, got)
			}
		}
	}
	s.release(stranger) // It was evicted, so this frees nothing.
	if take(99, true) {
		t.Error("the total is not limited")
	}
	s.release(s.open[0])
	if !take(0, true) {
		t.Error("a released slot is not free")
	}
}
