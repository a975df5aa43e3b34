package connlimit

import (
	"crypto/tls"
	"errors"
	"io"
	"maps"
	"net"
	"net/netip"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/lockstep-kms/lockstep/kms"
)

// maxFailureSources is how many sources of failed handshakes a node remembers.
const maxFailureSources = 128

// handshakeFailures counts the TLS handshakes that have failed, and keeps their latest sources.
type handshakeFailures struct {
	sync.Mutex
	counts map[string]uint64     // by reason
	latest []kms.FailedHandshake // oldest first
}

// FailedHandshakes returns the number of failed handshakes for each reason, and their latest sources.
func (p *Pool) FailedHandshakes() (counts map[string]uint64, latest []kms.FailedHandshake) {
	p.failures.Lock()
	defer p.failures.Unlock()
	return maps.Clone(p.failures.counts), slices.Clone(p.failures.latest)
}

// Closed is like Remove, and notes if the client began a TLS handshake that failed.
func (p *Pool) Closed(conn net.Conn) {
	p.Remove(conn)
	secured, isTLS := conn.(*tls.Conn)
	metered, isMetered := socket(conn).(*meteredConn)
	if !isTLS || !isMetered || (metered.received.Load() == 0 && !metered.greeted.Load()) {
		return // The checks of load balancers send nothing.
	}
	reason := failureReason(secured.Handshake()) // This only repeats the result.
	if reason == "" {
		return
	}

	from, _ := netip.ParseAddrPort(conn.RemoteAddr().String())
	to, _ := netip.ParseAddrPort(conn.LocalAddr().String())
	p.failures.add(kms.FailedHandshake{Source: from.Addr().Unmap().String(), Port: int(to.Port()), Reason: reason,
		Last: time.Now().UTC()})
}

func (f *handshakeFailures) add(h kms.FailedHandshake) {
	f.Lock()
	defer f.Unlock()
	if f.counts == nil {
		f.counts = map[string]uint64{}
	}
	f.counts[h.Reason]++

	f.latest = slices.DeleteFunc(f.latest, func(old kms.FailedHandshake) bool {
		return old.Source == h.Source && old.Port == h.Port && old.Reason == h.Reason
	})
	if len(f.latest) == maxFailureSources {
		f.latest = slices.Delete(f.latest, 0, 1)
	}
	f.latest = append(f.latest, h)
}

// failureReason returns one of kms.HandshakeReasons, or "" if the handshake succeeded or the node ended it.
func failureReason(err error) string {
	op, _ := errors.AsType[*net.OpError](err)
	switch {
	case err == nil, errors.Is(err, net.ErrClosed), errors.Is(err, errAbandoned), errors.Is(err, errTooManyHandshakes):
		return ""
	case errors.Is(err, os.ErrDeadlineExceeded), os.IsTimeout(err):
		return kms.HandshakeTimeout
	case errors.As(err, new(tls.RecordHeaderError)):
		return kms.HandshakeNotTLS
	case op != nil && op.Op == "remote error" && strings.Contains(op.Err.Error(), "certificate"),
		strings.HasSuffix(err.Error(), "bad record MAC"): // In TLS 1.3, OpenSSL sends its alert unencrypted.
		return kms.HandshakeCertificate
	case errors.Is(err, io.EOF), errors.Is(err, io.ErrUnexpectedEOF), op != nil && op.Addr != nil:
		return kms.HandshakeClosed
	}
	return kms.HandshakeProtocol
}
