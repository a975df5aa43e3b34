package server

import (
	"context"
	"net"
	"net/netip"
	"net/url"
	"slices"
	"strconv"
	"time"

	"github.com/lockstep-kms/lockstep/internal/egress"
	"github.com/lockstep-kms/lockstep/server/cluster"
	"github.com/lockstep-kms/lockstep/server/config"
)

// issuerAddressRules returns the rules that say which addresses the node may contact to fetch an OpenID Connect
// issuer's documents.
func (n *node) issuerAddressRules() (egress.Reach, error) {
	reach, err := egress.ParseReach(n.cfg.IssuerHosts)
	if n.cfg.ProxyFromEnvironment {
		reach.Proxy = egress.FromEnvironment
	}
	reach.Node = func(ctx context.Context, at netip.AddrPort) bool {
		// Without a leader, Members times out and returns the members that this node knows of.
		brief, cancel := context.WithTimeout(ctx, 250*time.Millisecond)
		defer cancel()
		members, _ := n.cluster.Members(brief)
		// memberListensOn's DNS lookups use the deadline of the whole fetch, not the short one above. A slow lookup
		// therefore cannot bypass this check: when the lookup times out, so does the fetch.
		return listensOn(&n.cfg, at) ||
			slices.ContainsFunc(members, func(m cluster.Member) bool { return memberListensOn(ctx, &n.cfg, m, at) })
	}
	return reach, err
}

// listensOn reports whether this node listens on the given address.
func listensOn(c *config.Node, at netip.AddrPort) bool {
	listeners := []string{c.APIListen, c.PeerListen, c.MetricsListen, c.VaultListen, c.KMIPListen}
	if !slices.ContainsFunc(listeners, func(listen string) bool { return portOf(listen) == at.Port() }) {
		return false
	}
	return egress.IsLocal(at.Addr())
}

// memberListensOn reports whether member m listens on the given address. Three addresses count: m's peer address, m's
// peer host with this node's API port, and m's advertised API address. The advertised address is skipped if this node's
// own api_addr and api_listen have different ports. It then likely belongs to a proxy, which may serve OpenID Connect
// issuers too.
func memberListensOn(ctx context.Context, c *config.Node, m cluster.Member, at netip.AddrPort) bool {
	host, _, _ := net.SplitHostPort(m.PeerAddr)
	api := portOf(c.APIListen)
	if (at.Port() == portOf(m.PeerAddr) || at.Port() == api) && resolvesTo(ctx, host, at.Addr()) {
		return true
	}
	_, own := urlHostPort(c.APIAddr)
	host, port := urlHostPort(m.APIAddr)
	return own == api && port == at.Port() && resolvesTo(ctx, host, at.Addr())
}

// resolvesTo reports whether host resolves to the given address. All loopback addresses count as equal.
func resolvesTo(ctx context.Context, host string, to netip.Addr) bool {
	all, _ := net.DefaultResolver.LookupNetIP(ctx, "ip", host)
	return slices.ContainsFunc(all, func(a netip.Addr) bool { return a.Unmap() == to || a.IsLoopback() && to.IsLoopback() })
}

// portOf returns the port of a host:port address, or 0 if there is none.
func portOf(address string) uint16 {
	_, text, _ := net.SplitHostPort(address)
	port, _ := strconv.ParseUint(text, 10, 16)
	return uint16(port)
}

// urlHostPort returns the host and port of the API's URL.
func urlHostPort(api string) (host string, port uint16) {
	u, err := url.Parse(api)
	if err != nil {
		return "", 0
	}
	if u.Port() == "" {
		return u.Hostname(), map[string]uint16{"https": 443, "http": 80}[u.Scheme]
	}
	return u.Hostname(), portOf(u.Host)
}
