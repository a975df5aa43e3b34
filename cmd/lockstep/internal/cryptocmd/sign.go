package cryptocmd

import (
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"os"

	"github.com/spf13/cobra"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/cli"
	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/outfile"
	"github.com/lockstep-kms/lockstep/kms"
)

// chooseAlgorithm fills in the algorithm if the user named none. It stores the key's only algorithm in *given. If the
// key has several algorithms, the error lists them.
func chooseAlgorithm[T ~string](ctx context.Context, c *client.Client, key string, given *T,
	of func(*kms.KeyMetadata) []T) error {
	if *given != "" {
		return nil
	}
	answer, err := c.DescribeKey(ctx, &kms.DescribeKeyRequest{KeyID: key})
	if err != nil {
		return fmt.Errorf("cannot read the key's algorithms, so specify --algorithm: %w", err)
	}
	switch list := of(&answer.Key); len(list) {
	case 0:
		return fmt.Errorf("%s has the key usage %s, which does not support this operation", answer.Key.ARN,
			answer.Key.KeyUsage)
	case 1:
		*given = list[0]
		return nil
	default:
		return cli.UsageErrorf("--algorithm is missing; the key supports %s", cli.JoinWords(list))
	}
}

// prepareMacCall reads the message, connects to the cluster and chooses the algorithm.
func (a commands) prepareMacCall(ctx context.Context, file, key string, message *kms.Sensitive,
	algorithm *kms.MacAlgorithm) (c *client.Client, err error) {
	*message, err = a.ReadInput(file)
	if len(*message) > maxMessageBytes || errors.Is(err, cli.ErrInputTooLarge) {
		return nil, errUseDigest("HMAC", "")
	} else if err != nil {
		return nil, err
	}
	if c, err = a.Connect(); err != nil {
		return nil, err
	}
	return c, chooseAlgorithm(ctx, c, key, algorithm, macAlgorithms)
}

// prepareSignatureCall connects to the cluster and chooses the algorithm.
func (a commands) prepareSignatureCall(ctx context.Context, key string, large bool, t kms.MessageType,
	algorithm *kms.SigningAlgorithm) (*client.Client, error) {
	if large && t != "" && t != kms.MessageRaw {
		return nil, fmt.Errorf("the input is too large to be of type %s: omit --message-type", t)
	}
	c, err := a.Connect()
	if err != nil {
		return nil, err
	}
	return c, chooseAlgorithm(ctx, c, key, algorithm, signingAlgorithms)
}

// signMessage signs r.Message, or large if it is not nil. It writes the file out only if signing succeeds.
func (a commands) signMessage(ctx context.Context, r *kms.SignRequest, large io.Reader, raw bool, out string) error {
	c, err := a.prepareSignatureCall(ctx, r.KeyID, large != nil, r.MessageType, &r.SigningAlgorithm)
	var hashedFor string
	if err == nil && large != nil {
		hashedFor, err = hashForSigning(ctx, c, r, large)
	}
	if err != nil {
		return err
	}
	toFile := out != "" && out != "-"
	sign := func(c *client.Client, ctx context.Context, r *kms.SignRequest,
		o ...client.Option) (*kms.SignAnswer, error) {
		answer, err := c.Sign(ctx, r, o...)
		switch {
		case err != nil:
		case hashedFor != "" && hashedFor != answer.KeyID:
			err = fmt.Errorf("the alias %s was moved to another key during signing: run the command again", r.KeyID)
		case toFile && raw:
			err = outfile.Replace(out, answer.Signature, 0o644)
		case toFile:
			err = outfile.Replace(out, append(base64.StdEncoding.AppendEncode(nil, answer.Signature), '\n'), 0o644)
		}
		return answer, err
	}
	if toFile {
		return cli.Call(ctx, a.App, c, sign, r, func(io.Writer, *kms.SignAnswer) {})
	}
	return printBytes(ctx, a.App, c, sign, r, raw, func(answer *kms.SignAnswer) []byte { return answer.Signature })
}

func signingAlgorithms(k *kms.KeyMetadata) []kms.SigningAlgorithm { return k.SigningAlgorithms }
func macAlgorithms(k *kms.KeyMetadata) []kms.MacAlgorithm         { return k.MacAlgorithms }

// messageFlags holds the flags of the commands that read a message and produce or check a signature or MAC.
type messageFlags struct {
	messageFile string // file with the message
	raw         bool   // whether the signature or MAC is raw bytes instead of base64
}

func (o *messageFlags) register(cmd *cobra.Command, what string) {
	cmd.Flags().StringVar(&o.messageFile, "in", "", "file with the message (default: standard input)")
	rawVar(cmd, &o.raw, false, what)
}

func rawVar(cmd *cobra.Command, p *bool, defaultValue bool, what string) {
	cmd.Flags().BoolVar(p, "raw", defaultValue, "the "+what+" is raw bytes instead of base64")
}

func formatFlag(cmd *cobra.Command, p *kms.SignatureFormat) {
	cli.EnumVar(cmd, p, "signature-format", kms.SignatureFormats,
		"ECDSA signature encoding: der (default) or raw (as in JSON Web Tokens)")
}

func algorithmFlag[T ~string](cmd *cobra.Command, p *T, words []T) {
	cli.EnumVar(cmd, p, "algorithm", words, "algorithm (default: the key's algorithm, if it has only one)")
}

func messageTypeFlag(cmd *cobra.Command, p *kms.MessageType) {
	cli.EnumVar(cmd, p, "message-type", kms.MessageTypes,
		"RAW (the message itself; default), DIGEST, or EXTERNAL_MU (ML-DSA only)")
}

// readSignatureOrMAC returns the signature or MAC to verify, from the argument or from file.
func (a commands) readSignatureOrMAC(args []string, file string, o *messageFlags, name string) ([]byte, error) {
	if (len(args) > 1) == (file != "") {
		return nil, cli.UsageErrorf("specify the %s as an argument or with --%s", name, name)
	}
	if len(args) > 1 {
		return cli.DecodeBase64([]byte(args[1]))
	}
	if file == "-" && (o.messageFile == "" || o.messageFile == "-") {
		return nil, cli.UsageErrorf("message and %s cannot both come from standard input", name)
	}
	b, err := a.ReadInput(file)
	if err != nil || o.raw {
		return b, err
	}
	return cli.Base64OrBytes(b)
}

// printBytes calls an operation that returns bytes and prints them in base64, or unchanged if raw is set.
func printBytes[Request, Answer any](ctx context.Context, a *cli.App, c *client.Client, method cli.Method[Request, Answer], r *Request, raw bool, of func(*Answer) []byte) error {
	if raw {
		return cli.CallRaw(ctx, a, c, method, r, of)
	}
	return cli.Call(ctx, a, c, method, r, func(w io.Writer, answer *Answer) { cli.Row(w, of(answer)) })
}

// connectAndPrintBytes connects to the cluster, calls an operation that returns bytes, and prints them as printBytes
// does.
func connectAndPrintBytes[Request, Answer any](ctx context.Context, a *cli.App, method cli.Method[Request, Answer],
	r *Request, raw bool, of func(*Answer) []byte) error {
	c, err := a.Connect()
	if err != nil {
		return err
	}
	return printBytes(ctx, a, c, method, r, raw, of)
}

func (a commands) sign() *cobra.Command {
	r := &kms.SignRequest{}
	var o messageFlags
	var out string
	cmd := &cobra.Command{
		Use: "sign KEY", Short: "Sign a file, a message or a digest", Args: keyAndInput,
		Long: `Signs standard input and prints the signature in base64. With RSA, ECDSA and
ML-DSA, input over 4096 bytes is hashed locally. For ML-DSA, local hashing
requires the kms:GetPublicKey permission. Ed25519 is limited to 4096 bytes.

` + cli.KeyHelp,
		Example: `  lockstep sign alias/signer --in release.tar --out release.sig
  echo -n "$HEADER.$CLAIMS" | lockstep sign alias/signer --signature-format raw --raw | basenc --base64url -w0 | tr -d =`,
		RunE: func(cmd *cobra.Command, args []string) error {
			r.KeyID = args[0]
			in, _ := os.Stat(o.messageFile)
			if stdin, ok := a.In.(*os.File); ok && in == nil {
				in, _ = stdin.Stat()
			}
			if old, err := os.Stat(out); err == nil && old.Mode().IsRegular() && os.SameFile(in, old) {
				return cli.UsageErrorf("--out would overwrite the message: choose another file")
			}
			return a.withMessage(cmd.Context(), o.messageFile, &r.Message, func(large io.Reader) error {
				return a.signMessage(cmd.Context(), r, large, o.raw, out)
			})
		},
	}
	o.register(cmd, "signature")
	cmd.Flags().StringVar(&out, "out", "", "file for the signature, written only on success")
	algorithmFlag(cmd, &r.SigningAlgorithm, kms.SigningAlgorithms)
	messageTypeFlag(cmd, &r.MessageType)
	formatFlag(cmd, &r.SignatureFormat)
	addKeyUseFlags(cmd, &r.GrantTokens, &r.DryRun)
	return cli.Calls(cmd, "Sign", "DescribeKey", "GetPublicKey")
}

func (a commands) verify() *cobra.Command {
	r := &kms.VerifyRequest{}
	var o messageFlags
	var file string
	cmd := &cobra.Command{
		Use: "verify KEY [SIGNATURE]", Short: "Check a signature: exit status 0 if it is valid",
		Args: cli.Between(1, 2, "KEY", "SIGNATURE"),
		Long: `Checks a signature over standard input. The exit status is 0 if the signature is
valid, and 1 if it is invalid or could not be checked. With RSA and ECDSA, input
over 4096 bytes is hashed locally. With ML-DSA, input over 4096 bytes (at most 1
GiB) is verified locally, which requires kms:GetPublicKey.

` + cli.KeyHelp,
		Example: "  lockstep verify alias/signer --signature release.sig --in release.txt\n  lockstep verify alias/signer MEUCIQ... --algorithm ECDSA_SHA_256 < release.txt",
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			r.KeyID = args[0]
			if r.Signature, err = a.readSignatureOrMAC(args, file, &o, "signature"); err != nil {
				return err
			}
			ctx := cmd.Context()
			return a.withMessage(ctx, o.messageFile, &r.Message, func(large io.Reader) error {
				c, err := a.prepareSignatureCall(ctx, r.KeyID, large != nil, r.MessageType, &r.SigningAlgorithm)
				if err != nil {
					return err
				}
				verify := (*client.Client).Verify
				if large != nil {
					verify = verifyLarge(large)
				}
				return cli.Call(ctx, a.App, c, verify, r, func(w io.Writer, v *kms.VerifyAnswer) {
					cli.Pairs(w, "VALID", v.SignatureValid, "ALGORITHM", v.SigningAlgorithm, "KEY ARN", v.KeyID)
				})
			})
		},
	}
	o.register(cmd, "signature")
	cmd.Flags().StringVar(&file, "signature", "", "file with the signature")
	algorithmFlag(cmd, &r.SigningAlgorithm, kms.SigningAlgorithms)
	messageTypeFlag(cmd, &r.MessageType)
	formatFlag(cmd, &r.SignatureFormat)
	addKeyUseFlags(cmd, &r.GrantTokens, &r.DryRun)
	return cli.Calls(cmd, "Verify", "DescribeKey", "GetPublicKey")
}

func (a commands) generateMac() *cobra.Command {
	r := &kms.GenerateMacRequest{}
	var o messageFlags
	cmd := &cobra.Command{
		Use: "generate-mac KEY", Short: "Compute the HMAC of up to 4096 bytes", Args: keyAndInput,
		Long:    "Computes the HMAC of standard input and prints it in base64.\n\n" + cli.KeyHelp,
		Example: "  lockstep generate-mac alias/mac --in token.txt > token.mac",
		RunE: func(cmd *cobra.Command, args []string) error {
			r.KeyID = args[0]
			c, err := a.prepareMacCall(cmd.Context(), o.messageFile, r.KeyID, &r.Message, &r.MacAlgorithm)
			if err != nil {
				return err
			}
			return printBytes(cmd.Context(), a.App, c, (*client.Client).GenerateMac, r, o.raw, func(answer *kms.GenerateMacAnswer) []byte { return answer.Mac })
		},
	}
	o.register(cmd, "MAC")
	algorithmFlag(cmd, &r.MacAlgorithm, kms.MacAlgorithms)
	addKeyUseFlags(cmd, &r.GrantTokens, &r.DryRun)
	return cli.Calls(cmd, "GenerateMac", "DescribeKey")
}

func (a commands) verifyMac() *cobra.Command {
	r := &kms.VerifyMacRequest{}
	var o messageFlags
	var file string
	cmd := &cobra.Command{
		Use: "verify-mac KEY [MAC]", Short: "Check an HMAC: exit status 0 if it is valid",
		Args: cli.Between(1, 2, "KEY", "MAC"),
		Long: `Checks the HMAC of standard input. The exit status is 0 if the HMAC is valid, and 1 if it is
invalid or could not be checked.

` + cli.KeyHelp,
		Example: "  lockstep verify-mac alias/mac --mac token.mac --in token.txt",
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			r.KeyID = args[0]
			if r.Mac, err = a.readSignatureOrMAC(args, file, &o, "mac"); err != nil {
				return err
			}
			c, err := a.prepareMacCall(cmd.Context(), o.messageFile, r.KeyID, &r.Message, &r.MacAlgorithm)
			if err != nil {
				return err
			}
			return cli.Call(cmd.Context(), a.App, c, (*client.Client).VerifyMac, r, func(w io.Writer, answer *kms.VerifyMacAnswer) {
				cli.Pairs(w, "VALID", answer.MacValid, "ALGORITHM", answer.MacAlgorithm, "KEY ARN", answer.KeyID)
			})
		},
	}
	o.register(cmd, "MAC")
	cmd.Flags().StringVar(&file, "mac", "", "file with the MAC")
	algorithmFlag(cmd, &r.MacAlgorithm, kms.MacAlgorithms)
	addKeyUseFlags(cmd, &r.GrantTokens, &r.DryRun)
	return cli.Calls(cmd, "VerifyMac", "DescribeKey")
}

var keyAndInput = cli.ExactlyOr("pass the message on standard input, or with --in FILE", "KEY")
