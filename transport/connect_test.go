package transport

import (
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/internal/dial"
	"github.com/lockstep-kms/lockstep/internal/testutil/fakedns"
	"github.com/lockstep-kms/lockstep/internal/testutil/wait"
)

func TestPeerIsFoundWhileDNSIsDown(t *testing.T) {
	var answer atomic.Value
	fakedns.Set("b.test", func() []netip.Addr { return answer.Load().(func() []netip.Addr)() })
	at := func(ip string) func() []netip.Addr {
		return func() []netip.Addr { return []netip.Addr{netip.MustParseAddr(ip)} }
	}
	fails := func() []netip.Addr { return nil }
	hangs := func() []netip.Addr { <-t.Context().Done(); return nil }

	n := newNetwork(t)
	a, b := n.node("a"), n.node("b")
	_, port, _ := net.SplitHostPort(b.Addr().String())
	addr := "b.test:" + port
	for _, row := range []struct {
		name           string
		answer         func() []netip.Addr
		dialed, probed bool
	}{
		{"a failure before the first connection", fails, false, false},
		{"the right address", at("127.0.0.1"), true, true},
		{"another address", at("127.0.0.2"), false, false},
		{"a failure", fails, true, false},
		{"no response", hangs, true, false},
	} {
		answer.Store(row.answer)
		if row.name != "no response" { // On a busy machine, a lookup can be slow enough to return the previous answer.
			wait.For(t, 10*time.Second, "the new answer", func() error {
				if got, _ := dial.Lookup(t.Context(), "b.test"); !slices.Equal(got, row.answer()) {
					return fmt.Errorf("got %v", got)
				}
				return nil
			})
		}

		s, err := a.dial(timeoutContext(t), "b", addr, ChannelRaft)
		if (err == nil) != row.dialed {
			t.Fatalf("%s: got %v, want a stream: %t", row.name, err, row.dialed)
		}
		if err == nil {
			s.Close()
		}

		err = a.Probe(t.Context(), "b", addr)
		if (err == nil) != row.probed || (row.dialed && err != nil && !strings.Contains(err.Error(), "DNS")) {
			t.Errorf("%s: the probe ended with %v", row.name, err)
		}
	}
}
