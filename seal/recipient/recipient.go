// Package recipient encrypts key shares to their holders with age (https://age-encryption.org).
//
// A holder needs only their private key and any age-compatible program to decrypt a share. The package cannot verify
// that a public key belongs to the intended holder; that is up to the operator who names the recipients.
package recipient

import (
	"bytes"
	"crypto/fips140"
	"crypto/sha256"
	"errors"
	"fmt"
	"regexp"
	"strings"

	"filippo.io/age"
	"filippo.io/age/agessh"
	"filippo.io/age/armor"
	"golang.org/x/crypto/ssh"

	"github.com/lockstep-kms/lockstep/kms"
)

// maxKeys is the maximum number of public keys for one recipient.
const maxKeys = 16

// Recipient is the holder to whom one share is encrypted. Any of the recipient's keys can decrypt the share. A
// Recipient is immutable.
type Recipient struct {
	Name string // the names of its keys, joined by " or "
	to   []age.Recipient
}

// key is one public key.
type key struct {
	// name is the display name. A classic age key is shown whole, and a long post-quantum key as its SHA-256. An SSH
	// key is shown as its type, fingerprint and comment.
	name string
	id   string // type and public key only, for detecting duplicates
	to   age.Recipient
}

// Parse parses the public keys of the share holders. There is one text per holder, in the format that Lines accepts.
// Each holder gets one share and may have several public keys: age keys (age1..., or age1pq1... for post-quantum keys)
// or SSH keys (ssh-ed25519 and ssh-rsa). The error is CodeValidation, or CodeUnsupported if only FIPS 140-3 algorithms
// are allowed.
func Parse(texts []string) ([]Recipient, error) {
	if len(texts) > 0 && fips140.Enforced() { // In FIPS-only mode, some calls into age fail and others hang.
		return nil, kms.Errorf(kms.CodeUnsupported,
			"Shares cannot be encrypted to recipients under GODEBUG=fips140=only; omit the recipients.")
	}
	all := make([]Recipient, len(texts))
	holders := map[string]int{} // recipient number by key ID
	for i, text := range texts {
		keys, err := parseKeys(text)
		if err != nil {
			return nil, kms.Errorf(kms.CodeValidation, "Recipient %d %v.", i+1, err)
		}
		var names []string
		for _, k := range keys {
			switch first := holders[k.id]; first {
			case 0:
				holders[k.id] = i + 1
				names, all[i].to = append(names, k.name), append(all[i].to, k.to)
			case i + 1: // listed twice for the same holder
			default:
				return nil, kms.Errorf(kms.CodeValidation,
					"Recipient %d has the same key as recipient %d. Each recipient can hold only one share.",
					i+1, first)
			}
		}
		all[i].Name = strings.Join(names, " or ")
	}
	return all, nil
}

const expectedKeyTypes = "public key for age (age1...) or SSH (ssh-ed25519, ssh-rsa of 2048 bits or more)"

// keyStart matches the start of a key, even in the middle of a line. If files without a final newline are concatenated,
// two keys share a line. The second key must not be read as part of the first key's comment.
var keyStart = regexp.MustCompile(
	`(?:sk-)?(?:ssh|ecdsa)-(?:ed25519|rsa|dss|sha2)[-@.a-z0-9]*[ \t]+AAAA|age1[a-z0-9]{58,}`)

// Lines returns the keys in text, which has one key per line. Blank lines and lines that start with # are skipped. An
// error message has no subject ("holds a private key"), so that the caller can put the text's name before it. The
// message never quotes the text, which may hold a private key.
func Lines(text string) ([]string, error) {
	if strings.Contains(text, "AGE-SECRET-KEY-") || strings.Contains(text, "PRIVATE KEY") {
		return nil, errors.New("holds a private key; give the public one (the .pub file, or what 'age-keygen -y' " +
			"prints)")
	}
	if err := RefuseOtherFormat([]byte(text)); err != nil {
		return nil, err
	}

	var keys []string
	for line := range strings.FieldsFuncSeq(text, func(r rune) bool { return r == '\n' || r == '\r' }) {
		line = strings.NewReplacer("\ufeff", "", "\u00a0", " ", "\t", " ").Replace(line)
		if strings.HasPrefix(strings.TrimSpace(line), "#") {
			continue
		}
		for part := range strings.Lines(keyStart.ReplaceAllString(line, "\n$0")) {
			if part = strings.TrimSpace(part); part == "" {
				continue
			}
			if kind := otherKind(part); kind != "" {
				return nil, unsupported(kind)
			}
			if !strings.HasPrefix(part, "ssh-") && !strings.HasPrefix(part, "age1") {
				return nil, notAKey(len(keys))
			}
			keys = append(keys, part)
		}
	}
	switch {
	case len(keys) == 0:
		return nil, notAKey(0)
	case len(keys) > maxKeys:
		return nil, fmt.Errorf("has %d keys, but a share can be encrypted to at most %d", len(keys), maxKeys)
	}
	return keys, nil
}

// notAKey returns the error for an entry, at the given index, that is not a public key.
func notAKey(index int) error {
	if index == 0 {
		return errors.New("is not a " + expectedKeyTypes)
	}
	return fmt.Errorf("has text after key %d that is not a %s", index, expectedKeyTypes)
}

func parseKeys(text string) ([]key, error) {
	lines, err := Lines(text)
	if err != nil {
		return nil, err
	}
	keys := make([]key, len(lines))
	for i, line := range lines {
		if keys[i], err = parseKey(line); err != nil {
			if _, _, _, _, damaged := ssh.ParseAuthorizedKey([]byte(line)); damaged == nil {
				return nil, unsupported("a short RSA key")
			}
			return nil, notAKey(i)
		}
		// age rejects a mix of post-quantum and classic keys, because the weaker key would determine the security.
		if postQuantum(line) != postQuantum(lines[0]) {
			return nil, errors.New("mixes post-quantum keys with other keys, which cannot protect the same share")
		}
	}
	return keys, nil
}

func postQuantum(line string) bool { return strings.HasPrefix(line, "age1pq1") }

func parseKey(line string) (key, error) {
	if postQuantum(line) {
		to, err := age.ParseHybridRecipient(line)
		return key{fmt.Sprintf("age1pq1 SHA256:%x", sha256.Sum256([]byte(line))), line, to}, err
	}
	if !strings.HasPrefix(line, "ssh-") {
		//lint:ignore SA1019 Keys that are not post-quantum must keep working.
		to, err := age.ParseX25519Recipient(line)
		return key{line, line, to}, err
	}
	public, comment, _, _, err := ssh.ParseAuthorizedKey([]byte(line))
	if err != nil {
		return key{}, err
	}
	//lint:ignore SA1019 Keys that are not post-quantum must keep working.
	to, err := agessh.ParseRecipient(line)
	name := public.Type() + " " + ssh.FingerprintSHA256(public)
	if comment != "" {
		name += " " + kms.Printable(comment)
	}
	return key{name, string(public.Marshal()), to}, err // The marshalled key starts with its type.
}

// Encrypt encrypts a share to r and returns it as an ASCII-armored age file.
func (r Recipient) Encrypt(share []byte) (string, error) {
	var file bytes.Buffer
	text := armor.NewWriter(&file)
	w, err := age.Encrypt(text, r.to...)
	if err == nil {
		_, err = w.Write(share)
	}
	if err == nil {
		err = w.Close()
	}
	if err == nil {
		err = text.Close()
	}
	if err != nil {
		return "", kms.Errorf(kms.CodeUnsupported, "A share could not be encrypted to %s.", r.Name).WithCause(err)
	}
	return file.String(), nil
}

// EncryptAll encrypts one share to each recipient, in order.
func EncryptAll[S ~[]byte](all []Recipient, shares []S) ([]string, error) {
	if len(all) != len(shares) {
		return nil, kms.Errorf(kms.CodeValidation,
			"There are %d shares and %d recipients; each recipient must hold exactly one share.", len(shares), len(all))
	}
	files := make([]string, len(all))
	for i := range all {
		var err error
		if files[i], err = all[i].Encrypt(shares[i]); err != nil {
			return nil, err
		}
	}
	return files, nil
}
