package iamcmd

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/cli"
	"github.com/lockstep-kms/lockstep/kms"
)

// kind is users, groups or roles: what they are called and the methods that all of them have. A group has no tags
// and no boundary.
type kind struct {
	noun, sample string // sample is a name in examples

	erase      cli.Operation[kms.IdentityRequest, kms.Empty]
	tag        cli.Operation[kms.TagIdentityRequest, kms.Empty]
	untag      cli.Operation[kms.UntagIdentityRequest, kms.Empty]
	attach     cli.Operation[kms.AttachPolicyRequest, kms.Empty]
	detach     cli.Operation[kms.AttachPolicyRequest, kms.Empty]
	attached   cli.Operation[kms.IdentityRequest, kms.ListAttachedPoliciesAnswer]
	putInline  cli.Operation[kms.PutInlinePolicyRequest, kms.Empty]
	getInline  cli.Operation[kms.GetInlinePolicyRequest, kms.InlinePolicyAnswer]
	inline     cli.Operation[kms.IdentityRequest, kms.ListInlinePoliciesAnswer]
	dropInline cli.Operation[kms.DeleteInlinePolicyRequest, kms.Empty]
	bound      cli.Operation[kms.PutBoundaryRequest, kms.Empty]
	unbound    cli.Operation[kms.IdentityRequest, kms.Empty]
}

func users() *kind {
	return &kind{noun: "user", sample: "ann",
		erase:      cli.Answerless(kms.OpDeleteUser, (*client.Client).DeleteUser),
		tag:        cli.Answerless(kms.OpTagUser, (*client.Client).TagUser),
		untag:      cli.Answerless(kms.OpUntagUser, (*client.Client).UntagUser),
		attach:     cli.Answerless(kms.OpAttachUserPolicy, (*client.Client).AttachUserPolicy),
		detach:     cli.Answerless(kms.OpDetachUserPolicy, (*client.Client).DetachUserPolicy),
		attached:   cli.Answering(kms.OpListAttachedUserPolicies, (*client.Client).ListAttachedUserPolicies),
		putInline:  cli.Answerless(kms.OpPutUserPolicy, (*client.Client).PutUserPolicy),
		getInline:  cli.Answering(kms.OpGetUserPolicy, (*client.Client).GetUserPolicy),
		inline:     cli.Answering(kms.OpListUserPolicies, (*client.Client).ListUserPolicies),
		dropInline: cli.Answerless(kms.OpDeleteUserPolicy, (*client.Client).DeleteUserPolicy),
		bound:      cli.Answerless(kms.OpPutUserPermissionsBoundary, (*client.Client).PutUserPermissionsBoundary),
		unbound:    cli.Answerless(kms.OpDeleteUserPermissionsBoundary, (*client.Client).DeleteUserPermissionsBoundary),
	}
}

func groups() *kind {
	return &kind{noun: "group", sample: "payments",
		erase:      cli.Answerless(kms.OpDeleteGroup, (*client.Client).DeleteGroup),
		attach:     cli.Answerless(kms.OpAttachGroupPolicy, (*client.Client).AttachGroupPolicy),
		detach:     cli.Answerless(kms.OpDetachGroupPolicy, (*client.Client).DetachGroupPolicy),
		attached:   cli.Answering(kms.OpListAttachedGroupPolicies, (*client.Client).ListAttachedGroupPolicies),
		putInline:  cli.Answerless(kms.OpPutGroupPolicy, (*client.Client).PutGroupPolicy),
		getInline:  cli.Answering(kms.OpGetGroupPolicy, (*client.Client).GetGroupPolicy),
		inline:     cli.Answering(kms.OpListGroupPolicies, (*client.Client).ListGroupPolicies),
		dropInline: cli.Answerless(kms.OpDeleteGroupPolicy, (*client.Client).DeleteGroupPolicy),
	}
}

func roles() *kind {
	return &kind{noun: "role", sample: "shop",
		erase:      cli.Answerless(kms.OpDeleteRole, (*client.Client).DeleteRole),
		tag:        cli.Answerless(kms.OpTagRole, (*client.Client).TagRole),
		untag:      cli.Answerless(kms.OpUntagRole, (*client.Client).UntagRole),
		attach:     cli.Answerless(kms.OpAttachRolePolicy, (*client.Client).AttachRolePolicy),
		detach:     cli.Answerless(kms.OpDetachRolePolicy, (*client.Client).DetachRolePolicy),
		attached:   cli.Answering(kms.OpListAttachedRolePolicies, (*client.Client).ListAttachedRolePolicies),
		putInline:  cli.Answerless(kms.OpPutRolePolicy, (*client.Client).PutRolePolicy),
		getInline:  cli.Answering(kms.OpGetRolePolicy, (*client.Client).GetRolePolicy),
		inline:     cli.Answering(kms.OpListRolePolicies, (*client.Client).ListRolePolicies),
		dropInline: cli.Answerless(kms.OpDeleteRolePolicy, (*client.Client).DeleteRolePolicy),
		bound:      cli.Answerless(kms.OpPutRolePermissionsBoundary, (*client.Client).PutRolePermissionsBoundary),
		unbound:    cli.Answerless(kms.OpDeleteRolePermissionsBoundary, (*client.Client).DeleteRolePermissionsBoundary),
	}
}

// describe prints a user, group or role.
func describe(w io.Writer, e *kms.IdentityEntry) {
	cli.Pairs(w, "NAME", e.Name, "ID", e.ID, "ARN", e.ARN, "CREATED", e.CreatedAt)
	cli.Given(w, "DESCRIPTION", e.Description, "BOUNDARY", e.PermissionsBoundary, "LONGEST SESSION", time.Duration(e.MaxSessionDuration)*time.Second,
		"SESSIONS VALID FROM", e.SessionsValidFrom, "TAGS", cli.Context(e.Tags), "TRUST POLICY", oneLine(e.AssumeRolePolicyDocument))
}

// oneLine returns a JSON document without the white space between its tokens.
func oneLine(document string) string {
	var b bytes.Buffer
	if json.Compact(&b, []byte(document)) != nil {
		return document
	}
	return b.String()
}

func identityTable(w io.Writer, entries []kms.IdentityEntry) {
	cli.Row(w, "NAME", "ID", "ARN", "CREATED")
	for _, e := range entries {
		cli.Row(w, e.Name, e.ID, e.ARN, e.CreatedAt)
	}
}

// getOne is the command that describes one user or role.
func getOne[Answer any](a commands, k *kind, m cli.Operation[kms.IdentityRequest, Answer], entry func(*Answer) *kms.IdentityEntry) *cobra.Command {
	r := &kms.IdentityRequest{}
	cmd := &cobra.Command{Use: "get NAME", Short: "Describe a " + k.noun,
		Example: fmt.Sprintf("  lockstep %s get %s\n  lockstep %s get %s -o json", k.noun, k.sample, k.noun, k.sample)}
	return cli.Command(a.App, cmd, m, r, cli.Into(&r.Name), func(w io.Writer, answer *Answer) { describe(w, entry(answer)) })
}

// listAll is the command that lists all users, groups or roles.
func listAll[Answer any](a commands, k *kind, m cli.Operation[kms.ListRequest, Answer], parts func(*Answer) (*[]kms.IdentityEntry, *string)) *cobra.Command {
	r := &kms.ListRequest{}
	cmd := &cobra.Command{Use: "list", Short: "List the " + k.noun + "s of the account", Example: "  lockstep " + k.noun + " list"}
	return cli.Listing(a.App, cmd, m, r, cli.Page{Limit: &r.Limit, Marker: &r.Marker}, cli.Into(), parts, identityTable)
}

func (a commands) erase(k *kind, condition string) *cobra.Command {
	r := &kms.IdentityRequest{}
	cmd := &cobra.Command{Use: "delete NAME", Short: "Delete a " + k.noun, Long: "Deletes a " + k.noun + ". " + condition,
		Example: fmt.Sprintf("  lockstep %s delete %s --wait all", k.noun, k.sample)}
	return cli.Command(a.App, cmd, k.erase, r, cli.Into(&r.Name), cli.Say(func() string { return r.Name + " is deleted." }))
}

func (a commands) tag(k *kind) *cobra.Command {
	r := &kms.TagIdentityRequest{}
	cmd := &cobra.Command{Use: "tag NAME TAG=VALUE...", Short: "Set tags of a " + k.noun, Args: cli.AtLeast("NAME", "TAG=VALUE"),
		Long:    "Sets tags of a " + k.noun + "; an existing tag with the same name is replaced. Policies can depend on them.",
		Example: fmt.Sprintf("  lockstep %s tag %s team=payments stage=test", k.noun, k.sample)}
	return cli.Command(a.App, cmd, k.tag, r, func(args []string) (err error) {
		r.Name = args[0]
		r.Tags, err = cli.ParseTags(args[1:])
		return err
	}, cli.Say(func() string { return r.Name + " is tagged." }))
}

func (a commands) untag(k *kind) *cobra.Command {
	r := &kms.UntagIdentityRequest{}
	cmd := &cobra.Command{Use: "untag NAME TAG...", Short: "Remove tags from a " + k.noun, Args: cli.AtLeast("NAME", "TAG"),
		Long:    "Removes tags from a " + k.noun + "; missing tags are ignored.",
		Example: fmt.Sprintf("  lockstep %s untag %s stage", k.noun, k.sample)}
	return cli.Command(a.App, cmd, k.untag, r, func(args []string) error {
		r.Name, r.TagKeys = args[0], args[1:]
		return nil
	}, cli.Say(func() string { return r.Name + " does not have these tags." }))
}

func (a commands) boundary(k *kind) *cobra.Command {
	return cli.Group("boundary", "Manage a "+k.noun+"'s permissions boundary",
		"A permissions boundary is a managed policy. What it does not allow, the "+k.noun+" may not do, whatever its other policies say.",
		a.boundaryPut(k), a.boundaryDelete(k))
}

func (a commands) boundaryPut(k *kind) *cobra.Command {
	r := &kms.PutBoundaryRequest{}
	cmd := &cobra.Command{Use: "put NAME POLICY-ARN", Short: "Set a " + k.noun + "'s permissions boundary",
		Example: fmt.Sprintf("  lockstep %s boundary put %s arn:aws:iam::111122223333:policy/limits", k.noun, k.sample)}
	return cli.Command(a.App, cmd, k.bound, r, cli.Into(&r.Name, &r.PermissionsBoundary), cli.Say(func() string { return r.Name + " is bounded by " + r.PermissionsBoundary + "." }))
}

func (a commands) boundaryDelete(k *kind) *cobra.Command {
	r := &kms.IdentityRequest{}
	cmd := &cobra.Command{Use: "delete NAME", Short: "Remove the permissions boundary from a " + k.noun,
		Example: fmt.Sprintf("  lockstep %s boundary delete %s", k.noun, k.sample)}
	return cli.Command(a.App, cmd, k.unbound, r, cli.Into(&r.Name), cli.Say(func() string { return r.Name + " has no boundary." }))
}
