package recipient

import (
	"crypto/rand"
	"crypto/rsa"
	"fmt"
	"strings"
	"testing"

	"golang.org/x/crypto/ssh"
)

func TestUnsupportedKeyIsNamed(t *testing.T) {
	short, _ := rsa.GenerateKey(rand.Reader, 1024)
	public, _ := ssh.NewPublicKey(&short.PublicKey)
	body := strings.Repeat("q", 59)
	for key, kind := range map[string]string{
		"age1yubikey1" + body:                      "age-plugin-yubikey",
		"age1tag1" + body:                          "tagged age key",
		"age1tpm1" + body:                          "age plugin",
		"sk-ssh-ed25519@openssh.com AAAA":          "FIDO",
		"ecdsa-sha2-nistp256 AAAA":                 "ECDSA",
		string(ssh.MarshalAuthorizedKey(public)):   "short RSA key",
		"-----BEGIN PGP PUBLIC KEY BLOCK-----\n\n": "PGP",
		"\x99\x01\x8d\x04\x65":                     "PGP",
		"\x98\x33\x04\x65\x00":                     "PGP",
		"age1qqq1" + body[:54]:                     "is not a public key",
	} {
		_, err := Parse([]string{key})
		if said := fmt.Sprint(err); !strings.Contains(said, kind) || !strings.Contains(said, "ssh-ed25519") {
			t.Errorf("%.20q: got %q, want %q", key, said, kind)
		}
	}
}
