package vault

import (
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/x509"
	"encoding/base64"
	"encoding/pem"
	"math/big"
	"strings"
	"testing"

	"github.com/lockstep-kms/lockstep/kms"
)

const signed = `"input":"aGVsbG8="`

func TestWhatOneDoorSignsTheOtherVerifies(t *testing.T) {
	c := newCaller(t)
	for _, tt := range []struct {
		kind, members string
		algorithm     kms.SigningAlgorithm
	}{
		{"ed25519", "", kms.Ed25519SHA512},
		{"ecdsa-p256", "", kms.ECDSASHA256},
		{"ecdsa-p384", `,"hash_algorithm":"sha2-384"`, kms.ECDSASHA384},
		{"ecdsa-p521", `,"hash_algorithm":"sha2-512"`, kms.ECDSASHA512},
		{"rsa-2048", "", kms.RSASSAPSSSHA256},
		{"rsa-2048", `,"hash_algorithm":"sha2-384","salt_length":"hash"`, kms.RSASSAPSSSHA384},
		{"rsa-2048", `,"hash_algorithm":"sha2-512","signature_algorithm":"pkcs1v15"`, kms.RSASSAPKCS1SHA512},
	} {
		c.transit("keys/"+tt.kind, `"type":%q`, tt.kind).is(200, `"supports_signing":true`)
		text := c.transit("sign/"+tt.kind, signed+"%s", tt.members).text("data.signature")
		c.direct(kms.OpVerify, &kms.VerifyRequest{KeyID: "alias/" + tt.kind, Message: []byte("hello"), Signature: payload(t, text), SigningAlgorithm: tt.algorithm})
		theirs := c.direct(kms.OpSign, &kms.SignRequest{KeyID: "alias/" + tt.kind, Message: []byte("hello"), SigningAlgorithm: tt.algorithm}).(*kms.SignAnswer)
		c.transit("verify/"+tt.kind, `"batch_input":[{`+signed+`,"signature":"vault:v1:%s"},{"input":"","signature":%q}]%s`, encode64(theirs.Signature), text, tt.members).
			is(200, `[{"reference":"","valid":true},{"reference":"","valid":false}]`, `"warnings":null`)
	}
	for _, members := range []string{`"salt_length":20`, `"hash_algorithm":"sha2-224"`, `"hash_algorithm":"sha3-512"`} {
		text := c.transit("sign/rsa-2048", signed+",%s", members).text("data.signature")
		c.transit("verify/rsa-2048", signed+`,"signature":%q,%s`, text, members).is(200, `"valid":true`)
	}
	c.transit("sign/rsa-2048", signed+`,"salt_length":2147483647`).is(400, "salt_length")
	c.transit("sign/rsa-2048/none", signed+`,"prehashed":true,"signature_algorithm":"pkcs1v15"`).is(400, "SHA-2")
	c.transit("sign/ecdsa-p384", signed+`,"prehashed":true`).is(400, "has 5 bytes")
	text := c.transit("sign/rsa-2048", signed).text("data.signature")
	for salt, valid := range map[int]string{32: "true", 20: "false", 1<<31 - 1: "false"} {
		c.transit("verify/rsa-2048", signed+`,"signature":%q,"salt_length":%d`, text, salt).is(200, `"valid":`+valid)
	}
	public, _ := base64.StdEncoding.DecodeString(c.get("transit/keys/ed25519").text("data.keys.1.public_key"))
	if !ed25519.Verify(public, []byte("hello"), payload(t, c.transit("sign/ed25519", signed).text("data.signature"))) {
		t.Error("the Ed25519 public key does not verify")
	}
}

func TestEveryCurveWithEveryHash(t *testing.T) {
	c := newCaller(t)
	for _, kind := range []string{"ecdsa-p256", "ecdsa-p384", "ecdsa-p521"} {
		block, _ := pem.Decode([]byte(c.transit("keys/"+kind, `"type":%q`, kind).text("data.keys.1.public_key")))
		parsed, err := x509.ParsePKIXPublicKey(block.Bytes)
		if err != nil {
			t.Fatal(err)
		}
		public := parsed.(*ecdsa.PublicKey)
		for _, name := range []string{"sha2-224", "sha2-256", "sha2-384", "sha2-512"} {
			h, path := hashes[name].New(), kind+"/"+name
			h.Write([]byte("hello"))
			// The hash in the path overrides the hash in the body.
			der := c.transit("sign/"+path, signed+`,"hash_algorithm":"sha2-256"`).text("data.signature")
			jws := c.transit("sign/"+path, `"input":%q,"prehashed":true,"marshaling_algorithm":"jws"`, encode64(h.Sum(nil))).text("data.signature")
			rs, _ := base64.RawURLEncoding.DecodeString(strings.TrimPrefix(jws, "vault:v1:"))
			r, s := new(big.Int).SetBytes(rs[:len(rs)/2]), new(big.Int).SetBytes(rs[len(rs)/2:])
			if !ecdsa.VerifyASN1(public, h.Sum(nil), payload(t, der)) || !ecdsa.Verify(public, h.Sum(nil), r, s) {
				t.Errorf("%s: the standard library does not verify %s or %s", path, der, jws)
			}
			c.transit("verify/"+path, signed+`,"signature":%q,"marshaling_algorithm":"jws"`, jws).is(200, `"valid":true`)
		}
	}
}

func TestHMAC(t *testing.T) {
	c := newCaller(t)
	c.transit("keys/h", `"type":"hmac","key_size":64`).is(200, `"key_size":64`)
	mac := c.direct(kms.OpGenerateMac, &kms.GenerateMacRequest{KeyID: "alias/h", Message: []byte("hello"), MacAlgorithm: kms.HMACSHA512}).(*kms.GenerateMacAnswer)
	text := "vault:v1:" + encode64(mac.Mac)
	c.transit("hmac/h/sha2-512", `"batch_input":[{`+signed+`},{}]`).is(200, text, "missing input")
	c.transit("verify/h", signed+`,"hmac":%q`, text).is(200, `"valid":true`)
	c.transit("verify/h", `"input":"","hmac":%q`, text).is(200, `"valid":false`)
	c.transit("hmac/h", signed).is(200, text)
	if short := c.transit("hmac/h", signed+`,"algorithm":"sha2-256"`).text("data.hmac"); len(payload(t, short)) != 32 {
		t.Errorf("with SHA-256: %s", short)
	}
}
