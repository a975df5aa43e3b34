package vaultdraft

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/x509"
	"encoding/base64"
	"encoding/json"
	"encoding/pem"
	"testing"

	"github.com/lockstep-kms/lockstep/internal/testutil/need"
	"github.com/lockstep-kms/lockstep/kms"
)

func TestKeysWithCertificatesUnderFIPSOnly(t *testing.T) {
	if !need.FIPSOnly(t) {
		return
	}
	key := ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize))
	der, err := x509.CreateCertificate(rand.Reader, &x509.Certificate{}, &x509.Certificate{}, key.Public(), key)
	if err != nil {
		t.Fatal(err)
	}
	x := base64.RawURLEncoding.EncodeToString(key.Public().(ed25519.PublicKey))
	jwk, _ := json.Marshal(map[string]any{"kty": "OKP", "crv": "Ed25519", "x": x, "x5c": [][]byte{der}})
	spki, _ := x509.MarshalPKIXPublicKey(key.Public())
	var m Method
	m.Config.PublicKeys = []string{string(pem.EncodeToMemory(&pem.Block{Type: "PUBLIC KEY", Bytes: spki}))}
	if !m.hasKeysOf(kms.OIDCProviderEntry{JWKS: `{"keys":[` + string(jwk) + `]}`}) {
		t.Error("the method's key was not found")
	}
}
