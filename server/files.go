package server

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"maps"
	"net/url"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/lockstep-kms/lockstep/audit"
	"github.com/lockstep-kms/lockstep/audit/sink"
	"github.com/lockstep-kms/lockstep/internal/awsenv"
	"github.com/lockstep-kms/lockstep/internal/egress"
	"github.com/lockstep-kms/lockstep/internal/phrase"
	"github.com/lockstep-kms/lockstep/internal/secret"
	"github.com/lockstep-kms/lockstep/internal/text"
	"github.com/lockstep-kms/lockstep/seal/provider"
	"github.com/lockstep-kms/lockstep/seal/tpm"
	"github.com/lockstep-kms/lockstep/server/autounseal"
	"github.com/lockstep-kms/lockstep/server/backup/store"
	"github.com/lockstep-kms/lockstep/server/config"
	"github.com/lockstep-kms/lockstep/server/metrics"
	"github.com/lockstep-kms/lockstep/server/offline"
	"github.com/lockstep-kms/lockstep/transport"
)

// configFiles holds the contents of the files that the configuration names. A node reads them before it opens or writes
// anything else.
type configFiles struct {
	// api and peer are the credentials in use, and are replaced when the files are renewed. api is nil on a development
	// node without TLS.
	api, peer atomic.Pointer[credentials]
	sinks     atomic.Pointer[[]*credentials] // credentials of audit.sinks, in the same order

	keyStores atomic.Pointer[credentials] // for the proxies of external key stores
	kmip      atomic.Pointer[credentials] // nil unless kmip_tls is set
}

// credentials holds the parsed contents of the files in a config.TLSFiles. It is immutable.
type credentials struct {
	cert          tls.Certificate // zero if no cert_file is set
	pool          *x509.CertPool  // certificates of ca_file; nil if no ca_file is set
	cas           [][]byte        // the certificates in pool, as DER
	incompleteErr error           // set if a file has an incomplete PEM block, as happens while it is being written
}

// readFiles reads and validates the files that cfg names. It also runs every other startup check that is possible
// without opening the data directory, an audit sink or a port. Both New and Check use it.
func readFiles(cfg config.Node) (*configFiles, error) {
	var errs []error
	f, sinks := &configFiles{}, []*credentials{}
	read := func(what string, from config.TLSFiles) *credentials {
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
	if cfg.KMIPTLS.CertFile != "" {
		c, err := readKMIPCredentials(cfg.KMIPTLS)
		if err != nil {
			errs = append(errs, fmt.Errorf("kmip_tls: %w", err))
		}
		f.kmip.Store(c)
	}
	for _, text := range cfg.Audit.Sinks {
		if u, err := sink.Parse(text); err != nil {
			errs = append(errs, fmt.Errorf("audit.sinks: %s: %w", text, err))
		} else {
			sinks = append(sinks, read("audit.sinks: "+text, sinkTLSFiles(u)))
		}
	}
	f.sinks.Store(&sinks)
	f.keyStores.Store(read(keyStoreSettings, keyStoreFiles(&cfg)))
	_, unsealing := autounseal.Provider(cfg.AutoUnseal, cfg.Name, cfg.DataDir,
		func(tpm.Key) provider.Provider { return nil })
	_, backups := backupStore(cfg.Backup.To)
	// These two checks are not in config.Node.Validate, because they depend on environment variables.
	errs = append(errs, unsealing, backups)
	if err := errors.Join(errs...); err != nil {
		return nil, err
	}
	return f, nil
}

// CheckAccess is offline.CheckAccess for the files that a node reads.
func CheckAccess(cfg config.Node, configFile string) (warnings []string, checked bool, err error) {
	groups := []config.TLSFiles{cfg.PeerTLS, cfg.APITLS, cfg.KMIPTLS, keyStoreFiles(&cfg)}
	for _, text := range cfg.Audit.Sinks {
		if u, err := sink.Parse(text); err == nil {
			groups = append(groups, sinkTLSFiles(u))
		}
	}

	var needed, optional []string
	for _, g := range groups {
		needed = append(needed, g.CAFile, g.CertFile, g.KeyFile)
	}
	for _, scheme := range []string{provider.SchemeFile, provider.SchemeExec} {
		if path, ok := strings.CutPrefix(cfg.AutoUnseal, scheme); ok {
			optional = append(optional, path)
		}
	}
	slices.Sort(needed)
	auditFile := audit.OwnPath(cfg.Audit.File, cfg.Name)
	return offline.CheckAccess(cfg.DataDir, auditFile, configFile, slices.Compact(needed), optional)
}

// Check validates cfg and the files that it names. It returns the errors that New would return and the warnings that
// the node would give. It opens no data directory, collector or port, and writes nothing, so it is safe to call while
// the node is running.
func Check(cfg config.Node) (warnings []string, err error) {
	f, err := readFiles(cfg)
	if err != nil {
		return nil, err
	}
	if api := f.api.Load(); api != nil && time.Now().After(api.cert.Leaf.NotAfter) {
		return nil, fmt.Errorf("api_tls: the certificate has expired on %s, so clients refuse it. The node would "+
			"still start, because the other nodes depend on this node",
			api.cert.Leaf.NotAfter.UTC().Format(time.DateOnly))
	}
	if _, err := os.Stat(cfg.Audit.File); errors.Is(err, syscall.ENOTDIR) {
		return nil, fmt.Errorf("audit.file: %w", err)
	}
	now := time.Now()
	if warnings, err = checkAuditFiles(cfg); err != nil {
		return nil, err
	}
	warnings = append(warnings, f.warnings(cfg, now)...)
	warnings = append(warnings, offline.CheckOwners(cfg.DataDir, audit.OwnPath(cfg.Audit.File, cfg.Name))...)
	for _, n := range expiryWarnings(f.expiries(), now) {
		warnings = append(warnings, n.text)
	}
	if err := provider.CheckProgram(cfg.AutoUnseal); err != nil {
		warnings = append(warnings, fmt.Sprintf("auto_unseal: the node would start, but not unseal itself: %v", err))
	}
	if err := secret.Harden(cfg.AllowUnlockedMemory); err != nil {
		warnings = append(warnings, fmt.Sprintf("the node would not start with this shell's resource limits: %v", err))
	}
	return warnings, nil
}

// sinkTLSFiles returns the TLS files of a syslog sink.
func sinkTLSFiles(u sink.URL) config.TLSFiles {
	return config.TLSFiles{CAFile: u.CAFile, CertFile: u.CertFile, KeyFile: u.KeyFile}
}

// readCredentials reads and parses the files that are set in f.
func readCredentials(f config.TLSFiles) (*credentials, error) {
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
		if c.cert, err = transport.ParsePair(certs, key); err != nil {
			return nil, fmt.Errorf("certificate %s with key %s: %w", f.CertFile, f.KeyFile, err)
		}
		c.incompleteErr = checkPEMComplete(f.CertFile, certs)
	}
	if f.CAFile != "" {
		cas, err := text.ReadPEM(f.CAFile)
		if err != nil {
			return nil, err
		}
		if c.pool = x509.NewCertPool(); !c.pool.AppendCertsFromPEM(cas) {
			return nil, fmt.Errorf("%s holds no PEM certificate", f.CAFile)
		}
		readable, _ := text.Certificates(cas) // The pool has skipped the rest too.
		for _, ca := range readable {
			c.cas = append(c.cas, ca.Raw)
		}
		c.incompleteErr = errors.Join(c.incompleteErr, checkPEMComplete(f.CAFile, cas))
	}
	return c, nil
}

// checkPEMComplete returns an error if the file has more BEGIN lines than complete PEM blocks.
func checkPEMComplete(file string, pems []byte) error {
	blocks := 0
	for block, rest := pem.Decode(pems); block != nil; block, rest = pem.Decode(rest) {
		blocks++
	}
	if bytes.Count(pems, []byte("-----BEGIN ")) > blocks {
		return fmt.Errorf("%s has an incomplete PEM block", file)
	}
	return nil
}

// warnings returns the problems with the files that do not prevent the node from starting. Certificate expiry is
// reported separately (see expiryWarnings).
func (f *configFiles) warnings(cfg config.Node, now time.Time) (all []string) {
	for _, one := range []struct {
		name string
		*credentials
	}{{"peer_tls", f.peer.Load()}, {"api_tls", f.api.Load()}, {"kmip_tls", f.kmip.Load()},
		{keyStoreSettings, f.keyStores.Load()}} {
		if one.credentials != nil && one.incompleteErr != nil {
			all = append(all, fmt.Sprintf("%s: %v", one.name, one.incompleteErr))
		}
	}
	if api := f.api.Load(); api != nil {
		if host := hostOf(cfg.APIAddr); api.cert.Leaf.VerifyHostname(host) != nil {
			all = append(all, fmt.Sprintf("api_tls: the certificate is not for %s, which is the "+
				"host in api_addr", host))
		}
		if from := api.cert.Leaf.NotBefore; now.Before(from) {
			all = append(all, fmt.Sprintf("api_tls: the certificate is not valid before %s",
				from.UTC().Format(time.DateTime)))
		}
	}
	if cfg.ProxyFromEnvironment {
		if err := egress.Proxy(egress.FromEnvironment).Check(); err != nil {
			all = append(all, fmt.Sprintf("proxy_from_environment: %v", err))
		}
	}
	return append(all, awsProfileWarnings(cfg, os.Getenv)...)
}

// awsProfileWarnings names the settings whose requests do not go where the AWS profile says.
func awsProfileWarnings(cfg config.Node, env awsenv.Env) (all []string) {
	add := func(setting, warning string) {
		if warning != "" {
			all = append(all, setting+": "+warning)
		}
	}

	if strings.HasPrefix(cfg.Backup.To, store.Scheme) {
		add("backup.to", env.ProfileWarning("S3", true))
	}
	if key, ok := strings.CutPrefix(cfg.AutoUnseal, provider.SchemeKMS); ok {
		add("auto_unseal", env.ProfileWarning("KMS", !strings.HasPrefix(key, "arn:")))
	}
	return all
}

// hostOf returns the host name of an already validated URL.
func hostOf(addr string) string {
	u, err := url.Parse(addr)
	if err != nil {
		return addr
	}
	return u.Hostname()
}

const day = 24 * time.Hour

// expiryWarnings returns warnings for certificates that have expired, or that expire within 30, 14 or 3 days.
func expiryWarnings(certificates []metrics.Certificate, now time.Time) (all []warning) {
	for _, c := range certificates {
		left, on := c.NotAfter.Sub(now), c.NotAfter.UTC().Format(time.DateOnly)
		if left <= 0 {
			all = append(all, warning{text: fmt.Sprintf("the %s %s on %s", c.Name, phrase.CertificateExpired, on),
				urgent: true})
			continue
		}
		for _, days := range []int{3, 14, 30} {
			if left < time.Duration(days)*day {
				all = append(all, warning{text: fmt.Sprintf("the %s %s in less than %d days, on %s",
					c.Name, phrase.CertificateExpiring, days, on), urgent: days == 3})
				break
			}
		}
	}
	return all
}

// expiries returns the expiry times of the certificates that the node uses. If several certificates have the same
// purpose, it reports the earliest expiry.
func (f *configFiles) expiries() (all []metrics.Certificate) {
	if f == nil {
		return nil
	}
	first := map[string]*x509.Certificate{}
	add := func(name string, certs []*x509.Certificate) {
		for _, c := range certs {
			if first[name] == nil || c.NotAfter.Before(first[name].NotAfter) {
				first[name] = c
			}
		}
	}
	both := func(name string, c *credentials) {
		if c != nil {
			chain := parseCertificates(c.cert.Certificate)
			add(name, chain)
			add(name+"_ca", casInUse(parseCertificates(c.cas), chain, name == "peer"))
		}
	}
	both("api", f.api.Load())
	both("kmip", f.kmip.Load())
	both("peer", f.peer.Load())
	for _, c := range *f.sinks.Load() {
		both("audit", c)
	}
	if c := f.keyStores.Load(); c != nil {
		add("key_store", parseCertificates(c.cert.Certificate))
	}
	for _, name := range slices.Sorted(maps.Keys(first)) {
		all = append(all, metrics.Certificate{Name: name, NotBefore: first[name].NotBefore,
			NotAfter: first[name].NotAfter})
	}
	return all
}

// casInUse returns the CAs of a bundle whose expiry matters. Between peers, that is the issuer of the node's own chain,
// because every node reports its own. Other parties may use any CA that has not expired.
func casInUse(bundle, chain []*x509.Certificate, peers bool) (used []*x509.Certificate) {
	var issuer *x509.Certificate
	for _, ca := range bundle {
		issued := func(c *x509.Certificate) bool { // An old and a new CA often have the same name.
			return bytes.Equal(c.RawIssuer, ca.RawSubject) &&
				(len(c.AuthorityKeyId) == 0 || bytes.Equal(c.AuthorityKeyId, ca.SubjectKeyId))
		}
		if slices.ContainsFunc(chain, issued) && (issuer == nil || ca.NotAfter.After(issuer.NotAfter)) {
			issuer = ca
		}

		renews := func(c *x509.Certificate) bool {
			return c.NotAfter.After(ca.NotAfter) && bytes.Equal(c.RawSubjectPublicKeyInfo, ca.RawSubjectPublicKeyInfo)
		}
		if time.Now().Before(ca.NotAfter) && !slices.ContainsFunc(bundle, renews) {
			used = append(used, ca)
		}
	}

	switch {
	case issuer != nil && peers:
		return []*x509.Certificate{issuer}
	case issuer != nil:
		return append(used, issuer)
	case used == nil:
		return bundle
	}
	return used
}

// parseCertificates skips what it cannot parse.
func parseCertificates(ders [][]byte) (all []*x509.Certificate) {
	for _, der := range ders {
		if c, err := x509.ParseCertificate(der); err == nil {
			all = append(all, c)
		}
	}
	return all
}
