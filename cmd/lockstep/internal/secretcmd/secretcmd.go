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
	"path"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/spf13/cobra"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/allowcmd"
	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/cli"
	"github.com/lockstep-kms/lockstep/kms"
)

// commands builds the commands of this package.
type commands struct{ *cli.App }

// Command returns the 'lockstep secret' command.
func Command(app *cli.App) *cobra.Command {
	a := commands{app}
	return a.ClientFlags(cli.Group("secret", "Keep versioned secrets, such as the keys of databases",
		`A secret is a JSON object that is stored encrypted under a key. Each write adds
a version. NAME is MOUNT/PATH, as Vault's clients see it: kv/shop/db.`,
		a.put(), a.get(), a.list(), a.describe(), a.update(), a.delete(), a.undelete(), a.destroy(), a.destroyAll(),
		allowcmd.Folder(app), allowcmd.NotFolder(app)))
}

func (a commands) put() *cobra.Command {
	r := &kms.PutSecretRequest{}
	cmd := &cobra.Command{Use: "put NAME [FIELD=VALUE...]", Short: "Write a new version of a secret",
		Args: cli.AtLeast("NAME"),
		Long: `Writes the next version: the given fields, or else a JSON object from standard
input or a file. It has no field of the version before.

  FIELD=TEXT   the text; the shell's history and 'ps' show it
  FIELD=@FILE  the text of the file; write \@ for a text that begins with @
  FIELD=-      standard input with its last newline, or a hidden prompt

Without --key the secret keeps its key. A new one gets alias/kv/MOUNT if there
is such an alias, and else the managed key alias/aws/kv.`,
		Example: `  lockstep secret put kv/shop/db user=shop password=- ca=@ca.pem
  lockstep secret put kv/shop/db --in db.json
  lockstep secret put mariadb/1 --random data`}
	in := cmd.Flags().String("in", "", "read the value from this `file`")
	random := cmd.Flags().String("random", "", "write 32 random bytes, in hex, as this `field`")
	cas := cmd.Flags().Int("cas", 0, "only if this is the newest `version`; 0: none")
	cli.KeyVar(cmd, &r.KeyID, "key", "encrypt under this key")
	cmd.MarkFlagsMutuallyExclusive("in", "random")
	fill := func(args []string) (err error) {
		if name, _, isField := strings.Cut(args[0], "="); isField && !strings.Contains(name, "/") {
			// Sent as a name, the value would be written to the audit trail.
			return cli.UsageErrorf("NAME is missing before the fields")
		}
		if r.Name = args[0]; cmd.Flags().Changed("cas") {
			r.CAS = cas
		}
		switch {
		case len(args) > 1 && *in+*random != "":
			return cli.UsageErrorf("FIELD=VALUE, --in and --random exclude each other")
		case len(args) > 1:
			r.Value, err = a.valueOfFields(args[1:])
			return err
		case *random == "":
			r.Value, err = a.readValue(*in)
			return err
		case !utf8.ValidString(*random):
			return errors.New("the field of --random is not UTF-8: set the terminal or the script to UTF-8")
		}
		var key [32]byte
		defer clear(key[:])
		rand.Read(key[:])
		r.Value, err = json.Marshal(map[string]string{*random: hex.EncodeToString(key[:])})
		return err
	}
	return cli.Command(a.App, cmd, cli.NewOperation(kms.OpPutSecret, (*client.Client).PutSecret), r, fill,
		func(w io.Writer, answer *kms.PutSecretAnswer) {
			cli.Pairs(w, "NAME", r.Name, "VERSION", answer.Version.Version, "KEY ID", path.Base(answer.Version.KeyID))
			for _, n := range answer.Destroyed {
				cli.Pairs(w, "DESTROYED", n)
			}
		})
}

func (a commands) get() *cobra.Command {
	r := &kms.GetSecretRequest{}
	cmd := &cobra.Command{Use: "get NAME", Short: "Print a secret's value",
		Example: "  lockstep secret get kv/shop/db --field password\n  lockstep secret get kv/shop/db --version 1"}
	cmd.Flags().IntVar(&r.Version, "version", 0, "this version instead of the newest")
	field := cmd.Flags().String("field", "", "print only the field of this `name`: text as it is, without a newline")
	cli.DocumentCommand(a.App, cmd, cli.NewOperation(kms.OpGetSecret, (*client.Client).GetSecret), r,
		cli.ArgsInto(&r.Name),
		func(answer *kms.GetSecretAnswer) string { return string(answer.Value) })
	whole := cmd.RunE
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if !cmd.Flags().Changed("field") {
			return whole(cmd, args)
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
		return a.printField(answer.Value, *field)
	}
	return cmd
}

func (a commands) list() *cobra.Command {
	r := &kms.ListSecretsRequest{}
	cmd := &cobra.Command{Use: "list [PREFIX]", Short: "List the names of secrets", Args: cli.AtMost("PREFIX"),
		Example: "  lockstep secret list mariadb/\n  lockstep secret list --key alias/kv/mariadb"}
	cli.KeyVar(cmd, &r.KeyID, "key", "only secrets with a version under this key")
	fill := func(args []string) error {
		if len(args) > 0 {
			r.Prefix = args[0]
		}
		return nil
	}
	return cli.ListCommand(a.App, cmd, cli.NewOperation(kms.OpListSecrets, (*client.Client).ListSecrets), r,
		cli.Page{Limit: &r.Limit, Marker: &r.Marker}, fill,
		func(all *kms.ListSecretsAnswer) (*[]string, *string) { return &all.Names, &all.NextMarker },
		func(w io.Writer, names []string) {
			cli.Row(w, "NAME")
			for _, name := range names {
				cli.Row(w, name)
			}
		})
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
		Long: `Changes the settings that are given. Never set --max-versions for a database's
key: its files and backups need the old versions.`,
		Example: "  lockstep secret update kv/shop/db --cas-required --metadata owner=shop"}
	keep := cmd.Flags().Int("max-versions", 0, "versions to keep; 0: as the mount says")
	cas := cmd.Flags().Bool("cas-required", false, "refuse writes without --cas")
	notes := cmd.Flags().StringArray("metadata", nil, "`NAME=VALUE`, repeatable; replaces all notes")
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
			warning = fmt.Sprintf(" Its next write destroys %d of its versions.", len(s.NextWriteDestroys))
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
				return cli.UsageErrorf("%q is not the number of a version", arg)
			}
			r.Versions = append(r.Versions, n)
		}
		return nil
	}
}

func (a commands) delete() *cobra.Command {
	r := &kms.SecretVersionsRequest{}
	cmd := cli.Grave(&cobra.Command{Use: "delete NAME [VERSION...]",
		Short: "Hide versions of a secret, by default the newest", Args: cli.AtLeast("NAME"),
		Example: "  lockstep secret delete kv/shop/db 1 2"})
	return cli.Command(a.App, cmd, cli.NewEmptyOperation(kms.OpDeleteSecretVersions,
		(*client.Client).DeleteSecretVersions), r, versionArgs(r),
		cli.PrintSentence(func() string {
			return "Deleted; 'lockstep secret undelete' undoes it, except for destroyed versions."
		}))
}

func (a commands) undelete() *cobra.Command {
	r := &kms.SecretVersionsRequest{}
	cmd := &cobra.Command{Use: "undelete NAME [VERSION...]", Short: "Bring deleted versions back, by default the newest", Args: cli.AtLeast("NAME"),
		Example: "  lockstep secret undelete kv/shop/db 1 2"}
	return cli.Command(a.App, cmd, cli.NewEmptyOperation(kms.OpUndeleteSecretVersions,
		(*client.Client).UndeleteSecretVersions), r, versionArgs(r),
		cli.PrintSentence(func() string { return "Undeleted." }))
}

const destroyWarning = `There is no waiting period. Whatever was encrypted with a destroyed value is
lost, in backups too. 'lockstep secret delete' can be undone.`

// withConfirmation wraps fill so that it asks for confirmation at a terminal before anything is destroyed. Scripts must
// pass --yes.
func (a commands) withConfirmation(cmd *cobra.Command, fill func([]string) error) func([]string) error {
	yes := cmd.Flags().Bool("yes", false, "do not ask")
	return func(args []string) error {
		if err := fill(args); err != nil || *yes {
			return err
		}
		if !a.CanAsk() {
			return cli.UsageErrorf("this cannot be undone: confirm with --yes")
		}
		answer, err := a.Ask(destroyWarning + "\nType the secret's name to go on: ")
		if err == nil && answer != args[0] {
			err = errors.New("nothing was destroyed")
		}
		return err
	}
}

func (a commands) destroy() *cobra.Command {
	r := &kms.SecretVersionsRequest{}
	cmd := cli.Grave(&cobra.Command{Use: "destroy NAME VERSION...", Short: "Destroy versions of a secret for good",
		Args:    cli.AtLeast("NAME", "VERSION"),
		Long:    "Destroys versions of a secret.\n\n" + destroyWarning,
		Example: "  lockstep secret destroy kv/shop/db 1 2"})
	return cli.Command(a.App, cmd, cli.NewEmptyOperation(kms.OpDestroySecretVersions,
		(*client.Client).DestroySecretVersions), r, a.withConfirmation(cmd, versionArgs(r)),
		cli.PrintSentence(func() string { return "Destroyed." }))
}

func (a commands) destroyAll() *cobra.Command {
	r := &kms.SecretRequest{}
	cmd := cli.Grave(&cobra.Command{Use: "destroy-all NAME", Short: "Destroy a secret with all its versions for good",
		Long:    "Destroys a secret with all its versions.\n\n" + destroyWarning,
		Example: "  lockstep secret destroy-all kv/shop/db"})
	return cli.Command(a.App, cmd, cli.NewEmptyOperation(kms.OpDestroySecret, (*client.Client).DestroySecret), r,
		a.withConfirmation(cmd, cli.ArgsInto(&r.Name)),
		cli.PrintSentence(func() string { return r.Name + " is destroyed." }))
}
