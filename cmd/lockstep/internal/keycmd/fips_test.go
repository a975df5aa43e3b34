package keycmd

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/x509"
	"encoding/base64"
	"encoding/json"
	"testing"

	"github.com/lockstep-kms/lockstep/internal/testutil/need"
)

func TestJWKWithCertificateUnderFIPSOnly(t *testing.T) {
	if !need.FIPSOnly(t) {
		return
	}
	key := ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize))
	der, err := x509.CreateCertificate(rand.Reader, &x509.Certificate{}, &x509.Certificate{}, key.Public(), key)
	if err != nil {
		t.Fatal(err)
	}
	encode := base64.RawURLEncoding.EncodeToString
	jwk, _ := json.Marshal(map[string]any{"kty": "OKP", "crv": "Ed25519", "d": encode(key.Seed()),
		"x": encode(key.Public().(ed25519.PublicKey)), "x5c": [][]byte{der}})
	if _, err := ParseMaterial(jwk); err != nil {
		t.Error(err)
	}
}
