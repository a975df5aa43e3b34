package server

import (
	"bytes"
	"context"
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

// keyOf names the key of a certificate as members pin it.
func keyOf(cert tls.Certificate) [32]byte { return sha256.Sum256(cert.Leaf.RawSubjectPublicKeyInfo) }

// renewable is a listener whose connections have the TLS configuration of the moment.
type renewable struct {
	net.Listener
	conf *atomic.Pointer[tls.Config]
}

func (l renewable) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return tls.Server(conn, l.conf.Load()), nil
}

// apiTLS is how the API is served with some files.
func apiTLS(c *credentials, clientCertificates bool) *tls.Config {
	conf := &tls.Config{Certificates: []tls.Certificate{c.cert}, MinVersion: tls.VersionTLS12, NextProtos: []string{"http/1.1"}}
	if c.pool != nil || clientCertificates {
		conf.ClientAuth = tls.RequestClientCert // whose word a certificate is, is asked where it is used
	}
	return conf
}

// renew puts to use what has changed in the files, and says what keeps it from doing so; what was in use before stays.
func (n *node) renew(ctx context.Context, now time.Time) (notes []note) {
	if err := n.renewAPI(now); err != nil {
		notes = append(notes, apiNote(err))
	}
	return slices.Concat(notes, n.renewPeer(ctx), n.renewSinks())
}

// renewPeer renews what the port between nodes shows and believes. Other nodes know this one by its key and through a CA, so a certificate
// is shown only when each of them takes it, and a CA is believed until nobody needs it.
func (n *node) renewPeer(ctx context.Context) (notes []note) {
	say := func(text, detail string) { notes = append(notes, note{text: "peer_tls: " + text, detail: detail}) }
	held := n.files.peer.Load()
	next, err := readCredentials(n.cfg.PeerTLS)
	if err == nil && next.same(held) {
		return nil
	}
	if err == nil {
		err = next.cut
	}
	if err == nil {
		err = transport.CheckNode(n.cfg.Name, next.cert, next.pool)
	}
	if err != nil {
		say("the files have changed and are not used", err.Error())
		return notes
	}
	use := &credentials{cert: held.cert, pool: next.pool, cas: next.cas}
	others := n.otherMembers(ctx)
	if dropped := slices.DeleteFunc(slices.Clone(held.cas), next.names); len(dropped) > 0 {
		if need := n.transport.Untrusted(next.pool, others); len(need) > 0 {
			use.believe(dropped)
			say("the CAs that ca_file named before are trusted still", "these nodes have not shown a certificate of one that it names now: "+strings.Join(need, ", "))
		}
	}
	n.usePeer(use)
	if sameChain(next.cert, held.cert) {
		return notes
	}
	if err := n.offer(ctx, next.cert, others); err != nil {
		say("the certificate before stays in use", err.Error())
		return notes
	}
	renewed := *use
	renewed.cert = next.cert
	n.usePeer(&renewed)
	n.log.Info("the port between nodes has a renewed certificate", "ends", next.cert.Leaf.NotAfter)
	return notes
}

func (n *node) usePeer(next *credentials) {
	held := n.files.peer.Swap(next)
	if next.same(held) {
		return
	}
	n.transport.Renew(next.cert, next.pool)
	n.cluster.Renewed(keyOf(next.cert))
}

// offer returns nil once the other nodes take a certificate of this one.
func (n *node) offer(ctx context.Context, cert tls.Certificate, others []string) error {
	if key := keyOf(cert); key != keyOf(n.files.peer.Load().cert) {
		wait, err := n.cluster.OfferKey(ctx, key)
		if err != nil {
			return err
		}
		if wait > 0 {
			time.AfterFunc(wait, n.watch.wake)
			return errors.New("the other nodes are being told of the new key")
		}
	}
	for _, name := range others {
		if err := n.transport.Try(ctx, name, cert); err != nil && !errors.Is(err, transport.ErrUnreachable) {
			return fmt.Errorf("the renewed one is not taken: %w", err)
		}
	}
	return nil
}

// names reports whether a CA is among those of c.
func (c *credentials) names(ca []byte) bool {
	return slices.ContainsFunc(c.cas, func(der []byte) bool { return bytes.Equal(der, ca) })
}

// believe adds CAs to those of c, which nobody uses yet.
func (c *credentials) believe(cas [][]byte) {
	c.cas, c.pool = append(slices.Clone(c.cas), cas...), c.pool.Clone()
	for _, der := range cas {
		if ca, err := x509.ParseCertificate(der); err == nil {
			c.pool.AddCert(ca)
		}
	}
}

// renewSinks looks at the files of syslog collectors, which each new connection reads.
func (n *node) renewSinks() (notes []note) {
	held := *n.files.sinks.Load()
	next := make([]*credentials, len(held))
	for i, text := range n.cfg.Audit.Sinks {
		u, err := sink.Parse(text)
		if err == nil {
			next[i], err = readCredentials(filesOf(u))
		}
		if err == nil {
			err = next[i].cut
		}
		if err != nil {
			next[i] = held[i]
			notes = append(notes, note{text: "audit.sinks: the files have changed and are not used", detail: text + ": " + err.Error()})
		}
	}
	n.files.sinks.Store(&next)
	return notes
}

// toCollector is how syslog collectors are connected to.
func (c *credentials) toCollector() *tls.Config {
	conf := &tls.Config{RootCAs: c.pool}
	if c.cert.Leaf != nil {
		conf.Certificates = []tls.Certificate{c.cert}
	}
	return conf
}

func apiNote(err error) note {
	return note{text: "api_tls: the files have changed and are not used", detail: err.Error()}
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
	case next.same(held):
		return nil
	case next.cut != nil:
		return next.cut
	}
	if err := replaces(held.cert.Leaf, next.cert.Leaf, hostOf(n.cfg.APIAddr), now); err != nil {
		return err
	}
	n.files.api.Store(next)
	n.apiTLS.Store(apiTLS(next, n.cfg.ClientCertificates))
	n.log.Info("the API has a renewed certificate", "ends", next.cert.Leaf.NotAfter)
	return nil
}

// replaces reports why clients who take one certificate of the API would not take another.
func replaces(held, next *x509.Certificate, host string, now time.Time) error {
	if err := valid(next, now); err != nil {
		return err
	}
	names := slices.Clone(held.DNSNames)
	for _, ip := range held.IPAddresses {
		names = append(names, ip.String())
	}
	missing := func(name string) bool { return next.VerifyHostname(strings.Replace(name, "*", "any", 1)) != nil }
	if held.VerifyHostname(host) == nil && missing(host) || len(names) > 0 && !slices.ContainsFunc(names, func(name string) bool { return !missing(name) }) {
		return fmt.Errorf("the certificate is not for %s as the one before; a node is started anew to change its names", strings.Join(names, ", "))
	}
	return nil
}

func valid(c *x509.Certificate, now time.Time) error {
	if now.After(c.NotAfter) {
		return fmt.Errorf("the certificate has expired on %s", c.NotAfter.UTC().Format(time.DateOnly))
	}
	if now.Before(c.NotBefore) {
		return fmt.Errorf("the certificate is valid from %s on only", c.NotBefore.UTC().Format(time.DateTime))
	}
	return nil
}

func sameChain(a, b tls.Certificate) bool {
	return slices.EqualFunc(a.Certificate, b.Certificate, bytes.Equal)
}

// same reports whether two readings of files found the same.
func (c *credentials) same(d *credentials) bool {
	return sameChain(c.cert, d.cert) && slices.EqualFunc(c.cas, d.cas, bytes.Equal) && (c.cut == nil) == (d.cut == nil)
}
