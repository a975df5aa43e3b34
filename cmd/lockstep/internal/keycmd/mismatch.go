package keycmd

import (
	"bytes"
	"cmp"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/cli"
	"github.com/lockstep-kms/lockstep/internal/text"
	"github.com/lockstep-kms/lockstep/kms"
)

// adviseConversion completes the command line of a conversion with the user's file, key and flags, so that it can be
// pasted. It returns other errors unchanged.
func adviseConversion(cmd *cobra.Command, key, file string, err error) error {
	c, ok := errors.AsType[conversion](err)
	if !ok {
		return err
	}
	words := []string{cmd.CommandPath(), text.ShellWord(key)}
	cmd.Flags().Visit(func(f *pflag.Flag) {
		if f.Name != "material" {
			words = append(words, "--"+f.Name+"="+text.ShellWord(f.Value.String()))
		}
	})
	switch {
	case file == "" || file == "-" || strings.HasPrefix(file, "/dev/fd/") || file == "/dev/stdin":
		file = "FILE"
	case strings.HasPrefix(file, "-"):
		file = "./" + file
	}
	return errors.New(c.advise(text.ShellWord(file), strings.Join(append(words, "--material"), " ")))
}

// explainMismatch adds to the cluster's refusal what the file holds, which the cluster does not tell. It adds nothing
// if the material has the right form, and is refused for being other material than the key had.
func explainMismatch(ctx context.Context, c *client.Client, key string, k keyFile, refusal error) error {
	spec := describeSpec(ctx, c, key)
	switch {
	case k.spec != "" && k.spec != spec:
		return fmt.Errorf("the file contains a private key of key spec %s: %w", k.spec, refusal)
	case spec == kms.SymmetricDefault && len(k.material) == symmetricBytes:
		return refusal
	case k.spec != "", fitsHMAC(spec, len(k.material)):
		return fmt.Errorf("this key accepts only its original material, so create a new key for other "+
			"material: %w", refusal)
	}
	needed := "a private key in PEM, DER, OpenSSH format or JWK"
	if bits, ok := strings.CutPrefix(string(spec), "HMAC_"); ok {
		needed = fmt.Sprintf("from %s to %d bits", bits, 8*maxRawBytes)
	} else if cmp.Or(spec, kms.SymmetricDefault) == kms.SymmetricDefault {
		needed = fmt.Sprintf("exactly %d bytes", symmetricBytes)
		if c, ok := encodedSymmetricKey(k.material); ok {
			return c
		}
	}
	if spec == "" {
		return fmt.Errorf("the file contains %d raw bytes, not a private key: %w", len(k.material), refusal)
	}
	return fmt.Errorf("the file contains %d raw bytes, but %s requires %s: %w", len(k.material), spec,
		needed,
		refusal)
}

// describeSpec returns the spec of a key, or "" if the caller may not describe the key.
func describeSpec(ctx context.Context, c *client.Client, key string) kms.KeySpec {
	answer, err := c.DescribeKey(ctx, &kms.DescribeKeyRequest{KeyID: key})
	if err != nil {
		return ""
	}
	return answer.Key.KeySpec
}

// mayFit reports whether the material has the right form for a spec, which may be unknown.
func (k keyFile) mayFit(spec kms.KeySpec) bool {
	if spec == kms.SymmetricDefault {
		return len(k.material) == symmetricBytes
	}
	return spec == "" || spec == k.spec || fitsHMAC(spec, len(k.material))
}

const symmetricBytes = 32

func fitsHMAC(spec kms.KeySpec, size int) bool {
	bits, err := strconv.Atoi(strings.TrimPrefix(string(spec), "HMAC_"))
	return err == nil && size >= bits/8
}

// privateKeyBoundary matches the BEGIN and END lines of private keys, also of damaged ones, which parsePEM skips.
var privateKeyBoundary = regexp.MustCompile(`(BEGIN|END) [A-Z0-9 -]*PRIVATE KEY`)

// severalKeysWarning returns a warning if PEM text has more than one private key, or else "".
func severalKeysWarning(content []byte) string {
	const linesPerKey = 2
	if len(privateKeyBoundary.FindAll(content, linesPerKey+1)) <= linesPerKey {
		return ""
	}
	return "the file contains more than one private key, and only the first readable one is imported. To import " +
		"another, put it into a file of its own."
}

// rawWarning returns a warning if the bytes of a symmetric key look like an encoding of the key, or include what an
// editor or a shell adds. Many HMAC keys are meant to be such text, so it is neither changed nor refused.
func rawWarning(file []byte) string {
	decoded, err := text.Decode(file)
	isText := err == nil && utf8.Valid(decoded) && !bytes.ContainsFunc(decoded, func(r rune) bool {
		return unicode.IsControl(r) && !unicode.IsSpace(r)
	})
	bare := bytes.Trim(decoded, " \t\r\n\"'")
	// A random key may end with any byte, but its length is a multiple of 4.
	hasLineEnding := bytes.HasSuffix(file, []byte("\n")) && len(file)%4 != 0

	const undecoded = "the file looks like %s, and is NOT decoded: the key material is the file's %d bytes, " +
		"including any line ending. To use the decoded bytes, decode the file first, for example with '%s'."
	switch {
	case isText && hexText.Match(bare):
		return fmt.Sprintf(undecoded, "hex", len(file), "xxd -r -p")
	case isText && base64Text.Match(bare):
		return fmt.Sprintf(undecoded, "base64", len(file), "openssl base64 -d -A")
	case isText && (len(bare) != len(file) || bytes.ContainsAny(bare, "\r\n=\"")), hasLineEnding:
		return fmt.Sprintf("all %d bytes of the file are the key material, including any line endings, spaces, "+
			"quotes, NAME= or byte-order mark. To leave those out, save only the key, as 'printf %%s' does.", len(file))
	case isText && utf8.RuneCount(file) != len(file):
		return "the file is text with non-ASCII characters, whose bytes are the key material. Another editor or " +
			"system may encode the same text as other bytes."
	}
	return ""
}

var (
	hexText    = regexp.MustCompile(`^((0x)?[0-9a-fA-F]{2}[\s:,-]*)+$`)
	base64Text = regexp.MustCompile(`^([\w+/-]+\s*\n\s*)*[\w+/-]+={0,2}$`) // also base64url, which has no padding
)

// encodedSymmetricKey recognizes a symmetric key that was saved as text. Such text is not decoded without being asked,
// because the same characters are also a valid HMAC key.
func encodedSymmetricKey(file []byte) (conversion, bool) {
	trimmed := bytes.TrimSpace(file)
	if key, err := hex.DecodeString(string(trimmed)); err == nil && len(key) == symmetricBytes {
		return conversion{"a key of 32 bytes in hex, not the bytes themselves", "xxd -r -p FILE | IMPORT -"}, true
	}
	if key, err := cli.DecodeBase64(trimmed); err == nil && len(key) == symmetricBytes {
		return conversion{"a key of 32 bytes in base64, not the bytes themselves",
			"tr -cd 'A-Za-z0-9+/=' < FILE | openssl base64 -d -A | IMPORT -"}, true
	}
	if end := string(file[min(len(file), symmetricBytes):]); end == "\n" || end == "\r\n" {
		return conversion{"32 bytes and a trailing newline", "head -c 32 FILE | IMPORT -"}, true
	}
	return conversion{}, false
}
