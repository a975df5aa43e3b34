package servicetest

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"math/big"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/gate"
)

// IssuingCA is a certificate authority for tests.
type IssuingCA struct {
	Cert *x509.Certificate
	key  *ecdsa.PrivateKey
	now  time.Time
}

// NewIssuingCA returns a certificate authority that is valid at the given time.
func NewIssuingCA(t *testing.T, now time.Time) *IssuingCA {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	template := &x509.Certificate{SerialNumber: big.NewInt(1), Subject: pkix.Name{CommonName: "authority"}, NotBefore: now.Add(-time.Hour), NotAfter: now.Add(24 * time.Hour),
		IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign}
	ca := &IssuingCA{key: key, now: now}
	ca.Cert = ca.sign(t, template, template, key)
	return ca
}

func (ca *IssuingCA) sign(t *testing.T, template, parent *x509.Certificate, key *ecdsa.PrivateKey) *x509.Certificate {
	t.Helper()
	raw, err := x509.CreateCertificate(rand.Reader, template, parent, key.Public(), ca.key)
	if err != nil {
		t.Fatal(err)
	}
	cert, err := x509.ParseCertificate(raw)
	if err != nil {
		t.Fatal(err)
	}
	return cert
}

// PEM returns the authority's certificate in PEM.
func (ca *IssuingCA) PEM() string {
	return string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: ca.Cert.Raw}))
}

// Client issues a client certificate. The function change, if not nil, modifies the template first.
func (ca *IssuingCA) Client(t *testing.T, name string, change func(*x509.Certificate)) *x509.Certificate {
	t.Helper()
	template := &x509.Certificate{SerialNumber: big.NewInt(0xabc123), Subject: pkix.Name{CommonName: name, OrganizationalUnit: []string{"shop"}}, NotBefore: ca.now.Add(-time.Minute), NotAfter: ca.now.Add(time.Hour),
		KeyUsage: x509.KeyUsageDigitalSignature, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}}
	if change != nil {
		change(template)
	}
	return ca.sign(t, template, ca.Cert, ca.key)
}

// AnchorTrust returns a trust policy for one of alice's trust anchors, with further conditions appended.
func AnchorTrust(anchor, further string) kms.PolicyDocument {
	return kms.PolicyDocument(`{"Version":"2012-10-17","Statement":[{"Effect":"Allow","Action":["sts:AssumeRole","sts:TagSession"],"Principal":{"Service":"rolesanywhere.amazonaws.com"},"Condition":{"ArnEquals":{"aws:SourceArn":"arn:aws:rolesanywhere::` +
		AliceID + `:trust-anchor/` + anchor + `"}` + further + `}}]}`)
}

// ByCertificate returns a function that adds a chain of client certificates to a call. If account is not "", the
// function also sets the Lockstep-Account header.
func ByCertificate(account string, chain ...*x509.Certificate) func(*gate.Call) {
	return func(c *gate.Call) {
		c.Auth.TLS = &tls.ConnectionState{PeerCertificates: chain}
		if account != "" {
			c.Auth.Header.Set("Lockstep-Account", account)
		}
	}
}
