package cryptocmd

import (
	"io"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/cli"
	"github.com/lockstep-kms/lockstep/kms"
)

func (a commands) generateDataKey() *cobra.Command {
	r := &kms.GenerateDataKeyRequest{KeySpec: kms.DataKeyAES256}
	var length int
	var without bool
	var context []string
	cmd := &cobra.Command{
		Use: "generate-data-key KEY", Short: "Generate a data key, in plaintext and encrypted",
		Args: cli.Exactly("KEY"),
		Long: `Generates a random data key. Encrypt your data with the plaintext key, store the encrypted
key with the data, and discard the plaintext key. To recover the key, run 'lockstep decrypt'.

` + cli.KeyHelp,
		Example: `  lockstep generate-data-key alias/app
  lockstep generate-data-key alias/app --spec AES_128 -o json
  lockstep generate-data-key alias/app --bytes 64 --without-plaintext`,
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			r.KeyID = args[0]
			if r.EncryptionContext, err = a.ParseContext(context); err != nil {
				return err
			}
			if cmd.Flags().Changed("bytes") {
				r.NumberOfBytes = &length
				if !cmd.Flags().Changed("spec") {
					r.KeySpec = ""
				}
			}
			method := (*client.Client).GenerateDataKey
			if without {
				method = (*client.Client).GenerateDataKeyWithoutPlaintext
			}
			return cli.Run(cmd.Context(), a.App, method, r, func(w io.Writer, answer *kms.GenerateDataKeyAnswer) {
				if len(answer.Plaintext) > 0 {
					cli.Row(w, "PLAINTEXT", []byte(answer.Plaintext))
				}
				cli.Pairs(w, "CIPHERTEXT", answer.CiphertextBlob, "KEY ARN", answer.KeyID)
			})
		},
	}
	f := cmd.Flags()
	cli.EnumVar(cmd, &r.KeySpec, "spec", kms.DataKeySpecs, "AES_256 or AES_128")
	f.IntVar(&length, "bytes", 0, "length in bytes, 1 to 1024, instead of --spec")
	f.BoolVar(&without, "without-plaintext", false, "return only the encrypted key")
	f.StringArrayVar(&context, "context", nil, contextHelp)
	addKeyUseFlags(cmd, &r.GrantTokens, &r.DryRun)
	return cli.Calls(cmd, "GenerateDataKey", "GenerateDataKeyWithoutPlaintext")
}

func (a commands) generateDataKeyPair() *cobra.Command {
	r := &kms.GenerateDataKeyPairRequest{}
	var without bool
	var context []string
	cmd := &cobra.Command{
		Use: "generate-data-key-pair KEY --spec SPEC", Short: "Generate a key pair with an encrypted private key",
		Args: cli.Exactly("KEY"),
		Long: `Generates a random key pair. The private key is encrypted with KEY, which must be symmetric.
To decrypt the private key, run 'lockstep decrypt'.
The private key is PKCS #8 and the public key is SubjectPublicKeyInfo, both in DER and printed in base64.

` + cli.KeyHelp,
		Example: `  lockstep generate-data-key-pair alias/app --spec ECC_NIST_P256
  lockstep generate-data-key-pair alias/app --spec RSA_2048 --without-plaintext -o json`,
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			r.KeyID = args[0]
			if r.EncryptionContext, err = a.ParseContext(context); err != nil {
				return err
			}
			method := (*client.Client).GenerateDataKeyPair
			if without {
				method = (*client.Client).GenerateDataKeyPairWithoutPlaintext
			}
			return cli.Run(cmd.Context(), a.App, method, r, func(w io.Writer, answer *kms.GenerateDataKeyPairAnswer) {
				if len(answer.PrivateKeyPlaintext) > 0 {
					cli.Row(w, "PRIVATE KEY", []byte(answer.PrivateKeyPlaintext))
				}
				cli.Pairs(w, "ENCRYPTED", answer.PrivateKeyCiphertextBlob, "PUBLIC KEY", answer.PublicKey, "SPEC", answer.KeyPairSpec, "KEY ARN", answer.KeyID)
			})
		},
	}
	cli.EnumVar(cmd, &r.KeyPairSpec, "spec", kms.DataKeyPairSpecs, "type of the key pair")
	_ = cmd.MarkFlagRequired("spec")
	cmd.Flags().BoolVar(&without, "without-plaintext", false, "omit the plaintext private key")
	cmd.Flags().StringArrayVar(&context, "context", nil, contextHelp)
	addKeyUseFlags(cmd, &r.GrantTokens, &r.DryRun)
	return cli.Calls(cmd, "GenerateDataKeyPair", "GenerateDataKeyPairWithoutPlaintext")
}

func (a commands) random() *cobra.Command {
	var raw bool
	cmd := &cobra.Command{
		Use: "random [BYTES]", Short: "Print random bytes, in base64 or raw", Args: cli.AtMost("BYTES"),
		Example: "  lockstep random 32\n  lockstep random 16 --raw | xxd -p",
		RunE: func(cmd *cobra.Command, args []string) error {
			n := 32
			if len(args) == 1 {
				var err error
				if n, err = strconv.Atoi(args[0]); err != nil {
					return cli.UsageErrorf("%q is not a number of bytes", args[0])
				}
			}
			return connectAndPrintBytes(cmd.Context(), a.App, (*client.Client).GenerateRandom,
				&kms.GenerateRandomRequest{NumberOfBytes: &n}, raw,
				func(answer *kms.GenerateRandomAnswer) []byte { return answer.Plaintext })
		},
	}
	rawVar(cmd, &raw, false, "output")
	return cli.Calls(cmd, "GenerateRandom")
}
