package main

import (
	"encoding/base64"
	"strings"
	"testing"

	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/material"
)

func TestAContextThatIsNotUTF8GivesAWarning(t *testing.T) {
	for _, command := range []string{"encrypt k", "decrypt c2ln", "re-encrypt k c2ln", "generate-data-key k"} {
		for context, warns := range map[string]bool{"city=K\xf6ln": true, "city=Köln": false} {
			args := append(strings.Fields(command), "--context", context)
			code, _, stderr := lockstep(t, serve(t, &node{}), "x", args...)
			if code != 0 || strings.Contains(stderr, "is not UTF-8") != warns {
				t.Errorf("%q: got %d %q, want success, and a warning: %t", args, code, stderr, warns)
			}
		}
	}
}

func TestAFailedDecryptionNamesTheKeyOfTheCiphertext(t *testing.T) {
	id, _ := kms.KeyIDBytes(testKey)
	key, err := material.Open(kms.SymmetricDefault, make([]byte, 32))
	if err != nil {
		t.Fatal(err)
	}
	ciphertext, _ := key.Encrypt(nil, id, 1, nil, []byte("x"))
	denied := kms.Errorf(kms.CodeAccessDenied, "The ciphertext refers to a key that does not exist.")
	env := serve(t, &node{refuse: map[*kms.Operation]error{kms.OpDecrypt: denied, kms.OpReEncrypt: denied}})
	for _, command := range []string{"decrypt", "re-encrypt k"} {
		code, _, stderr := lockstep(t, env, base64.StdEncoding.EncodeToString(ciphertext), strings.Fields(command)...)
		if code != 1 || !strings.Contains(stderr, "names the key "+testKey) {
			t.Errorf("%s: got %d %q, want 1 and the key %s", command, code, stderr, testKey)
		}
		if _, _, stderr := lockstep(t, env, "c2ln", strings.Fields(command)...); strings.Contains(stderr, "names") {
			t.Errorf("%s without a header: got %q, want no key", command, stderr)
		}
	}
}

func TestPublicKeyAsJWK(t *testing.T) {
	answer := &kms.GetPublicKeyAnswer{JWK: &kms.JWK{Kty: "OKP", Crv: "Ed25519", X: "eA"}}
	env := serve(t, &node{answers: map[*kms.Operation]any{kms.OpGetPublicKey: answer}})
	const want = `{"crv":"Ed25519","kty":"OKP","x":"eA"}` + "\n"
	if _, stdout, stderr := lockstep(t, env, "", "key", "public-key", "k", "--format", "jwk"); stdout != want {
		t.Errorf("got %q %q, want %q", stdout, stderr, want)
	}

	code, _, stderr := lockstep(t, serve(t, &node{}), "", "key", "public-key", "k", "--format", "jwk")
	if code != 1 || !strings.Contains(stderr, "no JWK") {
		t.Errorf("without a JWK: got %d %q, want 1 and the reason", code, stderr)
	}
}
