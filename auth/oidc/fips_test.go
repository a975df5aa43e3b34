package oidc

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/x509"
	"encoding/base64"
	"testing"

	"github.com/lockstep-kms/lockstep/auth/oidc/oidctest"
	"github.com/lockstep-kms/lockstep/internal/testutil/need"
)

func TestCertificateInHeaderUnderFIPSOnly(t *testing.T) {
	if !need.FIPSOnly(t) {
		return
	}
	key := ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize))
	der, err := x509.CreateCertificate(rand.Reader, &x509.Certificate{}, &x509.Certificate{}, key.Public(), key)
	if err != nil {
		t.Fatal(err)
	}
	x := base64.RawURLEncoding.EncodeToString(key.Public().(ed25519.PublicKey))
	jwk := map[string]any{"kty": "OKP", "crv": "Ed25519", "x": x, "x5c": [][]byte{der}}
	w := newWorld(t, oidctest.New(t))
	w.accepts(t, w.Token(validClaims(), oidctest.Header("jwk", jwk)))
}
