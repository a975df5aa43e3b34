// Package recipient encrypts key shares to their holders, with age (https://age-encryption.org).
//
// It promises that a share opens with the holder's private key alone, with the age command or any program of that format. It does not
// promise that the public key is the holder's: whoever names the recipients has to know that.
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

// maxKeys bounds the public keys of one recipient.
const maxKeys = 16

// Recipient is whom one share is encrypted to. Each of its keys opens the share. It is immutable.
type Recipient struct {
	Name string // the names of its keys, joined by " or "
	to   []age.Recipient
}

// key is one public key.
type key struct {
	name string // the key; of a post-quantum one, which is long, its SHA-256; of SSH type, fingerprint and comment
	id   string // type and public key alone, by which two are the same
	to   age.Recipient
}

// Parse reads the public keys of holders, each of whom gets one share and may have several keys, as Lines reads them:
// of age (age1..., and age1pq1... for post-quantum ones), or of SSH (ssh-ed25519 and ssh-rsa). The error is
// CodeValidation, or CodeUnsupported where only FIPS 140-3 algorithms are allowed.
func Parse(texts []string) ([]Recipient, error) {
	if len(texts) > 0 && fips140.Enforced() { // some calls below would fail, others never return
		return nil, kms.Errorf(kms.CodeUnsupported, "Shares are not encrypted to recipients under GODEBUG=fips140=only; leave recipients out.")
	}
	all := make([]Recipient, len(texts))
	holders := map[string]int{} // numbers of recipients, by key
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
					"Recipient %d is named twice: recipient %d has the same key, and each holds one share.", i+1, first)
			}
		}
		all[i].Name = strings.Join(names, " or ")
	}
	return all, nil
}

const wanted = "public key of age (age1...) or SSH (ssh-ed25519, ssh-rsa of 2048 bits or more)"

// keyStart finds where a key begins, also inside a line: files without a final newline run together, and the second
// key would pass for a part of the first one's comment.
var keyStart = regexp.MustCompile(
	`(?:sk-)?(?:ssh|ecdsa)-(?:ed25519|rsa|dss|sha2)[-@.a-z0-9]*[ \t]+AAAA|age1[a-z0-9]{58,}`)

// Lines returns the keys in a text, which has one on each line; blank lines and those that begin with # are skipped.
// The error continues a sentence about the text and never quotes it, since it may hold a private key.
func Lines(text string) ([]string, error) {
	if strings.Contains(text, "AGE-SECRET-KEY-") || strings.Contains(text, "PRIVATE KEY") {
		return nil, errors.New("holds a private key; give the public one (the .pub file, or what 'age-keygen -y' " +
			"prints)")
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
		return nil, fmt.Errorf("has %d keys, and a share is encrypted to %d at most", len(keys), maxKeys)
	}
	return keys, nil
}

// notAKey is the error for the entry of a text at an index.
func notAKey(index int) error {
	if index == 0 {
		return errors.New("is no " + wanted)
	}
	return fmt.Errorf("has after key %d something that is no %s", index, wanted)
}

func parseKeys(text string) ([]key, error) {
	lines, err := Lines(text)
	if err != nil {
		return nil, err
	}
	keys := make([]key, len(lines))
	for i, line := range lines {
		if keys[i], err = parseKey(line); err != nil {
			return nil, notAKey(i)
		}
		if postQuantum(line) != postQuantum(lines[0]) { // age refuses that, since the weaker key would decide
			return nil, errors.New("has post-quantum keys and others, which cannot protect the same share")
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
		to, err := age.ParseX25519Recipient(line)
		return key{line, line, to}, err
	}
	public, comment, _, _, err := ssh.ParseAuthorizedKey([]byte(line))
	if err != nil {
		return key{}, err
	}
	to, err := agessh.ParseRecipient(line)
	name := public.Type() + " " + ssh.FingerprintSHA256(public)
	if comment != "" {
		name += " " + kms.Printable(comment)
	}
	return key{name, string(public.Marshal()), to}, err // which begins with the type
}

// Encrypt returns a share as a file of age in its text form.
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
		return nil, kms.Errorf(kms.CodeValidation, "There are %d shares and %d recipients; each recipient holds one.", len(shares), len(all))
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
