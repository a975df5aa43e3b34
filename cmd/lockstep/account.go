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
		`An account is a tenant with its own keys, secrets and identities. These commands require credentials in the
operator account, which is the account that manages the cluster. The exception is 'account alias', which every account
can use.`,
		a.accountCreate(), a.accountList(), a.accountSuspend(), a.accountResume(), a.accountDisable(),
		a.accountAlias()))
}

func (a commands) accountAlias() *cobra.Command {
	set, drop := &kms.AccountAliasRequest{}, &kms.DeleteAccountAliasRequest{}
	return cli.Group("alias", "Manage your account's alias",
		"An account can have one alias, which is for display only. "+
			"Requests must identify an account by its ID.",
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
		cli.Command(a.App, &cobra.Command{Use: "delete ALIAS", Short: "Remove your account's alias",
			Example: "  lockstep account alias delete shop-production"},
			cli.NewEmptyOperation(kms.OpDeleteAccountAlias, (*client.Client).DeleteAccountAlias), drop,
			cli.ArgsInto(&drop.AccountAlias),
			cli.PrintSentence(func() string { return "The account alias was removed." })))
}

func (a commands) accountCreate() *cobra.Command {
	r := &kms.CreateAccountRequest{}
	cmd := &cobra.Command{Use: "create", Short: "Create an account and print its root access key (shown only " +
		"once)", Args: cobra.NoArgs,
		Example: "  lockstep account create --name shop\n  lockstep account create --id 111122223333 --name shop -o json"}
	cmd.Flags().StringVar(&r.AccountID, "id", "", "12-digit account ID (default: random)")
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
			cli.Row(w, "ACCOUNT", "NAME", "OPERATOR", "SUSPENDED", "CREATED")
			cli.Spare(w, "CREATED")
			for _, e := range accounts {
				cli.Row(w, e.AccountID, e.Name, e.Operator, e.Disabled || e.Suspended, e.CreatedAt)
			}
		})
}

func (a commands) accountSuspend() *cobra.Command {
	r := &kms.AccountRequest{}
	cmd := &cobra.Command{Use: "suspend ACCOUNT", Short: "Block an account until you resume it",
		Long: `Blocks an account's credentials, sessions and logins in all APIs, and stops other accounts from using
its keys. It also blocks the role sessions that its identities obtained in other accounts. Suspending an account never
requires two-person approval. Scheduled rotations and deletions continue.

If the account's root access key was stolen, run 'lockstep operator root-access-key --tenant ID' to replace that key
and end its sessions before you resume the account.`,
		Example: "  lockstep account suspend 111122223333 --wait all"}
	return cli.Command(a.App, cmd, cli.NewOperation(kms.OpSuspendAccount, (*client.Client).SuspendAccount), r,
		cli.ArgsInto(&r.AccountID), printSuspension)
}

func (a commands) accountResume() *cobra.Command {
	r := &kms.AccountRequest{}
	cmd := &cobra.Command{Use: "resume ACCOUNT", Short: "End the suspension of an account",
		Long:    "Makes a suspended or disabled account's keys, credentials and unexpired sessions work again.",
		Example: "  lockstep account resume 111122223333"}
	return cli.Command(a.App, cmd, cli.NewOperation(kms.OpResumeAccount, (*client.Client).ResumeAccount), r,
		cli.ArgsInto(&r.AccountID), printSuspension)
}

func printSuspension(w io.Writer, a *kms.AccountAnswer) {
	cli.Pairs(w, "ACCOUNT", a.Account.AccountID, "NAME", a.Account.Name, "SUSPENDED", a.Account.Suspended)
}

func (a commands) accountDisable() *cobra.Command {
	r := &kms.AccountRequest{}
	cmd := &cobra.Command{Use: "disable ACCOUNT", Short: "Suspend an account, as 'account suspend' does",
		Example: "  lockstep account disable 111122223333 --wait all"}
	return cli.Command(a.App, cmd, cli.NewOperation(kms.OpDisableAccount, (*client.Client).DisableAccount), r,
		cli.ArgsInto(&r.AccountID), func(w io.Writer, answer *kms.AccountAnswer) {
			cli.Pairs(w, "ACCOUNT", answer.Account.AccountID, "NAME", answer.Account.Name, "DISABLED", answer.Account.Disabled)
		})
}

func (a commands) setting() *cobra.Command {
	return a.ClientFlags(cli.Group("setting", "Show and change replicated settings",
		"These settings apply to the whole cluster.\n\n"+
			"revocation_bound (1s to 1h) is how long a disconnected node can keep serving requests with outdated "+
			"permissions.\n\n"+
			"site_away_after (1s to 7d, default 1h) is how long a key rotation waits for an unreachable site. After "+
			"this time, the cluster starts using the new key material even though that site has not received it.\n\n"+
			"acknowledge_sites (1 or 2, default 1) is how many sites must store a new key, key version or secret "+
			"before the write is acknowledged. If the value is 2, these writes fail unless a second site is "+
			"reachable.\n\n"+
			"require_mounts (default false) requires a mount to be enabled before its first secret is written, so "+
			"that a mistyped path fails.",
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
