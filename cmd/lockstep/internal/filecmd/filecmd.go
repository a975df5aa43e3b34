// Package filecmd encrypts and decrypts files of any size in age's format, as 'lockstep file' and as a plugin of age.
// The content stays on this machine, and the cluster wraps only the file's key.
//
// The most important invariant is that a file named by --out is either whole or as it was before, and that
// only --overwrite destroys what it held.
package filecmd

import (
	"fmt"
	"io"

	"filippo.io/age/plugin"
	"github.com/spf13/cobra"

	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/cli"
	"github.com/lockstep-kms/lockstep/kms"
)

// commands builds the commands of this package.
type commands struct{ *cli.App }

// Command returns 'lockstep file'.
func Command(app *cli.App) *cobra.Command {
	a := commands{app}
	return a.ClientFlags(cli.Group("file", "Encrypt and decrypt files of any size",
		`Files use the age format (age-encryption.org). Each file has its own data key,
which is stored in the file, encrypted under a Lockstep key. The content never
leaves this machine.

To read and write these files with the age tool, also put the lockstep program
on the PATH under the name age-plugin-lockstep.`,
		a.encrypt(), a.decrypt(), a.recipient(), a.identity()))
}

const outputHelp = `The --out file appears only after all output has been written. A new file gets
mode 0600. If the file already exists, it keeps its owner, group and mode,
except that permissions for other users are removed. Its previous contents are
saved as FILE.~N~, unless you specify --overwrite.`

func (a commands) newJob(cmd *cobra.Command, contextHelp string, args ...string) *job {
	j := &job{app: a.App}
	cmd.Flags().StringVar(&j.in, "in", "", "`file` to read (default: standard input)")
	cmd.Flags().StringVar(&j.out, "out", "", "`file` to write (default: standard output)")
	cmd.Flags().BoolVar(&j.overwrite, "overwrite", false, "replace an existing --out file without keeping a copy")
	cmd.Flags().StringArrayVar(&j.pairs, "context", nil, contextHelp)
	cli.GrantTokenVar(cmd, &j.key.tokens)
	cmd.Args = func(cmd *cobra.Command, given []string) error {
		err := cli.Exactly(args...)(cmd, given)
		if len(given) > len(args) {
			return fmt.Errorf("%w; specify files with --in and --out", err)
		}
		return err
	}
	return j
}

func (a commands) encrypt() *cobra.Command {
	cmd := &cobra.Command{Use: "encrypt KEY", Short: "Encrypt a file or a stream",
		Long: "Encrypts a file or a stream of any size under a symmetric key.\n\n" + outputHelp + "\n\n" + cli.KeyHelp,
		Example: `  lockstep file encrypt alias/app --in backup.tar --out backup.tar.age
  pg_dump shop | lockstep file encrypt alias/app --context db=shop > shop.age`}
	j := a.newJob(cmd, "encryption context as `NAME=VALUE`, repeatable; stored unencrypted in the file", "KEY")
	j.encrypts = true
	armored := cmd.Flags().Bool("armor", false, "write PEM text instead of binary output")
	j.convert = func(out io.Writer, in io.Reader) error { return encrypt(out, in, &j.key, *armored) }
	j.onTerminal = func(out output) (output, error) {
		if !*armored {
			return nil, cli.UsageErrorf("the output is binary, and would garble the terminal: " +
				"use --out FILE, a pipe or --armor")
		}
		return out, nil
	}
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		j.key.key = args[0]
		return j.run(cmd.Context())
	}
	return cli.Calls(cmd, kms.OpEncrypt.Name)
}

func (a commands) decrypt() *cobra.Command {
	cmd := &cobra.Command{Use: "decrypt", Short: "Decrypt a file or a stream",
		Long: "Decrypts a file that 'lockstep file encrypt' wrote. The file identifies its key.\n\n" + outputHelp + `

If the input was truncated or modified, no output file is created. If you
decrypt to standard output, the data that precedes the damaged part is still
written, so check the exit status.`,
		Example: `  lockstep file decrypt --in backup.tar.age --out backup.tar
  lockstep file decrypt --key alias/app --context db=shop < shop.age | psql shop`}
	j := a.newJob(cmd, "require this `NAME=VALUE` in the file's encryption context, repeatable")
	cli.KeyVar(cmd, &j.key.key, "key", "decrypt with this key only")
	j.convert = func(out io.Writer, in io.Reader) error { return decrypt(out, in, &j.key) }
	j.onTerminal = func(out output) (output, error) { return &screen{output: out}, nil }
	cmd.RunE = func(cmd *cobra.Command, _ []string) error { return j.run(cmd.Context()) }
	return cli.Calls(cmd, kms.OpDecrypt.Name)
}

func (a commands) recipient() *cobra.Command {
	return &cobra.Command{Use: "recipient KEY", Short: "Print the age recipient for a key",
		Long: "Prints the age recipient for KEY. The recipient contains the key's name instead of a\npublic key, so " +
			"age contacts the cluster for each file that it encrypts.\n\n" + cli.KeyHelp,
		Example: `  lockstep file recipient alias/app > recipients.txt
  age -R recipients.txt -o backup.tar.age backup.tar`,
		Args: cli.Exactly("KEY"),
		RunE: func(_ *cobra.Command, args []string) error {
			if _, err := kms.ParseKeyRef(args[0]); err != nil {
				return cli.UsageErrorf("%q is not a valid key name. %s", args[0], cli.KeyHelp)
			}
			data := append([]byte{recipientVersion}, args[0]...)
			return a.printWord("recipient", plugin.EncodeRecipient(pluginName, data))
		}}
}

func (a commands) identity() *cobra.Command {
	return &cobra.Command{Use: "identity", Short: "Print an age identity that decrypts through Lockstep",
		Long: `Prints an age identity. Save it as an identity file for programs that do not
support the age option '-j lockstep'. The identity is the same for everyone, and
is not secret.`,
		Example: `  lockstep file identity > identity.txt
  age -d -i identity.txt -o backup.tar backup.tar.age`,
		Args: cli.Exactly(),
		RunE: func(*cobra.Command, []string) error {
			return a.printWord("identity", plugin.EncodeIdentity(pluginName, nil))
		}}
}

func (a commands) printWord(name, word string) error {
	if err := a.CheckOutput(); err != nil {
		return err
	}
	return a.Print(map[string]string{name: word}, func(w io.Writer) { fmt.Fprintln(w, word) })
}
