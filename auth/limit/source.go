package limit

import (
	"net/netip"
	"slices"
	"strings"
)

const (
	maxHops       = 32 // maximum number of X-Forwarded-For entries to examine
	maxAddrLength = 80 // maximum length of an address with brackets, zone and port
)

// Source returns the address of the client that sent a request. The TCP peer is the client, unless it is a trusted
// proxy. In that case Source uses the parameter forwarded, which holds all X-Forwarded-For lines in order. It reads the
// entries from the right, where the nearest proxy appended its own. The first untrusted address is the client, and all
// entries to its left are unverified claims of that client. If all addresses are trusted, the leftmost is the client.
//
// Source stops early at an entry that is not an address, or after maxHops entries. It then returns the last address
// that it accepted, so the request is attributed to that proxy. Addresses may have a port, but the result has no port
// or zone. IPv4-mapped IPv6 addresses are converted to IPv4, so a trusted proxy needs an IPv4 prefix for such an
// address. A peer that is not an IP address, such as a Unix socket, is returned unchanged.
func Source(peer string, forwarded []string, trusted []netip.Prefix) string {
	source, ok := parseAddr(peer)
	if !ok {
		return peer
	}
	isTrusted := func(p netip.Prefix) bool { return p.Contains(source) }
	line, last := "", len(forwarded)
	for hops, more := 0, false; hops < maxHops && slices.ContainsFunc(trusted, isTrusted); hops++ {
		if !more {
			if last--; last < 0 {
				break
			}
			line = forwarded[last]
		}
		var entry string
		line, entry, more = cutLast(line)
		addr, ok := parseAddr(strings.Trim(entry, " \t"))
		if !ok {
			break
		}
		source = addr
	}
	return source.String()
}

// cutLast splits off the last entry of a comma-separated list and reports whether more entries precede it.
func cutLast(list string) (rest, entry string, more bool) {
	i := strings.LastIndexByte(list, ',')
	if i < 0 {
		return "", list, false
	}
	return list[:i], list[i+1:], true
}

// parseAddr parses an address with or without a port. An IPv6 address with a port must be in brackets.
func parseAddr(s string) (netip.Addr, bool) {
	if s == "" || len(s) > maxAddrLength {
		return netip.Addr{}, false
	}
	var addr netip.Addr
	var err error
	switch inner, bracketed := strings.CutPrefix(s, "["); {
	case bracketed && strings.HasSuffix(s, "]"):
		addr, err = netip.ParseAddr(strings.TrimSuffix(inner, "]"))
		if addr.Is4() {
			return netip.Addr{}, false // Brackets are only for IPv6 (RFC 3986, section 3.2.2).
		}
	case bracketed || strings.Count(s, ":") == 1:
		var port netip.AddrPort
		port, err = netip.ParseAddrPort(s)
		addr = port.Addr()
	default:
		addr, err = netip.ParseAddr(s)
	}
	return addr.WithZone("").Unmap(), err == nil
}
