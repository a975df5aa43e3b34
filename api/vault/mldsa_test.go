package vault

import (
	"encoding/base64"
	"strings"
	"testing"

	"filippo.io/mldsa"

	"github.com/lockstep-kms/lockstep/kms"
)

func TestMLDSAKeys(t *testing.T) {
	c := newLogins(t)
	for name, parameters := range map[string]mldsa.Parameters{
		"mldsa-44": mldsa.MLDSA44(), "mldsa-65": mldsa.MLDSA65(), "mldsa-87": mldsa.MLDSA87(),
	} {
		c.transit("keys/"+name, `"type":%q`, name).is(200, `"type":"`+name, `"supports_signing":true`)
		first := c.transit("sign/"+name, `"input":"aGk="`).text("data.signature")
		c.transit("keys/"+name+"/rotate", "").is(200)
		c.transit("verify/"+name, `"input":"aGk=","signature":%q`, first).is(200, `"valid":true`)
		c.transit("verify/"+name, `"input":"aG8=","signature":%q`, first).is(200, `"valid":false`)
		c.transit("sign/"+name, `"input":"aGk=","prehashed":true`).is(400)

		exported := c.get("transit/export/public-key/"+name).is(200, `"type":"`+name)
		raw, _ := base64.StdEncoding.DecodeString(exported.text("data.keys.2"))
		public, err := mldsa.NewPublicKey(parameters, raw)
		if err != nil {
			t.Fatal(err)
		}
		c.get("transit/keys/"+name).is(200, `"public_key":"`+exported.text("data.keys.2"))
		c.get("transit/export/public-key/"+name+"?format=pem").is(200, "BEGIN PUBLIC KEY")
		second := c.transit("sign/"+name, `"input":"aGk="`).text("data.signature")
		signature, _ := base64.StdEncoding.DecodeString(strings.TrimPrefix(second, "vault:v2:"))
		if err := mldsa.Verify(public, []byte("hi"), signature, nil); err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
	c.direct(kms.OpCreateKey, &kms.CreateKeyRequest{AliasName: "alias/rest", KeySpec: kms.MLDSA65,
		KeyUsage: kms.SignVerify})
	c.transit("keys/rest", `"type":"mldsa-65"`).is(200, `"type":"ml-dsa-65"`, "already existed")
	c.get("transit/keys/rest").is(200, "BEGIN PUBLIC KEY")
}
