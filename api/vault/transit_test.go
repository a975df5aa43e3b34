package vault

import (
	"bytes"
	"encoding/base64"
	"fmt"
	"strings"
	"testing"

	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/servicetest"
)

const hello = `"plaintext":"aGVsbG8="`

// payload returns the decoded bytes of vault:vN:BASE64.
func payload(t *testing.T, text string) []byte {
	t.Helper()
	b, err := base64.StdEncoding.DecodeString(strings.Split(text, ":")[2])
	if err != nil {
		t.Fatal(err)
	}
	return b
}

func TestWhatOneDoorEncryptsTheOtherDecrypts(t *testing.T) {
	c := newCaller(t)
	c.direct(kms.OpCreateKey, &kms.CreateKeyRequest{AliasName: "alias/team/app"})
	c.direct(kms.OpCreateKey, &kms.CreateKeyRequest{AliasName: "alias/rsa", KeySpec: kms.RSA2048, KeyUsage: kms.EncryptDecrypt})
	c.transit("keys/team.app/rotate", "").is(200)
	for _, tt := range []struct {
		name, alias, members string
		context              map[string]string
		algorithm            kms.EncryptionAlgorithm
	}{
		{name: "team.app", alias: "alias/team/app"},
		{name: "team.app", alias: "alias/team/app", members: `,"context":"Y3R4","associated_data":"YWQ="`,
			context: map[string]string{"vault:context": "Y3R4", "vault:associated_data": "YWQ="}},
		{name: "rsa", alias: "alias/rsa", algorithm: kms.RSAESOAEPSHA256},
	} {
		text := c.transit("encrypt/"+tt.name, hello+"%s", tt.members).text("data.ciphertext")
		opened := c.direct(kms.OpDecrypt, &kms.DecryptRequest{KeyID: tt.alias, CiphertextBlob: payload(t, text),
			EncryptionContext: tt.context, EncryptionAlgorithm: tt.algorithm}).(*kms.DecryptAnswer)
		blob := c.direct(kms.OpEncrypt, &kms.EncryptRequest{KeyID: tt.alias, Plaintext: opened.Plaintext,
			EncryptionContext: tt.context, EncryptionAlgorithm: tt.algorithm}).(*kms.EncryptAnswer).CiphertextBlob
		c.transit("decrypt/"+tt.name, `"ciphertext":"vault:v1:%s"%s`, encode64(blob), tt.members).is(200, hello)
		c.transit("decrypt/"+tt.name, `"ciphertext":%q,"context":"AA=="`, text).is(400)
		blob[len(blob)-1] ^= 1
		c.transit("decrypt/"+tt.name, `"ciphertext":"vault:v1:%s"%s`, encode64(blob), tt.members).is(400, "message authentication failed")
	}
	for _, secret := range []string{"hello", "aGVsbG8", c.cluster.Root.Secret} {
		if bytes.Contains(c.node.Lines(), []byte(secret)) {
			t.Errorf("the audit trail has %q", secret)
		}
	}
}

func TestRotationAndRewrap(t *testing.T) {
	c := newCaller(t)
	first := c.transit("encrypt/k", hello).is(200, `"key_version":1`, `"warnings":null`).text("data.ciphertext")
	behind := c.at(servicetest.Options{})
	behind.node.Lag(true)
	c.transit("decrypt/k", `"ciphertext":%q`, strings.Replace(first, "v1", "v2", 1)).is(400, "too new")
	c.send("POST", "transit/keys/k/rotate", "null").is(200, `"latest_version":2`)
	r := c.transit("rewrap/k", `"ciphertext":%q`, first).is(200, "vault:v2:")
	if strings.Contains(r.Body.String(), "plaintext") {
		t.Errorf("rewrap answers %s", r.Body)
	}
	for _, text := range []string{r.text("data.ciphertext"), first, strings.Replace(first, "v1", "v0", 1)} {
		behind.transit("decrypt/k", `"ciphertext":%q`, text).is(200, hello)
	}
	c.transit("encrypt/k", hello+`,"key_version":"1"`).is(200, "vault:v1:")
	c.transit("encrypt/k", hello+`,"key_version":3`).is(400, "no version 3")
	empty := c.transit("encrypt/other", `"plaintext":""`).text("data.ciphertext")
	c.transit("decrypt/other", `"ciphertext":%q`, empty).is(200, `"plaintext":""`)
	c.transit("decrypt/k", `"ciphertext":%q`, empty).is(400, "message authentication failed")
	c.direct(kms.OpDisableKey, &kms.KeyRequest{KeyID: "alias/k"})
	c.transit("decrypt/k", `"ciphertext":%q`, first).is(400, "disabled")
}

func TestDataKeysAndRandomBytes(t *testing.T) {
	c := newCaller(t)
	c.transit("keys/k", "").is(200)
	for bits, length := range map[string]int{`"128"`: 24, "null": 44, "512": 88} {
		r := c.transit("datakey/plaintext/k", `"bits":%s`, bits)
		if got := c.transit("decrypt/k", `"ciphertext":%q`, r.text("data.ciphertext")).text("data.plaintext"); got != r.text("data.plaintext") || len(got) != length {
			t.Errorf("%s decrypts to %s", r.Body, got)
		}
	}
	if r := c.transit("datakey/wrapped/k", "").is(200, "vault:v1:"); strings.Contains(r.Body.String(), "plaintext") {
		t.Errorf("wrapped: %s", r.Body)
	}
	for path, length := range map[string]int{"random": 64, "random/5": 10, "random/platform": 64, "random/all/7": 14} {
		if got := c.transit(path, `"format":"hex"`).text("data.random_bytes"); len(got) != length {
			t.Errorf("%s: %s", path, got)
		}
	}
}

func TestBatches(t *testing.T) {
	c := newCaller(t)
	c.transit("keys/k", "").is(200)
	const mixed = hello + `,"batch_input":[{"plaintext":"YQ==","reference":"a"},{"reference":"b"},{"plaintext":"Yw=="}]`
	before := len(c.node.Records())
	r := c.transit("encrypt/k", mixed).is(400, `{"error":"missing plaintext to encrypt","reference":"b"}`)
	records := c.node.Records()[before:]
	if len(records) != 1 || records[0]["requestID"] != r.text("request_id") {
		t.Errorf("records %v", records)
	}
	both := fmt.Sprintf(`"batch_input":[{"ciphertext":%q},{"ciphertext":%q}]`, r.text("data.batch_results.2.ciphertext"), r.text("data.batch_results.0.ciphertext"))
	c.transit("decrypt/k", "%s", both).is(200, `[{"plaintext":"Yw==","reference":""},{"plaintext":"YQ==","reference":""}]`)
	c.transit("rewrap/k", "%s", both).is(200).text("data.batch_results.1.ciphertext")
	c.transit("decrypt/k", `%s,"context":"AA=="`, both).is(400, "message authentication failed")
	c.transit("decrypt/none", "%s", both).is(400, `{"errors":["encryption key not found"]}`)
	c.withToken("wrong").transit("decrypt/k", "%s", both).is(403)
	c.with("X-Vault-Wrap-TTL", "1m").transit("decrypt/k", "%s", both).is(400, "wrapping")
	c.transit("encrypt/k", mixed+`,"partial_failure_response_code":"207"`).is(207)
	c.transit("encrypt/k", `"batch_input":[{}],"partial_failure_response_code":207`).is(400)
	full := strings.Repeat(",{"+hello+"}", maxBatch)[1:]
	c.transit("encrypt/k", `"batch_input":[%s]`, full).is(200)
	for _, input := range []string{"[]", `"x"`, "{}", "[1]", "[{},null]", "[{}," + full + "]"} {
		c.transit("encrypt/k", `"batch_input":%s`, input).is(400, "1 to 1000 objects")
	}
	c.transit("encrypt/k", `"batch_input":[{"context":"AA=="},{"context":""}]`).is(400, "or in none")
	c.transit("encrypt/k", mixed+`,"type":%q`, strings.Repeat("a", maxSharedField)).is(400, "type is longer")
	c.direct(kms.OpDisableKey, &kms.KeyRequest{KeyID: "alias/k"})
	c.transit("decrypt/k", "%s", both).is(400, `{"errors":[`, "disabled")
}

func TestPoliciesDecideAsAtEveryDoor(t *testing.T) {
	root := newCaller(t)
	text := root.transit("encrypt/k", hello+`,"context":"YQ=="`).text("data.ciphertext")
	root.transit("keys/s", `"type":"ecdsa-p256"`).is(200)
	root.transit("keys/h", `"type":"hmac"`).is(200)
	encrypting := fmt.Sprintf(hello+`,"context":"YQ==","ciphertext":%q`, text)
	for i, tt := range []struct{ path, members, actions, key, value string }{
		{"encrypt/k", encrypting, "Encrypt", "EncryptionContext:vault:context", "YQ=="},
		{"decrypt/k", encrypting, "Decrypt", "EncryptionAlgorithm", "SYMMETRIC_DEFAULT"},
		{"rewrap/k", encrypting, "ReEncryptFrom ReEncryptTo", "ReEncryptOnSameKey", "true"},
		{"datakey/plaintext/k", encrypting, "GenerateDataKey", "RequestAlias", "alias/k"},
		{"datakey/wrapped/k", encrypting, "GenerateDataKeyWithoutPlaintext", "RequestAlias", "alias/k"},
		{"sign/s", `"input":""`, "Sign", "SigningAlgorithm", "ECDSA_SHA_256"},
		{"sign/s/sha2-512", `"input":""`, "Sign", "MessageType", "DIGEST"},
		{"verify/s", `"input":"","signature":"vault:v1:"`, "Verify", "MessageType", "RAW"},
		{"hmac/h", `"input":""`, "GenerateMac", "MacAlgorithm", "HMAC_SHA_256"},
		{"verify/h", `"input":"","hmac":"vault:v1:"`, "VerifyMac", "MacAlgorithm", "HMAC_SHA_256"},
	} {
		for operator, status := range map[string]int{"StringEquals": 200, "StringNotEquals": 403} {
			who := root.user(fmt.Sprint(operator, i), fmt.Sprintf(`{%q:{"kms:%s":%q}}`, operator, tt.key, tt.value), strings.Fields(tt.actions)...)
			root.as(who).transit(tt.path, "%s", tt.members).is(status)
		}
	}
	c := root.as(root.user("few", "", "Encrypt", "ReEncryptTo", "DescribeKey"))
	c.transit("rewrap/k", "%s", encrypting).is(403, "kms:ReEncryptFrom")
	c.transit("encrypt/new", hello).is(403, "not found", "kms:CreateKey")
	c.get("transit/keys/s").is(200, `"public_key":""`, "kms:GetPublicKey")

	tenant := root.as(root.node.CreateAccount("111111111111"))
	tenant.send("LIST", "transit/keys", "").is(404)
	tenant.transit("decrypt/k", "%s", encrypting).is(400, "not found")
	tenant.transit("keys/k", "").is(200)
	tenant.transit("decrypt/k", "%s", encrypting).is(400, "message authentication failed")
}

func TestWhatCannotBeHonouredIsRefusedAndChangesNothing(t *testing.T) {
	c := newCaller(t)
	c.transit("keys/k", "").is(200)
	c.transit("keys/s", `"type":"ed25519"`).is(200)
	before := c.cluster.State().Index()
	for _, tt := range [][3]string{
		{"keys/new", `"exportable":"true"`, "exportable"},
		{"keys/new", `"allow_plaintext_backup":1`, "allow_plaintext_backup"},
		{"keys/new", `"derived":true,"convergent_encryption":true`, "convergent_encryption"},
		{"keys/new", `"derived":"perhaps"`, "true or false"},
		{"keys/new", `"type":"aes128-cmac"`, "one of aes256-gcm96"},
		{"keys/new", `"type":"ecdsa-p256","derived":true`, "derived"},
		{"keys/new", `"type":"hmac","key_size":513`, "key_size"},
		{"keys/new", `"auto_rotate_period":"59m"`, "at least an hour"},
		{"keys/new", `"min_decryption_version":2`, "minimum"},
		{"keys/a:b", "", "key name"},
		{"keys/k", `"type":"ed25519"`, "exists"},
		{"keys/k", `"derived":true`, "exists"},
		{"keys/k/config", `"deletion_allowed":true,"exportable":true`, "exportable"},
		{"keys/k/trim", `"min_available_version":1`, "min_decryption_version"},
		{"encrypt/new", hello + `,"type":"ed25519"`, "creates only"},
		{"encrypt/new", hello + `,"nonce":"AAAA"`, "nonce"},
		{"encrypt/new", `"plaintext":"not base64"`, "base64"},
		{"encrypt/new", `"plaintext":"` + encode64(make([]byte, 4097)) + `"`, "4096"},
		{"encrypt/k", hello + `,"padding_scheme":"pkcs1v15"`, "oaep"},
		{"encrypt/k", hello + `,"key_version":-1`, "key_version"},
		{"decrypt/k", `"ciphertext":"AAAA"`, "no prefix"},
		{"datakey/plaintext/k", `"bits":0`, "bits"},
		{"hmac/k/none", `"input":""`, "requires a hash"},
		{"hmac/k/md5", `"input":""`, "sha2-N"},
		{"hmac/k", `"input":"","context":"AA=="`, "context"},
		{"sign/k", `"input":""`, "type=ecdsa-p256"},
		{"sign/s/sha1", `"input":""`, "sha2-256"},
		{"sign/s/sha2-512", `"input":"","prehashed":true`, "prehashed"},
		{"sign/s", `"input":"","context":"AA=="`, "context"},
		{"verify/s", `"input":""`, "either"},
		{"random/seal", "", "source"},
		{"random/1025", "", "1024"},
	} {
		c.transit(tt[0], "%s", tt[1]).is(400, tt[2])
	}
	for _, path := range []string{"export/encryption-key/k", "export/signing-key/s", "export/hmac-key/k", "backup/k"} {
		c.get("transit/"+path).is(400, "never leave")
	}
	if c.cluster.State().Index() != before {
		t.Error("a refused request changed something")
	}
}
