package iamcmd

import (
	"io"

	"github.com/spf13/cobra"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/cli"
	"github.com/lockstep-kms/lockstep/kms"
)

func (a commands) user() *cobra.Command {
	k := userKind()
	return cli.Group("user", "Manage users and their policies",
		"A user is a person or application with its own access keys ('lockstep access-key'). It may do only what\npolicies allow.",
		a.userCreate(),
		getCommand(a, k, cli.NewOperation(kms.OpGetUser, (*client.Client).GetUser),
			func(answer *kms.UserAnswer) *kms.IdentityEntry { return &answer.User }),
		listCommand(a, k, cli.NewOperation(kms.OpListUsers, (*client.Client).ListUsers),
			func(all *kms.ListUsersAnswer) (*[]kms.IdentityEntry, *string) {
				return &all.Users, &all.NextMarker
			}),
		a.deleteCommand(k, "Remove its access keys, policies and group memberships first."),
		a.tag(k), a.untag(k), a.policies(k), a.boundary(k), a.userGroups())
}

func pathVar(cmd *cobra.Command, path *string) {
	cmd.Flags().StringVar(path, "path", "", "path in the ARN; must begin and end with / (default /)")
}

func boundaryVar(cmd *cobra.Command, boundary *string) {
	cmd.Flags().StringVar(boundary, "boundary", "", "managed policy to use as the permissions boundary")
}

func (a commands) userGroups() *cobra.Command {
	r := &kms.IdentityRequest{}
	cmd := &cobra.Command{Use: "groups NAME", Short: "List the groups that a user is in", Example: "  lockstep user groups ann"}
	return cli.Command(a.App, cmd, cli.NewOperation(kms.OpListGroupsForUser, (*client.Client).ListGroupsForUser), r,
		cli.ArgsInto(&r.Name),
		func(w io.Writer, answer *kms.ListGroupsAnswer) { printIdentities(w, answer.Groups) })
}

func (a commands) group() *cobra.Command {
	k := groupKind()
	return cli.Group("group", "Manage groups of users and their policies", "A group's policies apply to all of its users.",
		a.groupCreate(), a.groupGet(),
		listCommand(a, k, cli.NewOperation(kms.OpListGroups, (*client.Client).ListGroups),
			func(all *kms.ListGroupsAnswer) (*[]kms.IdentityEntry, *string) {
				return &all.Groups, &all.NextMarker
			}),
		a.deleteCommand(k, "Remove its users and policies first."),
		a.membershipCommand("add-user", "Add a user to a group", " is in ", cli.NewEmptyOperation(kms.OpAddUserToGroup,
			(*client.Client).AddUserToGroup)),
		a.membershipCommand("remove-user", "Remove a user from a group", " is not in ",
			cli.NewEmptyOperation(kms.OpRemoveUserFromGroup, (*client.Client).RemoveUserFromGroup)),
		a.policies(k))
}

func (a commands) groupCreate() *cobra.Command {
	r := &kms.CreateGroupRequest{}
	cmd := &cobra.Command{Use: "create NAME", Short: "Create a group", Example: "  lockstep group create payments"}
	pathVar(cmd, &r.Path)
	return cli.Command(a.App, cmd, cli.NewOperation(kms.OpCreateGroup, (*client.Client).CreateGroup), r,
		cli.ArgsInto(&r.Name),
		func(w io.Writer, answer *kms.GroupAnswer) { describeIdentity(w, &answer.Group) })
}

func (a commands) groupGet() *cobra.Command {
	r := &kms.IdentityListRequest{}
	group := &kms.IdentityEntry{}
	cmd := &cobra.Command{Use: "get NAME", Short: "Describe a group and list its users", Example: "  lockstep group get payments"}
	return cli.ListCommand(a.App, cmd, cli.NewOperation(kms.OpGetGroup, (*client.Client).GetGroup), r,
		cli.Page{Limit: &r.Limit, Marker: &r.Marker}, cli.ArgsInto(&r.Name),
		func(all *kms.GetGroupAnswer) (*[]kms.IdentityEntry, *string) {
			group = &all.Group
			return &all.Users, &all.NextMarker
		},
		func(w io.Writer, members []kms.IdentityEntry) {
			describeIdentity(w, group)
			for _, user := range members {
				cli.Row(w, "USER", user.Name)
			}
		})
}

func (a commands) membershipCommand(use, short, is string,
	m cli.Operation[kms.GroupMemberRequest, kms.Empty]) *cobra.Command {
	r := &kms.GroupMemberRequest{}
	cmd := &cobra.Command{Use: use + " GROUP USER", Short: short, Example: "  lockstep group " + use + " payments ann"}
	return cli.Command(a.App, cmd, m, r, cli.ArgsInto(&r.Name, &r.UserName), cli.PrintSentence(func() string {
		return r.UserName + is + r.Name + "."
	}))
}
