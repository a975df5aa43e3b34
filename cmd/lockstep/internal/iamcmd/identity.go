package iamcmd

import (
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/cli"
	"github.com/lockstep-kms/lockstep/kms"
)

// identityKind describes one kind of identity (users, groups or roles), so that the three can share their commands.
// It holds the kind's name for help texts and its API operations. For groups, the operations for tags and permissions
// boundaries are unset.
type identityKind struct {
	noun, exampleName string // exampleName is the identity's name in help examples

	delete         cli.Operation[kms.IdentityRequest, kms.Empty]
	tag            cli.Operation[kms.TagIdentityRequest, kms.Empty]
	untag          cli.Operation[kms.UntagIdentityRequest, kms.Empty]
	attach         cli.Operation[kms.AttachPolicyRequest, kms.Empty]
	detach         cli.Operation[kms.AttachPolicyRequest, kms.Empty]
	listAttached   cli.Operation[kms.IdentityRequest, kms.ListAttachedPoliciesAnswer]
	putInline      cli.Operation[kms.PutInlinePolicyRequest, kms.Empty]
	getInline      cli.Operation[kms.GetInlinePolicyRequest, kms.InlinePolicyAnswer]
	listInline     cli.Operation[kms.IdentityRequest, kms.ListInlinePoliciesAnswer]
	deleteInline   cli.Operation[kms.DeleteInlinePolicyRequest, kms.Empty]
	putBoundary    cli.Operation[kms.PutBoundaryRequest, kms.Empty]
	deleteBoundary cli.Operation[kms.IdentityRequest, kms.Empty]
}

func userKind() *identityKind {
	return &identityKind{noun: "user", exampleName: "ann",
		delete:       cli.NewEmptyOperation(kms.OpDeleteUser, (*client.Client).DeleteUser),
		tag:          cli.NewEmptyOperation(kms.OpTagUser, (*client.Client).TagUser),
		untag:        cli.NewEmptyOperation(kms.OpUntagUser, (*client.Client).UntagUser),
		attach:       cli.NewEmptyOperation(kms.OpAttachUserPolicy, (*client.Client).AttachUserPolicy),
		detach:       cli.NewEmptyOperation(kms.OpDetachUserPolicy, (*client.Client).DetachUserPolicy),
		listAttached: cli.NewOperation(kms.OpListAttachedUserPolicies, (*client.Client).ListAttachedUserPolicies),
		putInline:    cli.NewEmptyOperation(kms.OpPutUserPolicy, (*client.Client).PutUserPolicy),
		getInline:    cli.NewOperation(kms.OpGetUserPolicy, (*client.Client).GetUserPolicy),
		listInline:   cli.NewOperation(kms.OpListUserPolicies, (*client.Client).ListUserPolicies),
		deleteInline: cli.NewEmptyOperation(kms.OpDeleteUserPolicy, (*client.Client).DeleteUserPolicy),
		putBoundary: cli.NewEmptyOperation(kms.OpPutUserPermissionsBoundary,
			(*client.Client).PutUserPermissionsBoundary),
		deleteBoundary: cli.NewEmptyOperation(kms.OpDeleteUserPermissionsBoundary,
			(*client.Client).DeleteUserPermissionsBoundary),
	}
}

func groupKind() *identityKind {
	return &identityKind{noun: "group", exampleName: "payments",
		delete:       cli.NewEmptyOperation(kms.OpDeleteGroup, (*client.Client).DeleteGroup),
		attach:       cli.NewEmptyOperation(kms.OpAttachGroupPolicy, (*client.Client).AttachGroupPolicy),
		detach:       cli.NewEmptyOperation(kms.OpDetachGroupPolicy, (*client.Client).DetachGroupPolicy),
		listAttached: cli.NewOperation(kms.OpListAttachedGroupPolicies, (*client.Client).ListAttachedGroupPolicies),
		putInline:    cli.NewEmptyOperation(kms.OpPutGroupPolicy, (*client.Client).PutGroupPolicy),
		getInline:    cli.NewOperation(kms.OpGetGroupPolicy, (*client.Client).GetGroupPolicy),
		listInline:   cli.NewOperation(kms.OpListGroupPolicies, (*client.Client).ListGroupPolicies),
		deleteInline: cli.NewEmptyOperation(kms.OpDeleteGroupPolicy, (*client.Client).DeleteGroupPolicy),
	}
}

func roleKind() *identityKind {
	return &identityKind{noun: "role", exampleName: "shop",
		delete:       cli.NewEmptyOperation(kms.OpDeleteRole, (*client.Client).DeleteRole),
		tag:          cli.NewEmptyOperation(kms.OpTagRole, (*client.Client).TagRole),
		untag:        cli.NewEmptyOperation(kms.OpUntagRole, (*client.Client).UntagRole),
		attach:       cli.NewEmptyOperation(kms.OpAttachRolePolicy, (*client.Client).AttachRolePolicy),
		detach:       cli.NewEmptyOperation(kms.OpDetachRolePolicy, (*client.Client).DetachRolePolicy),
		listAttached: cli.NewOperation(kms.OpListAttachedRolePolicies, (*client.Client).ListAttachedRolePolicies),
		putInline:    cli.NewEmptyOperation(kms.OpPutRolePolicy, (*client.Client).PutRolePolicy),
		getInline:    cli.NewOperation(kms.OpGetRolePolicy, (*client.Client).GetRolePolicy),
		listInline:   cli.NewOperation(kms.OpListRolePolicies, (*client.Client).ListRolePolicies),
		deleteInline: cli.NewEmptyOperation(kms.OpDeleteRolePolicy, (*client.Client).DeleteRolePolicy),
		putBoundary: cli.NewEmptyOperation(kms.OpPutRolePermissionsBoundary,
			(*client.Client).PutRolePermissionsBoundary),
		deleteBoundary: cli.NewEmptyOperation(kms.OpDeleteRolePermissionsBoundary,
			(*client.Client).DeleteRolePermissionsBoundary),
	}
}

// describeIdentity prints a user, group or role.
func describeIdentity(w io.Writer, e *kms.IdentityEntry) {
	cli.Pairs(w, "NAME", e.Name, "ID", e.ID, "ARN", e.ARN, "CREATED", e.CreatedAt)
	cli.NonZeroPairs(w, "SUSPENDED", e.Suspended)
	cli.NonZeroPairs(w, "DESCRIPTION", e.Description, "BOUNDARY", e.PermissionsBoundary, "LONGEST SESSION",
		time.Duration(e.MaxSessionDuration)*time.Second,
		"SESSIONS VALID FROM", e.SessionsValidFrom, "TAGS", cli.FormatContext(e.Tags),
		"CLAIM TAGS", cli.FormatContext(e.ClaimTags))
	cli.DocumentPair(w, "TRUST POLICY", e.AssumeRolePolicyDocument)
	if e.Logins != nil {
		describeLogins(w, e.Logins)
	}
}

func printIdentities(w io.Writer, entries []kms.IdentityEntry) {
	cli.Row(w, "NAME", "ID", "ARN", "CREATED")
	cli.Spare(w, "ID", "CREATED")
	for _, e := range entries {
		cli.Row(w, e.Name, e.ID, e.ARN, e.CreatedAt)
	}
}

// getCommand builds the command that describes one user or role.
func getCommand[Answer any](a commands, k *identityKind, m cli.Operation[kms.IdentityRequest, Answer],
	entry func(*Answer) *kms.IdentityEntry) *cobra.Command {
	r := &kms.IdentityRequest{}
	cmd := &cobra.Command{Use: "get NAME", Short: "Describe a " + k.noun,
		Example: fmt.Sprintf("  lockstep %s get %s\n  lockstep %s get %s -o json", k.noun, k.exampleName, k.noun,
			k.exampleName)}
	return cli.Command(a.App, cmd, m, r, cli.ArgsInto(&r.Name), func(w io.Writer, answer *Answer) {
		describeIdentity(w, entry(answer))
	})
}

// listCommand builds the command that lists all users, groups or roles.
func listCommand[Answer any](a commands, k *identityKind, m cli.Operation[kms.ListRequest, Answer],
	parts func(*Answer) (*[]kms.IdentityEntry, *string)) *cobra.Command {
	r := &kms.ListRequest{}
	cmd := &cobra.Command{Use: "list", Short: "List the " + k.noun + "s of the account", Example: "  lockstep " + k.noun + " list"}
	return cli.ListCommand(a.App, cmd, m, r, cli.Page{Limit: &r.Limit, Marker: &r.Marker}, cli.ArgsInto(), parts,
		printIdentities)
}

func (a commands) deleteCommand(k *identityKind, condition string) *cobra.Command {
	r := &kms.IdentityRequest{}
	cmd := &cobra.Command{Use: "delete NAME", Short: "Delete a " + k.noun,
		Long:    "Deletes a " + k.noun + ". " + condition,
		Example: fmt.Sprintf("  lockstep %s delete %s --wait all", k.noun, k.exampleName)}
	return cli.Command(a.App, cmd, k.delete, r, cli.ArgsInto(&r.Name), func(w io.Writer, _ *kms.Empty) {
		fmt.Fprintln(w, r.Name+" is deleted.")
		if k.noun != "group" {
			a.Hint("A new " + k.noun + " with this name needs its key policies, trust policies and grants written " +
				"again. 'lockstep doctor' names any key that nobody can manage now.")
		}
	})
}

func (a commands) tag(k *identityKind) *cobra.Command {
	r := &kms.TagIdentityRequest{}
	cmd := &cobra.Command{Use: "tag NAME TAG=VALUE...", Short: "Set tags of a " + k.noun, Args: cli.AtLeast("NAME", "TAG=VALUE"),
		Long: "Sets tags of a " + k.noun + "; an existing tag with the same name is replaced. Policies can depend " +
			"on tags.",
		Example: fmt.Sprintf("  lockstep %s tag %s team=payments stage=test", k.noun, k.exampleName)}
	return cli.Command(a.App, cmd, k.tag, r, func(args []string) (err error) {
		r.Name = args[0]
		r.Tags, err = cli.ParseTags(args[1:])
		return err
	}, cli.PrintSentence(func() string { return r.Name + " is tagged." }))
}

func (a commands) untag(k *identityKind) *cobra.Command {
	r := &kms.UntagIdentityRequest{}
	cmd := &cobra.Command{Use: "untag NAME TAG...", Short: "Remove tags from a " + k.noun, Args: cli.AtLeast("NAME", "TAG"),
		Long:    "Removes tags from a " + k.noun + "; missing tags are ignored.",
		Example: fmt.Sprintf("  lockstep %s untag %s stage", k.noun, k.exampleName)}
	return cli.Command(a.App, cmd, k.untag, r, func(args []string) error {
		r.Name, r.TagKeys = args[0], args[1:]
		return nil
	}, cli.PrintSentence(func() string { return r.Name + " does not have these tags." }))
}

func (a commands) boundary(k *identityKind) *cobra.Command {
	return cli.Group("boundary", "Manage a "+k.noun+"'s permissions boundary",
		"A permissions boundary is a managed policy that sets the maximum permissions of a "+k.noun+", regardless "+
			"of the "+k.noun+"'s other policies.",
		a.boundaryPut(k), a.boundaryDelete(k))
}

func (a commands) boundaryPut(k *identityKind) *cobra.Command {
	r := &kms.PutBoundaryRequest{}
	cmd := &cobra.Command{Use: "put NAME POLICY", Short: "Set a " + k.noun + "'s permissions boundary",
		Example: fmt.Sprintf("  lockstep %s boundary put %s limits", k.noun,
			k.exampleName)}
	return cli.Command(a.App, cmd, k.putBoundary, r, cli.ArgsInto(&r.Name, &r.PermissionsBoundary),
		cli.PrintSentence(func() string {
			return r.Name + " now has the permissions boundary " + r.PermissionsBoundary + "."
		}))
}

func (a commands) boundaryDelete(k *identityKind) *cobra.Command {
	r := &kms.IdentityRequest{}
	cmd := &cobra.Command{Use: "delete NAME", Short: "Remove the permissions boundary from a " + k.noun,
		Example: fmt.Sprintf("  lockstep %s boundary delete %s", k.noun, k.exampleName)}
	return cli.Command(a.App, cmd, k.deleteBoundary, r, cli.ArgsInto(&r.Name),
		cli.PrintSentence(func() string { return r.Name + " has no permissions boundary." }))
}
