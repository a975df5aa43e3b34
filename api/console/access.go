package console

import (
	"cmp"
	"strings"

	"github.com/lockstep-kms/lockstep/auth/builtin"
	"github.com/lockstep-kms/lockstep/kms"
)

// identityKind holds the operations for one kind of identity: users, roles or groups.
type identityKind struct {
	list, listAttached, attach, detach, listInline, getInline, putInline, deleteInline *kms.Operation

	remove *kms.Operation // deletes the identity; nil if the console does not offer that
}

var identityKinds = map[string]identityKind{
	"user": {kms.OpListUsers, kms.OpListAttachedUserPolicies, kms.OpAttachUserPolicy, kms.OpDetachUserPolicy,
		kms.OpListUserPolicies, kms.OpGetUserPolicy, kms.OpPutUserPolicy, kms.OpDeleteUserPolicy, kms.OpDeleteUser},
	"role": {kms.OpListRoles, kms.OpListAttachedRolePolicies, kms.OpAttachRolePolicy, kms.OpDetachRolePolicy,
		kms.OpListRolePolicies, kms.OpGetRolePolicy, kms.OpPutRolePolicy, kms.OpDeleteRolePolicy, nil},
	"group": {kms.OpListGroups, kms.OpListAttachedGroupPolicies, kms.OpAttachGroupPolicy, kms.OpDetachGroupPolicy,
		kms.OpListGroupPolicies, kms.OpGetGroupPolicy, kms.OpPutGroupPolicy, kms.OpDeleteGroupPolicy,
		kms.OpDeleteGroup},
}

func identityPage(kind, name string) string {
	return link("/ui/access/identity", "kind", kind, "name", name)
}

func policyPage(arn string) string { return link("/ui/access/policy", "arn", arn) }

func showAccess(v *visit) error {
	kind := cmp.Or(v.Field("kind"), "user")
	op := identityKinds[kind].list
	if kind == "policy" {
		op = kms.OpListPolicies
	}
	if op == nil {
		return showNotFound(v)
	}
	v.Data["Kind"] = kind
	switch answer, _ := v.loadPart("List", op, &kms.ListRequest{Marker: v.Field("marker")}); a := answer.(type) {
	case *kms.ListUsersAnswer:
		v.Data["Identities"] = a.Users
		loadSuspensions(v)
	case *kms.ListRolesAnswer:
		v.Data["Identities"] = a.Roles
		loadSuspensions(v)
	case *kms.ListGroupsAnswer:
		v.Data["Identities"] = a.Groups
	}
	return nil
}

func createIdentity(v *visit) error {
	name := v.Field("name")
	if v.Field("kind") == "group" {
		return v.change(kms.OpCreateGroup, &kms.CreateGroupRequest{Name: name}, identityPage("group", name),
			"The group was created.")
	}
	return v.change(kms.OpCreateUser, &kms.CreateUserRequest{Name: name}, identityPage("user", name),
		"The user was created. It has no permissions until you add a policy.")
}

// getIdentityRequest returns the operation and the request that describe a user, role or group.
func getIdentityRequest(kind, name, marker string) (*kms.Operation, any) {
	switch kind {
	case "user":
		return kms.OpGetUser, &kms.IdentityRequest{Name: name}
	case "role":
		return kms.OpGetRole, &kms.IdentityRequest{Name: name}
	}
	return kms.OpGetGroup, &kms.IdentityListRequest{Name: name, Marker: marker}
}

func showIdentity(v *visit) error {
	kind, known := identityKinds[v.Field("kind")]
	if !known {
		return showNotFound(v)
	}
	who := &kms.IdentityRequest{Name: v.Field("name")}
	op, request := getIdentityRequest(v.Field("kind"), who.Name, v.Field("marker"))
	switch answer, err := v.loadPart("Described", op, request); a := answer.(type) {
	case *kms.UserAnswer:
		v.Data["Identity"] = a.User
		loadAccessKeys(v, who)
		v.loadPart("Groups", kms.OpListGroupsForUser, who)
		v.loadPart("AllGroups", kms.OpListGroups, &kms.ListRequest{})
	case *kms.RoleAnswer:
		v.Data["Identity"] = a.Role
	case *kms.GetGroupAnswer:
		v.Data["Identity"], v.Data["Members"] = a.Group, a
	default:
		return err
	}
	if v.Field("kind") != "group" {
		v.loadPart("Status", kms.OpDescribeAccess, &kms.AccessRequest{Name: v.Field("kind") + "/" + who.Name})
	}
	v.loadPart("Attached", kind.listAttached, who)
	v.loadPart("Inline", kind.listInline, who)
	v.loadPart("Policies", kms.OpListPolicies, &kms.ListRequest{})
	return nil
}

func changeIdentity(v *visit) error {
	kind, known := identityKinds[v.Field("kind")]
	if !known {
		return errUnknownForm()
	}
	name, what := v.Field("name"), v.Field("what")
	page := identityPage(v.Field("kind"), name)
	what, err := resolveRelated(v, what)
	if err != nil {
		return err
	}
	attachment := &kms.AttachPolicyRequest{Name: name, PolicyARN: what}
	member := &kms.GroupMemberRequest{Name: name, UserName: what}
	if v.Field("kind") == "user" {
		member = &kms.GroupMemberRequest{Name: what, UserName: name}
	}
	switch do := v.Field("do"); do {
	case "attach":
		return v.change(kind.attach, attachment, page, "The policy was attached.")
	case "detach":
		return v.change(kind.detach, attachment, page, arnResource(what)+" was detached.")
	case "delete":
		return v.change(kind.deleteInline, &kms.DeleteInlinePolicyRequest{Name: name, PolicyName: what}, page,
			"The policy "+what+" was deleted.")
	case "join":
		return v.change(kms.OpAddUserToGroup, member, page,
			"The user "+member.UserName+" was added to "+member.Name+".")
	case "leave":
		return v.change(kms.OpRemoveUserFromGroup, member, page,
			"The user "+member.UserName+" was removed from "+member.Name+".")
	case "create-key":
		return createAccessKey(v, name)
	case "delete-key":
		return v.change(kms.OpDeleteAccessKey, &kms.DeleteAccessKeyRequest{Name: name, AccessKeyID: what}, page,
			"The access key was deleted.")
	case string(kms.AccessKeyActive), string(kms.AccessKeyInactive):
		return v.change(kms.OpUpdateAccessKey, &kms.UpdateAccessKeyRequest{Name: name, AccessKeyID: what, Status: kms.AccessKeyStatus(do)}, page, "The access key is "+strings.ToLower(do)+".")
	}
	return errUnknownForm()
}

// resolveRelated resolves the policy, group or user that a form on an identity's page names.
func resolveRelated(v *visit, typed string) (string, error) {
	switch do := v.Field("do"); {
	case do == "attach" || do == "detach":
		return v.names().Policy(typed)
	case do == "join" && v.Field("kind") == "user":
		return v.names().Name("group", typed)
	case do == "join":
		return v.names().Name("user", typed)
	}
	return typed, nil
}

// BuiltinPolicies returns the policies that every account has.
func (v *visit) BuiltinPolicies() (all []kms.PolicyEntry) {
	for _, p := range builtin.Policies {
		all = append(all, kms.PolicyEntry{Name: p.Name, ARN: p.ARN(v.door.Partition), Description: p.Description})
	}
	return all
}

func showPolicy(v *visit) error {
	p := &kms.PolicyRequest{PolicyARN: v.Field("arn")}
	if _, err := v.loadPart("Policy", kms.OpGetPolicy, p); err != nil {
		return err
	}
	v.loadPart("Version", kms.OpGetPolicyVersion, &kms.GetPolicyVersionRequest{PolicyARN: p.PolicyARN,
		VersionID: v.Field("version")})
	v.Data["Builtin"] = builtin.WithARN(v.door.Partition, p.PolicyARN) != nil
	v.loadPart("Versions", kms.OpListPolicyVersions, p)
	v.loadPart("Holders", kms.OpListEntitiesForPolicy, p)
	return nil
}

func changePolicy(v *visit) error {
	r := &kms.PolicyVersionRequest{PolicyARN: v.Field("arn"), VersionID: v.Field("what")}
	switch v.Field("do") {
	case "use":
		return v.change(kms.OpSetDefaultPolicyVersion, r, policyPage(r.PolicyARN),
			r.VersionID+" is now the default version.")
	case "delete":
		return v.change(kms.OpDeletePolicyVersion, r, policyPage(r.PolicyARN), r.VersionID+" was deleted.")
	}
	return errUnknownForm()
}
