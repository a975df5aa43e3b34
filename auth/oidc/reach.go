package oidc

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/netip"
	"regexp"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"
)

// Anyone who may configure a provider controls which addresses the nodes connect to, and so does the issuer, through
// jwks_uri and redirects. These addresses must therefore be restricted. The check is made on the IP address that is
// being dialed, because a host name can resolve differently from one moment to the next.

// Reach restricts the addresses at which issuers may be contacted. The zero value allows all addresses except
// link-local, multicast and cloud metadata addresses and the like; see isForbiddenAddr.
type Reach struct {
	hosts    []string // names, in lower case
	networks []netip.Prefix

	// Node reports whether a node of the cluster listens at an address. If Node is nil, the check is skipped.
	Node func(ctx context.Context, at netip.AddrPort) bool
}

var hostName = regexp.MustCompile(`^([a-z0-9_]([a-z0-9_-]*[a-z0-9_])?\.)*[a-z]([a-z0-9-]*[a-z0-9])?$`)

// ParseReach parses an allow-list of host names, addresses and CIDRs at which issuers may be contacted. An empty list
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
			return Reach{}, fmt.Errorf("%q is neither the name of a host, nor an address, nor a CIDR such as 10.0.0.0/8", place)
		}
	}
	return r, nil
}

// Allows reports whether a host may be contacted at an address that its name resolved to.
func (r *Reach) Allows(ctx context.Context, host string, at netip.AddrPort) bool {
	return r.checkAddress(ctx, host, at) == nil
}

// checkAddress returns an error if an issuer may not be contacted at an address. The parameter host is the host as
// written in the URL, before it was resolved.
func (r *Reach) checkAddress(ctx context.Context, host string, at netip.AddrPort) error {
	address := unembedIPv4(at.Addr())
	within := func(n netip.Prefix) bool { return n.Contains(address) }
	switch {
	case isForbiddenAddr(address):
		return fmt.Errorf("oidc: no issuer is asked at %s, which means something on one machine or link only", at)
	case slices.Contains(r.hosts, strings.ToLower(strings.TrimSuffix(host, "."))):
		return nil
	case len(r.hosts)+len(r.networks) > 0 && !slices.ContainsFunc(r.networks, within):
		return fmt.Errorf("oidc: neither %s nor its address %s is among issuer_hosts", host, at)
	case r.Node != nil && r.Node(ctx, netip.AddrPortFrom(address, at.Port())):
		return fmt.Errorf("oidc: a node of the cluster serves at %s, and no issuer", at)
	}
	return nil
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

// dial connects to an issuer.
func (r *Reach) dial(ctx context.Context, network, address string) (net.Conn, error) {
	host, _, err := net.SplitHostPort(address)
	if err != nil {
		return nil, err
	}
	d := net.Dialer{ControlContext: func(ctx context.Context, _, address string, _ syscall.RawConn) error {
		at, err := netip.ParseAddrPort(address)
		if err != nil {
			return err
		}
		return r.checkAddress(ctx, host, at)
	}}
	return d.DialContext(ctx, network, address)
}

// Rate limits for fetches. Unauthenticated callers can submit tokens, so they control when fetches happen. After an
// idle period a burst of fetches may start at once, followed by one fetch per interval. There are three limits: for all
// fetches together, for each issuer, and for each Provider.Owner. An owner over its limit is not refused. Instead it
// may use only half of the total burst and half of the issuer's burst, which leaves the rest for other owners.
const (
	burstAll, intervalAll = maxCachedIssuers, 50 * time.Millisecond
	// One issuer needs a sizable burst, because each account that trusts it fetches the keys separately.
	burstIssuer, intervalIssuer = 32, 250 * time.Millisecond
	burstOwner, intervalOwner   = 8, 5 * time.Second
)

// fetchLimiter limits the rate of a node's fetches, in total and per issuer.
type fetchLimiter struct {
	mu sync.Mutex
	// fullAt holds one token bucket for each limit, represented by the time at which the bucket is full again. The key
	// is an issuer, an owner, or "" for the total. Guarded by mu.
	fullAt map[string]time.Time
}

var errTooManyFetches = errors.New("oidc: too many fetches are asked for")

// wait waits until a fetch may start. It fails immediately if that would be after the deadline of ctx.
func (p *fetchLimiter) wait(ctx context.Context, owner, issuer string) error {
	owner = "of " + owner // The prefix keeps owner keys apart from issuer URLs.
	p.mu.Lock()
	now := time.Now()
	maps.DeleteFunc(p.fullAt, func(_ string, free time.Time) bool { return !free.After(now) })
	later := func(of string, every time.Duration) time.Time {
		if free, ok := p.fullAt[of]; ok {
			return free.Add(every)
		}
		return now.Add(every)
	}
	one, all, own := later(issuer, intervalIssuer), later("", intervalAll), later(owner, intervalOwner)
	part := time.Duration(1)
	if own.Sub(now) > burstOwner*intervalOwner {
		// The owner is over its limit. Halve the bursts, and do not charge this fetch to the owner's bucket, so that
		// the bucket can refill.
		part, own = 2, p.fullAt[owner]
	}
	begin := max(one.Sub(now)-burstIssuer/part*intervalIssuer, all.Sub(now)-burstAll/part*intervalAll, 0)
	if end, ok := ctx.Deadline(); ok && end.Sub(now) <= begin {
		p.mu.Unlock()
		return errTooManyFetches
	}
	p.fullAt[issuer], p.fullAt[""], p.fullAt[owner] = one, all, own
	p.mu.Unlock()
	select {
	case <-time.After(begin):
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}
