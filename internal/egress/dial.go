package egress

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"strconv"
	"syscall"

	"github.com/lockstep-kms/lockstep/internal/dial"
)

// Rules say where a tenant may make a node connect.
type Rules interface {
	// Check returns an error if a host may not be contacted at an address.
	Check(ctx context.Context, host string, at netip.AddrPort) error
	// Names reports whether an operator has allowed a host by its name.
	Names(host string, port uint16) bool
}

// ErrUnnamed is wrapped by the errors of a connection through a proxy that Rules.Names might have avoided.
var ErrUnnamed = errors.New("to let the proxy resolve the host, list its name")

// Dial makes a TCP connection to an address that the rules allow. They apply to the target, never to the proxy.
//
// A proxy is told a host's name only if the rules name it. Any other host is resolved here, and the proxy is told the
// address that was judged, because a tenant's DNS server could give the proxy another one.
func Dial(ctx context.Context, address string, rules Rules, proxy Proxy) (net.Conn, error) {
	host, digits, err := net.SplitHostPort(address)
	if err != nil {
		return nil, err
	}
	port, err := strconv.ParseUint(digits, 10, 16)
	if err != nil {
		return nil, err
	}
	via, err := proxy.route(address)
	switch {
	case err != nil:
		return nil, err
	case via == nil:
		return dialDirectly(ctx, host, address, rules)
	case rules.Names(host, uint16(port)):
		return tunnel(ctx, via, address)
	}
	all, err := dial.Lookup(ctx, host)
	if err != nil {
		return nil, fmt.Errorf("%w; %w", err, ErrUnnamed)
	}
	for _, a := range all {
		conn, failure := dialResolved(ctx, host, netip.AddrPortFrom(a.WithZone(""), uint16(port)), rules, proxy)
		if failure == nil {
			return conn, nil
		}
		if !errors.Is(err, ErrProxy) { // The failure at an allowed address says more than the refusal of another.
			err = failure
		}
	}
	return nil, err
}

func dialDirectly(ctx context.Context, host, address string, rules Rules) (net.Conn, error) {
	d := net.Dialer{ControlContext: func(ctx context.Context, _, address string, _ syscall.RawConn) error {
		at, err := netip.ParseAddrPort(address)
		if err != nil {
			return err
		}
		return rules.Check(ctx, host, at)
	}}
	return dial.Dialer{Dialer: d}.DialContext(ctx, "tcp", address)
}

// dialResolved chooses the route anew, so that a name for a loopback address does not lead into the proxy's machine.
func dialResolved(ctx context.Context, host string, at netip.AddrPort, rules Rules, proxy Proxy) (net.Conn, error) {
	via, err := proxy.route(at.String())
	if err != nil {
		return nil, err
	}
	if via == nil {
		return dialDirectly(ctx, host, at.String(), rules)
	}
	if err := rules.Check(ctx, host, at); err != nil {
		return nil, err
	}
	conn, err := tunnel(ctx, via, at.String())
	if errors.Is(err, errRefused) && host != at.Addr().String() {
		return nil, fmt.Errorf("%w; %w", err, ErrUnnamed)
	}
	return conn, err
}

// IsLocal reports whether an address belongs to this machine, and says yes if it cannot tell. It sends nothing.
//
// Listing the interfaces would need AF_NETLINK, which the node's systemd unit forbids. So it binds a socket to the
// address. It also connects the socket, because with ip_nonlocal_bind any address can be bound.
func IsLocal(a netip.Addr) bool {
	if a.IsLoopback() {
		return true
	}
	conn, err := net.DialUDP("udp", &net.UDPAddr{IP: a.AsSlice()}, &net.UDPAddr{IP: a.AsSlice(), Port: 9})
	if err == nil {
		conn.Close()
		return true
	}
	e, ok := errors.AsType[*os.SyscallError](err)
	foreign := ok && (e.Syscall == "bind" || e.Syscall == "connect")
	return !foreign || errors.Is(err, os.ErrPermission) || errors.Is(err, syscall.EADDRINUSE)
}
