package iamcmd

import (
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/auth/builtin"
	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/cli"
	"github.com/lockstep-kms/lockstep/kms"
)

const examplePolicyARN = "use-app"

func (a commands) policy() *cobra.Command {
	return cli.Group("policy", "Manage, check and explain policies",
		`A managed policy is named by its ARN and can be attached to any number of users,
groups and roles. It has up to five versions, one of which is in effect. For key
policies, see 'lockstep key policy'. For the policies of one identity, see
'lockstep user policy', 'lockstep group policy' or 'lockstep role policy'.`,
		a.policyCreate(), a.policyGet(), a.policyList(), a.policyDelete(), a.policyTag(), a.policyUntag(), a.policyEntities(),
		cli.Group("version", "Manage the versions of a managed policy", "A managed policy has up to five versions; the default one is in effect.",
			a.versionCreate(), a.versionGet(), a.versionList(), a.versionSetDefault(), a.versionDelete()),
		a.lint(), a.simulate(), a.explain())
}

func describePolicy(w io.Writer, answer *kms.PolicyAnswer) {
	p := &answer.Policy
	cli.Pairs(w, "NAME", p.Name, "ID", p.ID, "ARN", p.ARN, "DEFAULT VERSION", p.DefaultVersionID, "ATTACHED", p.AttachmentCount,
		"CREATED", p.CreatedAt, "UPDATED", p.UpdatedAt)
	cli.NonZeroPairs(w, "DESCRIPTION", p.Description, "TAGS", cli.FormatContext(p.Tags))
}

func (a commands) policyCreate() *cobra.Command {
	r := &kms.CreatePolicyRequest{}
	cmd := &cobra.Command{Use: "create NAME [FILE]", Short: "Create a managed policy", Args: cli.Between(1, 2, "NAME", "FILE"),
		Long: "Creates a managed policy from the JSON document in FILE or on standard input." + vaultPolicyHelp,
		Example: `  lockstep policy create use-app policy.json --description "invoices"
  lockstep policy create use-app < policy.json
  lockstep policy create concourse concourse-policy.hcl`}
	cmd.Flags().StringVar(&r.Description, "description", "", "description of the policy")
	pathVar(cmd, &r.Path)
	cli.TagVar(cmd, &r.Tags)
	return cli.Command(a.App, cmd, cli.NewOperation(kms.OpCreatePolicy, (*client.Client).CreatePolicy), r,
		func(args []string) (err error) {
			r.Name = args[0]
			r.PolicyDocument, err = a.readManagedPolicy(cmd.Context(), optionalArg(args, 1))
			return err
		}, describePolicy)
}

func (a commands) policyGet() *cobra.Command {
	r := &kms.PolicyRequest{}
	cmd := &cobra.Command{Use: "get POLICY", Short: "Describe a managed policy",
		Long:    "Describes a managed policy. 'lockstep policy version get' shows its document.",
		Example: "  lockstep policy get " + examplePolicyARN}
	return cli.Command(a.App, cmd, cli.NewOperation(kms.OpGetPolicy, (*client.Client).GetPolicy), r,
		cli.ArgsInto(&r.PolicyARN), describePolicy)
}

func (a commands) policyList() *cobra.Command {
	r := &kms.ListRequest{}
	cmd := &cobra.Command{Use: "list", Short: "List the managed policies of the account",
		Long: "Lists the account's own policies. The following additional policies are built " +
			"in:\n\n" + describeBuiltins("  %-24s  %s\n"),
		Example: "  lockstep policy list"}
	return cli.ListCommand(a.App, cmd, cli.NewOperation(kms.OpListPolicies, (*client.Client).ListPolicies), r,
		cli.Page{Limit: &r.Limit, Marker: &r.Marker}, cli.ArgsInto(),
		func(all *kms.ListPoliciesAnswer) (*[]kms.PolicyEntry, *string) { return &all.Policies, &all.NextMarker },
		func(w io.Writer, policies []kms.PolicyEntry) {
			cli.Row(w, "NAME", "ARN", "VERSION", "ATTACHED", "UPDATED")
			cli.Spare(w, "UPDATED", "ARN")
			for _, p := range policies {
				cli.Row(w, p.Name, p.ARN, p.DefaultVersionID, p.AttachmentCount, p.UpdatedAt)
			}
			if a.Width() > 0 { // A script that reads the table expects only rows.
				fmt.Fprint(w, "\nEvery account also has these:\n"+describeBuiltins("%s\t%s\n"))
			}
		})
}

func (a commands) policyDelete() *cobra.Command {
	r := &kms.PolicyRequest{}
	cmd := &cobra.Command{Use: "delete POLICY", Short: "Delete a managed policy",
		Long: "Deletes a managed policy with all of its versions. The command fails if the policy is attached to " +
			"an identity or used as a permissions boundary.",
		Example: "  lockstep policy delete " + examplePolicyARN}
	return cli.Command(a.App, cmd, cli.NewEmptyOperation(kms.OpDeletePolicy, (*client.Client).DeletePolicy), r,
		cli.ArgsInto(&r.PolicyARN),
		cli.PrintSentence(func() string { return r.PolicyARN + " is deleted." }))
}

func (a commands) policyTag() *cobra.Command {
	r := &kms.TagPolicyRequest{}
	cmd := &cobra.Command{Use: "tag POLICY TAG=VALUE...", Short: "Set tags of a managed policy",
		Args:    cli.AtLeast("POLICY", "TAG=VALUE"),
		Example: "  lockstep policy tag " + examplePolicyARN + " team=payments"}
	return cli.Command(a.App, cmd, cli.NewEmptyOperation(kms.OpTagPolicy, (*client.Client).TagPolicy), r,
		func(args []string) (err error) {
			r.PolicyARN = args[0]
			r.Tags, err = cli.ParseTags(args[1:])
			return err
		}, cli.PrintSentence(func() string { return r.PolicyARN + " is tagged." }))
}

func (a commands) policyUntag() *cobra.Command {
	r := &kms.UntagPolicyRequest{}
	cmd := &cobra.Command{Use: "untag POLICY TAG...", Short: "Remove tags from a managed policy",
		Args:    cli.AtLeast("POLICY", "TAG"),
		Example: "  lockstep policy untag " + examplePolicyARN + " team"}
	return cli.Command(a.App, cmd, cli.NewEmptyOperation(kms.OpUntagPolicy, (*client.Client).UntagPolicy), r,
		func(args []string) error {
			r.PolicyARN, r.TagKeys = args[0], args[1:]
			return nil
		}, cli.PrintSentence(func() string { return r.PolicyARN + " does not have these tags." }))
}

func (a commands) policyEntities() *cobra.Command {
	r := &kms.PolicyRequest{}
	cmd := &cobra.Command{Use: "entities POLICY", Short: "List the identities that use a managed policy",
		Long: "Lists the users, groups and roles that use a managed policy, as an attached policy or a permissions " +
			"boundary.",
		Example: "  lockstep policy entities " + examplePolicyARN}
	return cli.Command(a.App, cmd, cli.NewOperation(kms.OpListEntitiesForPolicy,
		(*client.Client).ListEntitiesForPolicy), r, cli.ArgsInto(&r.PolicyARN),
		func(w io.Writer, answer *kms.ListEntitiesForPolicyAnswer) {
			cli.Row(w, "TYPE", "NAME", "ID", "ATTACHED", "BOUNDS")
			cli.Spare(w, "ID")
			for _, some := range []struct {
				noun string
				all  []kms.PolicyEntity
			}{{"user", answer.Users}, {"group", answer.Groups}, {"role", answer.Roles}} {
				for _, e := range some.all {
					cli.Row(w, some.noun, e.Name, e.ID, e.Attached, e.Bounds)
				}
			}
		})
}

func printPolicyVersions(w io.Writer, versions ...kms.PolicyVersionEntry) {
	cli.Row(w, "VERSION", "DEFAULT", "CREATED")
	for _, v := range versions {
		cli.Row(w, v.VersionID, v.IsDefaultVersion, v.CreatedAt)
	}
}

func (a commands) versionCreate() *cobra.Command {
	r := &kms.CreatePolicyVersionRequest{}
	cmd := &cobra.Command{Use: "create POLICY [FILE]", Short: "Create a new version of a managed policy",
		Args: cli.Between(1, 2, "POLICY", "FILE"),
		Long: "Creates a version of a managed policy from the JSON document in FILE or on standard input." +
			vaultPolicyHelp,
		Example: "  lockstep policy version create " + examplePolicyARN + " policy.json --set-default --wait all"}
	cmd.Flags().BoolVar(&r.SetAsDefault, "set-default", false, "make the new version the default")
	return cli.Command(a.App, cmd, cli.NewOperation(kms.OpCreatePolicyVersion, (*client.Client).CreatePolicyVersion), r,
		func(args []string) (err error) {
			r.PolicyARN = args[0]
			r.PolicyDocument, err = a.readManagedPolicy(cmd.Context(), optionalArg(args, 1))
			return err
		}, func(w io.Writer, answer *kms.PolicyVersionAnswer) { printPolicyVersions(w, answer.PolicyVersion) })
}

func (a commands) versionGet() *cobra.Command {
	r := &kms.GetPolicyVersionRequest{}
	cmd := &cobra.Command{Use: "get POLICY [VERSION]", Short: "Show the document of a managed policy",
		Args: cli.Between(1, 2, "POLICY", "VERSION"),
		Long: "Shows the document of a managed policy. Unless you specify a version, the default version is shown.",
		Example: "  lockstep policy version get " + examplePolicyARN +
			" > policy.json\n  lockstep policy version get " + examplePolicyARN + " v2"}
	return cli.DocumentCommand(a.App, cmd, cli.NewOperation(kms.OpGetPolicyVersion, (*client.Client).GetPolicyVersion),
		r,
		func(args []string) error {
			r.PolicyARN, r.VersionID = args[0], optionalArg(args, 1)
			return nil
		}, func(answer *kms.PolicyVersionAnswer) string { return answer.PolicyVersion.Document })
}

func (a commands) versionList() *cobra.Command {
	r := &kms.PolicyRequest{}
	cmd := &cobra.Command{Use: "list POLICY", Short: "List the versions of a managed policy",
		Example: "  lockstep policy version list " + examplePolicyARN}
	return cli.Command(a.App, cmd, cli.NewOperation(kms.OpListPolicyVersions, (*client.Client).ListPolicyVersions), r,
		cli.ArgsInto(&r.PolicyARN),
		func(w io.Writer, answer *kms.ListPolicyVersionsAnswer) { printPolicyVersions(w, answer.Versions...) })
}

func (a commands) versionSetDefault() *cobra.Command {
	r := &kms.PolicyVersionRequest{}
	cmd := &cobra.Command{Use: "set-default POLICY VERSION", Short: "Set the default version",
		Example: "  lockstep policy version set-default " + examplePolicyARN + " v1 --wait all"}
	return cli.Command(a.App, cmd, cli.NewEmptyOperation(kms.OpSetDefaultPolicyVersion,
		(*client.Client).SetDefaultPolicyVersion), r, cli.ArgsInto(&r.PolicyARN, &r.VersionID),
		cli.PrintSentence(func() string { return r.VersionID + " of " + r.PolicyARN + " is now the default version." }))
}

func (a commands) versionDelete() *cobra.Command {
	r := &kms.PolicyVersionRequest{}
	cmd := &cobra.Command{Use: "delete POLICY VERSION", Short: "Delete a version other than the default",
		Example: "  lockstep policy version delete " + examplePolicyARN + " v1"}
	return cli.Command(a.App, cmd, cli.NewEmptyOperation(kms.OpDeletePolicyVersion,
		(*client.Client).DeletePolicyVersion), r, cli.ArgsInto(&r.PolicyARN, &r.VersionID),
		cli.PrintSentence(func() string { return r.VersionID + " of " + r.PolicyARN + " is deleted." }))
}

// describeBuiltins formats the name and the description of each built-in policy.
func describeBuiltins(format string) (text string) {
	for _, p := range builtin.Policies {
		text += fmt.Sprintf(format, p.Name, p.Description)
	}
	return text
}
