// Package dial opens connections also while DNS is slow, as it is when the first of two name servers is down. It
// imports only the standard library, because the public client uses it.
//
// A lookup outlasts its caller, and its answer is kept. So a caller whose time limit is shorter than a lookup succeeds
// when it tries again. Limits that are set through this package do not include lookups at all.
package dial

import (
	"context"
	"crypto/tls"
	"net"
	"net/netip"
	"slices"
	"time"
)

// stagger is how long an address has to connect before the next one is tried too, as in net.Dialer.
const stagger = 300 * time.Millisecond

// Dialer is a net.Dialer that resolves names with Lookup. Its Timeout begins after the lookup.
type Dialer struct {
	net.Dialer
	// Fallback, if valid, is used while lookups fail or hang.
	Fallback netip.Addr
}

// DialContext is like that of net.Dialer, for the networks "tcp" and "udp".
func (d Dialer) DialContext(ctx context.Context, network, address string) (net.Conn, error) {
	host, port, err := net.SplitHostPort(address)
	if _, notIP := netip.ParseAddr(host); err != nil || host == "" || notIP == nil {
		return d.Dialer.DialContext(ctx, network, address)
	}

	addrs, err := lookUp(ctx, host, d.Fallback)
	if err != nil {
		return nil, &net.OpError{Op: "dial", Net: network, Err: err}
	}
	if d.Timeout > 0 {
		d.Deadline = time.Now().Add(d.Timeout)
	}

	// Try the other IP version second, in case the first has no working route.
	if i := slices.IndexFunc(addrs, func(a netip.Addr) bool { return a.Is4() != addrs[0].Is4() }); i > 1 {
		addrs[1], addrs[i] = addrs[i], addrs[1]
	}
	return d.race(ctx, network, addrs, port)
}

// DialTLS is like the DialContext of tls.Dialer, for a configuration with a ServerName.
func (d Dialer) DialTLS(ctx context.Context, address string, conf *tls.Config) (net.Conn, error) {
	raw, err := d.DialContext(ctx, "tcp", address)
	if err != nil {
		return nil, err
	}

	conn := tls.Client(raw, conf)
	if err := conn.HandshakeContext(ctx); err != nil {
		raw.Close()
		return nil, err
	}
	return conn, nil
}

// race returns the first connection that is made to any of the addresses, or the error of the first address.
func (d Dialer) race(ctx context.Context, network string, addrs []netip.Addr, port string) (net.Conn, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	returned := make(chan struct{})
	defer close(returned)

	conns, failures := make(chan net.Conn), make(chan struct{}, len(addrs))
	errs := make([]error, len(addrs))
	try := func(i int) {
		conn, err := d.Dialer.DialContext(ctx, network, net.JoinHostPort(addrs[i].String(), port))
		if err != nil {
			errs[i] = err
			failures <- struct{}{}
			return
		}
		select {
		case conns <- conn:
		case <-returned:
			conn.Close()
		}
	}

	for started, failed := 0, 0; failed < len(addrs); {
		if started < len(addrs) {
			go try(started)
			started++
		}
		select {
		case conn := <-conns:
			return conn, nil
		case <-failures:
			failed++
		case <-time.After(stagger):
		}
	}
	return nil, errs[0]
}
