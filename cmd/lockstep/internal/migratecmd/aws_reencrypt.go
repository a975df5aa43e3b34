package migratecmd

import (
	"bytes"
	"context"
	"crypto/subtle"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"

	"github.com/spf13/cobra"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/cli"
	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/outfile"
	"github.com/lockstep-kms/lockstep/internal/awsenv"
	"github.com/lockstep-kms/lockstep/internal/platform"
	"github.com/lockstep-kms/lockstep/internal/text"
	"github.com/lockstep-kms/lockstep/kms"
)

const awsMaxCiphertextBytes = 6144

// awsReEncryption decrypts ciphertexts at AWS and encrypts them again in the cluster.
type awsReEncryption struct {
	app                       *cli.App
	sourceKey, destinationKey string
	algorithm                 kms.EncryptionAlgorithm
	context                   map[string]string

	source  *awsSource
	cluster *client.Client
	copies  awsCopies
}

func (a commands) awsReEncrypt() *cobra.Command {
	e := &awsReEncryption{app: a.App}
	var pairs []string
	var lines string
	cmd := &cobra.Command{Use: "re-encrypt [FILE...]", Short: "Re-encrypt AWS KMS ciphertexts under the migrated keys",
		Long: `Decrypts each ciphertext with AWS KMS, encrypts it under the migrated key with
the same encryption context, and checks that the result decrypts. The command
keeps plaintexts only in memory.

Each FILE holds one ciphertext, raw or in base64. The result goes to FILE.new in
the same form. No file is overwritten.

--lines reads one JSON object per line, with "ciphertext" in base64 and
optionally "encryption_context". The command prints each object with
"new_ciphertext" and "new_key_id" added, or with "migration_error" if
re-encryption failed. To retry the failures, pass that output to --lines.`,
		Example: "  lockstep migrate aws re-encrypt --context app=shop *.key\n  lockstep migrate aws re-encrypt --lines rows.jsonl > moved.jsonl",
		RunE: func(cmd *cobra.Command, files []string) (err error) {
			if (lines == "") == (len(files) == 0) {
				return cli.UsageErrorf("specify either files or --lines")
			}
			if e.context, err = a.ParseContext(pairs); err != nil {
				return err
			}
			if err := e.connect(cmd.Context()); err != nil {
				return err
			}
			if lines != "" {
				return e.reEncryptLines(cmd.Context(), lines)
			}
			return e.reEncryptFiles(cmd.Context(), files)
		},
	}
	f := cmd.Flags()
	f.StringArrayVar(&pairs, "context", nil, "encryption context NAME=VALUE, repeatable")
	f.StringVar(&lines, "lines", "", "`file` of JSON lines, or - for standard input")
	f.StringVar(&e.destinationKey, "key", "", "Lockstep key (default: the key migrated from the ciphertext's AWS key)")
	f.StringVar(&e.sourceKey, "source-key", "", "AWS KMS key to decrypt with; required for RSA keys")
	cli.EnumVar(cmd, &e.algorithm, "algorithm", kms.EncryptionAlgorithms, "algorithm to decrypt and re-encrypt with; "+
		"required for RSA")
	return cli.Calls(cmd, kms.OpGetResources.Name, kms.OpEncrypt.Name, kms.OpDecrypt.Name)
}

func (e *awsReEncryption) connect(ctx context.Context) (err error) {
	if err := platform.Harden(); err != nil {
		return err
	}
	if e.cluster, err = e.app.Connect(); err != nil {
		return err
	}

	e.app.WarnOfAWSProfile("KMS")
	if e.source, err = newAWSSource(e.app.Env); err == nil && e.destinationKey == "" {
		e.copies, err = findAWSCopies(ctx, e.cluster)
	}
	return err
}

// reEncrypt converts an AWS ciphertext to a ciphertext of this cluster, and returns the new ciphertext with its key. It
// verifies that both decrypt to the same plaintext. If the parameter earlier holds the result of a previous run, that
// ciphertext is verified and returned instead.
func (e *awsReEncryption) reEncrypt(ctx context.Context, ciphertext []byte, pairs map[string]string, earlier []byte) (
	moved []byte, key string, err error) {
	if len(ciphertext) == 0 || len(ciphertext) > awsMaxCiphertextBytes {
		return nil, "", fmt.Errorf("an AWS KMS ciphertext must be 1 to %d bytes, not %d", awsMaxCiphertextBytes,
			len(ciphertext))
	}
	var opened struct {
		KeyID     string
		Plaintext kms.Sensitive
	}
	err = e.source.call(ctx, "Decrypt", struct {
		awsRequest
		CiphertextBlob      []byte
		EncryptionContext   map[string]string       `json:",omitempty"`
		EncryptionAlgorithm kms.EncryptionAlgorithm `json:",omitempty"`
	}{awsRequest{KeyID: e.sourceKey}, ciphertext, pairs, e.algorithm}, &opened)
	if r, ok := errors.AsType[*awsenv.ServiceError](err); ok && r.Type == "InvalidCiphertextException" {
		return nil, "", errors.New("AWS cannot decrypt the ciphertext (InvalidCiphertextException): check the " +
			"encryption context")
	} else if err != nil {
		return nil, "", err
	}
	defer clear(opened.Plaintext)
	if key, err = e.destinationFor(opened.KeyID); err != nil {
		return nil, "", err
	}
	if moved = earlier; moved == nil {
		made, err := e.cluster.Encrypt(ctx, &kms.EncryptRequest{KeyID: key, Plaintext: opened.Plaintext,
			EncryptionContext: pairs, EncryptionAlgorithm: e.algorithm})
		if err != nil {
			return nil, "", err
		}
		moved = made.CiphertextBlob
	}
	back, err := e.cluster.Decrypt(ctx, &kms.DecryptRequest{KeyID: key, CiphertextBlob: moved, EncryptionContext: pairs,
		EncryptionAlgorithm: e.algorithm})
	if err != nil {
		return nil, "", err
	}
	defer clear(back.Plaintext)
	if subtle.ConstantTimeCompare(back.Plaintext, opened.Plaintext) != 1 {
		return nil, "", errors.New("verification failed: the new ciphertext decrypts to a different plaintext than " +
			"the original")
	}
	return moved, back.KeyID, nil
}

func (e *awsReEncryption) destinationFor(original string) (string, error) {
	if e.destinationKey != "" {
		return e.destinationKey, nil
	}
	found, err := e.copies.lookup(original)
	if err == nil && found.arn == "" {
		err = fmt.Errorf("the ciphertext's AWS key %s has not been migrated, or its copy has lost its tag. If a copy "+
			"exists, %s. Otherwise run 'lockstep migrate aws', or specify --key", original, restoreTag("KEY", original))
	}
	return found.arn, err
}

// awsFileOutcome is the result of re-encrypting one file.
type awsFileOutcome struct {
	File    string `json:"file"`
	NewFile string `json:"new_file,omitempty"`
	KeyID   string `json:"key_id,omitempty"`
	Error   string `json:"error,omitempty"`
}

func (e *awsReEncryption) reEncryptFiles(ctx context.Context, names []string) error {
	var all []awsFileOutcome
	var fatal error
	left := len(names)
	for _, name := range names {
		key, err := e.reEncryptFile(ctx, name, name+".new")
		f, said := awsFileOutcome{File: name, NewFile: name + ".new", KeyID: key}, " -> "+name+".new"
		if err != nil {
			f, said = awsFileOutcome{File: name, Error: cli.OneLine(err)}, ": "+cli.OneLine(err)
		} else {
			left--
		}
		if all = append(all, f); !e.app.WantsJSON() {
			fmt.Fprintln(e.app.Out, e.app.Aim(cli.Cell(name+said)))
		}
		if isFatalAWSError(err) {
			fatal = err
			break
		}
	}
	if err := e.app.Print(map[string]any{"files": all}, func(io.Writer) {}); err != nil || left == 0 {
		return err
	}
	return errors.Join(fmt.Errorf("%d of %s %s not re-encrypted", left, text.Count(len(names), "file"),
		text.Plural(left, "was", "were")), fatal)
}

// readCiphertext returns the ciphertext in a file, and whether the file held raw bytes rather than base64.
func (e *awsReEncryption) readCiphertext(name string) (ciphertext []byte, raw bool, err error) {
	content, err := e.app.ReadInput(name)
	if err != nil {
		return nil, false, err
	}
	if ciphertext, err = cli.Base64OrBytes(content); err == nil && len(ciphertext) == 0 {
		err = errors.New("the file is empty")
	}
	return ciphertext, bytes.Equal(ciphertext, content), err
}

func (e *awsReEncryption) reEncryptFile(ctx context.Context, name, newName string) (key string, err error) {
	info, err := os.Stat(name)
	if err != nil {
		return "", err
	}
	ciphertext, raw, err := e.readCiphertext(name)
	if err != nil {
		return "", err
	}
	if earlier, _, err := e.readCiphertext(newName); !errors.Is(err, fs.ErrNotExist) {
		if err == nil {
			_, key, err = e.reEncrypt(ctx, ciphertext, e.context, earlier)
		}
		if err != nil {
			return "", fmt.Errorf("%s exists and could not be verified: %w", newName, err)
		}
		return key, nil
	}
	moved, key, err := e.reEncrypt(ctx, ciphertext, e.context, nil)
	if err != nil {
		return "", err
	}
	if !raw {
		moved = append(base64.StdEncoding.AppendEncode(nil, moved), '\n')
	}
	return key, outfile.Replace(newName, moved, info.Mode().Perm())
}
