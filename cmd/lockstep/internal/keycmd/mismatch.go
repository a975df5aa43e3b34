package keycmd

import (
	"bytes"
	"cmp"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"strconv"
	"strings"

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
	var spec kms.KeySpec // It stays empty if the caller may not describe the key.
	if answer, err := c.DescribeKey(ctx, &kms.DescribeKeyRequest{KeyID: key}); err == nil {
		spec = answer.Key.KeySpec
	}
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

const symmetricBytes = 32

func fitsHMAC(spec kms.KeySpec, size int) bool {
	bits, err := strconv.Atoi(strings.TrimPrefix(string(spec), "HMAC_"))
	return err == nil && size >= bits/8
}

// textWarning returns a warning if an HMAC key looks like other bytes in hex or base64, or else "". Many HMAC keys are
// meant to be such text, so it is neither decoded nor refused.
func textWarning(k keyFile) string {
	trimmed := bytes.TrimSpace(k.material)
	form, remedy := "hex", "xxd -r -p"
	if _, err := hex.DecodeString(string(trimmed)); err != nil {
		form, remedy = "base64", "openssl base64 -d -A"
		if _, err := cli.DecodeBase64(trimmed); err != nil || k.spec != "" {
			return ""
		}
	}
	return fmt.Sprintf("The file looks like %s, and was NOT decoded: the key material is the file's %d bytes, "+
		"including any line ending. To use the decoded bytes, create a new key, and import the output of '%s' into "+
		"that key.",
		form, len(k.material), remedy)
}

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
