package main

import (
	"io"

	"github.com/spf13/cobra"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/cli"
	"github.com/lockstep-kms/lockstep/kms"
)

func (a commands) account() *cobra.Command {
	return a.ClientFlags(cli.Group("account", "Manage accounts (tenants)",
		`An account is a tenant with its own keys and names. Only the operator account can use these commands, except
'account alias', which every account can use.`,
		a.accountCreate(), a.accountList(), a.accountDisable(), a.accountAlias()))
}

func (a commands) accountAlias() *cobra.Command {
	set, drop := &kms.AccountAliasRequest{}, &kms.DeleteAccountAliasRequest{}
	return cli.Group("alias", "Name your own account", "An account can have one alias, which people and tools can show. Requests name an account by its id, never by the alias.",
		cli.Command(a.App, &cobra.Command{Use: "create ALIAS", Short: "Set or replace your account's alias",
			Long:    "Gives your account an alias of 3 to 63 lower-case letters, digits and single hyphens.",
			Example: "  lockstep account alias create shop-production"},
			cli.NewEmptyOperation(kms.OpCreateAccountAlias, (*client.Client).CreateAccountAlias), set,
			cli.ArgsInto(&set.AccountAlias),
			cli.PrintSentence(func() string { return "The account's alias is " + cli.Cell(set.AccountAlias) + "." })),
		cli.Command(a.App, &cobra.Command{Use: "list", Short: "Show the alias of your account", Args: cobra.NoArgs, Example: "  lockstep account alias list"},
			cli.NewOperation(kms.OpListAccountAliases, cli.NoRequest((*client.Client).ListAccountAliases)),
			&kms.Empty{}, cli.ArgsInto(),
			func(w io.Writer, answer *kms.ListAccountAliasesAnswer) {
				cli.Row(w, "ALIAS")
				for _, alias := range answer.AccountAliases {
					cli.Row(w, alias)
				}
			}),
		cli.Command(a.App, cli.Grave(&cobra.Command{Use: "delete ALIAS", Short: "Remove your account's alias",
			Example: "  lockstep account alias delete shop-production"}),
			cli.NewEmptyOperation(kms.OpDeleteAccountAlias, (*client.Client).DeleteAccountAlias), drop,
			cli.ArgsInto(&drop.AccountAlias),
			cli.PrintSentence(func() string { return "The account has no alias any more." })))
}

func (a commands) accountCreate() *cobra.Command {
	r := &kms.CreateAccountRequest{}
	cmd := &cobra.Command{Use: "create", Short: "Create an account; prints its root access key, once", Args: cobra.NoArgs,
		Example: "  lockstep account create --name shop\n  lockstep account create --id 111122223333 --name shop -o json"}
	cmd.Flags().StringVar(&r.AccountID, "id", "", "12-digit id (default: a random one)")
	cmd.Flags().StringVar(&r.Name, "name", "", "display name")
	return cli.Command(a.App, cmd, cli.NewOperation(kms.OpCreateAccount, (*client.Client).CreateAccount), r,
		cli.ArgsInto(),
		func(w io.Writer, answer *kms.CreateAccountAnswer) {
			cli.Pairs(w, "ACCOUNT", answer.Account.AccountID, "NAME", answer.Account.Name,
				"ACCESS KEY ID", answer.AccessKeyID, "SECRET ACCESS KEY", string(answer.SecretAccessKey))
		})
}

func (a commands) accountList() *cobra.Command {
	r := &kms.ListRequest{}
	cmd := &cobra.Command{Use: "list", Short: "List accounts", Args: cobra.NoArgs, Example: "  lockstep account list"}
	return cli.ListCommand(a.App, cmd, cli.NewOperation(kms.OpListAccounts, (*client.Client).ListAccounts), r,
		cli.Page{Limit: &r.Limit, Marker: &r.Marker}, cli.ArgsInto(),
		func(all *kms.ListAccountsAnswer) (*[]kms.AccountEntry, *string) {
			return &all.Accounts, &all.NextMarker
		},
		func(w io.Writer, accounts []kms.AccountEntry) {
			cli.Row(w, "ACCOUNT", "NAME", "OPERATOR", "DISABLED", "CREATED")
			cli.Spare(w, "CREATED")
			for _, e := range accounts {
				cli.Row(w, e.AccountID, e.Name, e.Operator, e.Disabled, e.CreatedAt)
			}
		})
}

func (a commands) accountDisable() *cobra.Command {
	r := &kms.AccountRequest{}
	cmd := cli.Grave(&cobra.Command{Use: "disable ACCOUNT", Short: "Disable an account and all of its access keys",
		Example: "  lockstep account disable 111122223333 --wait all"})
	return cli.Command(a.App, cmd, cli.NewOperation(kms.OpDisableAccount, (*client.Client).DisableAccount), r,
		cli.ArgsInto(&r.AccountID), func(w io.Writer, answer *kms.AccountAnswer) {
			cli.Pairs(w, "ACCOUNT", answer.Account.AccountID, "NAME", answer.Account.Name, "DISABLED", answer.Account.Disabled)
		})
}

func (a commands) setting() *cobra.Command {
	return a.ClientFlags(cli.Group("setting", "Show and change replicated settings",
		"Settings that hold for the whole cluster. revocation_bound (1s to 1h) is how long a node that is cut off may "+
			"go on honouring old rights.\n\nsite_away_after (1s to 7d, default 1h) is how long a site must have been "+
			"away before rotated key material is used without it.\n\nacknowledge_sites (1 or 2, default 1) is how "+
			"many sites must have a new key, new material or a secret before it is acknowledged. With 2, these are "+
			"refused while no second site is in contact.\n\nrequire_mounts (default false) refuses the first secret "+
			"of a mount that is not enabled, so that a mistyped path fails.",
		a.settingGet(), a.settingPut()))
}

func describeSetting(w io.Writer, answer *kms.SettingAnswer) { cli.Row(w, answer.Name, answer.Value) }

func (a commands) settingGet() *cobra.Command {
	r := &kms.SettingRequest{}
	cmd := &cobra.Command{Use: "get NAME", Short: "Show a setting", Example: "  lockstep setting get revocation_bound"}
	return cli.Command(a.App, cmd, cli.NewOperation(kms.OpGetSetting, (*client.Client).GetSetting), r,
		cli.ArgsInto(&r.Name), describeSetting)
}

func (a commands) settingPut() *cobra.Command {
	r := &kms.PutSettingRequest{}
	cmd := &cobra.Command{Use: "put NAME VALUE", Short: "Change a setting", Example: "  lockstep setting put revocation_bound 30s"}
	return cli.Command(a.App, cmd, cli.NewOperation(kms.OpPutSetting, (*client.Client).PutSetting), r,
		cli.ArgsInto(&r.Name, &r.Value), describeSetting)
}
