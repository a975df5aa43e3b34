package iamcmd

import (
	"io"
	"strings"

	"github.com/spf13/cobra"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/cli"
	"github.com/lockstep-kms/lockstep/kms"
)

func (a commands) authMount() *cobra.Command {
	return cli.Group("auth-mount", "Configure Vault auth mounts",
		`Vault clients log in at auth/PATH/login, and specify a role name but no account.
By default, a login at any PATH looks for the role in the operator account (the
account that administers the cluster). An auth mount sets the account, the
allowed issuer or the default role for a PATH. Only the operator account can use
these commands.`,
		a.authMountPut(), a.authMountList(), a.authMountDelete())
}

// authMountPath accepts a path as Vault's command line prints it, such as auth/k8s-prod/.
func authMountPath(given string) string { return strings.TrimPrefix(strings.Trim(given, "/"), "auth/") }

func (a commands) authMountPut() *cobra.Command {
	r := &kms.PutAuthMountRequest{}
	cmd := &cobra.Command{Use: "put PATH", Short: "Define an auth mount, or replace its definition",
		Long: `Configures logins at auth/PATH/login. The entire definition is replaced, so
repeat any flags that you want to keep. Trust policies still control access.

A client can also log in with an access key ID as role_id and its secret as
secret_id. It gets a session token for an hour.`,
		Example: `  lockstep auth-mount put k8s-prod --account-id 111122223333
  lockstep auth-mount put k8s-test --role-prefix test-
  lockstep auth-mount put jwt --issuer https://gitlab.example --default-role ci`}
	f := cmd.Flags()
	f.StringVar(&r.AccountID, "account-id", "", "account of the roles and trust anchors (default: your own)")
	f.StringVar(&r.Issuer, "issuer", "", "URL of the only issuer that this mount accepts")
	f.StringVar(&r.RolePrefix, "role-prefix", "", "prefix to add to the role name that a client sends when it logs in")
	f.StringVar(&r.DefaultRole, "default-role", "", "role to use if a login specifies no role; do not include the "+
		"--role-prefix")
	return cli.Command(a.App, cmd, cli.NewOperation(kms.OpPutAuthMount, (*client.Client).PutAuthMount), r,
		func(args []string) error {
			if cmd.Flags().Changed("account") && r.AccountID == "" {
				return cli.UsageErrorf("--account selects the account of your own client certificate; to set the " +
					"account of the auth mount, use --account-id")
			}
			r.Path = authMountPath(args[0])
			return nil
		}, func(w io.Writer, answer *kms.AuthMountAnswer) {
			m := &answer.AuthMount
			cli.Pairs(w, "LOGIN", "auth/"+m.Path+"/login", "ACCOUNT", m.AccountID)
			cli.NonZeroPairs(w, "ISSUER", m.Issuer, "ROLE PREFIX", m.RolePrefix, "DEFAULT ROLE", m.DefaultRole)
			for _, text := range answer.Warnings {
				cli.Row(w, "WARNING", cli.Advice(w, text))
			}
		})
}

func (a commands) authMountList() *cobra.Command {
	cmd := &cobra.Command{Use: "list", Short: "List the auth mounts", Example: "  lockstep auth-mount list"}
	return cli.Command(a.App, cmd, cli.NewOperation(kms.OpListAuthMounts,
		cli.NoRequest((*client.Client).ListAuthMounts)), &kms.Empty{}, cli.ArgsInto(),
		func(w io.Writer, answer *kms.ListAuthMountsAnswer) {
			cli.Row(w, "PATH", "ACCOUNT", "ROLE PREFIX", "DEFAULT ROLE", "ISSUER")
			for _, m := range answer.AuthMounts {
				cli.Row(w, m.Path, m.AccountID, m.RolePrefix, m.DefaultRole, m.Issuer)
			}
		})
}

func (a commands) authMountDelete() *cobra.Command {
	r := &kms.AuthMountRequest{}
	cmd := &cobra.Command{Use: "delete PATH", Short: "Delete the definition of an auth mount",
		Long: `Deletes an auth mount. Vault clients can still log in at auth/PATH/login, but
Lockstep then looks for the requested role in the operator account (the account
that administers the cluster). Existing sessions remain valid. To stop logins,
change the roles' trust policies or delete the issuer.`,
		Example: "  lockstep auth-mount delete k8s-test"}
	return cli.Command(a.App, cmd, cli.NewEmptyOperation(kms.OpDeleteAuthMount, (*client.Client).DeleteAuthMount), r,
		func(args []string) error {
			r.Path = authMountPath(args[0])
			return nil
		}, cli.PrintSentence(func() string { return "Logins at auth/" + r.Path + " now use the operator account." }))
}
