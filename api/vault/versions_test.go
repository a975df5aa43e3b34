package vault

import (
	"bytes"
	"crypto/ed25519"
	"encoding/base64"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/servicetest"
)

// pass lets time pass, and runs the scheduler.
func (c caller) pass(d time.Duration) {
	c.t.Helper()
	c.cluster.Advance(d)
	if err := c.node.RunDue(c.t.Context()); err != nil {
		c.t.Fatal(err)
	}
}

// materials returns the number of live material records.
func (c caller) materials() (n int) {
	c.cluster.State().Ascend(fsm.KindMaterial, "", func(fsm.ID, fsm.Record) bool { n++; return true })
	return n
}

func TestEveryTypeRotatesUnderItsName(t *testing.T) {
	c := newCaller(t)
	for kind, uses := range map[string]string{"ed25519": "sign hmac", "ecdsa-p256": "sign hmac", "hmac": "hmac",
		"rsa-2048": "sign hmac encrypt", "aes128-gcm96": "hmac encrypt"} {
		// Each check is a path, the members of a request, and a part of its answer.
		use := func() (checks [][3]string) {
			for route := range strings.FieldsSeq(uses) {
				field := map[string]string{"sign": "signature", "hmac": "hmac", "encrypt": "ciphertext"}[route]
				made := c.transit(route+"/"+kind, signed+","+hello).is(200).text("data." + field)
				check := [3]string{"verify/" + kind, fmt.Sprintf(signed+`,%q:%q`, field, made), `"valid":true`}
				if route == "encrypt" {
					check[0], check[2] = "decrypt/"+kind, hello
				}
				checks = append(checks, check)
			}
			return checks
		}
		c.transit("keys/"+kind, `"type":%q`, kind).is(200)
		first := use()
		c.transit("keys/"+kind+"/rotate", "").is(200, `"latest_version":2`, `"keys":{"1":`, `,"2":`)
		second := use()
		for _, check := range append(first, second...) {
			c.transit(check[0], "%s", check[1]).is(200, check[2])
		}
		c.transit(first[0][0], "%s", strings.Replace(first[0][1], ":v1:", ":v2:", 1)).is(200, `"valid":false`)
		c.transit(first[0][0], "%s", strings.Replace(first[0][1], ":v1:", ":v3:", 1)).is(400, "no version 3")
		c.transit("hmac/"+kind, signed+`,"key_version":1`).is(200, "vault:v1:")
		c.transit("keys/"+kind+"/config", `"min_encryption_version":2`).is(200)
		c.transit("hmac/"+kind, signed+`,"key_version":1`).is(400, "min_encryption_version")
		c.transit("keys/"+kind+"/config", `"min_decryption_version":2`).is(200, `"keys":{"2":`)
		for i := range first {
			c.transit(first[i][0], "%s", first[i][1]).is(400, "too old")
			c.transit(second[i][0], "%s", second[i][1]).is(200, second[i][2])
		}
		c.direct(kms.OpDisableKey, &kms.KeyRequest{KeyID: "alias/" + kind})
		for _, check := range second {
			c.transit(check[0], "%s", check[1]).is(400, "disabled")
		}
		c.transit("keys/"+kind+"/config", `"deletion_allowed":true`).is(200)
		c.send("DELETE", "transit/keys/"+kind, "").is(204)
	}
	c.pass(31 * day)
	if n := c.materials(); n != 0 {
		t.Errorf("%d versions outlive their keys", n)
	}
}

func TestOtherDoorsKeepAWSRules(t *testing.T) {
	c := newCaller(t).at(servicetest.Options{Regions: []string{"us-east-1", "eu-west-1"}})
	key := &kms.KeyRequest{KeyID: "alias/k"}
	id := c.direct(kms.OpCreateKey, &kms.CreateKeyRequest{AliasName: key.KeyID, KeySpec: kms.ECCNISTP256,
		KeyUsage: kms.SignVerify, MultiRegion: true}).(*kms.KeyAnswer).Key.KeyID
	c.direct(kms.OpReplicateKey, &kms.ReplicateKeyRequest{KeyID: id, ReplicaRegion: "eu-west-1"})
	call := servicetest.Call(c.cluster.Root, kms.OpCreateAlias,
		&kms.CreateAliasRequest{AliasName: key.KeyID, TargetKeyID: id})
	call.Region = "eu-west-1"
	if _, err := c.node.Service.Do(t.Context(), call); err != nil {
		t.Fatal(err)
	}
	public := func() []byte {
		return c.direct(kms.OpGetPublicKey, &kms.GetPublicKeyRequest{KeyID: id}).(*kms.GetPublicKeyAnswer).PublicKey
	}
	before := public()
	c.as(c.user("signer", "", "Sign")).transit("keys/k/rotate", "").is(403, "kms:RotateKeyOnDemand")
	c.transit("keys/k/rotate", "").is(200, "use only version 1")
	c.transit("keys/k/config", `"auto_rotate_period":"720h"`).is(200, `"auto_rotate_period":2592000`)
	c.pass(31 * day)
	text := c.transit("sign/k", signed).is(200, "vault:v3:").text("data.signature")
	c.with("Lockstep-Region", "eu-west-1").transit("verify/k", signed+`,"signature":%q`, text).is(200, `"valid":true`)

	sign := &kms.SignRequest{KeyID: id, Message: []byte("hello"), SigningAlgorithm: kms.ECDSASHA256}
	theirs := c.direct(kms.OpSign, sign).(*kms.SignAnswer).Signature
	c.transit("verify/k", signed+`,"signature":"vault:v1:%s"`, encode64(theirs)).is(200, `"valid":true`)
	status := c.direct(kms.OpGetKeyRotationStatus, key).(*kms.KeyRotationStatusAnswer)
	if !bytes.Equal(public(), before) || status.KeyRotationEnabled {
		t.Errorf("the key changes under AWS's clients: %+v", status)
	}
	refuses := func(op *kms.Operation, q any, code kms.Code) {
		_, err := c.attempt(op, q)
		servicetest.Want(t, op.Name, err, code)
	}
	refuses(kms.OpRotateKeyOnDemand, key, kms.CodeUnsupported)
	refuses(kms.OpGenerateMac, &kms.GenerateMacRequest{KeyID: id, Message: []byte("a"), MacAlgorithm: kms.HMACSHA256},
		kms.CodeInvalidKeyUsage)
	c.transit("keys/k/config", `"min_decryption_version":2`).is(200)
	refuses(kms.OpSign, sign, kms.CodeKeyDisabled)

	c.direct(kms.OpCreateKey, &kms.CreateKeyRequest{AliasName: "alias/imported", KeySpec: kms.HMAC256,
		KeyUsage: kms.GenerateVerifyMac, Origin: kms.OriginExternal})
	c.transit("keys/imported/rotate", "").is(400)
}

func TestHMACHasItsOwnMaterialAndPermission(t *testing.T) {
	c := newCaller(t)
	c.direct(kms.OpCreateKey, &kms.CreateKeyRequest{AliasName: "alias/k", Origin: kms.OriginExternal})
	material := bytes.Repeat([]byte{1}, 32)
	servicetest.Caller(c.attempt).BeginImport(t, "alias/k").Complete(t, material)
	// Python's hmac module computed this from service/material/DESIGN.md.
	c.transit("hmac/k", signed).is(200, "vault:v1:/Hpz/7gk+U9H94uXEU6CJL7OgL7YmQkXg1MeFhlWtgA=")
	c.transit("verify/k", "%s", vaultHMAC(1, material)).is(200, `"valid":false`)
	c.as(c.user("encrypter", "", "Encrypt", "Decrypt")).transit("hmac/k", signed).is(403, "kms:GenerateMac")
	only := c.as(c.user("only", `{"StringEquals":{"kms:MacAlgorithm":"HMAC_SHA_512"}}`, "GenerateMac"))
	only.transit("hmac/k/sha2-512", signed).is(200)
	only.transit("hmac/k/sha3-512", signed).is(403)
	only.transit("hmac/k", `"batch_input":[{"input":"","algorithm":"sha2-512"},{"input":""}]`).is(403)
}

func TestRotationsBeyondAWSLimits(t *testing.T) {
	var memory error
	c := newCaller(t).at(servicetest.Options{CheckGrowth: func() error { return memory }})
	c.transit("keys/k", "").is(200)
	for range 25 {
		c.transit("keys/k/rotate", "").is(200)
	}
	c.transit("keys/k/rotate", "").is(200, `"latest_version":27`)

	yearly := c.as(c.user("yearly", `{"NumericGreaterThanEqualsIfExists":{"kms:RotationPeriodInDays":365}}`, "*"))
	yearly.transit("keys/k/config", `"auto_rotate_period":"24h"`).is(403)
	c.transit("keys/k/config", `"auto_rotate_period":"24h"`).is(200, `"auto_rotate_period":86400`, `"warnings":null`)
	c.pass(23 * time.Hour)
	c.get("transit/keys/k").is(200, `"latest_version":27`)
	c.pass(80 * time.Minute)
	c.pass(day)
	c.get("transit/keys/k").is(200, `"latest_version":29`)
	c.transit("keys/k/config", `"auto_rotate_period":3600`).is(200, "room for 971 more versions", "about 40 days")

	memory = errors.New("no memory")
	c.cluster.Advance(61 * time.Minute)
	if err := c.node.RunDue(t.Context()); err == nil {
		t.Error("the key is rotated without memory")
	}
	memory = nil
	c.pass(time.Minute)
	c.get("transit/keys/k").is(200, `"latest_version":30`)
	c.transit("keys/k/config", `"auto_rotate_period":0`).is(200, `"auto_rotate_period":0`)
}

func TestTypesThatAreLabels(t *testing.T) {
	c := newCaller(t)
	for _, kind := range []string{kms.VaultChaCha, kms.VaultXChaCha, kms.VaultAES128} {
		create, has := fmt.Sprintf(`{"type":%q,"derived":true}`, kind), fmt.Sprintf(`"type":%q`, kind)
		c.send("POST", "transit/keys/"+kind, create).is(200, has, "AES-256-GCM", `"key_spec":"SYMMETRIC_DEFAULT"`)
		c.send("POST", "transit/keys/"+kind, create).is(200, has, "already existed")
		made := c.transit("datakey/plaintext/"+kind, `"context":"e30="`)
		c.transit("decrypt/"+kind, `"context":"e30=","ciphertext":%q`, made.text("data.ciphertext")).
			is(200, made.text("data.plaintext"))
		c.transit("encrypt/new-"+kind, hello+",%s", has).is(200)
		c.get("transit/keys/new-"+kind).is(200, has)
	}
	const config, allow = "transit/keys/" + kms.VaultChaCha + "/config", `{"deletion_allowed":true}`
	c.send("POST", config, allow).is(204) // Ceph accepts no body.
	c.with("User-Agent", "curl").send("POST", config, allow).is(200, `"deletion_allowed":true`)
	c.transit("keys/long", `"type":"hmac","key_size":100`).is(200, `"key_size":100`, "have 32 bytes")
	signer := c.as(c.user("signer", `{"StringEquals":{"kms:KeySpec":"ECC_NIST_P256"}}`, "*"))
	signer.transit("keys/other", `"type":"chacha20-poly1305"`).is(403, "kms:CreateKey")
}

func TestDerivedSigningKey(t *testing.T) {
	c := newCaller(t)
	c.transit("keys/k", `"type":"ed25519","derived":true`).is(200, `"public_key":""`)
	c.transit("sign/k", signed).is(400, "missing 'context'")
	made := c.transit("sign/k", signed+`,"context":"YQ=="`)
	text := made.text("data.signature")
	c.get("transit/keys/k?context=YQ==").is(200, made.text("data.public_key"))
	if !ed25519.Verify(payload(t, "::"+made.text("data.public_key")), []byte("hello"), payload(t, text)) {
		t.Error("the derived public key does not verify")
	}
	c.transit("verify/k", signed+`,"context":"YQ==","signature":%q`, text).is(200, `"valid":true`)
	c.transit("verify/k", signed+`,"context":"Yg==","signature":%q`, text).is(200, `"valid":false`)
	tenant := c.as(c.user("b", `{"StringEquals":{"kms:EncryptionContext:vault:context":"Yg=="}}`, "Sign"))
	tenant.transit("sign/k", signed+`,"context":"Yg=="`).is(200)
	tenant.transit("sign/k", `"batch_input":[{"input":"","context":"Yg=="},{"input":"","context":"YQ=="}]`).is(403)
}

func TestExportOfPublicKeys(t *testing.T) {
	c := newCaller(t)
	c.transit("keys/k", `"type":"ecdsa-p256"`).is(200)
	described := c.transit("keys/k/rotate", "")
	reader := c.as(c.user("reader", "", "GetPublicKey"))
	all := reader.get("transit/export/public-key/k").is(200, `"name":"k"`, `"type":"ecdsa-p256"`)
	for _, n := range []string{"1", "2"} {
		if all.text("data.keys."+n)+"\n" != described.text("data.keys."+n+".public_key") {
			t.Errorf("version %s: %s", n, all.Body)
		}
	}
	if all.text("data.keys.1") == all.text("data.keys.2") {
		t.Error("both versions have one public key")
	}
	for _, version := range []string{"latest", "2", "v2"} {
		reader.get("transit/export/public-key/k/"+version).is(200, `"keys":{"2":"-----BEGIN PUBLIC KEY`)
	}
	der := c.direct(kms.OpGetPublicKey, &kms.GetPublicKeyRequest{KeyID: "alias/k"}).(*kms.GetPublicKeyAnswer).PublicKey
	reader.get("transit/export/public-key/k/1?format=der").is(200, base64.StdEncoding.EncodeToString(der))
	c.transit("keys/k/config", `"min_decryption_version":2`).is(200)
	c.transit("keys/aes", "").is(200)
	for path, says := range map[string]string{"k/1": "too old", "k/3": "no version 3", "k/0": "positive",
		"k/x": "whole number", "k?format=jwk": "format", "k?format=raw": "ed25519", "aes": "no public key"} {
		reader.get("transit/export/public-key/"+path).is(400, says)
	}
	reader.get("transit/export/public-key/none").is(404)
	c.as(c.user("signer", "", "Sign")).get("transit/export/public-key/k").is(403)
}
