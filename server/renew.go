package server

import (
	"bytes"
	"context"
	"crypto/fips140"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/lockstep-kms/lockstep/audit/sink"
	"github.com/lockstep-kms/lockstep/transport"
)

// keyHash returns the hash of a certificate's public key, which members record and use to recognize each other.
func keyHash(cert tls.Certificate) [32]byte { return sha256.Sum256(cert.Leaf.RawSubjectPublicKeyInfo) }

// renewableListener is a TLS listener that uses the latest TLS configuration for each new connection.
type renewableListener struct {
	net.Listener
	conf *atomic.Pointer[tls.Config]
}

func (l renewableListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return tls.Server(conn, l.conf.Load()), nil
}

// clientListener subjects l to the connection limits, and adds TLS if conf is set.
func (n *node) clientListener(l net.Listener, conf *atomic.Pointer[tls.Config]) net.Listener {
	if conf.Load() == nil {
		return n.doors.Metered(l)
	}
	return renewableListener{n.doors.ForTLS(l), conf}
}

// useAPICertificate serves new API connections with the given credentials.
func (n *node) useAPICertificate(c *credentials) {
	conf := &tls.Config{Certificates: []tls.Certificate{c.cert}, MinVersion: tls.VersionTLS12, NextProtos: []string{"http/1.1"}}
	if c.pool != nil || n.cfg.ClientCertificates {
		conf.ClientAuth = tls.RequestClientCert // The certificate is verified later, by the code that uses it.
	}
	n.apiTLS.Store(n.doors.Paced(conf))
}

// reloadTLSFiles applies any changes in the TLS files and returns a warning for each change that it could not apply.
// For such a change, the previous credentials stay in use.
func (n *node) reloadTLSFiles(ctx context.Context, now time.Time) (notes []warning) {
	if err := n.renewAPI(now); err != nil {
		notes = append(notes, apiTLSWarning(err))
	}
	return slices.Concat(notes, n.renewKMIP(now), n.renewPeer(ctx), n.renewSinks(now), n.renewKeyStores(now))
}

// renewPeer renews the certificate and the trusted CAs of the peer port. Nodes recognize each other by key and CA, so a
// hasty change could cut this node off. A new certificate is used only once all reachable nodes accept it. An old CA
// stays trusted until no node needs it.
func (n *node) renewPeer(ctx context.Context) (notes []warning) {
	say := func(text, detail string) { notes = append(notes, warning{text: "peer_tls: " + text, detail: detail}) }
	held := n.files.peer.Load()
	next, err := readCredentials(n.cfg.PeerTLS)
	if err == nil && next.equal(held) {
		return nil
	}
	if err == nil {
		err = next.incompleteErr
	}
	if err == nil {
		err = transport.CheckNode(n.cfg.Name, next.cert, next.pool)
	}
	if err != nil {
		say("the files have changed but cannot be used", err.Error())
		return notes
	}
	use := &credentials{cert: held.cert, pool: next.pool, cas: next.cas}
	others := n.otherMembers(ctx)
	if dropped := slices.DeleteFunc(slices.Clone(held.cas), next.hasCA); len(dropped) > 0 {
		if need := n.transport.Untrusted(next.pool, others); len(need) > 0 {
			use.addCAs(dropped)
			say("the CAs that were previously in ca_file are still trusted",
				"these nodes have not yet presented a certificate from a CA that is now in ca_file: "+strings.Join(need,
					", "))
		}
	}
	n.setPeerCredentials(use)
	if sameChain(next.cert, held.cert) {
		return notes
	}
	if err := n.offerCertificate(ctx, next.cert, others); err != nil {
		say("the previous certificate stays in use", err.Error())
		return notes
	}
	renewed := *use
	renewed.cert = next.cert
	n.setPeerCredentials(&renewed)
	n.log.Info("the renewed peer certificate was loaded", "ends", next.cert.Leaf.NotAfter)
	return notes
}

func (n *node) setPeerCredentials(next *credentials) {
	held := n.files.peer.Swap(next)
	if next.equal(held) {
		return
	}
	n.transport.Renew(next.cert, next.pool)
	n.cluster.Renewed(keyHash(next.cert))
}

// offerCertificate announces a new certificate of this node to the other nodes. It returns nil once all reachable nodes
// accept the certificate.
func (n *node) offerCertificate(ctx context.Context, cert tls.Certificate, others []string) error {
	if key := keyHash(cert); key != keyHash(n.files.peer.Load().cert) {
		wait, err := n.cluster.OfferKey(ctx, key)
		if err != nil {
			return err
		}
		if wait > 0 {
			time.AfterFunc(wait, n.watch.wake)
			return errors.New("waiting for the other nodes to learn the certificate's new key")
		}
	}
	for _, name := range others {
		if err := n.transport.Try(ctx, name, cert); err != nil && !errors.Is(err, transport.ErrUnreachable) {
			return fmt.Errorf("the renewed certificate is not accepted: %w", err)
		}
	}
	return nil
}

// hasCA reports whether ca is one of c's CAs.
func (c *credentials) hasCA(ca []byte) bool {
	return slices.ContainsFunc(c.cas, func(der []byte) bool { return bytes.Equal(der, ca) })
}

// addCAs adds CAs to c, which must not be in use yet.
func (c *credentials) addCAs(cas [][]byte) {
	c.cas, c.pool = append(slices.Clone(c.cas), cas...), c.pool.Clone()
	for _, der := range cas {
		if ca, err := x509.ParseCertificate(der); err == nil {
			c.pool.AddCert(ca)
		}
	}
}

// renewSinks checks the TLS files of the syslog sinks for changes. It returns a warning for each sink whose files are
// unusable. It need not update the sinks, because they read the files again for each new connection.
func (n *node) renewSinks(now time.Time) (notes []warning) {
	held := *n.files.sinks.Load()
	next := make([]*credentials, len(held))
	for i, text := range n.cfg.Audit.Sinks {
		u, err := sink.Parse(text)
		if err == nil {
			next[i], err = renewSink(u, held[i], now)
		}
		if err != nil {
			next[i] = held[i]
			notes = append(notes, warning{text: "audit.sinks: the files have changed but cannot be used",
				detail: text + ": " + err.Error()})
		}
	}
	n.files.sinks.Store(&next)
	return notes
}

// renewSink reads the TLS files of a sink again, and returns an error if they must not replace held.
func renewSink(u sink.URL, held *credentials, now time.Time) (*credentials, error) {
	next, err := readCredentials(sinkTLSFiles(u))
	switch {
	case err != nil:
		return nil, err
	case next.incompleteErr != nil || sameChain(next.cert, held.cert):
		return next, next.incompleteErr
	}
	return next, checkValidity(next.cert.Leaf, now)
}

// syslogTLS returns the TLS configuration for connecting to syslog collectors.
func (c *credentials) syslogTLS() *tls.Config {
	conf := &tls.Config{RootCAs: c.pool}
	if c.cert.Leaf != nil {
		conf.Certificates = []tls.Certificate{c.cert}
	}
	return conf
}

func apiTLSWarning(err error) warning {
	return warning{text: "api_tls: the files have changed but cannot be used", detail: err.Error()}
}

func (n *node) renewAPI(now time.Time) error {
	held := n.files.api.Load()
	if held == nil {
		return nil
	}
	next, err := readCredentials(n.cfg.APITLS)
	switch {
	case err != nil:
		return err
	case next.equal(held):
		return nil
	case next.incompleteErr != nil:
		return next.incompleteErr
	case hasBadSignature(held.cert.Leaf, next.cert.Leaf, slices.Concat(next.cas, n.files.peer.Load().cas)):
		return fmt.Errorf("the certificate in %s has an invalid signature", n.cfg.APITLS.CertFile)
	}
	if err := checkReplacement(held.cert.Leaf, next.cert.Leaf, hostOf(n.cfg.APIAddr), now); err != nil {
		return err
	}
	n.files.api.Store(next)
	n.useAPICertificate(next)
	n.useKMIPCertificate()
	n.log.Info("the renewed API certificate was loaded", "ends", next.cert.Leaf.NotAfter)
	return nil
}

// hasBadSignature detects a file that is being overwritten, which can parse as the new certificate with the old
// signature. It judges only a renewal by the same known CA and algorithm: clients may verify what this node cannot.
func hasBadSignature(current, next *x509.Certificate, cas [][]byte) bool {
	if a := next.SignatureAlgorithm; fips140.Enforced() && (a == x509.SHA1WithRSA || a == x509.ECDSAWithSHA1) {
		return false // Checking it would panic.
	}
	isSigned := func(c *x509.Certificate) bool {
		return slices.ContainsFunc(cas, func(der []byte) bool {
			ca, err := x509.ParseCertificate(der)
			return err == nil && ca.CheckSignature(c.SignatureAlgorithm, c.RawTBSCertificate, c.Signature) == nil
		})
	}
	return len(next.AuthorityKeyId) > 0 && bytes.Equal(next.AuthorityKeyId, current.AuthorityKeyId) &&
		bytes.Equal(next.RawIssuer, current.RawIssuer) && next.SignatureAlgorithm == current.SignatureAlgorithm &&
		isSigned(current) && !isSigned(next)
}

// checkReplacement returns an error if clients would reject the new API certificate although they accept the current
// one.
func checkReplacement(current, next *x509.Certificate, host string, now time.Time) error {
	if err := checkValidity(next, now); err != nil {
		return err
	}
	names := slices.Clone(current.DNSNames)
	for _, ip := range current.IPAddresses {
		names = append(names, ip.String())
	}
	missing := func(name string) bool { return next.VerifyHostname(strings.Replace(name, "*", "any", 1)) != nil }
	if current.VerifyHostname(host) == nil && missing(host) || len(names) > 0 &&
		!slices.ContainsFunc(names, func(name string) bool { return !missing(name) }) {
		return fmt.Errorf("the new certificate does not cover all host names of the previous certificate (%s); "+
			"restart the node to change its host names", strings.Join(names, ", "))
	}
	return nil
}

func checkValidity(c *x509.Certificate, now time.Time) error {
	if now.After(c.NotAfter) {
		return fmt.Errorf("the certificate has expired on %s", c.NotAfter.UTC().Format(time.DateOnly))
	}
	if now.Before(c.NotBefore) {
		return fmt.Errorf("the certificate is not valid before %s", c.NotBefore.UTC().Format(time.DateTime))
	}
	return nil
}

func sameChain(a, b tls.Certificate) bool {
	return slices.EqualFunc(a.Certificate, b.Certificate, bytes.Equal)
}

// equal reports whether c and d were read from files with the same contents.
func (c *credentials) equal(d *credentials) bool {
	return sameChain(c.cert, d.cert) && slices.EqualFunc(c.cas, d.cas, bytes.Equal) &&
		(c.incompleteErr == nil) == (d.incompleteErr == nil)
}
