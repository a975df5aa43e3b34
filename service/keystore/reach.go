package keystore

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strconv"

	"github.com/lockstep-kms/lockstep/internal/egress"
)

// Reach says where proxies may be contacted. Tenants choose the endpoints, so addresses are judged as those of OpenID
// Connect issuers are: at the moment of connecting. The zero value allows none.
type Reach struct {
	places []place

	// Node reports whether a node of the cluster listens at an address. It may be nil.
	Node func(ctx context.Context, at netip.AddrPort) bool
	// Proxy chooses the network's HTTP proxy, which is not a key store's. It may be nil.
	Proxy egress.Proxy
}

type place struct {
	hosts egress.Reach
	port  uint16 // 0 means any
}

// ParseReach parses a list of host names, addresses and CIDRs, each with or without a port.
func ParseReach(entries []string) (r Reach, err error) {
	for _, entry := range entries {
		var p place
		if host, port, err := net.SplitHostPort(entry); err == nil {
			n, err := strconv.ParseUint(port, 10, 16)
			if err != nil || n == 0 {
				return Reach{}, fmt.Errorf("%q is not HOST or HOST:PORT", entry)
			}
			entry, p.port = host, uint16(n)
		}
		if p.hosts, err = egress.ParseReach([]string{entry}); err != nil {
			return Reach{}, err
		}
		r.places = append(r.places, p)
	}
	return r, nil
}

func (r Reach) allows(ctx context.Context, host string, at netip.AddrPort) bool {
	return slices.ContainsFunc(r.places, func(p place) bool {
		p.hosts.Node = r.Node
		return (p.port == 0 || p.port == at.Port()) && p.hosts.Check(ctx, host, at) == nil
	})
}

// Check implements egress.Rules.
func (r Reach) Check(ctx context.Context, host string, at netip.AddrPort) error {
	if !r.allows(ctx, host, at) {
		return errNotAllowed()
	}
	return nil
}

// Names implements egress.Rules.
func (r Reach) Names(host string, port uint16) bool {
	return slices.ContainsFunc(r.places, func(p place) bool {
		return (p.port == 0 || p.port == port) && p.hosts.Names(host, port)
	})
}

func errNotAllowed() *Error {
	return failed(Unreachable, "has no address that this node may connect to. Check its host name. An operator must "+
		"list the allowed hosts in the setting key_store_hosts of every node")
}

// dial connects to a proxy. It may outlast the call that needed the connection, which then serves the next call.
func (c *Client) dial(ctx context.Context, _, address string) (net.Conn, error) {
	host, _, err := net.SplitHostPort(address)
	if err != nil || len(c.config.Reach.places) == 0 {
		return nil, errNotAllowed()
	}
	ctx, cancel := context.WithTimeout(ctx, 3*Timeout)
	defer cancel()
	plain, err := egress.Dial(ctx, address, c.config.Reach, c.config.Reach.Proxy)
	if e, ok := errors.AsType[*net.DNSError](err); ok && e.IsNotFound {
		return nil, errNotAllowed() // Another error would tell tenants which names exist in the nodes' network.
	}
	if err != nil {
		return nil, err
	}
	var own Credentials
	if c.config.Credentials != nil {
		own = c.config.Credentials()
	}
	conn := tls.Client(plain, &tls.Config{ServerName: host, RootCAs: own.Roots, MinVersion: tls.VersionTLS12,
		GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
			return &own.Certificate, nil
		}})
	if err := conn.HandshakeContext(ctx); err != nil {
		plain.Close()
		return nil, &Error{BadTLS, describeTLS(err), err}
	}
	return conn, nil
}

// isAlert reports whether the other side ended TLS with an alert. Package tls exports no type for that.
func isAlert(err error) bool {
	e, ok := errors.AsType[*net.OpError](err)
	return ok && e.Op == "remote error"
}

func describeTLS(err error) string {
	switch {
	case isAlert(err):
		return "refused a TLS 1.2 or 1.3 handshake. If it requires a client certificate, an operator must set an " +
			"accepted certificate in key_store_cert_file"
	case errors.As(err, new(x509.UnknownAuthorityError)):
		return "has a TLS certificate that this node does not trust. An operator must add its CA to key_store_ca_file"
	case errors.As(err, new(x509.HostnameError)):
		return "has a TLS certificate that does not match the key store's endpoint"
	case errors.As(err, new(x509.CertificateInvalidError)):
		return "has a TLS certificate that has expired or is not valid"
	}
	return "did not complete a TLS 1.2 or 1.3 handshake"
}
