package keycmd

import (
	"context"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/cli"
	"github.com/lockstep-kms/lockstep/kms"
)

// fileImport is one run of 'lockstep key import'.
type fileImport struct {
	commands
	importFlags
	parameters kms.GetParametersForImportRequest
	encoding   encoding
}

func (a commands) importMaterial() *cobra.Command {
	o := &fileImport{commands: a}
	var file string
	cmd := &cobra.Command{
		Use: "import KEY --material FILE", Short: "Import your own material into a key of origin EXTERNAL",
		Args: cli.Exactly("KEY"),
		Long: `Imports your own key material. The command gets a wrapping key from the node, and
uses that key to encrypt the material on this machine before sending it.
FILE holds a symmetric key (32 bytes for SYMMETRIC_DEFAULT), an HMAC key,
or a private key in PEM, DER, OpenSSH or JWK format; "-" is standard input. If
the file has another format or a passphrase, the command fails and explains how
to import it. Keep your own copy of the material. If the imported material
expires or is deleted, you must import it again to use the key.

If a key's text could also be hex or base64, specify --encoding, unless you are
importing it again. With raw, every byte of the file is part of the key.

If the material is on an offline machine, use 'lockstep key import-parameters' and
'lockstep key import-material' instead.

` + cli.KeyHelp,
		Example: `  lockstep key import alias/ours --material ours.bin
  lockstep key import alias/tokens --material key.txt --encoding hex
  lockstep key import alias/signer --material signer.pem --expires 365d`,
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := o.fillRequest(args[0], time.Now()); err != nil {
				return err
			}
			content, err := a.ReadInput(file)
			if err != nil {
				return err
			}
			defer clear(content)
			return o.adviseRepeat(adviseConversion(cmd, args[0], file, o.run(cmd.Context(), content)))
		},
	}
	cmd.Flags().StringVar(&file, "material", "", "file with the material")
	_ = cmd.MarkFlagRequired("material")
	cli.EnumVar(cmd, &o.encoding, "encoding", encodings, "how the key is written in the file: raw, hex or base64")
	wrappingFlags(cmd, &o.parameters)
	o.register(cmd)
	return cli.Calls(a.WriteFlags(cmd), "GetParametersForImport", "ImportKeyMaterial")
}

func (o *fileImport) run(ctx context.Context, content []byte) error {
	k, err := o.read(content)
	if err != nil {
		return err
	}
	readings := k.readings()
	if len(readings) == 0 {
		return k.checkSize()
	}

	c, err := o.Connect()
	if err != nil {
		return err
	}
	key := o.request.KeyID
	o.parameters.KeyID = key
	wrapping, err := c.GetParametersForImport(ctx, &o.parameters)
	if err != nil {
		return err
	}
	o.request.ImportToken = wrapping.ImportToken
	send := func(k keyFile) (err error) {
		o.request.EncryptedKeyMaterial, err = Wrap(o.parameters.WrappingAlgorithm, wrapping.PublicKey, k.material)
		if err != nil {
			return err
		}
		return cli.Call(ctx, o.App, c, (*client.Client).ImportKeyMaterial, &o.request, describeMaterial)
	}

	if k.doubt == nil || !k.isAmbiguousFor(describeSpec(ctx, c, key)) {
		err := send(k)
		if kms.CodeOf(err) == kms.CodeIncorrectKeyMaterial {
			return explainMismatch(ctx, c, key, k, err)
		}
		return err
	}

	// The cluster accepts a reimport only if it matches, so trying each reading cannot store a wrong one.
	if o.request.ImportType != kms.ImportNewMaterial {
		o.request.ImportType = kms.ImportExistingMaterial
		for _, reading := range readings {
			if err := send(reading); kms.CodeOf(err) != kms.CodeIncorrectKeyMaterial {
				return err
			}
		}
	}
	return k.doubt
}

func (o *fileImport) read(content []byte) (keyFile, error) {
	if o.encoding == "" {
		return parseKeyFile(content)
	}
	if o.encoding == encodingRaw && hasMargins(content) {
		o.Warn("Warning: with --encoding raw, the line endings, blanks and quotes in the file are part of the key.")
	}
	material, err := o.encoding.decode(content)
	return keyFile{material: material}, err
}

// readings returns each material of a valid size that the file may stand for.
func (k keyFile) readings() []keyFile {
	all := []keyFile{k}
	if k.doubt != nil && k.spec == "" {
		fromHex, _ := encodingHex.decode(k.material)
		fromBase64, _ := encodingBase64.decode(k.material)
		all = append(all, keyFile{material: fromHex}, keyFile{material: fromBase64})
	}
	return slices.DeleteFunc(all, func(one keyFile) bool { return one.checkSize() != nil })
}
