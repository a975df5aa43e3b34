package vault

import (
	"bytes"
	"crypto/hmac"
	"crypto/rand"
	"crypto/rsa"
	"crypto/sha512"
	"crypto/x509"
	"fmt"
	"testing"

	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/servicetest"
)

// move imports versions from Vault into one key.
type move struct {
	caller
	alias string
	parts *servicetest.Import
}

// attempt is like direct, for an operation that may fail.
func (c caller) attempt(op *kms.Operation, q any) (any, error) {
	return c.node.Do(c.cluster.Root, op, q)
}

func (c caller) beginMove(name string, spec kms.KeySpec) move {
	q := newCreateKeyRequest("alias/"+name, typeOfSpec(spec), false).CreateKeyRequest
	q.Origin = kms.OriginExternal
	c.direct(kms.OpCreateKey, &q)
	parts := servicetest.Caller(c.attempt).BeginImportWith(c.t, q.AliasName, kms.WrapRSAAESSHA256, kms.RSA2048)
	return move{c, q.AliasName, parts}
}

// version imports material with its HMAC key, which may be nil, and checks the code of the outcome.
func (m move) version(want kms.Code, material, hmacKey []byte, v kms.VaultImport) {
	m.t.Helper()
	q := m.parts.Request(m.t, material)
	if q.Vault = &v; hmacKey != nil {
		v.EncryptedHMACKey = m.parts.Request(m.t, hmacKey).EncryptedKeyMaterial
	}
	if _, err := m.attempt(kms.OpImportKeyMaterial, q); kms.CodeOf(err) != want {
		m.t.Fatalf("version %d into %s: %v, want %q", v.Version, m.alias, err, want)
	}
}

// vaultHMAC returns the members of a request that verifies Vault's HMAC-SHA512 of "hello".
func vaultHMAC(version int, key []byte) string {
	h := hmac.New(sha512.New, key)
	h.Write([]byte("hello"))
	return fmt.Sprintf(signed+`,"algorithm":"sha2-512","hmac":"vault:v%d:%s"`, version, encode64(h.Sum(nil)))
}

func TestMovedSymmetricKey(t *testing.T) {
	c := newCaller(t)
	material, hmacKey := payload(t, "::AAECAwQFBgcICQoLDA0ODxAREhMUFRYXGBkaGxwdHh8="), bytes.Repeat([]byte{7}, 32)
	const old = `"ciphertext":"vault:v%d:AAECAwQFBgcICQoLL2e6d6onl/81O4oEbSgjbc2dBXu7"`
	m, v := c.beginMove("k", kms.SymmetricDefault), kms.VaultImport{Version: 3, Cipher: kms.VaultAES256}
	m.version("", material, nil, v)
	c.get("transit/keys/k").is(200, `"min_decryption_version":3`, `"warnings":null`)
	c.transit("hmac/k", signed).is(400, "without its HMAC key", "--hmac")
	c.transit("verify/k", "%s", vaultHMAC(3, hmacKey)).is(400, "without its HMAC key")

	v.MinDecryptionVersion, v.MinEncryptionVersion, v.Convergent = 3, 3, true
	m.version(kms.CodeIncorrectKeyMaterial, material, hmacKey[:16], v)
	m.version("", material, hmacKey, v)
	m.version(kms.CodeIncorrectKeyMaterial, material, material, v)
	m.version("", material, nil, v) // A later run without the HMAC key leaves it in place.
	c.transit("verify/k", "%s", vaultHMAC(3, hmacKey)).is(200, `"valid":true`)
	c.get("transit/keys/k").is(200, `"min_encryption_version":3`, `"convergent_encryption":false`, "lookups")
	c.transit("encrypt/k", hello).is(200, "lookups by ciphertext will miss")
	c.transit("rewrap/k", `"batch_input":[{`+old+`}]`, 3).is(200, "lookups by ciphertext will miss")
	c.transit("decrypt/k", old, 3).is(200, hello, `"warnings":null`)
	c.transit("decrypt/k", old, 2).is(400, "too old")

	// A retired version arrives retired, and no later run retires it again once it has been enabled.
	v.Version = 2
	m.version("", material, nil, v)
	c.transit("decrypt/k", old, 2).is(400, "too old")
	c.transit("keys/k/config", `"min_decryption_version":2`).is(200, `"min_decryption_version":2`)
	m.version("", material, nil, v)
	c.transit("decrypt/k", old, 2).is(200, hello)

	c.transit("keys/k/rotate", "").is(200)
	c.transit("hmac/k", signed).is(200, "vault:v4:")
	text := c.transit("rewrap/k", old, 2).text("data.ciphertext")
	if more := len(text) - len(fmt.Sprintf(old, 2)) + len(`"ciphertext":""`); more != 116 {
		t.Errorf("the ciphertext is %d characters longer than Vault's", more)
	}
	c.transit("keys/k/config", `"min_decryption_version":3`).is(200)
	c.transit("decrypt/k", `"batch_input":[{`+old+`},{"ciphertext":%q}]`, 2, text).is(400, "too old", hello)
}

func TestMovedHMACKeyKeepsItsVersionAtOtherDoors(t *testing.T) {
	c := newCaller(t)
	short, long := servicetest.RandomBytes(64), servicetest.RandomBytes(512)
	m := c.beginMove("mac", kms.HMAC256)
	m.version("", short, nil, kms.VaultImport{Version: 2})
	m.storeAsRelease2()
	c.transit("verify/mac", "%s", vaultHMAC(1, long)).is(400, "mac-v1", "migrate vault")
	q := &kms.GenerateMacRequest{KeyID: m.alias, Message: []byte("hello"), MacAlgorithm: kms.HMACSHA256}
	before := c.direct(kms.OpGenerateMac, q).(*kms.GenerateMacAnswer).Mac

	m.version("", long, nil, kms.VaultImport{Version: 1})
	m.version("", long[:64], nil, kms.VaultImport{Version: 3})
	for i, key := range [][]byte{long, short, long[:64]} {
		c.transit("verify/mac", "%s", vaultHMAC(i+1, key)).is(200, `"valid":true`)
	}
	c.transit("keys/mac", `"type":"hmac","key_size":64`).is(200, `"key_size":64`, "only version 2", "already existed")
	if after := c.direct(kms.OpGenerateMac, q).(*kms.GenerateMacAnswer).Mac; !bytes.Equal(before, after) {
		t.Error("another door has changed its version")
	}
}

func TestAMovedRSAKeyNeverGainsAUsage(t *testing.T) {
	c := newCaller(t)
	key, err := rsa.GenerateKey(rand.Reader, 2048)
	if err != nil {
		t.Fatal(err)
	}
	material, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		t.Fatal(err)
	}
	old := c.beginMove("old", kms.RSA2048)
	old.version("", material, nil, kms.VaultImport{Version: 2})
	old.storeAsRelease2()
	c.transit("encrypt/old", hello).is(400)

	old.version("", material, nil, kms.VaultImport{Version: 1})
	c.transit("encrypt/old", hello).is(400)
	c.transit("sign/old", signed).is(200)
	c.beginMove("new", kms.RSA2048).version("", material, nil, kms.VaultImport{Version: 1})
	c.transit("encrypt/new", hello).is(200)
	c.transit("sign/new", signed).is(200)
}
