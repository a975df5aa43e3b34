package transport

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"time"

	"github.com/lockstep-kms/lockstep/internal/text"
)

// CheckNode validates the named node's certificate by the same rules that its peers apply. A bad certificate is then
// reported on the node where it is configured, instead of by every peer. The certificate must chain to one of the CAs,
// be valid now and name that node.
func CheckNode(name string, cert tls.Certificate, cas *x509.CertPool) error {
	chain, err := parseChain(cert.Certificate)
	if err != nil {
		return fmt.Errorf("this node's certificate: %w", err)
	}
	for _, usage := range []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth} {
		found, err := verifyNode(chain, cas, usage)
		if e, ok := errors.AsType[x509.CertificateInvalidError](err); ok && time.Now().After(e.Cert.NotAfter) {
			return fmt.Errorf("this node's certificate: %w; 'lockstep cert renew' renews it and keeps its key", err)
		}
		if err != nil {
			return fmt.Errorf("this node's certificate: %w", err)
		}
		if found != name {
			return fmt.Errorf("this node's certificate names node %q, but the node is %q: check the name setting "+
				"first, because the configuration may be a copy of another node's", found, name)
		}
	}
	return nil
}

// ParsePair is like tls.X509KeyPair, but names two mistakes that it reports as a damaged or mismatched key.
func ParsePair(certs, key []byte) (tls.Certificate, error) {
	pair, err := tls.X509KeyPair(certs, key)
	if err == nil {
		return pair, nil
	}

	if bytes.Contains(key, []byte("BEGIN ENCRYPTED PRIVATE KEY")) || bytes.Contains(key, []byte("4,ENCRYPTED")) {
		return pair, errors.New("the key is encrypted with a passphrase, which is not supported: decrypt it with " +
			"'openssl pkey -in KEY -out NEW'")
	}

	all, _ := text.Certificates(certs)
	for i := 1; i < len(all); i++ {
		if _, wrong := tls.X509KeyPair(CertPEM(all[i]), key); wrong == nil {
			return pair, errors.New("the certificates are in the wrong order: put the certificate of this key first, " +
				"followed by its issuers")
		}
	}
	return pair, err
}

func parseChain(chain [][]byte) ([]*x509.Certificate, error) {
	if len(chain) == 0 {
		return nil, errors.New("no certificate was provided")
	}
	certs := make([]*x509.Certificate, len(chain))
	for i, der := range chain {
		cert, err := x509.ParseCertificate(der)
		if err != nil {
			return nil, err
		}
		certs[i] = cert
	}
	return certs, nil
}

// ValidText reports whether text may be sent in a Hello message, for example as an address.
func ValidText(text string) bool { return len(text) <= maxHelloText && printable(text) }
