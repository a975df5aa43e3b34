package servicetest

import (
	"bytes"
	"crypto/sha256"
	"crypto/sha512"
	"strings"
	"testing"

	"github.com/lockstep-kms/lockstep/kms"
)

// Encrypt encrypts a plaintext and returns the ciphertext.
func (w *World) Encrypt(t *testing.T, who Credentials, key, plaintext string, context map[string]string) []byte {
	t.Helper()
	answer, err := w.Do(who, kms.OpEncrypt, &kms.EncryptRequest{KeyID: key, Plaintext: []byte(plaintext), EncryptionContext: context})
	Want(t, "encrypt", err, "")
	return answer.(*kms.EncryptAnswer).CiphertextBlob
}

// TryEncrypt encrypts with a key as the given caller and returns the error.
func TryEncrypt(n *Node, who Credentials, key string) error {
	_, err := n.Do(who, kms.OpEncrypt, &kms.EncryptRequest{KeyID: key, Plaintext: []byte("p")})
	return err
}

// DigestOf returns the digest that an algorithm accepts in place of a message, or nil if it accepts no digest.
func DigestOf(a kms.SigningAlgorithm, message []byte) []byte {
	switch name := string(a); {
	case a == kms.Ed25519SHA512, a == kms.MLDSASHAKE256:
		return nil
	case strings.HasSuffix(name, "256"):
		d := sha256.Sum256(message)
		return d[:]
	case strings.HasSuffix(name, "384"):
		d := sha512.Sum384(message)
		return d[:]
	}
	d := sha512.Sum512(message)
	return d[:]
}

// WithKeyID returns a ciphertext with the id of another key in its header.
func WithKeyID(t *testing.T, ciphertext []byte, key string) []byte {
	t.Helper()
	raw, err := kms.KeyIDBytes(key)
	if err != nil {
		t.Fatal(err)
	}
	moved := bytes.Clone(ciphertext)
	copy(moved[2:], raw[:])
	return moved
}

// ErrorCase is one case of a table-driven test: a request that Alice makes, and the error code that she must get.
//
// It is an alias, so that go vet accepts rows without field names in other packages.
type ErrorCase = struct {
	Name    string
	Op      *kms.Operation
	Request any
	Code    kms.Code
	Message string // expected substring of the message
}

// RunErrorCases runs each row as a subtest, and checks the code and the message that Alice gets.
func (w *World) RunErrorCases(t *testing.T, rows []ErrorCase) {
	t.Helper()
	for _, row := range rows {
		t.Run(row.Op.Name+"/"+row.Name, func(t *testing.T) {
			_, err := w.Do(w.Alice, row.Op, row.Request)
			Want(t, row.Name, err, row.Code)
			if err != nil && !strings.Contains(err.Error(), row.Message) {
				t.Errorf("message %q, want %q in it", err, row.Message)
			}
		})
	}
}

// FlipBit returns a copy of b in which one bit of the byte at the given index is flipped.
func FlipBit(b []byte, at int) []byte {
	c := bytes.Clone(b)
	c[at] ^= 1
	return c
}

// WantDecrypts fails the test unless Alice decrypts the ciphertext to the plaintext.
func (w *World) WantDecrypts(t testing.TB, ciphertext []byte, plaintext string) {
	t.Helper()
	got := w.Must(t, w.Alice, kms.OpDecrypt,
		&kms.DecryptRequest{CiphertextBlob: ciphertext}).(*kms.DecryptAnswer).Plaintext
	if string(got) != plaintext {
		t.Fatalf("decrypted %q, want %q", got, plaintext)
	}
}
