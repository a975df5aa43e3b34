package keycmd

import (
	"bytes"
	"encoding/base64"
	"encoding/hex"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"unicode"
	"unicode/utf8"

	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/cli"
	"github.com/lockstep-kms/lockstep/internal/text"
)

// encoding is how a symmetric or HMAC key is written in its file. It is never guessed, because many HMAC keys are
// meant to be text that looks like hex or base64, and a key keeps its material for good.
type encoding string

const (
	encodingRaw    encoding = "raw"
	encodingHex    encoding = "hex"
	encodingBase64 encoding = "base64"
)

var encodings = []encoding{encodingRaw, encodingHex, encodingBase64}

var (
	hexText       = regexp.MustCompile(`^((0x)?[0-9a-fA-F]{2}[\s:,-]*)+$`)
	hexSeparators = regexp.MustCompile(`0x|[\s:,-]`)
	base64Text    = regexp.MustCompile(`^([\w+/-]+\s*\n\s*)*[\w+/-]+={0,2}$`) // also base64url, which has no padding
)

// bareText copies the text in a file without the blanks and quotes around it, or returns nil if the file is binary.
func bareText(file []byte) []byte {
	decoded, err := text.Decode(file)
	isControl := func(r rune) bool { return unicode.IsControl(r) && !unicode.IsSpace(r) }
	if err != nil || !utf8.Valid(decoded) || bytes.ContainsFunc(decoded, isControl) {
		clear(decoded)
		return nil
	}
	return bytes.Trim(decoded, " \t\u00a0\r\n\"'")
}

// decode returns the key in a file.
func (e encoding) decode(file []byte) ([]byte, error) {
	bare := bareText(file)
	defer clear(bare)
	switch {
	case e == encodingRaw:
		return file, nil
	case e == encodingHex && hexText.Match(bare):
		return hex.AppendDecode(nil, hexSeparators.ReplaceAll(bare, nil))
	case !slices.Contains(encodings, e):
		return nil, cli.UsageErrorf("--encoding must be raw, hex or base64")
	case e == encodingBase64 && hexText.Match(bare): // It would decode, to other bytes.
		return nil, errors.New("the file looks like hex, not base64")
	case e == encodingBase64 && bytes.HasPrefix(bare, []byte("whsec_")): // The prefix would be valid base64url.
		return nil, errors.New("the file begins with whsec_, which is not part of the base64: remove that prefix")
	case e == encodingBase64:
		alphabet := base64.RawStdEncoding
		if bytes.ContainsAny(bare, "-_") {
			alphabet = base64.RawURLEncoding
		}
		key, err := alphabet.AppendDecode(nil, bytes.TrimRight(bytes.Join(bytes.Fields(bare), nil), "="))
		if err == nil && len(key) > 0 {
			return key, nil
		}
	}
	return nil, fmt.Errorf("the file is not %s: it must contain only the key", e)
}

// hasMargins reports whether a file seems to include what an editor or a shell adds to a key.
func hasMargins(file []byte) bool {
	bare := bareText(file)
	defer clear(bare)
	if bare != nil {
		return len(bare) != len(file)
	}
	// A random key may end with any byte, but its length is a multiple of 4.
	return bytes.HasSuffix(file, []byte("\n")) && len(file)%4 != 0
}

const dropMargins = "save the key without line endings, blanks, quotes, NAME= or a byte order mark, as " +
	"'printf %s' does"

// checkUnambiguous refuses a file whose bytes may not be the key that the user means.
func checkUnambiguous(file []byte) error {
	bare := bareText(file)
	defer clear(bare)
	looksLike := encodingBase64
	switch {
	case hexText.Match(bare):
		looksLike = encodingHex
	case base64Text.Match(bare):
	case hasMargins(file) || bytes.ContainsAny(bare, "\r\n=\""):
		return fmt.Errorf("the file seems to contain more than the key: %s, or add --encoding raw if all %d bytes "+
			"are the key", dropMargins, len(file))
	default:
		return nil
	}

	asText := "add --encoding raw"
	if hasMargins(file) {
		asText = dropMargins + ", and " + asText
	}
	return fmt.Errorf("the file looks like %s. If the key is the decoded bytes, add --encoding %[1]s. If it is the "+
		"text itself, as most webhook secrets are, %s", looksLike, asText)
}
