package transport

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"strings"
	"syscall"
	"time"
)

const maxProbeError = 200 // bytes

// Probe checks that a new stream to the named node can be opened at addr. Open streams say nothing about that, because
// they outlast a new firewall rule, a DNS fault and an expired certificate. A refused hello counts as success, since it
// has crossed the network.
//
// The error is short and names no other address, so it may be shown to anyone.
func (t *Transport) Probe(ctx context.Context, name, addr string) error {
	ctx, cancel := context.WithTimeout(context.WithValue(ctx, probing{}, true), dialTimeout)
	defer cancel()

	s, err := t.dial(ctx, name, addr, ChannelRPC)
	if err == nil {
		_ = s.Close()
		return nil
	}

	if errors.As(err, new(*RefusedError)) {
		return nil
	}
	return errors.New(describeDialError(err, fmt.Sprintf("%v: node %s at %s: ", ErrUnreachable, name, addr)))
}

func describeDialError(err error, prefix string) string {
	dns, isDNS := errors.AsType[*net.DNSError](err)
	errno, isErrno := errors.AsType[syscall.Errno](err)
	timedOut := errors.Is(err, context.DeadlineExceeded) || errors.Is(err, os.ErrDeadlineExceeded)

	switch {
	case isDNS && dns.IsNotFound:
		return "DNS has no such host"
	case isDNS:
		return "the DNS lookup failed"
	case timedOut && errors.As(err, new(handshakeError)):
		return "TCP connects, but the handshake timed out: check the MTU, and whether the node or the link is busy"
	case timedOut:
		return "timed out"
	case isErrno:
		return errno.Error()
	}

	text := strings.TrimPrefix(err.Error(), prefix)
	return sanitize([]byte(text[:min(len(text), maxProbeError)]))
}

// ConnectedSince returns when the oldest open stream to or from the named node was opened, or the zero time.
func (t *Transport) ConnectedSince(name string) (since time.Time) {
	t.mu.Lock()
	defer t.mu.Unlock()

	for s := range t.streams {
		if s.peer.Name == name && (since.IsZero() || s.opened.Before(since)) {
			since = s.opened
		}
	}
	return since
}
