package keycmd

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/cli"
	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/outfile"
	"github.com/lockstep-kms/lockstep/kms"
)

// By default, key material is encrypted for import with this algorithm and this type of wrapping key. The pair works
// for every kind of material.
const (
	defaultWrapping    = kms.WrapRSAAESSHA256
	defaultWrappingKey = kms.RSA4096
)

func wrappingFlags(cmd *cobra.Command, r *kms.GetParametersForImportRequest) {
	r.WrappingAlgorithm, r.WrappingKeySpec = defaultWrapping, defaultWrappingKey
	cli.EnumVar(cmd, &r.WrappingAlgorithm, "wrapping-algorithm", kms.WrappingAlgorithms,
		"how the material is encrypted in transit")
	cli.EnumVar(cmd, &r.WrappingKeySpec, "wrapping-key-spec", kms.WrappingKeySpecs, "type of the wrapping key")
}

// importFlags holds the flags of the import commands. fillRequest copies them into the request.
type importFlags struct {
	expires, importType string
	request             kms.ImportKeyMaterialRequest
}

func (o *importFlags) register(cmd *cobra.Command) {
	f := cmd.Flags()
	f.StringVar(&o.expires, "expires", "", "delete the material after a duration (30d, 12h) or at a time "+
		"(2027-01-31T12:00:00Z) (default: never)")
	f.StringVar(&o.importType, "type", "",
		"NEW to import material for the next rotation, or EXISTING to reimport earlier material (default: chosen "+
			"automatically)")
	cli.Complete(cmd, "type", []string{"NEW", "EXISTING"})
	f.StringVar(&o.request.KeyMaterialDescription, "description", "", "description of the material")
	f.StringVar(&o.request.KeyMaterialID, "material-id", "", "with --type EXISTING: ID of the material to reimport")
}

func (o *importFlags) fillRequest(key string, now time.Time) error {
	o.request.KeyID, o.request.ExpirationModel = key, kms.MaterialDoesNotExpire
	if o.expires != "" {
		at, err := parseExpiry(o.expires, now)
		if err != nil {
			return err
		}
		o.request.ExpirationModel, o.request.ValidTo = kms.MaterialExpires, &at
	}
	switch kind := strings.TrimSuffix(o.importType, "_KEY_MATERIAL"); kind {
	case "":
	case "NEW", "EXISTING":
		o.request.ImportType = kms.ImportType(kind + "_KEY_MATERIAL")
	default:
		return cli.UsageErrorf("--type must be NEW or EXISTING, not %q", o.importType)
	}
	return nil
}

// adviseRepeat names the exact expiry that an approval will cover. A duration gives a different one on every run.
func (o *importFlags) adviseRepeat(err error) error {
	_, notATime := time.Parse(time.RFC3339, o.expires)
	if kms.CodeOf(err) != kms.CodeApprovalRequired || o.expires == "" || notATime == nil {
		return err
	}
	return fmt.Errorf("%w. The approval covers an exact expiry time, so repeat the command with --expires %s", err,
		o.request.ValidTo.Format(time.RFC3339))
}

// parseExpiry parses an RFC 3339 time or a duration from now. The duration may be in days, such as "30d".
func parseExpiry(text string, now time.Time) (time.Time, error) {
	if at, err := time.Parse(time.RFC3339, text); err == nil {
		return at.UTC(), nil
	}
	d, err := kms.ParseDuration(text)
	if err == nil && d > 0 {
		return now.Add(d).UTC().Truncate(time.Second), nil
	}
	return time.Time{}, cli.UsageErrorf(
		"--expires must be a duration such as 30d or 12h, or a time such as 2027-01-31T12:00:00Z, not %q", text)
}

func describeMaterial(w io.Writer, answer *kms.KeyMaterialAnswer) {
	cli.Pairs(w, "KEY ARN", answer.KeyID)
	cli.NonZeroPairs(w, "MATERIAL ID", answer.KeyMaterialID)
}

func (a commands) importParameters() *cobra.Command {
	var r kms.GetParametersForImportRequest
	var keyFile, tokenFile, format string
	cmd := &cobra.Command{
		Use:   "import-parameters KEY --public-key FILE --token FILE",
		Short: "Manual import, step 1: save the wrapping key and token", Args: cli.Exactly("KEY"),
		Long: `Writes the wrapping key and its import token to files. Copy the wrapping key to
the machine that holds the material, and wrap the material there. Within 24
hours, import the result with 'lockstep key import-material'.

` + cli.KeyHelp,
		Example: `  lockstep key import-parameters alias/ours --public-key wrap.pem --token token --wrapping-algorithm RSAES_OAEP_SHA_256
  openssl pkeyutl -encrypt -pubin -inkey wrap.pem -in ours.bin -out ours.wrapped -pkeyopt rsa_padding_mode:oaep -pkeyopt rsa_oaep_md:sha256 -pkeyopt rsa_mgf1_md:sha256`,
		RunE: func(cmd *cobra.Command, args []string) error {
			r.KeyID = args[0]
			if err := checkFormat(format); err != nil {
				return err
			}
			c, err := a.Connect()
			if err != nil {
				return err
			}
			if filepath.Clean(keyFile) == filepath.Clean(tokenFile) {
				return cli.UsageErrorf("--public-key and --token must not be the same file")
			}
			answer, err := c.GetParametersForImport(cmd.Context(), &r)
			if err != nil {
				return err
			}
			if err := a.writeFile(keyFile, encodePublicKey(format, answer.PublicKey), 0o644); err != nil {
				return err
			}
			if err := a.writeFile(tokenFile, answer.ImportToken, 0o600); err != nil {
				return err
			}
			return a.Print(answer, func(w io.Writer) {
				cli.Pairs(w, "KEY ARN", answer.KeyID, "PUBLIC KEY", keyFile, "TOKEN", tokenFile, "VALID TO", answer.ParametersValidTo)
			})
		},
	}
	f := cmd.Flags()
	f.StringVar(&keyFile, "public-key", "", "file to write the wrapping key to")
	f.StringVar(&tokenFile, "token", "", "file to write the import token to")
	_ = cmd.MarkFlagRequired("public-key")
	_ = cmd.MarkFlagRequired("token")
	formatFlag(cmd, &format)
	wrappingFlags(cmd, &r)
	return cli.Calls(cmd, "GetParametersForImport")
}

func (a commands) importWrapped() *cobra.Command {
	var o importFlags
	var wrapped, token string
	cmd := &cobra.Command{
		Use:   "import-material KEY --wrapped FILE --token FILE",
		Short: "Manual import, step 2: import the wrapped material", Args: cli.Exactly("KEY"),
		Long: "Imports key material that you encrypted with the wrapping key from " +
			"'lockstep key import-parameters'.\n\n" + cli.KeyHelp,
		Example: "  lockstep key import-material alias/ours --wrapped ours.wrapped --token token --expires 365d",
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			if err := o.fillRequest(args[0], time.Now()); err != nil {
				return err
			}
			if o.request.EncryptedKeyMaterial, err = a.ReadInput(wrapped); err != nil {
				return err
			}
			if o.request.ImportToken, err = a.ReadInput(token); err != nil {
				return err
			}
			err = cli.Run(cmd.Context(), a.App, (*client.Client).ImportKeyMaterial, &o.request, describeMaterial)
			return o.adviseRepeat(err)
		},
	}
	cmd.Flags().StringVar(&wrapped, "wrapped", "", "file with the wrapped material")
	cmd.Flags().StringVar(&token, "token", "", "file with the import token")
	_ = cmd.MarkFlagRequired("wrapped")
	_ = cmd.MarkFlagRequired("token")
	o.register(cmd)
	return cli.Calls(a.WriteFlags(cmd), "ImportKeyMaterial")
}

func (a commands) deleteMaterial() *cobra.Command {
	r := &kms.DeleteImportedKeyMaterialRequest{}
	cmd := &cobra.Command{Use: "delete-material KEY",
		Short: "Delete imported material, making the key unusable",
		Long: `Deletes imported material immediately, which makes the key unusable.
On a terminal, and if you have permission to list secrets, the output
shows the secrets that are encrypted under the key. To see those secrets
beforehand, run 'lockstep secret list --key KEY'.

` + cli.KeyHelp,
		Example: "  lockstep key delete-material alias/ours --wait all"}
	cmd.Flags().StringVar(&r.KeyMaterialID, "material-id", "", "ID of the material (default: the current one)")
	remove := func(c *client.Client, ctx context.Context, r *kms.DeleteImportedKeyMaterialRequest,
		o ...client.Option) (*kms.KeyMaterialAnswer, error) {
		answer, err := c.DeleteImportedKeyMaterial(ctx, r, o...)
		if err != nil || !a.MayReadForAdvice() {
			return answer, err
		}
		if note := dependentSecrets(ctx, c, answer.KeyID); note != "" {
			a.Say(note)
		}
		return answer, nil
	}
	return cli.Command(a.App, cmd, cli.NewOperation(kms.OpDeleteImportedKeyMaterial, remove), r,
		cli.ArgsInto(&r.KeyID), describeMaterial)
}

func (a commands) publicKey() *cobra.Command {
	r := &kms.GetPublicKeyRequest{}
	var format, file string
	cmd := &cobra.Command{
		Use: "public-key KEY", Short: "Print the public key of an asymmetric key", Args: cli.Exactly("KEY"),
		Long: `Prints the public key of an asymmetric key as a PEM or DER SubjectPublicKeyInfo,
or as a JSON Web Key (JWK) whose "kid" is its SHA-256 thumbprint.

` + cli.KeyHelp,
		Example: `  lockstep key public-key alias/signer --out signer.pub.pem
  lockstep key public-key alias/signer --format der --out signer.pub.der
  lockstep key public-key alias/signer --format jwk`,
		RunE: func(cmd *cobra.Command, args []string) error {
			r.KeyID = args[0]
			if format != "jwk" && checkFormat(format) != nil {
				return cli.UsageErrorf("--format must be pem, der or jwk, not %q", format)
			}
			c, err := a.Connect()
			if err != nil {
				return err
			}
			answer, err := c.GetPublicKey(cmd.Context(), r)
			if err != nil {
				return err
			}
			encoded := encodePublicKey(format, answer.PublicKey)
			if format == "jwk" {
				if encoded, err = encodeJWK(answer); err != nil {
					return err
				}
			}
			if file == "" && !a.WantsJSON() {
				_, err = a.Out.Write(encoded) // Write the raw bytes, because table formatting would corrupt DER.
				return err
			}
			if file != "" {
				if err := a.writeFile(file, encoded, 0o644); err != nil {
					return err
				}
			}
			return a.Print(answer, func(w io.Writer) {
				cli.Pairs(w, "KEY ARN", answer.KeyID, "SPEC", answer.KeySpec, "USAGE", answer.KeyUsage, "PUBLIC KEY", file)
			})
		},
	}
	cmd.Flags().StringVar(&format, "format", "pem", "public key format: pem, der or jwk")
	cli.Complete(cmd, "format", []string{"pem", "der", "jwk"})
	cmd.Flags().StringVar(&file, "out", "", "file for the public key (default: standard output)")
	cli.GrantTokenVar(cmd, &r.GrantTokens)
	return cli.Calls(cmd, "GetPublicKey")
}

func formatFlag(cmd *cobra.Command, format *string) {
	cmd.Flags().StringVar(format, "format", "pem", "public key format: pem or der")
	cli.Complete(cmd, "format", []string{"pem", "der"})
}

func checkFormat(format string) error {
	if format != "pem" && format != "der" {
		return cli.UsageErrorf("--format must be pem or der, not %q", format)
	}
	return nil
}

func encodePublicKey(format string, der []byte) []byte {
	if format == "der" {
		return der
	}
	return publicKeyPEM(der)
}

func encodeJWK(answer *kms.GetPublicKeyAnswer) ([]byte, error) {
	if answer.JWK == nil {
		return nil, fmt.Errorf("an %s key has no JWK form: use --format pem", answer.KeySpec)
	}
	encoded, err := json.Marshal(answer.JWK)
	return append(encoded, '\n'), err
}

// writeFile refuses to replace a private key, which a program may be using, and keeps anything else.
func (a commands) writeFile(name string, content []byte, mode os.FileMode) error {
	if info, err := os.Stat(name); err == nil && info.Mode().IsRegular() && name != "-" {
		old, _ := a.ReadText(name) // A file that cannot be read is kept like any other.
		defer clear(old)
		if bytes.Contains(old, []byte("PRIVATE KEY-----")) {
			return fmt.Errorf("%s holds a private key, which would be overwritten: write to another file", name)
		}
	}
	kept, err := outfile.Write(name, content, mode)
	if kept != "" {
		a.Warn("The previous content of " + name + " is kept as " + kept + ".")
	}
	return err
}
