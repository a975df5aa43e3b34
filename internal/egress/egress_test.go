package egress

import (
	"context"
	"net/netip"
	"strings"
	"testing"
)

// TestJudge tests the address check that runs when an issuer is dialed. No address is actually dialed.
func TestJudge(t *testing.T) {
	node := func(_ context.Context, at netip.AddrPort) bool { return at == netip.MustParseAddrPort("10.0.0.1:8200") }
	const (
		asked     = ""
		local     = "machine-local or link-local"
		unlisted  = "not listed"
		ofCluster = "a node of the cluster"
	)
	for _, c := range []struct {
		places, host, at, want string
	}{
		{"", "issuer.example", "93.184.216.34:443", asked},
		{"", "issuer.example", "10.0.0.1:443", asked},
		{"", "issuer.example", "127.0.0.1:443", asked},
		{"", "issuer.example", "[::1]:443", asked},
		{"", "issuer.example", "[fd00::1]:443", asked},
		{"", "issuer.example", "[64:ff9b::5db8:d822]:443", asked},

		{"", "issuer.example", "169.254.169.254:443", local},
		{"", "issuer.example", "169.254.0.1:443", local},
		{"", "issuer.example", "[fe80::1]:443", local},
		{"", "issuer.example", "[fe80::1%eth0]:443", local},
		{"", "issuer.example", "[febf::1]:443", local},
		{"", "issuer.example", "[::ffff:169.254.169.254]:443", local},
		{"", "issuer.example", "[::169.254.169.254]:443", local},
		{"", "issuer.example", "[::ffff:0:a9fe:a9fe]:443", local},
		{"", "issuer.example", "[64:ff9b::a9fe:a9fe]:443", local},
		{"", "issuer.example", "[2002:a9fe:a9fe::1]:443", local},
		{"", "issuer.example", "[fd00:ec2::254]:443", local},
		{"", "issuer.example", "[fd20:ce::254]:443", local},
		{"", "issuer.example", "[fd00:c1::a9fe:a9fe]:443", local},
		{"", "issuer.example", "[fd00:a9fe:a9fe::1]:443", local},
		{"", "issuer.example", "[fd00:42::42]:443", local},
		{"", "issuer.example", "168.63.129.16:443", local},
		{"", "issuer.example", "100.100.100.200:443", local},
		{"", "issuer.example", "[fd00:100::100:200]:443", local},
		{"", "issuer.example", "192.0.0.192:443", local},
		{"", "issuer.example", "[::ffff:192.0.0.192]:443", local},
		{"", "issuer.example", "0.0.0.0:443", local},
		{"", "issuer.example", "0.1.2.3:443", local},
		{"", "issuer.example", "[::]:443", local},
		{"", "issuer.example", "[::ffff:0.0.0.0]:443", local},
		{"", "issuer.example", "224.0.0.1:443", local},
		{"", "issuer.example", "[ff02::1]:443", local},
		{"", "issuer.example", "255.255.255.255:443", local},

		{"", "issuer.example", "10.0.0.1:8200", ofCluster},
		{"", "issuer.example", "[::ffff:10.0.0.1]:8200", ofCluster},
		{"10.0.0.0/8", "issuer.example", "10.0.0.1:8200", ofCluster},
		// A proxy may serve both the node and the issuer, under different names.
		{"issuer.example", "issuer.example", "10.0.0.1:8200", asked},

		{"Issuer.example,10.0.0.0/8,192.0.2.1,fd00::/8", "issuer.example", "93.184.216.34:443", asked},
		{"issuer.example", "ISSUER.example.", "93.184.216.34:443", asked},
		{"issuer.example,10.0.0.0/8", "keys.example", "10.9.9.9:443", asked},
		{"issuer.example,10.0.0.0/8", "keys.example", "[::ffff:10.9.9.9]:443", asked},
		{"192.0.2.1", "192.0.2.1", "192.0.2.1:443", asked},
		{"fd00::/8", "keys.example", "[fd00::1]:443", asked},
		{"issuer.example,10.0.0.0/8", "keys.example", "11.0.0.1:443", unlisted},
		{"issuer.example", "keys.issuer.example", "93.184.216.34:443", unlisted},
		{"0.0.0.0/0,::/0", "issuer.example", "169.254.169.254:443", local},
		{"issuer.example", "issuer.example", "169.254.169.254:443", local},
	} {
		r, err := ParseReach(strings.FieldsFunc(c.places, func(r rune) bool { return r == ',' }))
		if err != nil {
			t.Fatal(err)
		}
		r.Node = node
		err = r.Check(t.Context(), c.host, netip.MustParseAddrPort(c.at))
		if (err == nil) != (c.want == asked) || err != nil && !strings.Contains(err.Error(), c.want) {
			t.Errorf("%q, %s at %s: %v, want %q", c.places, c.host, c.at, err, c.want)
		}
	}
	for _, bad := range []string{"", "https://issuer.example", "issuer.example:443", "10.0.0", "10.0.0.0/33", "::ffff:10.0.0.1", "fe80::1%eth0", "*.example", "-a.example", strings.Repeat("a.", 130) + "a"} {
		if _, err := ParseReach([]string{bad}); err == nil {
			t.Errorf("%q is a place", bad)
		}
	}
}
