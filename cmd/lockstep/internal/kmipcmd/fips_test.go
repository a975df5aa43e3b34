package kmipcmd

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/fips140"
	"crypto/rand"
	"crypto/x509"
	"strings"
	"testing"

	"github.com/lockstep-kms/lockstep/internal/testutil/need"
)

func TestSHA1RequestUnderFIPSOnly(t *testing.T) {
	if !need.FIPSOnly(t) {
		return
	}
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	var der []byte
	fips140.WithoutEnforcement(func() {
		template := &x509.CertificateRequest{SignatureAlgorithm: x509.ECDSAWithSHA1}
		der, _ = x509.CreateCertificateRequest(rand.Reader, template, key)
	})
	if _, err := parseRequest(der); err == nil || !strings.Contains(err.Error(), "fips140=only") {
		t.Error(err)
	}
}
