package transport

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/rsa"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"net"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/lockstep-kms/lockstep/internal/platform"
	"github.com/lockstep-kms/lockstep/internal/text"
)

// File names of a CA in its directory.
const (
	CACertFile = "ca.pem"
	CAKeyFile  = "ca-key.pem"
)

const (
	day       = 24 * time.Hour
	caLife    = 3653 * day
	leafLife  = 825 * day
	clockSkew = time.Hour

	pemCertificate = "CERTIFICATE"
	pemKey         = "PRIVATE KEY"
)

// Validity is the validity period of a certificate. The zero value starts an hour ago, to allow for clock skew, and
// lasts ten years for a CA and 825 days for other certificates. No certificate outlives its CA.
type Validity struct {
	From time.Time
	For  time.Duration
}

func (v Validity) bounds(life time.Duration) (from, to time.Time) {
	from = v.From
	if from.IsZero() {
		from = time.Now().Add(-clockSkew)
	}
	if v.For != 0 {
		life = v.For
	}
	return from, from.Add(life)
}

// CA is a cluster's certificate authority with its key.
type CA struct {
	Cert *x509.Certificate
	key  crypto.Signer

	issuesRSA bool
}

// Pair is a certificate and its key in PEM. Printing a Pair does not reveal the key.
type Pair struct {
	CertPEM []byte
	KeyPEM  []byte
}

// Format writes a placeholder for every verb.
func (p Pair) Format(f fmt.State, _ rune) { _, _ = io.WriteString(f, "[certificate and key]") }

// Role is the purpose of a certificate that the cluster's CA issues.
type Role string

// The roles.
const (
	RoleNode     Role = "node"
	RoleOperator Role = "operator"
)

// Identity is the node or operator that a certificate names, in a subject alternative name of the form
// lockstep://ROLE/NAME.
type Identity struct {
	Role Role
	Name string
}

func (id Identity) String() string { return string(id.Role) + " " + id.Name }

func (id Identity) uri() *url.URL {
	return &url.URL{Scheme: "lockstep", Host: string(id.Role), Path: "/" + id.Name}
}

// IdentityOf returns the identity in a verified certificate. It returns an error unless the certificate has exactly one
// identity.
func IdentityOf(cert *x509.Certificate) (Identity, error) {
	var found []Identity
	for _, uri := range cert.URIs {
		if uri.Scheme != "lockstep" {
			continue
		}
		id := Identity{Role: Role(uri.Host), Name: strings.TrimPrefix(uri.Path, "/")}
		known := id.Role == RoleNode || id.Role == RoleOperator
		if !known || !ValidName(id.Name) || uri.String() != id.uri().String() {
			return Identity{}, errors.New("certificate has a malformed lockstep:// name")
		}
		found = append(found, id)
	}
	switch len(found) {
	case 0:
		return Identity{}, errors.New("certificate names no node and no operator (it has no lockstep:// name)")
	case 1:
		return found[0], nil
	default:
		return Identity{}, errors.New("certificate has more than one lockstep:// name")
	}
}

var validName = text.Pattern(`^[a-z0-9]([a-z0-9.-]{0,61}[a-z0-9])?$`)

// ValidName reports whether name is a valid node or operator name. A name has 1 to 63 characters from a-z, 0-9, "-" and
// ".", and begins and ends with a letter or digit.
func ValidName(name string) bool { return validName().MatchString(name) }

// NewCA creates a P-256 CA that can sign node, operator and server certificates, but not other CAs. name is used only
// as the common name in the certificate.
func NewCA(name string, v Validity) (*CA, error) { return newCA(name, v, false) }

// NewRSACA is like NewCA with an RSA key, for appliances that cannot verify ECDSA.
func NewRSACA(name string, v Validity) (*CA, error) { return newCA(name, v, true) }

// IssuingRSA returns the same CA, except that the certificates it issues get RSA keys.
func (ca *CA) IssuingRSA() *CA { return &CA{Cert: ca.Cert, key: ca.key, issuesRSA: true} }

func generateKey(useRSA bool) (crypto.Signer, error) {
	if useRSA {
		return rsa.GenerateKey(rand.Reader, 2048)
	}
	return ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
}

func newCA(name string, v Validity, useRSA bool) (*CA, error) {
	key, err := generateKey(useRSA)
	if err != nil {
		return nil, fmt.Errorf("creating the CA key: %w", err)
	}
	from, to := v.bounds(caLife)
	template := &x509.Certificate{
		Subject:               pkix.Name{Organization: []string{"Lockstep"}, CommonName: name},
		NotBefore:             from,
		NotAfter:              to,
		IsCA:                  true,
		BasicConstraintsValid: true,
		MaxPathLenZero:        true,
		KeyUsage:              x509.KeyUsageCertSign | x509.KeyUsageCRLSign,
	}
	der, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	if err != nil {
		return nil, fmt.Errorf("creating the CA certificate: %w", err)
	}
	cert, err := x509.ParseCertificate(der)
	if err != nil {
		return nil, fmt.Errorf("creating the CA certificate: %w", err)
	}
	return &CA{Cert: cert, key: key}, nil
}

// LoadCA reads ca.pem and ca-key.pem from dir.
func LoadCA(dir string) (*CA, error) {
	certFile, keyFile := filepath.Join(dir, CACertFile), filepath.Join(dir, CAKeyFile)
	pair, err := LoadPair(certFile, keyFile)
	if err != nil {
		return nil, err
	}
	key, ok := pair.PrivateKey.(crypto.Signer)
	if !ok || !pair.Leaf.IsCA {
		return nil, fmt.Errorf("%s is not a CA certificate", certFile)
	}
	return &CA{Cert: pair.Leaf, key: key}, nil
}

// Save writes ca.pem (0644) and ca-key.pem (0600) into dir, creating dir (0700) if necessary. It never overwrites a
// file.
func (ca *CA) Save(dir string) error {
	if err := platform.MakeDirs(dir); err != nil {
		return err
	}
	keyPEM, err := encodeKey(ca.key)
	if err != nil {
		return err
	}
	pair := &Pair{CertPEM: ca.CertPEM(), KeyPEM: keyPEM}
	return pair.Save(filepath.Join(dir, CACertFile), filepath.Join(dir, CAKeyFile))
}

// CertPEM returns the CA's certificate, which every node and client trusts.
func (ca *CA) CertPEM() []byte { return CertPEM(ca.Cert) }

// CertPEM encodes a certificate as PEM.
func CertPEM(c *x509.Certificate) []byte {
	return pem.EncodeToMemory(&pem.Block{Type: pemCertificate, Bytes: c.Raw})
}

// Pool returns a certificate pool that holds only this CA.
func (ca *CA) Pool() *x509.CertPool {
	pool := x509.NewCertPool()
	pool.AddCert(ca.Cert)
	return pool
}

// IssueNode issues the certificate of the named node. It is valid for the peer port. It is also a TLS server
// certificate for the given hosts, an optional list of DNS names and IP addresses.
func (ca *CA) IssueNode(name string, hosts []string, v Validity) (*Pair, error) {
	return ca.issue(Identity{RoleNode, name}, hosts, v,
		x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth)
}

// IssueOperator issues the client certificate of the named operator.
func (ca *CA) IssueOperator(name string, v Validity) (*Pair, error) {
	return ca.issue(Identity{RoleOperator, name}, nil, v, x509.ExtKeyUsageClientAuth)
}

// IssueServer issues a certificate that is only for the API. It is valid for hosts, which must not be empty.
func (ca *CA) IssueServer(hosts []string, v Validity) (*Pair, error) {
	if len(hosts) == 0 {
		return nil, errors.New("a server certificate needs at least one host name or IP address")
	}
	return ca.issue(Identity{}, hosts, v, x509.ExtKeyUsageServerAuth)
}

// issue creates a leaf certificate. With the zero Identity, the certificate has no lockstep:// name.
func (ca *CA) issue(id Identity, hosts []string, v Validity, usages ...x509.ExtKeyUsage) (*Pair, error) {
	from, to := v.bounds(leafLife)
	if to.After(ca.Cert.NotAfter) {
		to = ca.Cert.NotAfter
	}
	template := &x509.Certificate{
		Subject:               pkix.Name{Organization: []string{"Lockstep"}, CommonName: id.Name},
		NotBefore:             from,
		NotAfter:              to,
		BasicConstraintsValid: true,
		KeyUsage:              x509.KeyUsageDigitalSignature,
		ExtKeyUsage:           usages,
	}
	if id != (Identity{}) {
		if !ValidName(id.Name) {
			return nil, fmt.Errorf("%q is not a valid %s name: use 1 to 63 lower-case letters, digits, hyphens and "+
				"dots, beginning and ending with a letter or digit", id.Name, id.Role)
		}
		template.URIs = []*url.URL{id.uri()}
	}
	if err := AddHosts(template, hosts); err != nil {
		return nil, err
	}
	key, err := generateKey(ca.issuesRSA)
	if err != nil {
		return nil, fmt.Errorf("creating a key: %w", err)
	}
	der, err := x509.CreateCertificate(rand.Reader, template, ca.Cert, key.Public(), ca.key)
	if err != nil {
		return nil, fmt.Errorf("creating a certificate: %w", err)
	}
	keyPEM, err := encodeKey(key)
	if err != nil {
		return nil, err
	}
	return &Pair{CertPEM: pem.EncodeToMemory(&pem.Block{Type: pemCertificate, Bytes: der}), KeyPEM: keyPEM}, nil
}

// Renew issues a certificate with the same key, names and usages as the old one, which may have expired. A CA can renew
// its own certificate, but not that of another CA. Certificates that the CA signed earlier remain valid under the
// renewed certificate.
func (ca *CA) Renew(old *x509.Certificate, v Validity) (*x509.Certificate, error) {
	parent, life := ca.Cert, leafLife
	template := &x509.Certificate{
		Subject: old.Subject, URIs: old.URIs, DNSNames: old.DNSNames, IPAddresses: old.IPAddresses, EmailAddresses: old.EmailAddresses,
		KeyUsage: old.KeyUsage, ExtKeyUsage: old.ExtKeyUsage, UnknownExtKeyUsage: old.UnknownExtKeyUsage, BasicConstraintsValid: true,
	}
	if old.IsCA {
		if key, ok := ca.key.Public().(interface{ Equal(crypto.PublicKey) bool }); !ok || !key.Equal(old.PublicKey) {
			return nil, errors.New("the certificate is for a different CA, and can be renewed only with that CA's key")
		}
		parent, life = template, caLife
		template.IsCA, template.MaxPathLen, template.MaxPathLenZero, template.SubjectKeyId = true, old.MaxPathLen, old.MaxPathLenZero, old.SubjectKeyId
	}
	template.NotBefore, template.NotAfter = v.bounds(life)
	if !old.IsCA && template.NotAfter.After(parent.NotAfter) {
		template.NotAfter = parent.NotAfter
	}
	if !template.NotAfter.After(time.Now()) {
		return nil, fmt.Errorf("the CA expired on %s: renew the CA "+
			"certificate first", parent.NotAfter.UTC().Format(time.DateOnly))
	}
	der, err := x509.CreateCertificate(rand.Reader, template, parent, old.PublicKey, ca.key)
	if err != nil {
		return nil, err
	}
	return x509.ParseCertificate(der)
}

var validHost = regexp.MustCompile(`^(\*\.)?[A-Za-z0-9]([A-Za-z0-9_-]*[A-Za-z0-9])?(\.[A-Za-z0-9]([A-Za-z0-9_-]*[A-Za-z0-9])?)*$`)

// AddHosts adds DNS names and IP addresses to a certificate's template, unless it has them already.
func AddHosts(template *x509.Certificate, hosts []string) error {
	for _, host := range hosts {
		switch ip := net.ParseIP(host); {
		case ip != nil:
			if !slices.ContainsFunc(template.IPAddresses, ip.Equal) {
				template.IPAddresses = append(template.IPAddresses, ip)
			}
		case len(host) <= 253 && validHost.MatchString(host):
			same := func(name string) bool { return strings.EqualFold(name, host) }
			if !slices.ContainsFunc(template.DNSNames, same) {
				template.DNSNames = append(template.DNSNames, host)
			}
		default:
			return fmt.Errorf("%q is neither a host name nor an IP address (omit the port)", host)
		}
	}
	return nil
}

func encodeKey(key crypto.Signer) ([]byte, error) {
	der, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		return nil, fmt.Errorf("encoding a key: %w", err)
	}
	defer clear(der)
	return pem.EncodeToMemory(&pem.Block{Type: pemKey, Bytes: der}), nil
}

// TLS parses the pair into a tls.Certificate.
func (p *Pair) TLS() (tls.Certificate, error) { return tls.X509KeyPair(p.CertPEM, p.KeyPEM) }

// Save writes the key (0600), then the certificate (0644). It never overwrites.
func (p *Pair) Save(certFile, keyFile string) error {
	if _, err := os.Lstat(certFile); err == nil {
		return errExists(certFile)
	}
	if err := WriteNew(keyFile, p.KeyPEM, 0o600); err != nil {
		return err
	}
	if err := WriteNew(certFile, p.CertPEM, 0o644); err != nil {
		return errors.Join(err, os.Remove(keyFile))
	}
	return nil
}

// errExists returns the error for an existing file. Its advice also applies if an interrupted run left a key without
// its certificate.
func errExists(file string) error {
	return fmt.Errorf("%s already exists: move it away, or write to another directory", file)
}

// WriteNew writes and syncs a file that must not exist yet.
func WriteNew(file string, content []byte, mode os.FileMode) error {
	f, err := os.OpenFile(file, os.O_WRONLY|os.O_CREATE|os.O_EXCL, mode)
	if errors.Is(err, os.ErrExist) {
		return errExists(file)
	}
	if err != nil {
		return err
	}
	_, err = f.Write(content)
	if err == nil {
		err = f.Sync()
	}
	if closeErr := f.Close(); err == nil {
		err = closeErr
	}
	if err != nil {
		return errors.Join(err, os.Remove(file))
	}
	_ = platform.SyncDir(filepath.Dir(file)) // A folder that may be written but not read cannot be synced.
	return nil
}

// LoadPair reads a certificate and its key.
func LoadPair(certFile, keyFile string) (tls.Certificate, error) {
	certs, err := text.ReadPEM(certFile)
	if err != nil {
		return tls.Certificate{}, err
	}
	key, err := text.ReadPEM(keyFile)
	if err != nil {
		return tls.Certificate{}, err
	}
	defer clear(key)
	pair, err := ParsePair(certs, key)
	if err != nil {
		return tls.Certificate{}, fmt.Errorf("certificate %s with key %s: %w", certFile, keyFile, err)
	}
	return pair, nil
}

// LoadPool reads the CA certificates of a PEM file.
func LoadPool(file string) (*x509.CertPool, error) {
	content, err := text.ReadPEM(file)
	if err != nil {
		return nil, err
	}
	pool := x509.NewCertPool()
	if !pool.AppendCertsFromPEM(content) {
		return nil, fmt.Errorf("%s holds no PEM certificate", file)
	}
	return pool, nil
}
