package keycmd

import (
	"io"

	"github.com/spf13/cobra"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/cli"
	"github.com/lockstep-kms/lockstep/kms"
)

func (a commands) alias() *cobra.Command {
	return cli.Group("alias", "Manage key aliases",
		"An alias is a name for a key, in the form alias/NAME. You can point it to another key later.",
		a.aliasCreate(), a.aliasUpdate(), a.aliasDelete(), a.aliasList())
}

func (a commands) aliasCreate() *cobra.Command {
	r := &kms.CreateAliasRequest{}
	cmd := &cobra.Command{Use: "create alias/NAME KEY", Short: "Create an alias", Example: "  lockstep alias create alias/app 0b2c6c1e-4f57-4f0e-9d3a-3e1d6b0a7c55"}
	return cli.Command(a.App, cmd, cli.NewOperation(kms.OpCreateAlias, (*client.Client).CreateAlias), r,
		a.aliasArgs(cmd, &r.AliasName, &r.TargetKeyID), describeAlias)
}

func (a commands) aliasUpdate() *cobra.Command {
	r := &kms.UpdateAliasRequest{}
	cmd := &cobra.Command{Use: "update alias/NAME KEY", Short: "Point an alias to another key",
		Example: "  lockstep alias update alias/app 6f1b7d0c-0f0a-4f4e-8a54-0d8f2c9f1e11 --wait all"}
	fill := func(args []string) error {
		a.Hint("Note: permissions from 'lockstep key allow', key policies and grants stay with the previous key. " +
			"Applications that use this alias need the same permissions on the new key, and cannot decrypt old " +
			"data through the alias.")
		return a.aliasArgs(cmd, &r.AliasName, &r.TargetKeyID)(args)
	}
	return cli.Command(a.App, cmd, cli.NewOperation(kms.OpUpdateAlias, (*client.Client).UpdateAlias), r, fill,
		describeAlias)
}

// aliasArgs reads an alias and its target, which may be named by another alias.
func (a commands) aliasArgs(cmd *cobra.Command, alias, target *string) func([]string) error {
	return func(args []string) (err error) {
		*alias = args[0]
		*target, err = a.Resolver(cmd.Context()).KeyARN(args[1])
		return err
	}
}

func (a commands) aliasDelete() *cobra.Command {
	r := &kms.DeleteAliasRequest{}
	cmd := &cobra.Command{Use: "delete alias/NAME", Short: "Delete an alias without deleting its key",
		Long:    "Deletes an alias.",
		Example: "  lockstep alias delete alias/app"}
	return cli.Command(a.App, cmd, cli.NewEmptyOperation(kms.OpDeleteAlias, (*client.Client).DeleteAlias), r,
		cli.ArgsInto(&r.AliasName),
		cli.PrintSentence(func() string { return r.AliasName + " is deleted." }))
}

func (a commands) aliasList() *cobra.Command {
	r := &kms.ListAliasesRequest{}
	cmd := &cobra.Command{Use: "list", Short: "List aliases", Args: cobra.NoArgs,
		Example: "  lockstep alias list\n  lockstep alias list --key 0b2c6c1e-4f57-4f0e-9d3a-3e1d6b0a7c55"}
	cli.KeyVar(cmd, &r.KeyID, "key", "list only the aliases of this key")
	return cli.ListCommand(a.App, cmd, cli.NewOperation(kms.OpListAliases, (*client.Client).ListAliases), r,
		cli.Page{Limit: &r.Limit, Marker: &r.Marker}, cli.ArgsInto(),
		func(all *kms.ListAliasesAnswer) (*[]kms.AliasEntry, *string) { return &all.Aliases, &all.NextMarker },
		func(w io.Writer, aliases []kms.AliasEntry) {
			cli.Row(w, "ALIAS", "KEY ID", "UPDATED")
			cli.Spare(w, "UPDATED")
			for _, e := range aliases {
				cli.Row(w, e.AliasName, e.TargetKeyID, e.LastUpdatedDate)
			}
		})
}

func describeAlias(w io.Writer, answer *kms.AliasAnswer) {
	e := &answer.Alias
	cli.Pairs(w, "ALIAS", e.AliasName, "KEY ID", e.TargetKeyID, "ARN", e.AliasARN, "CREATED", e.CreationDate, "UPDATED", e.LastUpdatedDate)
}
