package keycmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"regexp"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/lockstep-kms/lockstep/api/client"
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
		if end := string(k.material[min(len(k.material), symmetricBytes):]); end == "\n" || end == "\r\n" {
			return conversion{"32 bytes and a trailing newline", "head -c 32 FILE | IMPORT -"}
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

// isAmbiguousFor reports whether a doubt about the file matters for a spec, which may be unknown. It does not if only
// one reading can be valid, or if none can, which the cluster's refusal explains better.
func (k keyFile) isAmbiguousFor(spec kms.KeySpec) bool {
	switch {
	case k.spec != "" || spec == "":
		return true
	case spec == kms.SymmetricDefault:
		return len(k.material) > symmetricBytes+len("\r\n")
	}
	return strings.HasPrefix(string(spec), "HMAC_")
}

const symmetricBytes = 32

func fitsHMAC(spec kms.KeySpec, size int) bool {
	bits, err := strconv.Atoi(strings.TrimPrefix(string(spec), "HMAC_"))
	return err == nil && size >= bits/8
}

// privateKeyBoundary matches the BEGIN and END lines of private keys, also of damaged ones, which parsePEM skips.
var privateKeyBoundary = regexp.MustCompile(`(BEGIN|END) [A-Z0-9 -]*PRIVATE KEY`)

func hasSeveralKeys(content []byte) bool {
	const linesPerKey = 2
	return len(privateKeyBoundary.FindAll(content, linesPerKey+1)) > linesPerKey
}
