// Package approver parses the SSH keys of approvers and verifies their signatures.
package approver

import (
	"bytes"
	"crypto/rsa"
	"errors"
	"fmt"
	"strings"

	"github.com/hiddeco/sshsig"
	"golang.org/x/crypto/ssh"
)

// MaxKeyBytes limits the text of a public key.
const MaxKeyBytes = 4 << 10

// ParseKey parses one OpenSSH public key. Its errors never quote the text, which could be a private key.
func ParseKey(text string) (ssh.PublicKey, error) {
	text = strings.TrimSpace(text)
	switch {
	case strings.Contains(text, "PRIVATE KEY"):
		return nil, errors.New("it is a private key; use the .pub file")
	case len(text) > MaxKeyBytes || strings.ContainsAny(text, "\r\n"):
		return nil, errors.New("it must be a single OpenSSH public key on one line")
	}
	key, _, options, _, err := ssh.ParseAuthorizedKey([]byte(text))
	if err != nil || len(options) > 0 {
		return nil, errors.New("it is not an OpenSSH public key, such as ~/.ssh/id_ed25519.pub")
	}
	switch key.Type() {
	case ssh.KeyAlgoED25519, ssh.KeyAlgoSKED25519, ssh.KeyAlgoECDSA256, ssh.KeyAlgoECDSA384, ssh.KeyAlgoECDSA521,
		ssh.KeyAlgoSKECDSA256:
		return key, nil
	case ssh.KeyAlgoRSA:
		if key.(ssh.CryptoPublicKey).CryptoPublicKey().(*rsa.PublicKey).N.BitLen() < 2048 {
			return nil, errors.New("an RSA key needs at least 2,048 bits")
		}
		return key, nil
	}
	return nil, fmt.Errorf("the type %s is not supported; use an Ed25519, ECDSA or RSA key", key.Type())
}

// Format returns the canonical text of a key, without a comment.
func Format(key ssh.PublicKey) string {
	return strings.TrimSpace(string(ssh.MarshalAuthorizedKey(key)))
}

// Verify returns the name of the approver who signed the statement, and the signature in canonical form. keys holds
// results of Format by name.
func Verify(keys map[string]string, namespace string, statement []byte, armored string) (
	name, canonical string, err error) {
	s, err := sshsig.Unarmor([]byte(armored))
	if err != nil {
		return "", "", errors.New("it is not an SSH signature")
	}
	// OpenSSH refuses trailing bytes, so it could not verify the audit record. Security keys put their counter there.
	if len(s.Signature.Rest) > 0 && !strings.HasPrefix(s.PublicKey.Type(), "sk-") {
		return "", "", errors.New("the signature has trailing bytes")
	}
	for name, key := range keys {
		if key != Format(s.PublicKey) {
			continue
		}
		if sshsig.Verify(bytes.NewReader(statement), s, s.PublicKey, s.HashAlgorithm, namespace) != nil {
			return "", "", errors.New("it does not match this decision and these requests")
		}
		return name, string(sshsig.Armor(s)), nil
	}
	return "", "", fmt.Errorf("the key %s is not an approver", ssh.FingerprintSHA256(s.PublicKey))
}
