package cryptocmd

import (
	"bytes"
	"encoding/asn1"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/cli"
	"github.com/lockstep-kms/lockstep/internal/text"
	"github.com/lockstep-kms/lockstep/kms"
)

// publicKeyDER returns the DER form of the public key in a PEM or DER file. The cluster validates the key, but a
// private key that was given by mistake is rejected here so that it is never sent.
func publicKeyDER(file []byte) ([]byte, error) {
	var block *pem.Block
	blocks, err := text.PEM(file)
	if err == nil {
		block, _ = pem.Decode(blocks)
	}
	switch {
	case block != nil && block.Type != "PUBLIC KEY":
		return nil, fmt.Errorf("the file contains a %s, not a public key", strings.ToLower(block.Type))
	case block != nil:
		return block.Bytes, nil
	}
	// In DER, every kind of private key starts with a version number, and no public key does.
	_, err = asn1.Unmarshal(file, &struct{ Version int }{})
	if err == nil || bytes.Contains(blocks, []byte("PRIVATE KEY")) {
		return nil, errors.New("the file contains a private key, not a public key")
	}
	return file, nil
}

func (a commands) deriveSharedSecret() *cobra.Command {
	r := &kms.DeriveSharedSecretRequest{KeyAgreementAlgorithm: kms.ECDH}
	var file string
	var raw bool
	cmd := &cobra.Command{
		Use: "derive-shared-secret KEY --public-key FILE", Short: "Derive a shared secret from a public key (ECDH)",
		Args: cli.Exactly("KEY"),
		Long: `Derives a shared secret from KEY and a peer's public key, and prints the secret
in base64. FILE holds the public key in PEM or DER format; "-" is standard input.
The secret is the raw ECDH x-coordinate. Derive keys from the secret instead of
using it directly as a key.

` + cli.KeyHelp,
		Example: "  lockstep derive-shared-secret alias/agree --public-key theirs.pem",
		RunE: func(cmd *cobra.Command, args []string) error {
			r.KeyID = args[0]
			given, err := a.ReadInput(file)
			if err != nil {
				return err
			}
			if r.PublicKey, err = publicKeyDER(given); err != nil {
				return err
			}
			return connectAndPrintBytes(cmd.Context(), a.App, (*client.Client).DeriveSharedSecret, r, raw,
				func(answer *kms.DeriveSharedSecretAnswer) []byte { return answer.SharedSecret })
		},
	}
	cmd.Flags().StringVar(&file, "public-key", "", "file with the peer's public key")
	_ = cmd.MarkFlagRequired("public-key")
	rawVar(cmd, &raw, false, "secret")
	cli.EnumVar(cmd, &r.KeyAgreementAlgorithm, "algorithm", kms.KeyAgreementAlgorithms, "key agreement algorithm")
	addKeyUseFlags(cmd, &r.GrantTokens, &r.DryRun)
	return cli.Calls(cmd, "DeriveSharedSecret")
}

func (a commands) encapsulate() *cobra.Command {
	r := &kms.EncapsulateRequest{EncapsulationAlgorithm: kms.MLKEM}
	cmd := &cobra.Command{
		Use: "encapsulate KEY", Short: "Generate a shared secret and ciphertext (ML-KEM)", Args: cli.Exactly("KEY"),
		Long: "Generates a 32-byte shared secret and its ciphertext. Decapsulating the ciphertext with KEY " +
			"returns the secret.\n\n" + cli.KeyHelp,
		Example: "  lockstep encapsulate alias/kem -o json",
		RunE: func(cmd *cobra.Command, args []string) error {
			r.KeyID = args[0]
			return cli.Run(cmd.Context(), a.App, (*client.Client).Encapsulate, r, func(w io.Writer, answer *kms.EncapsulateAnswer) {
				cli.Pairs(w, "SHARED SECRET", []byte(answer.SharedSecret), "CIPHERTEXT", answer.SharedSecretCiphertextBlob, "KEY ARN", answer.KeyID)
			})
		},
	}
	cli.EnumVar(cmd, &r.EncapsulationAlgorithm, "algorithm", kms.EncapsulationAlgorithms, "encapsulation algorithm")
	addKeyUseFlags(cmd, &r.GrantTokens, &r.DryRun)
	return cli.Calls(cmd, "Encapsulate")
}

func (a commands) decapsulate() *cobra.Command {
	r := &kms.DecapsulateRequest{EncapsulationAlgorithm: kms.MLKEM}
	var file string
	var raw bool
	cmd := &cobra.Command{
		Use: "decapsulate KEY [CIPHERTEXT]", Short: "Recover the shared secret from a ciphertext (ML-KEM)",
		Args:    cli.Between(1, 2, "KEY", "CIPHERTEXT"),
		Long:    "Reads base64 ciphertext from the argument or standard input and prints the shared secret in base64.\n\n" + cli.KeyHelp,
		Example: "  lockstep decapsulate alias/kem --in secret.ciphertext",
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			r.KeyID = args[0]
			if r.SharedSecretCiphertextBlob, err = a.readCiphertext(args, 1, file, "CIPHERTEXT"); err != nil {
				return err
			}
			return connectAndPrintBytes(cmd.Context(), a.App, (*client.Client).Decapsulate, r, raw,
				func(answer *kms.DecapsulateAnswer) []byte { return answer.SharedSecret })
		},
	}
	cmd.Flags().StringVar(&file, "in", "", "file with the ciphertext (default: standard input)")
	rawVar(cmd, &raw, false, "secret")
	cli.EnumVar(cmd, &r.EncapsulationAlgorithm, "algorithm", kms.EncapsulationAlgorithms, "encapsulation algorithm")
	addKeyUseFlags(cmd, &r.GrantTokens, &r.DryRun)
	return cli.Calls(cmd, "Decapsulate")
}
