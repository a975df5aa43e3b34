package keycmd

import (
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/cli"
	"github.com/lockstep-kms/lockstep/kms"
)

func (a commands) grant() *cobra.Command {
	return cli.Group("grant", "Manage grants, which give access in addition to a key's policy",
		"A grant lets one principal perform specific operations with one key until the grant is retired or "+
			"revoked.\n\n"+cli.KeyHelp,
		a.grantCreate(), a.grantList(), a.grantListRetirable(), a.grantRetire(), a.grantRevoke())
}

func (a commands) grantCreate() *cobra.Command {
	r := &kms.CreateGrantRequest{}
	var operations, equals, subset []string
	cmd := &cobra.Command{
		Use: "create KEY", Short: "Let a principal use a key", Args: cli.Exactly("KEY"),
		Long: `Lets a principal use a key. With --name, repeating the command does not create a duplicate grant.
The output includes a grant token. Pass it with --grant-token to use the grant immediately.

` + cli.KeyHelp,
		Example: `  lockstep grant create alias/app --grantee arn:aws:iam::111122223333:user/ann --operation Encrypt --operation Decrypt
  lockstep grant create alias/app --grantee arn:aws:iam::111122223333:user/ann --operation Decrypt --context-subset purpose=backup`,
		RunE: func(cmd *cobra.Command, args []string) error {
			r.KeyID = args[0]
			for _, o := range operations {
				r.Operations = append(r.Operations, kms.GrantOperation(o))
			}
			var c kms.GrantConstraints
			var err error
			if c.EncryptionContextEquals, err = a.ParseContext(equals); err != nil {
				return err
			}
			if c.EncryptionContextSubset, err = a.ParseContext(subset); err != nil {
				return err
			}
			if c.EncryptionContextEquals != nil || c.EncryptionContextSubset != nil {
				r.Constraints = &c
			}
			return cli.Run(cmd.Context(), a.App, (*client.Client).CreateGrant, r, func(w io.Writer, answer *kms.CreateGrantAnswer) {
				cli.Pairs(w, "GRANT ID", answer.GrantID, "GRANT TOKEN", answer.GrantToken)
			})
		},
	}
	f := cmd.Flags()
	f.StringVar(&r.GranteePrincipal, "grantee", "", "ARN of the principal that may use the key")
	f.StringSliceVar(&operations, "operation", nil, "AWS KMS operation to allow, repeatable")
	cli.Complete(cmd, "operation", kms.GrantOperations)
	f.StringVar(&r.RetiringPrincipal, "retiring", "", "ARN of a principal that may retire the grant")
	f.StringVar(&r.Name, "name", "", "grant name; prevents duplicates when the command is repeated")
	f.StringArrayVar(&equals, "context-equals", nil, "allow only requests with exactly this encryption context, "+
		"NAME=VALUE, repeatable")
	f.StringArrayVar(&subset, "context-subset", nil,
		"allow only requests whose encryption context includes this pair, NAME=VALUE, repeatable")
	_ = cmd.MarkFlagRequired("grantee")
	_ = cmd.MarkFlagRequired("operation")
	cli.GrantTokenVar(cmd, &r.GrantTokens)
	cli.DryRunVar(cmd, &r.DryRun)
	return cli.Calls(a.WriteFlags(cmd), "CreateGrant")
}

func grantsAndMarker(all *kms.ListGrantsAnswer) (*[]kms.GrantEntry, *string) {
	return &all.Grants, &all.NextMarker
}

func printGrants(w io.Writer, grants []kms.GrantEntry) {
	cli.Row(w, "GRANT ID", "KEY ARN", "GRANTEE", "RETIRED BY", "OPERATIONS", "CONSTRAINT", "NAME", "CREATED")
	for _, g := range grants {
		constraint := ""
		if c := g.Constraints; c != nil && c.EncryptionContextEquals != nil {
			constraint = "equals " + cli.FormatContext(c.EncryptionContextEquals)
		} else if c != nil {
			constraint = "subset " + cli.FormatContext(c.EncryptionContextSubset)
		}
		cli.Row(w, g.GrantID, g.KeyID, g.GranteePrincipal, g.RetiringPrincipal, cli.JoinWords(g.Operations), constraint,
			g.Name, g.CreationDate)
	}
}

func (a commands) grantList() *cobra.Command {
	r := &kms.ListGrantsRequest{}
	cmd := &cobra.Command{Use: "list KEY", Short: "List the grants of a key",
		Example: "  lockstep grant list alias/app\n  lockstep grant list alias/app --grantee arn:aws:iam::111122223333:user/ann -o json"}
	cmd.Flags().StringVar(&r.GrantID, "id", "", "list only the grant with this ID")
	cmd.Flags().StringVar(&r.GranteePrincipal, "grantee", "", "list only grants to the principal with this ARN")
	return cli.ListCommand(a.App, cmd, cli.NewOperation(kms.OpListGrants, (*client.Client).ListGrants), r,
		cli.Page{Limit: &r.Limit, Marker: &r.Marker}, cli.ArgsInto(&r.KeyID), grantsAndMarker, printGrants)
}

func (a commands) grantListRetirable() *cobra.Command {
	r := &kms.ListRetirableGrantsRequest{}
	cmd := &cobra.Command{Use: "list-retirable PRINCIPAL", Short: "List the grants that a principal may retire",
		Long:    "Lists the grants whose retiring principal is PRINCIPAL. Specify PRINCIPAL as an ARN.",
		Example: "  lockstep grant list-retirable arn:aws:iam::111122223333:user/ann"}
	return cli.ListCommand(a.App, cmd, cli.NewOperation(kms.OpListRetirableGrants,
		(*client.Client).ListRetirableGrants), r,
		cli.Page{Limit: &r.Limit, Marker: &r.Marker},
		cli.ArgsInto(&r.RetiringPrincipal), grantsAndMarker, printGrants)
}

func (a commands) grantRetire() *cobra.Command {
	r := &kms.RetireGrantRequest{}
	cmd := &cobra.Command{
		Use: "retire", Short: "Retire a grant as its grantee or retiring principal", Args: cobra.NoArgs,
		Long: "Retires a grant, identified by its token or by the key ARN and grant ID. The grant's retiring " +
			"principal can run this command. The grantee can also run it if the grant allows RetireGrant.",
		Example: `  lockstep grant retire --token AQpAM2RhZ...
  lockstep grant retire --key arn:aws:kms:us-east-1:000000000000:key/0b2c... --id 5f0e...`,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if (r.GrantToken != "") == (r.KeyID != "" || r.GrantID != "") || (r.KeyID != "") != (r.GrantID != "") {
				return cli.UsageErrorf("specify the grant with --token, or with --key and --id")
			}
			return cli.Run(cmd.Context(), a.App, cli.NoResponse((*client.Client).RetireGrant), r,
				func(w io.Writer, _ *kms.Empty) { fmt.Fprintln(w, "The grant is retired.") })
		},
	}
	f := cmd.Flags()
	f.StringVar(&r.GrantToken, "token", "", "the grant's token")
	f.StringVar(&r.KeyID, "key", "", "ARN of the key; requires --id")
	f.StringVar(&r.GrantID, "id", "", "grant ID; requires --key")
	cli.DryRunVar(cmd, &r.DryRun)
	return cli.Calls(a.WriteFlags(cmd), "RetireGrant")
}

func (a commands) grantRevoke() *cobra.Command {
	r := &kms.RevokeGrantRequest{}
	cmd := &cobra.Command{Use: "revoke KEY GRANT-ID", Short: "Revoke a grant",
		Long: "Revokes a grant. Requires kms:RevokeGrant. Grantees and retiring principals use 'lockstep grant " +
			"retire'.\n\n" + cli.KeyHelp,
		Example: "  lockstep grant revoke alias/app 5f0e... --wait all"}
	cli.DryRunVar(cmd, &r.DryRun)
	return cli.Command(a.App, cmd, cli.NewEmptyOperation(kms.OpRevokeGrant, (*client.Client).RevokeGrant), r,
		cli.ArgsInto(&r.KeyID, &r.GrantID),
		cli.PrintSentence(func() string { return "The grant is revoked." }))
}
