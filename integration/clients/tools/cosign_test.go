package tools

import (
	"crypto/rand"
	"fmt"
	"strings"
	"testing"

	"github.com/lockstep-kms/lockstep/integration/clients/cluster"
)

// newSigner returns a user of cosign whose signing configuration names no service, so the public transparency log is
// left out. The file "blob" exceeds the message size limit of the AWS API, so a digest must be signed.
func newSigner(t *testing.T, c *cluster.Cluster) *user {
	u := newUser(t, cosignProgram, c.Env())
	u.run("signing-config", "create", "--out", "offline.json")
	u.write("blob", strings.Repeat("what is signed\n", 1000))
	u.write("other", "something else")
	return u
}

// badSignature is in the error only if the key rejected the signature. cosign also compares the file with the digest in
// the bundle, which would hide a server that accepts every signature.
var badSignature = []string{"could not verify message"}

func signBlob(key string) []string {
	return []string{"sign-blob", "--signing-config", "offline.json", "--key", key, "--bundle", "bundle.json", "blob"}
}

func verifyBlob(key, file string) []string {
	return []string{"verify-blob", "--insecure-ignore-tlog", "--key", key, "--bundle", "bundle.json", file}
}

// TestCosign makes a key with one node, signs a blob with the next and verifies it with the third, over TLS that cosign
// trusts by AWS_CA_BUNDLE.
func TestCosign(t *testing.T) {
	c := cluster.GetTLS(t)
	u := newSigner(t, c)
	alias := "alias/cosign-" + strings.ToLower(rand.Text())
	ref := func(node int) string {
		return fmt.Sprintf("awskms://%s/%s", strings.TrimPrefix(c.Nodes[node], "https://"), alias)
	}
	u.run("generate-key-pair", "--kms", ref(0))
	public := u.read("cosign.pub")
	if !strings.HasPrefix(public, "-----BEGIN PUBLIC KEY-----") {
		t.Fatalf("the public key is %s", public)
	}
	if got := u.run("public-key", "--key", ref(1)); strings.TrimSpace(got) != strings.TrimSpace(public) {
		t.Errorf("another node gives the public key %s", got)
	}

	u.run(signBlob(ref(1))...)
	for _, key := range []string{ref(0), ref(1), ref(2), "awskms:///" + alias, "cosign.pub"} {
		u.run(verifyBlob(key, "blob")...)
		u.refused(badSignature, verifyBlob(key, "other")...)
	}
	// The signature does not verify with a different key.
	other := newUser(t, cosignProgram, c.Env())
	other.run("generate-key-pair", "--kms", ref(2)+"-other")
	u.write("other.pub", other.read("cosign.pub"))
	u.refused(badSignature, verifyBlob("other.pub", "blob")...)

	u.with("AWS_CA_BUNDLE=", "AWS_MAX_ATTEMPTS=1").refused([]string{"certificate"}, signBlob(ref(0))...)
}

// TestCosignWithVaultAPI makes a key with one node, signs a blob with the next and verifies it with the third.
func TestCosignWithVaultAPI(t *testing.T) {
	c := cluster.GetTLS(t)
	u := newSigner(t, c).with("VAULT_TOKEN="+c.VaultToken(), "VAULT_CACERT="+c.CAFile)
	at := func(node int) *user { return u.with("VAULT_ADDR=" + c.Vault[node]) }
	ref := "hashivault://cosign-" + strings.ToLower(rand.Text())

	at(0).run("generate-key-pair", "--kms", ref)
	at(1).run(signBlob(ref)...)

	for _, key := range []string{ref, "cosign.pub"} {
		at(2).run(verifyBlob(key, "blob")...)
		at(2).refused(badSignature, verifyBlob(key, "other")...)
	}

	// A file that exceeds the limit of a request can be signed, and verified with the public key.
	u.write("blob", strings.Repeat("x", 2<<20))
	at(1).run(signBlob(ref)...)
	u.run(verifyBlob("cosign.pub", "blob")...)
}
