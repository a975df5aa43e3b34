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

const takesBack = `Removes the permissions that the matching 'allow' command gave. With --to, only
the listed permissions are removed.

The command then checks what access remains. It exits with an error if another
policy or a grant still allows the same operations. It warns if access is still
possible under a condition or by assuming a role. With --group, it also warns if
any members still have access.`

// Key returns the command that allows the use of a key.
func Key(a *cli.App) *cobra.Command {
	return build(a, allow.Key, &cobra.Command{Use: "allow KEY", Short: "Let a user, group or role use a key",
		Long: `Adds an inline policy that lets an identity describe a key and use it for
cryptographic operations. If you specify the key by an alias and later point the
alias to another key, the permission still applies to the original key. Existing
permissions are kept. To allow only some operations, list them in the --to flag:

- encryption keys: encrypt (also allows generating data keys), decrypt, re-encrypt
- signing keys: sign, verify
- HMAC keys: generate-mac, verify-mac
- key agreement keys: derive-shared-secret
- ML-KEM keys: encapsulate, decapsulate

re-encrypt lets a job re-encrypt ciphertexts from and to this key, without
decrypt. The job could still read the data: it can re-encrypt it to any other
key that it may use, including a key in another account, and decrypt it there.
An identity that has both encrypt and decrypt can already re-encrypt.

In the Vault API, encryption and signing keys also compute HMACs, and transit
RSA keys also encrypt. These permissions are added only if you list them in the
--to flag: generate-mac, verify-mac, encrypt, decrypt.

` + cli.KeyHelp,
		Example: "  lockstep key allow orders --user shop\n  lockstep key allow orders --role reports --to decrypt\n" +
			"  lockstep key allow orders --user rotation-job --to re-encrypt"})
}

// NotKey returns the opposite of Key.
func NotKey(a *cli.App) *cobra.Command {
	return build(a, allow.Key, &cobra.Command{Use: "disallow KEY", Short: "Remove access to a key",
		Long: takesBack + "\n\n" + cli.KeyHelp, Example: "  lockstep key disallow orders --user shop"})
}

// Secrets returns the command that allows the use of a secret or folder.
func Secrets(a *cli.App) *cobra.Command {
	return build(a, allow.Secrets, &cobra.Command{Use: "allow NAME",
		Short: "Let a user, group or role read a secret or folder",
		Long: `Adds an inline policy that lets an identity read a secret in every region. If
NAME ends with a slash, the identity can read and list all secrets below that
folder. The identity can also use the keys that encrypt these secrets, but only
to access these secrets. For other permissions, list them in the --to flag:

- read: read values and metadata, and list a folder
- write: add versions
- manage: change metadata and settings, delete, undelete, and permanently
  destroy values. Terraform and PushSecret need read, write and manage.`,
		Example: `  lockstep secret allow kv/shop/ --user shop
  lockstep secret allow kv/shop/db --group support
  lockstep secret allow kv/shop/ --role deploy --to read,write`})
}

// NotSecrets returns the opposite of Secrets.
func NotSecrets(a *cli.App) *cobra.Command {
	return build(a, allow.Secrets, &cobra.Command{Use: "disallow NAME", Long: takesBack,
		Short:   "Remove access to a secret or folder",
		Example: "  lockstep secret disallow kv/shop/ --user shop --to write"})
}

func build(a *cli.App, find func(*names.Resolver, string) (*allow.Target, error), cmd *cobra.Command) *cobra.Command {
	c := allow.Change{Remove: cmd.Name() == "disallow"}
	// These are lists, so that a second name is refused and does not replace the first.
	users := cmd.Flags().StringArray("user", nil, "`NAME` of the user")
	groups := cmd.Flags().StringArray("group", nil, "`NAME` of the group")
	roles := cmd.Flags().StringArray("role", nil, "`NAME` of the role")
	cmd.Flags().StringSliceVar(&c.Rights, "to", nil, "comma-separated `permissions` to "+cmd.Name())
	cmd.Args = func(cmd *cobra.Command, args []string) error {
		if len(args) > 1 {
			return errors.New("too many arguments: specify the identity with --user, --group or --role")
		}
		return cli.Exactly(strings.Fields(cmd.Use)[1])(cmd, args)
	}
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		who := slices.Concat(*users, *groups, *roles)
		if len(who) != 1 {
			return cli.UsageErrorf("specify exactly one identity, with --user NAME, --group NAME or --role NAME")
		}
		c.Name = who[0]
		if c.Noun = "user"; len(*roles) > 0 {
			c.Noun = "role"
		} else if len(*groups) > 0 {
			c.Noun = "group"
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
			a.SayAwaited(meta) // The permission may have been removed all the same.
			return err
		}
		if !result.Changed && cmd.Flag("wait").Value.String() == "all" {
			return errors.New("there was nothing to remove, so the command did not wait for any node. If the " +
				"permission was removed earlier, that change applies on every node once both revocation_bound and " +
				"each site's lease duration have elapsed. " + result.Warning)
		}
		if !a.WantsJSON() {
			for _, warning := range result.Warnings {
				a.Warn("Warning: " + warning)
			}
			if len(result.NotChecked) > 0 {
				a.Warn("Not checked: " + strings.Join(result.NotChecked, "; ") + ".")
			}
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
		"PutRolePolicy", "DeleteRolePolicy", "GetGroupPolicy", "PutGroupPolicy", "DeleteGroupPolicy",
		"SimulatePrincipalPolicy")
}
