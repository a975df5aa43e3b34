package keycmd

import (
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/auth/policy"
	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/cli"
	"github.com/lockstep-kms/lockstep/kms"
)

// policy returns the "key policy" command group. Given a key instead of a subcommand, it acts like "key policy get".
func (a commands) policy() *cobra.Command {
	get := a.policyGet()
	cmd := &cobra.Command{
		Use: "policy KEY", Short: "Show or replace a key's policy", Args: get.Args, RunE: get.RunE,
		Long:    "Shows a key's policy, as 'lockstep key policy get' does, or replaces it.\n\n" + cli.KeyHelp,
		Example: "  lockstep key policy alias/app\n  lockstep key policy get alias/app",
	}
	cmd.AddCommand(get, a.policyPut(), a.policyList())
	return cli.Calls(cmd, "GetKeyPolicy")
}

func showPolicy(w io.Writer, answer *kms.GetKeyPolicyAnswer) { fmt.Fprintln(w, answer.Policy) }

func (a commands) policyGet() *cobra.Command {
	cmd := &cobra.Command{
		Use: "get KEY", Short: "Show a key's policy", Long: "Shows a key's policy.\n\n" + cli.KeyHelp, Args: cli.Exactly("KEY"),
		Example: "  lockstep key policy get alias/app > policy.json",
		RunE: func(cmd *cobra.Command, args []string) error {
			return cli.RunRaw(cmd.Context(), a.App, (*client.Client).GetKeyPolicy, &kms.KeyRequest{KeyID: args[0]},
				func(answer *kms.GetKeyPolicyAnswer) []byte { return cli.DocumentBytes(answer.Policy) })
		},
	}
	return cli.Calls(cmd, "GetKeyPolicy")
}

func (a commands) policyPut() *cobra.Command {
	r := &kms.PutKeyPolicyRequest{}
	cmd := &cobra.Command{
		Use: "put KEY [FILE]", Short: "Replace a key's policy", Args: cli.Between(1, 2, "KEY", "FILE"),
		Long: "Replaces a key's policy with the JSON document in FILE or on standard input.\n\n" + cli.KeyHelp,
		Example: `  lockstep key policy put alias/app policy.json --wait all
  lockstep key policy put alias/app < policy.json`,
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			file := "-"
			if len(args) > 1 {
				file = args[1]
			}
			r.KeyID = args[0]
			if r.Policy, err = a.ReadPolicyFor(policy.KeyPolicy, file); err != nil {
				return err
			}
			return cli.Run(cmd.Context(), a.App, (*client.Client).PutKeyPolicy, r, showPolicy)
		},
	}
	lockoutFlag(cmd, &r.BypassPolicyLockoutSafetyCheck)
	return cli.Calls(a.WriteFlags(cmd), "PutKeyPolicy")
}

func (a commands) policyList() *cobra.Command {
	r := &kms.KeyListRequest{}
	cmd := &cobra.Command{Use: "list KEY", Short: "List the names of a key's policies",
		Long:    "Lists the names of a key's policies. Each key has one policy, named default.\n\n" + cli.KeyHelp,
		Example: "  lockstep key policy list alias/app"}
	return cli.ListCommand(a.App, cmd, cli.NewOperation(kms.OpListKeyPolicies, (*client.Client).ListKeyPolicies), r,
		cli.Page{Limit: &r.Limit, Marker: &r.Marker}, cli.ArgsInto(&r.KeyID),
		func(all *kms.ListKeyPoliciesAnswer) (*[]string, *string) { return &all.PolicyNames, &all.NextMarker },
		func(w io.Writer, names []string) {
			cli.Row(w, "POLICY")
			for _, name := range names {
				cli.Row(w, name)
			}
		})
}

func (a commands) tags() *cobra.Command {
	return cli.Group("tags", "List, set and remove a key's tags; find keys by tag",
		cli.KeyHelp+" Policies can use a key's tags to control access to the key.",
		a.tagsList(), a.tagsAdd(), a.tagsRemove(), a.tagsFind())
}

func (a commands) tagsFind() *cobra.Command {
	var r kms.GetResourcesRequest
	page := cli.Page{Limit: &r.ResourcesPerPage, Marker: &r.PaginationToken}
	cmd := &cobra.Command{
		Use: "find [NAME[=VALUE]...]", Short: "Find keys by their tags", Args: cobra.ArbitraryArgs,
		Long: `Lists the keys that have all the specified tags and values. Repeat a tag name to match any of several
values. Without arguments, lists all tagged keys. Keys whose tags you lack permission to list are omitted.`,
		Example: "  lockstep key tags find team=payments stage\n  lockstep key tags find stage=test stage=staging",
		RunE: func(cmd *cobra.Command, args []string) error {
			r.TagFilters = tagFilters(args)
			return cli.List(cmd.Context(), a.App, (*client.Client).GetResources, &r, page,
				func(all *kms.GetResourcesAnswer) (*[]kms.ResourceTagMapping, *string) {
					return &all.ResourceTagMappingList, &all.PaginationToken
				},
				func(w io.Writer, found []kms.ResourceTagMapping) {
					cli.Row(w, "KEY", "TAGS")
					for _, m := range found {
						tags := make(map[string]string, len(m.Tags))
						for _, t := range m.Tags {
							tags[t.Key] = t.Value
						}
						cli.Row(w, m.ResourceARN, cli.FormatContext(tags))
					}
				})
		},
	}
	cli.PageFlags(cmd, page)
	return cli.Calls(cmd, "GetResources")
}

// tagFilters builds one filter for each tag name in args, with all the values given for that name.
func tagFilters(args []string) (all []kms.TagFilter) {
	for _, arg := range args {
		name, value, valued := strings.Cut(arg, "=")
		i := slices.IndexFunc(all, func(f kms.TagFilter) bool { return f.Key == name })
		if i < 0 {
			i = len(all)
			all = append(all, kms.TagFilter{Key: name})
		}
		if valued {
			all[i].Values = append(all[i].Values, value)
		}
	}
	return all
}

func (a commands) tagsList() *cobra.Command {
	r := &kms.KeyListRequest{}
	cmd := &cobra.Command{Use: "list KEY", Short: "List a key's tags", Example: "  lockstep key tags list alias/app"}
	return cli.ListCommand(a.App, cmd, cli.NewOperation(kms.OpListResourceTags, (*client.Client).ListResourceTags), r,
		cli.Page{Limit: &r.Limit, Marker: &r.Marker}, cli.ArgsInto(&r.KeyID),
		func(all *kms.ListResourceTagsAnswer) (*[]kms.Tag, *string) { return &all.Tags, &all.NextMarker },
		func(w io.Writer, tags []kms.Tag) {
			cli.Row(w, "NAME", "VALUE")
			for _, t := range tags {
				cli.Row(w, t.Key, t.Value)
			}
		})
}

func (a commands) tagsAdd() *cobra.Command {
	r := &kms.TagResourceRequest{}
	cmd := &cobra.Command{Use: "add KEY NAME=VALUE...", Short: "Set tags of a key", Args: cli.AtLeast("KEY", "NAME=VALUE"),
		Long:    "Sets tags of a key; an existing tag with the same name is replaced.\n\n" + cli.KeyHelp,
		Example: "  lockstep key tags add alias/app team=payments stage=test"}
	return cli.Command(a.App, cmd, cli.NewEmptyOperation(kms.OpTagResource, (*client.Client).TagResource), r,
		func(args []string) (err error) {
			r.KeyID = args[0]
			r.Tags, err = cli.ParseTags(args[1:])
			return err
		}, cli.PrintSentence(func() string { return r.KeyID + " is tagged." }))
}

func (a commands) tagsRemove() *cobra.Command {
	r := &kms.UntagResourceRequest{}
	cmd := &cobra.Command{Use: "remove KEY NAME...", Short: "Remove tags from a key",
		Args:    cli.AtLeast("KEY", "NAME"),
		Long:    "Removes tags from a key; missing tags are ignored.\n\n" + cli.KeyHelp,
		Example: "  lockstep key tags remove alias/app stage"}
	return cli.Command(a.App, cmd, cli.NewEmptyOperation(kms.OpUntagResource, (*client.Client).UntagResource), r,
		func(args []string) error {
			r.KeyID, r.TagKeys = args[0], args[1:]
			return nil
		}, cli.PrintSentence(func() string { return r.KeyID + " does not have these tags." }))
}
