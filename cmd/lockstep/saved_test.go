package main

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"encoding/base64"
	"encoding/binary"
	"encoding/pem"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"unicode/utf16"

	"github.com/lockstep-kms/lockstep/kms"
)

// Files may be in the formats that Windows, editors and openssl save. Text is read correctly in all of them, and binary
// data is passed on unchanged.
func TestFilesAsTheyAreSaved(t *testing.T) {
	n, key := importer(t)
	env, dir := serve(t, n), t.TempDir()
	run := func(content string, args ...string) any {
		t.Helper()
		file := filepath.Join(dir, "file")
		if err := os.WriteFile(file, []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
		n.calls = nil
		if code, _, stderr := lockstep(t, env, "", append(args, file)...); code != 0 {
			t.Fatalf("%v of %.30q: %s", args, content, stderr)
		}
		return n.calls[len(n.calls)-1].Request
	}
	const mark = "\uFEFF"
	wide := func(s string) string {
		var b []byte
		for _, u := range utf16.Encode([]rune(mark + s)) {
			b = binary.LittleEndian.AppendUint16(b, u)
		}
		return string(b)
	}

	blob := make([]byte, 64)
	rand.Read(blob)
	blob[0] = 1
	text := base64.StdEncoding.EncodeToString(blob)
	for _, saved := range []string{string(blob), text, mark + text + "\r\n", wide(text[:40] + "\r\n" + text[40:]), "\n  " + text + "\n\n"} {
		if q := run(saved, "decrypt", "--in").(*kms.DecryptRequest); !slices.Equal(q.CiphertextBlob, blob) {
			t.Errorf("decrypt of %.20q: %x", saved, q.CiphertextBlob)
		}
		if q := run(saved, "verify", "k", "--algorithm", "ECDSA_SHA_256", "--signature").(*kms.VerifyRequest); !slices.Equal(q.Signature, blob) {
			t.Errorf("verify of %.20q: %x", saved, q.Signature)
		}
	}

	private, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	sec1, _ := x509.MarshalECPrivateKey(private)
	pkcs8, _ := x509.MarshalPKCS8PrivateKey(private)
	block := string(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: pkcs8}))
	certificate := string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: []byte("a certificate")}))
	for name, saved := range map[string]string{
		"PEM": block, "a mark": mark + block, "UTF-16": wide(block), "out of a PFX file": "Bag Attributes\n    localKeyID: 01\nKey Attributes: <No Attributes>\n" + block,
		"indented": "  " + strings.ReplaceAll(block, "\n", "\n  "), "behind a certificate": certificate + block, "SEC 1 in DER": string(sec1),
	} {
		q := run(saved, "key", "import", "k", "--wrapping-algorithm", "RSA_AES_KEY_WRAP_SHA_256", "--material").(*kms.ImportKeyMaterialRequest)
		if got := unwrap(t, key, kms.WrapRSAAESSHA256, q.EncryptedKeyMaterial); !slices.Equal(got, pkcs8) {
			t.Errorf("%s is imported as %d bytes, want %d", name, len(got), len(pkcs8))
		}
	}

	bundle := certificate + strings.Replace(certificate, "\n", "\r\n", 1)
	for _, saved := range []string{mark + bundle, certificate + mark + certificate, wide(bundle)} {
		q := run(saved, "trust-anchor", "create", "machines", "--map", "role=shop,cn=shop-*", "--ca-file").(*kms.CreateTrustAnchorRequest)
		found := 0
		for block, rest := pem.Decode([]byte(q.Certificate)); block != nil; block, rest = pem.Decode(rest) {
			found++
		}
		if found != 2 {
			t.Errorf("%d certificates of %.20q", found, saved)
		}
	}

	const policy = `{"Version":"2012-10-17","Statement":[]}`
	for _, saved := range []string{mark + policy, wide(policy)} {
		if q := run(saved, "key", "policy", "put", "k").(*kms.PutKeyPolicyRequest); string(q.Policy) != policy {
			t.Errorf("the policy is %q", q.Policy)
		}
	}
	file := filepath.Join(dir, "file")
	if err := os.WriteFile(file, []byte(wide(policy)[2:]), 0o600); err != nil {
		t.Fatal(err)
	}
	if code, _, stderr := lockstep(t, env, "", "key", "policy", "put", "k", file); code == 0 || !strings.Contains(stderr, "UTF-16 without a byte-order mark: save it as UTF-8") || !strings.Contains(stderr, file) {
		t.Errorf("UTF-16 without a mark: %d %s", code, stderr)
	}
}

// Text in Latin-1 is refused rather than stored with its letters replaced. A ciphertext that is bound to such a context
// still opens.
func TestLatin1IsNotStoredChanged(t *testing.T) {
	env := serve(t, &node{})
	for args, want := range map[string]int{"key create --description K\xe4se": 1, "key tags add k a=K\xe4se": 1,
		"secret update kv/a --metadata K\xe4se=a": 1, "decrypt c2VhbGVk --context a=K\xe4se": 0} {
		code, _, stderr := lockstep(t, env, "", strings.Fields(args)...)
		if code != want || want == 1 && !strings.Contains(stderr, "not UTF-8") {
			t.Errorf("%q: %d %s", args, code, stderr)
		}
	}
}

func TestUnsetVariablesMakeNoKeyOutsideTheStore(t *testing.T) {
	n := &node{}
	code, _, stderr := lockstep(t, serve(t, n), "", "key", "create", "--custom-key-store-id", "", "--xks-key-id", "")
	if code != 2 || len(n.calls) != 0 {
		t.Errorf("status %d after %d calls: %s", code, len(n.calls), stderr)
	}
}
