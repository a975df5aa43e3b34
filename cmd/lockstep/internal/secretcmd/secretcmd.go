// Package secretcmd implements the commands for secrets. No error message quotes a value.
package secretcmd

import (
	"context"
	"crypto/rand"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"path"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/spf13/cobra"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/allowcmd"
	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/cli"
	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/outfile"
	"github.com/lockstep-kms/lockstep/internal/text"
	"github.com/lockstep-kms/lockstep/kms"
)

// commands builds the commands of this package.
type commands struct{ *cli.App }

// Command returns the 'lockstep secret' command.
func Command(app *cli.App) *cobra.Command {
	a := commands{app}
	return a.ClientFlags(cli.Group("secret", "Manage versioned secrets, such as database keys",
		`A secret is a JSON object that is stored encrypted under a key. Each write adds
a version. NAME is MOUNT/PATH, as Vault clients see it: kv/shop/db.`,
		a.put(), reading(a.get()), a.list(), reading(a.describe()), a.update(), a.delete(), reading(a.undelete()),
		a.destroy(), a.destroyAll(), reading(a.patch()), reading(a.rollback()), allowcmd.Secrets(app),
		allowcmd.NotSecrets(app)))
}

// reading makes a command that misses the secret NAME say how to recover it.
func reading(cmd *cobra.Command) *cobra.Command {
	run := cmd.RunE
	cmd.RunE = func(cmd *cobra.Command, args []string) error { return cli.WithSecretRecovery(run(cmd, args), args[0]) }
	return cmd
}

func (a commands) put() *cobra.Command {
	r := &kms.PutSecretRequest{}
	cmd := &cobra.Command{Use: "put NAME [FIELD=VALUE...]", Short: "Write a new version of a secret",
		Args: cli.AtLeast("NAME"),
		Long: `Writes a new version of a secret from the given fields, or from a JSON object on
standard input or in a file. The new version contains only the fields that you
specify. To keep the secret's other fields, use 'lockstep secret patch'.

  FIELD=TEXT   a literal value, visible in the shell history and in 'ps'
  FIELD=@FILE  the exact UTF-8 text of FILE; use \@ for a value beginning with @
  FIELD=-      standard input (a trailing newline is kept), or a hidden prompt,
               where you can also paste several lines

If the output goes to a terminal, the command warns you when the new version
omits fields that the previous version had. To find these fields, it tries to
read the previous version, so the audit log shows a read after the write.

If you omit --key, an existing secret is encrypted under the same key as before.
A new secret is encrypted under alias/kv/MOUNT if that alias exists, and
otherwise under the managed key alias/aws/kv.`,
		Example: `  lockstep secret put kv/shop/db user=shop password=- ca=@ca.pem
  lockstep secret put kv/shop/db --in db.json
  lockstep secret put kv/shop/db --env-file .env
  lockstep secret put mariadb/1 --random data`}
	in := cmd.Flags().String("in", "", "read the value from this `file`")
	random := cmd.Flags().String("random", "", "generate 32 random bytes and store them as hex in this `field`")
	envFile := addEnvFlags(cmd)
	cli.KeyVar(cmd, &r.KeyID, "key", "encrypt under this key")
	cmd.MarkFlagsMutuallyExclusive("in", "random", "env-file")
	fill := func(args []string) (err error) {
		switch {
		case envFile.given():
			r.Value, err = a.valueOfEnvFile(envFile, args)
			return err
		case len(args) > 0 && *in+*random != "":
			return cli.UsageErrorf("FIELD=VALUE, --in and --random cannot be used together")
		case len(args) > 0:
			r.Value, err = a.valueOfFields(args)
			return err
		case *random == "":
			r.Value, err = a.readValue(*in)
			return err
		case !utf8.ValidString(*random):
			return errors.New("the field name in --random is not UTF-8: set the terminal or the script to UTF-8")
		}
		var key [32]byte
		defer clear(key[:])
		rand.Read(key[:])
		r.Value, err = json.Marshal(map[string]string{*random: hex.EncodeToString(key[:])})
		return err
	}
	return a.writeCommand(cmd, r, fill, func(c *client.Client, ctx context.Context, r *kms.PutSecretRequest,
		o ...client.Option) (*kms.PutSecretAnswer, error) {
		answer, err := c.PutSecret(ctx, r, o...)
		if err == nil && a.MayReadForAdvice() {
			a.compareWithPrevious(ctx, c, r, answer, !envFile.given())
		}
		return answer, err
	})
}

func (a commands) get() *cobra.Command {
	r := &kms.GetSecretRequest{}
	cmd := &cobra.Command{Use: "get NAME", Short: "Print a secret's value",
		Args: cli.ExactlyOr("to print one field, use 'lockstep secret get NAME --field FIELD'", "NAME"),
		Long: `Prints a secret's value as JSON. With -o env, it prints one line for each field,
in the form "export FIELD='VALUE'". You can load these lines into a shell, or
store the same values again with 'lockstep secret put --env-file'.

--out replaces the file only after a successful read. A new file gets mode 0600.
An existing file keeps its owner and group, but is no longer world-readable.`,
		Example: `  lockstep secret get kv/shop/db --field password
  lockstep secret get kv/shop/db --version 1
  lockstep secret get kv/shop/db --field ca --out ca.pem
  lockstep secret get kv/shop/db -o env`}
	out := cmd.Flags().String("out", "", "write to this `file` instead of standard output")
	cmd.Flags().IntVar(&r.Version, "version", 0, "read this version instead of the newest")
	field := cmd.Flags().String("field", "", "print only the field with this `name`, as raw text with no added newline")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		asEnv := a.TakeOutput("env")
		if !cmd.Flags().Changed("field") {
			field = nil
		} else if asEnv {
			return cli.UsageErrorf("--field and -o env cannot be used together")
		}
		c, err := a.Connect()
		if err != nil {
			return err
		}
		r.Name = args[0]
		answer, err := c.GetSecret(cmd.Context(), r)
		if err != nil {
			return err
		}
		defer clear(answer.Value)
		content, err := a.render(answer, field, asEnv)
		if err != nil {
			return err
		}
		defer clear(content)
		if *out != "" && *out != "-" {
			return outfile.Replace(*out, content, 0o600)
		}
		return a.show(content)
	}
	return cli.Calls(cmd, kms.OpGetSecret.Name)
}

func (a commands) list() *cobra.Command {
	r := &kms.ListSecretsRequest{}
	cmd := &cobra.Command{Use: "list [PREFIX]", Short: "List the names of secrets", Args: cli.AtMost("PREFIX"),
		Long: `Lists the names of secrets in one region.

--sizes shows the storage that each secret uses with all its versions, largest
first. Deleted versions count until they are destroyed. Secrets in other regions
and KMIP objects also count toward the account's storage limit.`,
		Example: `  lockstep secret list mariadb/
  lockstep secret list --key alias/kv/mariadb
  lockstep secret list --sizes | head`}
	cmd.Flags().BoolVar(&r.Sizes, "sizes", false, "show each secret's size in KiB, largest first")
	sizes := map[string]int{} // of all pages
	cli.KeyVar(cmd, &r.KeyID, "key", "list only secrets that have a version encrypted under this key")
	fill := func(args []string) error {
		if len(args) > 0 {
			r.Prefix = args[0]
		}
		return nil
	}
	list := func(c *client.Client, ctx context.Context, r *kms.ListSecretsRequest, o ...client.Option) (
		*kms.ListSecretsAnswer, error) {
		answer, err := c.ListSecrets(ctx, r, o...)
		switch {
		case err == nil:
			maps.Copy(sizes, answer.SizesKiB)
			answer.SizesKiB = sizes
		case kms.CodeOf(err) != kms.CodeAccessDenied:
		case r.Prefix == "" || strings.HasSuffix(r.Prefix, "/"):
			err = fmt.Errorf("%w. To see the folders that you can use, run 'lockstep access show'", err)
		default:
			err = fmt.Errorf("%w. A folder's name ends with a slash: try 'lockstep secret list %s'", err,
				text.ShellWord(r.Prefix+"/"))
		}
		return answer, err
	}
	cli.ListCommand(a.App, cmd, cli.NewOperation(kms.OpListSecrets, list), r,
		cli.Page{Limit: &r.Limit, Marker: &r.Marker}, fill,
		func(all *kms.ListSecretsAnswer) (*[]string, *string) { return &all.Names, &all.NextMarker },
		func(w io.Writer, names []string) {
			if r.Sizes {
				printSizes(w, names, sizes)
				return
			}
			cli.Row(w, "NAME")
			for _, name := range names {
				cli.Row(w, name)
			}
		})
	cmd.MarkFlagsMutuallyExclusive("sizes", "limit") // A page has the first names, not the largest secrets.
	return cmd
}

func printSizes(w io.Writer, names []string, sizes map[string]int) {
	slices.SortStableFunc(names, func(a, b string) int { return sizes[b] - sizes[a] })
	cli.Row(w, "KIB", "NAME")
	for _, name := range names {
		cli.Row(w, sizes[name], name)
	}
}

func (a commands) describe() *cobra.Command {
	r := &kms.SecretRequest{}
	cmd := &cobra.Command{Use: "describe NAME", Short: "Show a secret's versions and settings", Example: "  lockstep secret describe mariadb/1"}
	return cli.Command(a.App, cmd, cli.NewOperation(kms.OpDescribeSecret, (*client.Client).DescribeSecret), r,
		cli.ArgsInto(&r.Name), func(w io.Writer, s *kms.SecretAnswer) {
			cli.NonZeroPairs(w, "NAME", s.Name, "ARN", s.ARN, "MAX VERSIONS", s.MaxVersions, "CAS REQUIRED",
				s.CASRequired, "WRITES KEEP", s.KeptVersions, "VERSIONS AT RISK", len(s.NextWriteDestroys),
				"METADATA", cli.FormatContext(s.Metadata))
			fmt.Fprintln(w)
			cli.Row(w, "VERSION", "STATE", "CREATED", "KEY ID")
			for _, v := range s.Versions {
				state := "stored"
				if v.Destroyed {
					state = "destroyed"
				} else if v.DeletedAt != nil {
					state = "deleted"
				}
				cli.Row(w, v.Version, state, v.CreatedAt, path.Base(v.KeyID))
			}
		})
}

func (a commands) update() *cobra.Command {
	r := &kms.UpdateSecretRequest{}
	cmd := &cobra.Command{Use: "update NAME", Short: "Change a secret's settings",
		Long: `Changes the settings that you specify. Never set --max-versions on a secret that
holds a database's key: the database's files and backups need the old versions.`,
		Example: "  lockstep secret update kv/shop/db --cas-required --metadata owner=shop"}
	keep := cmd.Flags().Int("max-versions", 0, "number of versions to keep; 0 uses the mount's setting")
	cas := cmd.Flags().Bool("cas-required", false, "refuse writes without --cas")
	notes := cmd.Flags().StringArray("metadata", nil, "`NAME=VALUE`, repeatable; replaces all custom metadata")
	cmd.MarkFlagsOneRequired("max-versions", "cas-required", "metadata")
	fill := func(args []string) (err error) {
		if r.Name = args[0]; cmd.Flags().Changed("max-versions") {
			r.MaxVersions = keep
		}
		if cmd.Flags().Changed("cas-required") {
			r.CASRequired = cas
		}
		if len(*notes) > 0 {
			r.Metadata, err = cli.ParseTags(*notes)
		}
		return err
	}
	warning := ""
	update := func(c *client.Client, ctx context.Context, r *kms.UpdateSecretRequest, o ...client.Option) error {
		if err := c.UpdateSecret(ctx, r, o...); err != nil || r.MaxVersions == nil {
			return err
		}
		// The caller may lack the permission to describe, and the change is made either way.
		s, err := c.DescribeSecret(ctx, &kms.SecretRequest{Name: r.Name})
		if err == nil && len(s.NextWriteDestroys) > 0 {
			warning = fmt.Sprintf(" The next write to the secret destroys %d of its "+
				"versions.", len(s.NextWriteDestroys))
		}
		return nil
	}
	return cli.Command(a.App, cmd, cli.NewEmptyOperation(kms.OpUpdateSecret, update), r, fill,
		cli.PrintSentence(func() string { return r.Name + " is changed." + warning }))
}

// versionArgs returns a function that parses the arguments NAME VERSION... into r.
func versionArgs(r *kms.SecretVersionsRequest) func([]string) error {
	return func(args []string) error {
		r.Name = args[0]
		for _, arg := range args[1:] {
			n, err := strconv.Atoi(arg)
			if err != nil || n < 1 {
				return cli.UsageErrorf("%q is not a version number", arg)
			}
			r.Versions = append(r.Versions, n)
		}
		return nil
	}
}

func (a commands) delete() *cobra.Command {
	r := &kms.SecretVersionsRequest{}
	cmd := &cobra.Command{Use: "delete NAME [VERSION...]",
		Short: "Soft-delete versions of a secret, by default the newest", Args: cli.AtLeast("NAME"),
		Example: "  lockstep secret delete kv/shop/db 1 2"}
	return cli.Command(a.App, cmd, cli.NewEmptyOperation(kms.OpDeleteSecretVersions,
		(*client.Client).DeleteSecretVersions), r, versionArgs(r),
		cli.PrintSentence(func() string {
			return "Deleted. 'lockstep secret undelete' restores versions that are not destroyed."
		}))
}

func (a commands) undelete() *cobra.Command {
	r := &kms.SecretVersionsRequest{}
	cmd := &cobra.Command{Use: "undelete NAME [VERSION...]",
		Short: "Restore deleted versions, by default the newest", Args: cli.AtLeast("NAME"),
		Example: "  lockstep secret undelete kv/shop/db 1 2"}
	return cli.Command(a.App, cmd, cli.NewEmptyOperation(kms.OpUndeleteSecretVersions,
		(*client.Client).UndeleteSecretVersions), r, versionArgs(r),
		cli.PrintSentence(func() string { return "Undeleted." }))
}

const destroyWarning = `There is no waiting period. If the secret holds an encryption key, such as a
database's key, any data encrypted with that key becomes unreadable, including
backups of that data. For a deletion that you can undo, use
'lockstep secret delete'.`

// withConfirmation wraps fill so that it asks for confirmation at a terminal before anything is destroyed. Scripts must
// pass --yes.
func (a commands) withConfirmation(cmd *cobra.Command, fill func([]string) error) func([]string) error {
	yes := cmd.Flags().Bool("yes", false, "do not ask for confirmation")
	return func(args []string) error {
		a.Remark(cli.SecretRecovery(args[0]) + ".") // It is printed only if the command succeeds.
		if err := fill(args); err != nil || *yes {
			return err
		}
		if !a.CanAsk() {
			return cli.UsageErrorf("this cannot be undone: confirm with --yes")
		}
		answer, err := a.Ask(destroyWarning + "\nType the secret's name to continue: ")
		if err == nil && answer != args[0] {
			err = errors.New("the name that you typed does not match, so nothing was destroyed")
		}
		return err
	}
}

func (a commands) destroy() *cobra.Command {
	r := &kms.SecretVersionsRequest{}
	cmd := &cobra.Command{Use: "destroy NAME VERSION...", Short: "Permanently destroy versions of a secret",
		Args:    cli.AtLeast("NAME", "VERSION"),
		Long:    "Destroys versions of a secret.\n\n" + destroyWarning,
		Example: "  lockstep secret destroy kv/shop/db 1 2"}
	return cli.Command(a.App, cmd, cli.NewEmptyOperation(kms.OpDestroySecretVersions,
		(*client.Client).DestroySecretVersions), r, a.withConfirmation(cmd, versionArgs(r)),
		cli.PrintSentence(func() string { return "Destroyed." }))
}

func (a commands) destroyAll() *cobra.Command {
	r := &kms.SecretRequest{}
	cmd := &cobra.Command{Use: "destroy-all NAME", Short: "Permanently destroy a secret and all its versions",
		Long:    "Destroys a secret with all its versions.\n\n" + destroyWarning,
		Example: "  lockstep secret destroy-all kv/shop/db"}
	return cli.Command(a.App, cmd, cli.NewEmptyOperation(kms.OpDestroySecret, (*client.Client).DestroySecret), r,
		a.withConfirmation(cmd, cli.ArgsInto(&r.Name)),
		cli.PrintSentence(func() string { return r.Name + " is destroyed." }))
}
