package transport

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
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
	other, _ := errors.AsType[wrongNodeError](err)
	return &ProbeError{describeDialError(err), string(other)}
}

// ProbeError is the error of Probe.
type ProbeError struct {
	text       string
	AnsweredBy string // the node at the address, if it is another than the expected one
}

// Error implements error.
func (e *ProbeError) Error() string { return e.text }

// wrongNodeError is the name in a certificate that should have had another.
type wrongNodeError string

func (e wrongNodeError) Error() string {
	return fmt.Sprintf("the peer's certificate names node %q, which is not the expected node", string(e))
}

func describeDialError(err error) string {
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

	if all, ok := err.(interface{ Unwrap() []error }); ok { // The last one is the cause, without the address.
		err = all.Unwrap()[len(all.Unwrap())-1]
	}
	text := err.Error()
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
