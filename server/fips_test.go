package server

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/fips140"
	"crypto/rand"
	"crypto/x509"
	"testing"

	"github.com/lockstep-kms/lockstep/internal/testutil/need"
)

func TestSHA1CertificateUnderFIPSOnly(t *testing.T) {
	if !need.FIPSOnly(t) {
		return
	}
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	var der []byte
	fips140.WithoutEnforcement(func() {
		template := &x509.Certificate{SignatureAlgorithm: x509.ECDSAWithSHA1, AuthorityKeyId: []byte{1}}
		der, _ = x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	})
	cert, err := x509.ParseCertificate(der)
	if err != nil || hasBadSignature(cert, cert, [][]byte{der}) {
		t.Errorf("a signature that the node cannot check was refused: %v", err)
	}
}
