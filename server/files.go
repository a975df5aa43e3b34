package server

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"net/url"
	"sync/atomic"
	"time"

	"github.com/lockstep-kms/lockstep/audit/sink"
	"github.com/lockstep-kms/lockstep/internal/secret"
	"github.com/lockstep-kms/lockstep/internal/text"
	"github.com/lockstep-kms/lockstep/seal/provider"
	"github.com/lockstep-kms/lockstep/seal/tpm"
	"github.com/lockstep-kms/lockstep/server/autounseal"
	"github.com/lockstep-kms/lockstep/server/metrics"
	"github.com/lockstep-kms/lockstep/transport"
)

// files is what a node reads of the files that its configuration names, before it opens or writes anything.
type files struct {
	// What is in use; replaced when it was renewed. api is nil on a development node without TLS.
	api, peer atomic.Pointer[credentials]
	sinks     atomic.Pointer[[]*credentials] // of audit.sinks, in their order
}

// credentials is what the files of a TLSFiles hold. It is never changed.
type credentials struct {
	cert tls.Certificate // none, when no file is named
	pool *x509.CertPool  // of ca_file; nil when none is named
	cas  [][]byte        // what pool holds
	cut  error           // a file has a block that is not whole, as while it is being written
}

// readFiles is the start's own look at everything that can be judged without opening the data directory, an audit sink or
// a port. New begins with it, and Check is nothing else.
func readFiles(cfg Config) (*files, error) {
	var errs []error
	f, sinks := &files{}, []*credentials{}
	read := func(what string, from TLSFiles) *credentials {
		c, err := readCredentials(from)
		if err != nil {
			errs = append(errs, fmt.Errorf("%s: %w", what, err))
			return nil
		}
		return c
	}
	if peer := read("peer_tls", cfg.PeerTLS); peer != nil {
		f.peer.Store(peer)
		if err := transport.CheckNode(cfg.Name, peer.cert, peer.pool); err != nil {
			errs = append(errs, fmt.Errorf("peer_tls: %w", err))
		}
	}
	if cfg.APITLS.CertFile != "" {
		f.api.Store(read("api_tls", cfg.APITLS))
	}
	for _, text := range cfg.Audit.Sinks {
		if u, err := sink.Parse(text); err != nil {
			errs = append(errs, fmt.Errorf("audit.sinks: %s: %w", text, err))
		} else {
			sinks = append(sinks, read("audit.sinks: "+text, filesOf(u)))
		}
	}
	f.sinks.Store(&sinks)
	_, unsealing := autounseal.Provider(cfg.AutoUnseal, cfg.Name, func(tpm.Key) provider.Provider { return nil })
	_, backups := backupPlace(cfg.Backup.To)
	errs = append(errs, unsealing, backups) // these two depend on the environment
	if err := errors.Join(errs...); err != nil {
		return nil, err
	}
	return f, nil
}

// Check says what New refuses of cfg and of the files that it names, and of what the node would only warn. It opens no data directory, no
// audit sink and no port, and writes nothing, so it can be asked beside the running node.
func Check(cfg Config) (warnings []string, err error) {
	f, err := readFiles(cfg)
	if err != nil {
		return nil, err
	}
	if api := f.api.Load(); api != nil && time.Now().After(api.cert.Leaf.NotAfter) {
		return nil, fmt.Errorf("api_tls: the certificate has expired on %s, so clients refuse it; the node would start all the same, for the other nodes need it",
			api.cert.Leaf.NotAfter.UTC().Format(time.DateOnly))
	}
	now := time.Now()
	warnings = f.warnings(cfg, now)
	for _, n := range endNotes(f.ends(), now) {
		warnings = append(warnings, n.text)
	}
	if err := secret.Harden(cfg.AllowUnlockedMemory); err != nil {
		warnings = append(warnings, fmt.Sprintf("with the limits of this shell the node does not start: %v", err))
	}
	return warnings, nil
}

// filesOf names the files of a syslog collector.
func filesOf(u sink.URL) TLSFiles {
	return TLSFiles{CAFile: u.CAFile, CertFile: u.CertFile, KeyFile: u.KeyFile}
}

// readCredentials reads the files that are named.
func readCredentials(f TLSFiles) (*credentials, error) {
	c := &credentials{}
	if f.CertFile != "" {
		certs, err := text.ReadPEM(f.CertFile)
		if err != nil {
			return nil, err
		}
		key, err := text.ReadPEM(f.KeyFile)
		if err != nil {
			return nil, err
		}
		defer clear(key)
		if c.cert, err = tls.X509KeyPair(certs, key); err != nil {
			return nil, fmt.Errorf("certificate %s with key %s: %w", f.CertFile, f.KeyFile, err)
		}
		c.cut = whole(f.CertFile, certs)
	}
	if f.CAFile != "" {
		cas, err := text.ReadPEM(f.CAFile)
		if err != nil {
			return nil, err
		}
		if c.pool = x509.NewCertPool(); !c.pool.AppendCertsFromPEM(cas) {
			return nil, fmt.Errorf("%s holds no PEM certificate", f.CAFile)
		}
		for block, rest := pem.Decode(cas); block != nil; block, rest = pem.Decode(rest) {
			c.cas = append(c.cas, block.Bytes)
		}
		c.cut = errors.Join(c.cut, whole(f.CAFile, cas))
	}
	return c, nil
}

// whole reports a file that begins more PEM blocks than it has.
func whole(file string, pems []byte) error {
	blocks := 0
	for block, rest := pem.Decode(pems); block != nil; block, rest = pem.Decode(rest) {
		blocks++
	}
	if bytes.Count(pems, []byte("-----BEGIN ")) > blocks {
		return fmt.Errorf("%s has a block that is not whole", file)
	}
	return nil
}

// warnings is what is wrong with files and lets the node start all the same. Ends of certificates are told apart, see watch.
func (f *files) warnings(cfg Config, now time.Time) (all []string) {
	for _, one := range []struct {
		name string
		*credentials
	}{{"peer_tls", f.peer.Load()}, {"api_tls", f.api.Load()}} {
		if one.credentials != nil && one.cut != nil {
			all = append(all, fmt.Sprintf("%s: %v", one.name, one.cut))
		}
	}
	if api := f.api.Load(); api != nil {
		if host := hostOf(cfg.APIAddr); api.cert.Leaf.VerifyHostname(host) != nil {
			all = append(all, fmt.Sprintf("api_tls: the certificate is not for %s, where api_addr sends clients", host))
		}
		if from := api.cert.Leaf.NotBefore; now.Before(from) {
			all = append(all, fmt.Sprintf("api_tls: the certificate is valid from %s on only", from.UTC().Format(time.DateTime)))
		}
	}
	return all
}

// hostOf is the host of a URL that is validated.
func hostOf(addr string) string {
	u, err := url.Parse(addr)
	if err != nil {
		return addr
	}
	return u.Hostname()
}

const day = 24 * time.Hour

// endNotes warns of certificates that end, 30, 14 and 3 days before.
func endNotes(certificates []metrics.Certificate, now time.Time) (all []note) {
	for _, c := range certificates {
		left, on := c.NotAfter.Sub(now), c.NotAfter.UTC().Format(time.DateOnly)
		if left <= 0 {
			all = append(all, note{text: fmt.Sprintf("the %s certificate has expired on %s", c.Name, on), urgent: true})
			continue
		}
		for _, days := range []int{3, 14, 30} {
			if left < time.Duration(days)*day {
				all = append(all, note{text: fmt.Sprintf("the %s certificate ends in less than %d days, on %s", c.Name, days, on), urgent: days == 3})
				break
			}
		}
	}
	return all
}

// ends says when the certificates end that the node uses; of several for one use, the first that does.
func (f *files) ends() (all []metrics.Certificate) {
	if f == nil {
		return nil
	}
	first := map[string]time.Time{}
	add := func(name string, chain [][]byte) {
		for _, der := range chain {
			if c, err := x509.ParseCertificate(der); err == nil && (first[name].IsZero() || c.NotAfter.Before(first[name])) {
				first[name] = c.NotAfter
			}
		}
	}
	both := func(name string, c *credentials) {
		if c != nil {
			add(name, c.cert.Certificate)
			add(name+"_ca", c.cas)
		}
	}
	both("api", f.api.Load())
	both("peer", f.peer.Load())
	for _, c := range *f.sinks.Load() {
		both("audit", c)
	}
	for _, name := range []string{"api", "api_ca", "audit", "audit_ca", "peer", "peer_ca"} {
		if end := first[name]; !end.IsZero() {
			all = append(all, metrics.Certificate{Name: name, NotAfter: end})
		}
	}
	return all
}
