// Package allowcmd has 'allow' and 'disallow', for 'lockstep key' and 'lockstep secret'.
package allowcmd

import (
	"cmp"
	"errors"
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/lockstep-kms/lockstep/api/allow"
	"github.com/lockstep-kms/lockstep/api/names"
	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/cli"
)

const takesBack = `Takes back what 'allow' gave: all of it, or the rights of --to. It fails if it finds that another
policy or a grant still allows the same. It does not find those with a condition.`

// Key returns the command that allows the use of a key.
func Key(a *cli.App) *cobra.Command {
	return build(a, allow.Key, &cobra.Command{Use: "allow KEY", Short: "Let a user or role use a key",
		Long: `Lets a user or role describe a key and do its cryptography, by an inline policy. The right stays
with the key if its alias is moved. --to adds only some rights to those that were allowed before:

- encrypt, which includes data keys, and decrypt
- sign and verify
- generate-mac and verify-mac
- derive-shared-secret, or encapsulate and decapsulate

` + cli.KeyHelp,
		Example: "  lockstep key allow orders --user shop\n  lockstep key allow orders --role reports --to decrypt"})
}

// NotKey returns the opposite of Key.
func NotKey(a *cli.App) *cobra.Command {
	return build(a, allow.Key, cli.Grave(&cobra.Command{Use: "disallow KEY", Short: "Take the use of a key back",
		Long: takesBack + "\n\n" + cli.KeyHelp, Example: "  lockstep key disallow orders --user shop"}))
}

// Folder returns the command that allows the use of a folder of secrets.
func Folder(a *cli.App) *cobra.Command {
	return build(a, allow.Folder, &cobra.Command{Use: "allow FOLDER/", Short: "Let a user or role read a folder",
		Long: `Lets a user or role read and list the secrets below a folder, in every region, by an inline policy. That
includes the use of their keys, for these secrets only. With --to write, it may add versions, but not delete them.`,
		Example: `  lockstep secret allow kv/shop/ --user shop
  lockstep secret allow kv/shop/ --role deploy --to read,write`})
}

// NotFolder returns the opposite of Folder.
func NotFolder(a *cli.App) *cobra.Command {
	return build(a, allow.Folder, cli.Grave(&cobra.Command{Use: "disallow FOLDER/", Long: takesBack,
		Short: "Take the use of a folder back", Example: "  lockstep secret disallow kv/shop/ --user shop --to write"}))
}

func build(a *cli.App, find func(*names.Resolver, string) (*allow.Target, error), cmd *cobra.Command) *cobra.Command {
	c := allow.Change{Remove: cmd.Name() == "disallow"}
	// These are lists, so that a second name is refused and does not replace the first.
	users := cmd.Flags().StringArray("user", nil, "`NAME` of the user")
	roles := cmd.Flags().StringArray("role", nil, "`NAME` of the role")
	cmd.Flags().StringSliceVar(&c.Rights, "to", nil, "only these `rights`, separated by commas")
	cmd.Args = func(cmd *cobra.Command, args []string) error {
		if len(args) > 1 {
			return errors.New("there is an argument too many: name the identity with --user or --role")
		}
		return cli.Exactly(strings.Fields(cmd.Use)[1])(cmd, args)
	}
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		who := slices.Concat(*users, *roles)
		if len(who) != 1 {
			return cli.UsageErrorf("name one identity, with --user NAME or --role NAME")
		}
		c.Name = who[0]
		if c.Noun = "user"; len(*roles) > 0 {
			c.Noun = "role"
		}
		opts, meta, err := a.WriteOptions()
		if err != nil {
			return err
		}
		r := a.Resolver(cmd.Context(), opts...)
		if c.Target, err = find(r, args[0]); err != nil {
			return err
		}
		result, err := c.Apply(r)
		if err != nil {
			return err
		}
		if !result.Changed && cmd.Flag("wait").Value.String() == "all" {
			return errors.New("there was nothing to take back, so no node was awaited: an earlier change holds " +
				"everywhere once revocation_bound, and the bound of each site, has passed")
		}
		if result.Warning != "" && !a.WantsJSON() {
			a.Remark(result.Warning)
		}
		return a.PrintChanged(result, meta, func(w io.Writer) {
			rights := cmp.Or(cli.JoinWords(result.Rights), "nothing by 'allow'")
			cli.Pairs(w, "WHO", result.Principal, "ALLOWED", rights, "ON", result.Resource)
			if len(result.Rights) > 0 {
				cli.Row(w, "POLICY", result.Policy)
			}
		})
	}
	return cli.Calls(a.WriteFlags(cmd), "GetUserPolicy", "PutUserPolicy", "DeleteUserPolicy", "GetRolePolicy",
		"PutRolePolicy", "DeleteRolePolicy", "SimulatePrincipalPolicy")
}
