package transport

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"slices"
)

// credentials holds the node's certificate and the CAs that it trusts. It is immutable.
type credentials struct {
	cert   tls.Certificate
	ca     *x509.CertPool
	server *tls.Config
}

func newCredentials(cert tls.Certificate, ca *x509.CertPool) *credentials {
	return &credentials{cert: cert, ca: ca, server: &tls.Config{
		MinVersion:             tls.VersionTLS13,
		Certificates:           []tls.Certificate{cert},
		ClientAuth:             tls.RequireAndVerifyClientCert,
		ClientCAs:              ca,
		NextProtos:             channels,
		SessionTicketsDisabled: true,
		VerifyConnection: func(state tls.ConnectionState) error {
			_, err := nodeName(state.PeerCertificates[0])
			return err
		},
	}}
}

// client returns the TLS configuration for dialing a node. A node is identified by the name in its lockstep:// URI, not
// by its host name, so the certificate is verified manually. InsecureSkipVerify turns off both the host name check and
// the chain check. VerifyConnection always runs and performs the chain check.
func (c *credentials) client(name string, channel Channel) *tls.Config {
	return &tls.Config{
		MinVersion: tls.VersionTLS13,
		GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
			return &c.cert, nil
		},
		NextProtos:         []string{string(channel)},
		InsecureSkipVerify: true,
		VerifyConnection: func(state tls.ConnectionState) error {
			found, err := verifyNode(state.PeerCertificates, c.ca, x509.ExtKeyUsageServerAuth)
			if err != nil {
				return err
			}
			if name != "" && found != name {
				return wrongNodeError(found)
			}
			return nil
		},
	}
}

// Renew replaces Config.Cert and Config.CA for all new streams. Both must have passed CheckNode. If the certificate has
// changed, the open streams are closed, so that peers know this node only by the new certificate.
func (t *Transport) Renew(cert tls.Certificate, ca *x509.CertPool) {
	old := t.creds.Swap(newCredentials(cert, ca))
	if sameChain(old.cert, cert) {
		return
	}
	t.mu.Lock()
	open := t.openStreams(func(*stream) bool { return true })
	t.mu.Unlock()
	for _, s := range open {
		_ = s.Close()
	}
}

// closeIfRenewed closes a stream and returns an error if the certificate was renewed during its handshake.
func (t *Transport) closeIfRenewed(s *stream, shown *credentials) error {
	if sameChain(shown.cert, t.creds.Load().cert) {
		return nil
	}
	_ = s.Close()
	return errors.New("this node's certificate was renewed while the connection was being set up")
}

func sameChain(a, b tls.Certificate) bool {
	return slices.EqualFunc(a.Certificate, b.Certificate, bytes.Equal)
}

// Try tests whether the named node accepts cert, using a temporary stream. It returns the node's reason for refusing,
// or ErrUnreachable if the node neither accepted nor refused the certificate.
func (t *Transport) Try(ctx context.Context, name string, cert tls.Certificate) error {
	ctx, cancel := context.WithTimeout(ctx, dialTimeout)
	defer cancel()
	unreachable := func(err error) error { return fmt.Errorf("%w: node %s: %w", ErrUnreachable, name, err) }
	addr, err := t.cfg.Resolve(name)
	if err != nil {
		return unreachable(err)
	}
	raw, err := t.connect(ctx, addr)
	if err != nil {
		return unreachable(err)
	}
	defer raw.Close()
	conf, believed := newCredentials(cert, t.creds.Load().ca).client(name, ChannelRPC), false
	verify := conf.VerifyConnection
	conf.VerifyConnection = func(state tls.ConnectionState) error {
		err := verify(state)
		believed = err == nil
		return err
	}
	s, err := t.dialHandshake(ctx, raw, addr, conf)
	var slow net.Error
	var refused *RefusedError
	switch {
	case err == nil:
		return s.Close()
	case !believed, ctx.Err() != nil, errors.As(err, &slow) && slow.Timeout(), errors.As(err, &refused) && !refused.Remote:
		return unreachable(err)
	}
	return fmt.Errorf("node %s: %w", name, err)
}

// Untrusted returns those of the named nodes that might be cut off if this node trusted only the given CAs. A node is
// included if it has no open stream, or if the CAs reject its certificate on any open stream.
func (t *Transport) Untrusted(cas *x509.CertPool, names []string) (all []string) {
	t.mu.Lock()
	open := t.openStreams(func(*stream) bool { return true })
	t.mu.Unlock()
	shown := map[string]bool{}
	for _, s := range open {
		usage := x509.ExtKeyUsageClientAuth
		if s.peer.Dialed {
			usage = x509.ExtKeyUsageServerAuth
		}
		_, err := verifyNode(s.ConnectionState().PeerCertificates, cas, usage)
		before, seen := shown[s.peer.Name]
		shown[s.peer.Name] = err == nil && (before || !seen)
	}
	return slices.DeleteFunc(slices.Clone(names), func(name string) bool { return shown[name] })
}
