package server

import (
	"net/netip"
	"testing"

	"github.com/lockstep-kms/lockstep/server/cluster"
	"github.com/lockstep-kms/lockstep/server/config"
)

// TestNodesPorts checks that an issuer is never fetched from an address where a node serves. The test dials nothing.
func TestNodesPorts(t *testing.T) {
	direct := config.Node{APIListen: ":8200", PeerListen: "0.0.0.0:8300", MetricsListen: "127.0.0.1:9100",
		APIAddr: "https://192.0.2.1:8200"}
	proxied := direct
	proxied.APIAddr = "https://198.51.100.1" // The other nodes are behind a proxy too.
	for _, c := range []struct {
		config config.Node
		api    string // the other node's API address
		at     string
		want   bool
	}{
		{direct, "https://192.0.2.2:8200", "127.0.0.1:8200", true},
		{direct, "https://192.0.2.2:8200", "127.0.0.9:8300", true},
		{direct, "https://192.0.2.2:8200", "[::1]:9100", true},
		{direct, "https://192.0.2.2:8200", "127.0.0.1:443", false},
		{direct, "https://192.0.2.2:8200", "192.0.2.2:8200", true},
		{direct, "https://192.0.2.2:8200", "192.0.2.2:8301", true},
		{direct, "https://192.0.2.2:8200", "192.0.2.2:443", false},
		{direct, "https://192.0.2.2:8200", "192.0.2.3:8200", false},
		{direct, "https://192.0.2.9:8201", "192.0.2.9:8201", true},
		{proxied, "https://198.51.100.1", "198.51.100.1:443", false},
		{proxied, "https://198.51.100.1", "192.0.2.2:8200", true},
	} {
		at := netip.MustParseAddrPort(c.at)
		other := cluster.Member{PeerAddr: "192.0.2.2:8301", APIAddr: c.api}
		if got := listensOn(&c.config, at) || memberListensOn(t.Context(), &c.config, other, at); got != c.want {
			t.Errorf("%s, with %s and %s: %v", c.at, c.config.APIAddr, c.api, got)
		}
	}
}
