package transport

import (
	"context"
	"net"
	"net/netip"

	"github.com/lockstep-kms/lockstep/internal/dial"
)

// connect opens a TCP connection to a peer. If the lookup of addr fails or hangs, it tries the IP address at which the
// peer last passed the certificate check. Otherwise the loss of a machine that hosts DNS and the leader would leave
// the other nodes unable to elect one.
func (t *Transport) connect(ctx context.Context, addr string) (net.Conn, error) {
	if t.cfg.Dial != nil {
		return t.cfg.Dial(ctx, addr)
	}

	var d dial.Dialer
	if ip, ok := t.verified.Load(addr); ok && ctx.Value(probing{}) == nil {
		d.Fallback = ip.(netip.Addr)
	}
	return d.DialContext(ctx, "tcp", addr)
}

// probing marks the context of a probe. It gets no fallback, because a restart would forget that address.
type probing struct{}

// noteVerified remembers where the peer at addr has passed the certificate check.
func (t *Transport) noteVerified(addr string, raw net.Conn) {
	if at, ok := raw.RemoteAddr().(*net.TCPAddr); ok {
		t.verified.Store(addr, at.AddrPort().Addr().Unmap())
	}
}
