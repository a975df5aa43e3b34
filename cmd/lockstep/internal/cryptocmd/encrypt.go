// Package cryptocmd holds the commands that use keys: encryption, data keys, signatures, message authentication, key
// agreement and encapsulation, and random bytes.
//
// Plaintext is written only to standard output. An invalid signature or MAC results in exit status 1.
package cryptocmd

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"strings"

	"filippo.io/age/armor"
	"github.com/spf13/cobra"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/cli"
	"github.com/lockstep-kms/lockstep/internal/text"
	"github.com/lockstep-kms/lockstep/kms"
)

// commands builds the commands of this package.
type commands struct{ *cli.App }

// Commands returns the commands that use keys.
func Commands(a *cli.App) []*cobra.Command {
	c := commands{a}
	all := []*cobra.Command{c.encrypt(), c.decrypt(), c.reEncrypt(), c.generateDataKey(), c.generateDataKeyPair(), c.sign(), c.verify(),
		c.generateMac(), c.verifyMac(), c.deriveSharedSecret(), c.encapsulate(), c.decapsulate(), c.random()}
	for _, cmd := range all {
		a.ClientFlags(cmd)
	}
	return all
}

const (
	contextHelp   = "encryption context as NAME=VALUE, repeatable; decryption requires the same context"
	algorithmHelp = "encryption algorithm, for RSA keys (default SYMMETRIC_DEFAULT)"
)

// addKeyUseFlags defines --grant-token and --dry-run, for a command that uses a key.
func addKeyUseFlags(cmd *cobra.Command, tokens *[]string, dry *bool) {
	cli.GrantTokenVar(cmd, tokens)
	cli.DryRunVar(cmd, dry)
}

const (
	maxMessageBytes = 4096 // the most that a cluster signs or authenticates, and by default encrypts
	useFileEncrypt  = "'lockstep file encrypt' accepts input of any size"
)

func (a commands) encrypt() *cobra.Command {
	r := &kms.EncryptRequest{}
	var text, file string
	var raw bool
	var context []string
	cmd := &cobra.Command{
		Use: "encrypt KEY", Short: "Encrypt up to 4096 bytes",
		Args: cli.ExactlyOr("pass the plaintext on standard input, or with --in FILE or --plaintext-text TEXT", "KEY"),
		Long: `Encrypts standard input, up to 4096 bytes, and prints the ciphertext in base64.
For larger input, use 'lockstep file encrypt'.

` + cli.KeyHelp,
		Example: `  echo -n hello | lockstep encrypt alias/app > hello.encrypted
  lockstep encrypt alias/app --in password.txt --context purpose=backup
  lockstep encrypt alias/app --plaintext-text hello -o json`,
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			r.KeyID, r.Plaintext = args[0], []byte(text)
			if !cmd.Flags().Changed("plaintext-text") {
				r.Plaintext, err = a.ReadInput(file)
			} else if file != "" {
				return cli.UsageErrorf("--in and --plaintext-text cannot be used together")
			}
			if len(r.Plaintext) > kms.MaxPlaintext || errors.Is(err, cli.ErrInputTooLarge) {
				return fmt.Errorf("the input is too large: this command encrypts up to %d bytes (at most %d if "+
					"limits.max_plaintext_bytes is raised); %s", maxMessageBytes, kms.MaxPlaintext, useFileEncrypt)
			} else if err != nil {
				return err
			}
			if r.EncryptionContext, err = a.ParseContext(context); err != nil {
				return err
			}
			err = connectAndPrintBytes(cmd.Context(), a.App, (*client.Client).Encrypt, r, raw,
				func(answer *kms.EncryptAnswer) []byte { return answer.CiphertextBlob })
			code := kms.CodeOf(err)
			if len(r.Plaintext) > maxMessageBytes && (code == kms.CodeValidation || code == kms.CodeTooLarge) {
				return fmt.Errorf("%w; %s", err, useFileEncrypt)
			}
			return err
		},
	}
	f := cmd.Flags()
	f.StringVar(&file, "in", "", "file to encrypt (default: standard input)")
	f.StringVar(&text, "plaintext-text", "", "text to encrypt; visible to other local users while the command runs")
	rawVar(cmd, &raw, false, "ciphertext")
	f.StringArrayVar(&context, "context", nil, contextHelp)
	cli.EnumVar(cmd, &r.EncryptionAlgorithm, "algorithm", kms.EncryptionAlgorithms, algorithmHelp)
	addKeyUseFlags(cmd, &r.GrantTokens, &r.DryRun)
	return cli.Calls(cmd, "Encrypt")
}

// readCiphertext returns the ciphertext from args[i], which is in base64. Without that argument it reads the file,
// which may hold base64 or raw bytes. A ciphertext in Vault's text format is passed to the cluster unchanged.
func (a commands) readCiphertext(args []string, i int, file, name string) ([]byte, error) {
	if len(args) > i {
		if file != "" {
			return nil, cli.UsageErrorf("--in and %s cannot be used together", name)
		}
		if strings.HasPrefix(args[i], kms.VaultPrefix) {
			return []byte(args[i]), nil
		}
		b, err := cli.DecodeBase64([]byte(args[i]))
		if err != nil {
			return nil, fmt.Errorf("the %s argument is not base64: omit it to read standard input, or use --in FILE",
				name)
		}
		return b, nil
	}
	b, err := a.ReadInput(file)
	if bytes.HasPrefix(b, []byte("age-encryption.org/")) || bytes.HasPrefix(b, []byte(armor.Header)) {
		return nil, errors.New("the input is an age file: decrypt it with 'lockstep file decrypt'")
	}
	if errors.Is(err, cli.ErrInputTooLarge) {
		return nil, errors.New("the input is too large for a ciphertext: if it is an encrypted file, use 'lockstep " +
			"file decrypt'")
	} else if err != nil {
		return nil, err
	}
	if saved, err := text.Decode(b); err == nil && bytes.HasPrefix(saved, []byte(kms.VaultPrefix)) {
		return bytes.TrimSpace(saved), nil
	}
	return cli.Base64OrBytes(b)
}

// longestLikelyKeyName is shorter than any ciphertext in base64.
const longestLikelyKeyName = 48

func (a commands) decrypt() *cobra.Command {
	r := &kms.DecryptRequest{}
	var file string
	var raw bool
	var context []string
	cmd := &cobra.Command{
		Use: "decrypt [CIPHERTEXT]", Short: "Decrypt a ciphertext", Args: cli.AtMost("CIPHERTEXT"),
		Long: `Decrypts a ciphertext from the argument (base64), or from a file or standard
input (base64 or binary). Writes the plaintext as raw bytes, or in base64 with
--raw=false. A symmetric ciphertext identifies its key, so --key is optional.
With --key, a ciphertext under any other key is refused. Asymmetric keys require
--key and --algorithm.`,
		Example: `  lockstep decrypt < hello.encrypted
  lockstep decrypt --key alias/app --context purpose=backup --in password.encrypted > password.txt`,
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			const useKey = "to name a key, which a symmetric ciphertext does not need, use --key KEY"
			if r.CiphertextBlob, err = a.readCiphertext(args, 0, file, "CIPHERTEXT"); err != nil && len(args) > 0 {
				return fmt.Errorf("%w; %s", err, useKey)
			} else if err != nil {
				return err
			}
			if r.EncryptionContext, err = a.ParseContext(context); err != nil {
				return err
			}

			err = connectAndPrintBytes(cmd.Context(), a.App, (*client.Client).Decrypt, r, raw,
				func(answer *kms.DecryptAnswer) []byte { return answer.Plaintext })
			// Many key names are valid base64 too.
			mayBeKey := r.KeyID == "" && len(args) > 0 && len(args[0]) <= longestLikelyKeyName
			if mayBeKey && kms.CodeOf(err) == kms.CodeInvalidCiphertext {
				return fmt.Errorf("%w. The argument was taken as the ciphertext; %s", err, useKey)
			}
			return withCiphertextKey(err, r.CiphertextBlob)
		},
	}
	f := cmd.Flags()
	cli.KeyVar(cmd, &r.KeyID, "key", "decrypt with this key only")
	f.StringVar(&file, "in", "", "file to decrypt (default: standard input)")
	rawVar(cmd, &raw, true, "plaintext")
	f.StringArrayVar(&context, "context", nil, "encryption context used for encryption, NAME=VALUE, repeatable")
	cli.EnumVar(cmd, &r.EncryptionAlgorithm, "algorithm", kms.EncryptionAlgorithms, algorithmHelp)
	addKeyUseFlags(cmd, &r.GrantTokens, &r.DryRun)
	return cli.Calls(cmd, "Decrypt")
}

// withCiphertextKey adds the key ID from a ciphertext's header to the cluster's refusal. The cluster does not say which
// key is missing, and the user needs its ID to recover it. The header does not tell the two forms of an ID apart.
func withCiphertextKey(err error, ciphertext []byte) error {
	key, hasHeader := headerKeyID(ciphertext)
	if err == nil || !hasHeader || cli.IsTransient(err) || kms.CodeOf(err) == kms.CodeUnauthenticated {
		return err
	}
	id, multiRegionID := kms.KeyIDFromBytes(key), kms.MultiRegionIDFromBytes(key)
	if strings.Contains(err.Error(), id) || strings.Contains(err.Error(), multiRegionID) {
		return err
	}
	return fmt.Errorf("%w; the ciphertext names the key %s (or %s, if it is a multi-Region key)",
		err, id, multiRegionID)
}

// headerKeyID reads the header of a symmetric ciphertext, which service/material defines: the format version, the
// algorithm (1, or 2 for an external key store) and the key ID. It also reads a ciphertext that was cut off.
func headerKeyID(ciphertext []byte) (id [16]byte, ok bool) {
	const start = 2
	if len(ciphertext) < start+len(id) || ciphertext[0] != 1 || (ciphertext[1] != 1 && ciphertext[1] != 2) {
		return id, false
	}
	return [16]byte(ciphertext[start:]), true
}

func (a commands) reEncrypt() *cobra.Command {
	r := &kms.ReEncryptRequest{}
	var file string
	var raw, noContext bool
	var sourceContext, context []string
	cmd := &cobra.Command{
		Use: "re-encrypt KEY [CIPHERTEXT]", Short: "Re-encrypt a ciphertext under another key",
		Args: cli.Between(1, 2, "KEY", "CIPHERTEXT"),
		Long: `Decrypts base64 ciphertext from the argument or standard input and encrypts it under KEY.
The plaintext never leaves the node. If the old ciphertext has an encryption context, give the new one
a context with --context, or drop it with --no-context.

` + cli.KeyHelp,
		Example: "  lockstep re-encrypt alias/new < old.encrypted > new.encrypted",
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			r.KeyID = args[0]
			if r.CiphertextBlob, err = a.readCiphertext(args, 1, file, "CIPHERTEXT"); err != nil {
				return err
			}
			if r.SourceEncryptionContext, err = a.ParseContext(sourceContext); err != nil {
				return err
			}
			if r.DestinationEncryptionContext, err = a.ParseContext(context); err != nil {
				return err
			}
			isSymmetric := cmp.Or(r.DestinationEncryptionAlgorithm, kms.AlgorithmSymmetricDefault) ==
				kms.AlgorithmSymmetricDefault
			if noContext {
				r.DestinationEncryptionContext = map[string]string{}
			} else if isSymmetric && len(sourceContext) > 0 && len(context) == 0 {
				return cli.UsageErrorf("the new ciphertext would have no encryption context: repeat it with " +
					"--context to keep it, or add --no-context to drop it")
			}
			err = connectAndPrintBytes(cmd.Context(), a.App, (*client.Client).ReEncrypt, r, raw,
				func(answer *kms.ReEncryptAnswer) []byte { return answer.CiphertextBlob })
			return withCiphertextKey(err, r.CiphertextBlob)
		},
	}
	f := cmd.Flags()
	cli.KeyVar(cmd, &r.SourceKeyID, "from", "decrypt with this key only")
	f.StringVar(&file, "in", "", "file with the ciphertext (default: standard input)")
	rawVar(cmd, &raw, false, "new ciphertext")
	f.StringArrayVar(&sourceContext, "source-context", nil, "encryption context of the old ciphertext, NAME=VALUE, repeatable")
	f.StringArrayVar(&context, "context", nil, "encryption context of the new ciphertext, NAME=VALUE, repeatable")
	f.BoolVar(&noContext, "no-context", false, "drop the encryption context of the old ciphertext")
	cmd.MarkFlagsMutuallyExclusive("context", "no-context")
	cli.EnumVar(cmd, &r.SourceEncryptionAlgorithm, "source-algorithm", kms.EncryptionAlgorithms,
		"encryption algorithm of the old ciphertext, for RSA keys (default SYMMETRIC_DEFAULT)")
	cli.EnumVar(cmd, &r.DestinationEncryptionAlgorithm, "algorithm", kms.EncryptionAlgorithms, algorithmHelp)
	addKeyUseFlags(cmd, &r.GrantTokens, &r.DryRun)
	return cli.Calls(cmd, "ReEncrypt")
}
