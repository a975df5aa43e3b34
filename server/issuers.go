package server

import (
	"context"
	"net"
	"net/netip"
	"net/url"
	"slices"
	"strconv"
	"time"

	"github.com/lockstep-kms/lockstep/auth/oidc"
	"github.com/lockstep-kms/lockstep/server/cluster"
)

// issuers returns where OpenID Connect issuers are asked for their documents.
func (n *node) issuers() (oidc.Reach, error) {
	reach, err := oidc.ParseReach(n.cfg.IssuerHosts)
	reach.Node = func(ctx context.Context, at netip.AddrPort) bool {
		brief, cancel := context.WithTimeout(ctx, 250*time.Millisecond) // without a leader this runs out, and what is known here counts
		defer cancel()
		members, _ := n.cluster.Members(brief)
		// Names are looked up in the time of the fetch: if that runs out, nothing is fetched either.
		return n.cfg.serves(at) || slices.ContainsFunc(members, func(m cluster.Member) bool { return n.cfg.servedBy(ctx, m, at) })
	}
	return reach, err
}

// serves reports whether this node serves at an address.
func (c *Config) serves(at netip.AddrPort) bool {
	if !slices.ContainsFunc([]string{c.APIListen, c.PeerListen, c.MetricsListen, c.VaultListen}, func(listen string) bool { return portOf(listen) == at.Port() }) {
		return false
	}
	own, _ := net.InterfaceAddrs()
	return at.Addr().IsLoopback() || slices.ContainsFunc(own, func(a net.Addr) bool {
		p, err := netip.ParsePrefix(a.String())
		return err == nil && p.Addr().Unmap() == at.Addr()
	})
}

// servedBy reports whether another node serves at an address: the other nodes, or the API at the port that this node has for it. What
// clients are told counts where this node's own is no proxy's: that one may serve issuers, too.
func (c *Config) servedBy(ctx context.Context, m cluster.Member, at netip.AddrPort) bool {
	host, _, _ := net.SplitHostPort(m.PeerAddr)
	api := portOf(c.APIListen)
	if (at.Port() == portOf(m.PeerAddr) || at.Port() == api) && leadsTo(ctx, host, at.Addr()) {
		return true
	}
	_, own := addressOf(c.APIAddr)
	host, port := addressOf(m.APIAddr)
	return own == api && port == at.Port() && leadsTo(ctx, host, at.Addr())
}

// leadsTo reports whether an address is one of a host's.
func leadsTo(ctx context.Context, host string, to netip.Addr) bool {
	all, _ := net.DefaultResolver.LookupNetIP(ctx, "ip", host)
	return slices.ContainsFunc(all, func(a netip.Addr) bool { return a.Unmap() == to || a.IsLoopback() && to.IsLoopback() })
}

// portOf returns the port of host:port, 0 when there is none.
func portOf(address string) uint16 {
	_, text, _ := net.SplitHostPort(address)
	port, _ := strconv.ParseUint(text, 10, 16)
	return uint16(port)
}

// addressOf returns the host and port of the API's URL.
func addressOf(api string) (host string, port uint16) {
	u, err := url.Parse(api)
	if err != nil {
		return "", 0
	}
	if u.Port() == "" {
		return u.Hostname(), map[string]uint16{"https": 443, "http": 80}[u.Scheme]
	}
	return u.Hostname(), portOf(u.Host)
}
