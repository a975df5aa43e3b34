// Package egress decides how a node reaches other people's services: through which proxy, and at which addresses.
//
// Buckets and AWS are chosen by the operator, and need only FromEnvironment. OpenID Connect issuers and external key
// stores are chosen by tenants, and go through Dial. It judges the IP address that is being dialed, because a host name
// can resolve differently from one moment to the next.
package egress

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"regexp"
	"slices"
	"strings"
)

// Reach restricts the addresses to which a node may connect. The zero value allows all addresses except
// link-local, multicast and cloud metadata addresses and the like; see isForbiddenAddr.
type Reach struct {
	hosts    []string // names, in lower case
	networks []netip.Prefix

	// Node reports whether a node of the cluster listens at an address. If Node is nil, the check is skipped.
	Node func(ctx context.Context, at netip.AddrPort) bool
	// Proxy is the way to the allowed addresses.
	Proxy Proxy
}

// ErrUnlisted is wrapped by the error for an address that a longer list would allow.
var ErrUnlisted = errors.New("not listed")

var hostName = regexp.MustCompile(`^([a-z0-9_]([a-z0-9_-]*[a-z0-9_])?\.)*[a-z]([a-z0-9-]*[a-z0-9])?$`)

// ParseReach parses an allow-list of host names, addresses and CIDRs to which a node may connect. An empty list
// imposes no restriction. The error names the entry that is invalid.
func ParseReach(places []string) (r Reach, err error) {
	for _, place := range places {
		network, err := netip.ParsePrefix(place)
		if address, no := netip.ParseAddr(place); no == nil && address.Zone() == "" {
			network, err = netip.PrefixFrom(address, address.BitLen()), nil
		}
		name := strings.ToLower(place)
		switch {
		case err == nil && !network.Addr().Is4In6():
			r.networks = append(r.networks, network)
		case err != nil && len(name) <= 253 && hostName.MatchString(name):
			r.hosts = append(r.hosts, name)
		default:
			return Reach{}, fmt.Errorf("%q is not a host name, an IP address or a CIDR such as 10.0.0.0/8", place)
		}
	}
	return r, nil
}

// Check returns an error if a host may not be contacted at an address. The parameter host is the host as
// written in the URL, before it was resolved.
func (r *Reach) Check(ctx context.Context, host string, at netip.AddrPort) error {
	address := unembedIPv4(at.Addr())
	within := func(n netip.Prefix) bool { return n.Contains(address) }
	switch {
	case isForbiddenAddr(address):
		return fmt.Errorf("a node does not connect to %s, which is a machine-local or link-local address", at)
	case r.Names(host, at.Port()):
		return nil
	case len(r.hosts)+len(r.networks) > 0 && !slices.ContainsFunc(r.networks, within):
		return fmt.Errorf("%s, at %s, is %w", host, at, ErrUnlisted)
	case r.Node != nil && r.Node(ctx, netip.AddrPortFrom(address, at.Port())):
		return fmt.Errorf("a node of the cluster listens on %s, so that address is not allowed", at)
	}
	return nil
}

// Names implements Rules. A name is allowed at every port.
func (r *Reach) Names(host string, _ uint16) bool {
	return slices.Contains(r.hosts, strings.ToLower(strings.TrimSuffix(host, ".")))
}

// forbiddenNetworks lists the networks whose addresses are meaningful only on one machine or link, in addition to those
// that package netip recognizes.
var forbiddenNetworks = []netip.Prefix{
	netip.MustParsePrefix("0.0.0.0/8"), netip.MustParsePrefix("255.255.255.255/32"),

	// Instance metadata services of cloud providers. Most providers use a link-local address, which is already covered.
	netip.MustParsePrefix("fd00:ec2::/32"),          // AWS
	netip.MustParsePrefix("fd20:ce::254/128"),       // Google
	netip.MustParsePrefix("168.63.129.16/32"),       // Azure
	netip.MustParsePrefix("100.100.100.200/32"),     // Alibaba
	netip.MustParsePrefix("fd00:100::100:200/128"),  // Alibaba
	netip.MustParsePrefix("192.0.0.192/32"),         // Oracle
	netip.MustParsePrefix("fd00:c1::a9fe:a9fe/128"), // Oracle
	netip.MustParsePrefix("fd00:a9fe:a9fe::1/128"),  // Akamai
	netip.MustParsePrefix("fd00:42::42/128"),        // Scaleway
}

// isForbiddenAddr reports whether an address must never be dialed: it is link-local, multicast, unspecified or in
// forbiddenNetworks. Loopback and private addresses are allowed.
func isForbiddenAddr(a netip.Addr) bool {
	return a.IsLinkLocalUnicast() || a.IsMulticast() || a.IsUnspecified() ||
		slices.ContainsFunc(forbiddenNetworks, func(n netip.Prefix) bool { return n.Contains(a) })
}

// ipv4Embeddings lists the IPv6 networks that embed an IPv4 address, with its byte offset: NAT64, SIIT, 6to4 and
// IPv4-compatible addresses.
var ipv4Embeddings = []struct {
	netip.Prefix
	at int
}{{netip.MustParsePrefix("64:ff9b::/96"), 12}, {netip.MustParsePrefix("::ffff:0:0:0/96"), 12}, {netip.MustParsePrefix("2002::/16"), 2}, {netip.MustParsePrefix("::/96"), 12}}

// unembedIPv4 returns the IPv4 address that is embedded in an IPv6 address. Otherwise it returns the address itself,
// without a zone.
func unembedIPv4(a netip.Addr) netip.Addr {
	if a = a.Unmap().WithZone(""); a.IsLoopback() || a.IsUnspecified() {
		return a
	}
	for _, e := range ipv4Embeddings {
		if e.Contains(a) {
			b := a.As16()
			return netip.AddrFrom4([4]byte(b[e.at:]))
		}
	}
	return a
}
