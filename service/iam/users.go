package iam

import (
	"slices"

	"github.com/lockstep-kms/lockstep/auth/policy"
	"github.com/lockstep-kms/lockstep/fsm/level"
	"github.com/lockstep-kms/lockstep/internal/limits"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/catalog"
	"github.com/lockstep-kms/lockstep/service/gate"
	"github.com/lockstep-kms/lockstep/service/paging"
	"github.com/lockstep-kms/lockstep/service/validate"
)

func identityHandlers(all map[*kms.Operation]*gate.Handler) {
	all[kms.OpCreateUser] = gate.Write(nil, createUser, replayIdentity, gate.AuditResponse(userAudit),
		gate.ConditionKey(permissionsBoundary, func(q *kms.CreateUserRequest) string { return q.PermissionsBoundary }))
	all[kms.OpListUsers] = gate.Read(nil, listUsers)
	all[kms.OpGetUser] = gate.Read(nil, getUser)
	all[kms.OpGetRole] = gate.Read(nil, getIdentity(role), withIdentityName(role))
	all[kms.OpCreateGroup] = gate.Write(nil, createGroup, replayIdentity, gate.AuditResponse(groupAudit))
	all[kms.OpListGroups] = gate.Read(nil, listGroups)
	all[kms.OpGetGroup] = gate.Read(nil, getGroup)
	all[kms.OpAddUserToGroup] = gate.Write(nil, addUserToGroup, replayMembership)
	all[kms.OpRemoveUserFromGroup] = gate.Write(nil, removeUserFromGroup, replayMembership)
	all[kms.OpListGroupsForUser] = gate.Read(nil, listGroupsOfUser, withIdentityName(user))
	all[kms.OpCreateRole] = gate.Write(checkCreateRole, createRole, replayIdentity, gate.AuditResponse(roleAudit),
		gate.ConditionKey(permissionsBoundary, func(q *kms.CreateRoleRequest) string { return q.PermissionsBoundary }))
	all[kms.OpListRoles] = gate.Read(nil, listRoles)
	all[kms.OpUpdateRole] = gate.Write(nil, updateRole, replayIdentity)
	all[kms.OpUpdateAssumeRolePolicy] = gate.Write(checkTrust, updateTrust, replayIdentity)
	all[kms.OpRevokeSessions] = gate.Write(nil, revokeSessions, replayIdentity)
	for _, one := range []struct {
		s                  *identityType
		remove, tag, untag *kms.Operation
	}{
		{user, kms.OpDeleteUser, kms.OpTagUser, kms.OpUntagUser},
		{group, kms.OpDeleteGroup, nil, nil},
		{role, kms.OpDeleteRole, kms.OpTagRole, kms.OpUntagRole},
	} {
		all[one.remove] = gate.Write(nil, deleteIdentity(one.s), replayIdentityEmpty, withIdentityName(one.s))
		if one.tag != nil {
			all[one.tag] = gate.Write(nil, tagIdentity(one.s), replayIdentityEmpty, withIdentityName(one.s))
			all[one.untag] = gate.Write(nil, untagIdentity(one.s), replayIdentityEmpty, withIdentityName(one.s))
		}
	}
}

func createUser(r *gate.Request, q *kms.CreateUserRequest) (*gate.Change, error) {
	return newIdentity(r, user, &kms.Identity{Name: q.Name, Path: q.Path, Tags: q.Tags, Boundary: q.PermissionsBoundary})
}

// getUser describes a user. The account's root user can also call it to describe itself.
func getUser(r *gate.Request, q *kms.IdentityRequest) (any, error) {
	i, err := findHolder(r, q.Name)
	if err != nil {
		return nil, err
	}
	return identityAnswer(r, &i.Identity), nil
}

func listUsers(r *gate.Request, q *kms.ListRequest) (any, error) {
	all, marker, err := listIdentities(r, user, q)
	if err != nil {
		return nil, err
	}
	return &kms.ListUsersAnswer{Users: all, NextMarker: marker}, nil
}

func createGroup(r *gate.Request, q *kms.CreateGroupRequest) (*gate.Change, error) {
	return newIdentity(r, group, &kms.Identity{Name: q.Name, Path: q.Path})
}

func listGroups(r *gate.Request, q *kms.ListRequest) (any, error) {
	all, marker, err := listIdentities(r, group, q)
	if err != nil {
		return nil, err
	}
	return &kms.ListGroupsAnswer{Groups: all, NextMarker: marker}, nil
}

func getGroup(r *gate.Request, q *kms.IdentityListRequest) (any, error) {
	g, err := findIdentity(r, group, q.Name)
	if err != nil {
		return nil, err
	}
	p, err := paging.Of(r, q.Marker, q.Limit, defaultPageSize)
	if err != nil {
		return nil, err
	}
	users := slices.DeleteFunc(usersOf(r, g.Name), func(u *catalog.Identity) bool { return u.Key() <= p.After })
	shown, next := paging.Cut(p, users, (*catalog.Identity).Key)
	return &kms.GetGroupAnswer{Group: identityEntry(r, &g.Identity), Users: identityEntries(r, shown), NextMarker: next}, nil
}

// addUserToGroup adds the group to the user's record, where memberships are stored. The transaction fails if the group
// is deleted concurrently.
func addUserToGroup(r *gate.Request, q *kms.GroupMemberRequest) (*gate.Change, error) {
	g, err := findIdentity(r, group, q.Name)
	if err != nil {
		return nil, err
	}
	return setGroups(r, q.UserName, "user.joined_group", func(i *kms.Identity) error {
		if slices.Contains(i.Groups, g.Name) {
			return nil
		}
		i.Groups = append(slices.Clone(i.Groups), g.Name)
		slices.Sort(i.Groups)
		if len(i.Groups) > limits.UserGroups.Max {
			return limits.UserGroups.Errorf("The user %s is in %d groups, which is the limit.", i.Name,
				limits.UserGroups.Max)
		}
		return nil
	})
}

func removeUserFromGroup(r *gate.Request, q *kms.GroupMemberRequest) (*gate.Change, error) {
	g, err := findIdentity(r, group, q.Name)
	if err != nil {
		return nil, err
	}
	return setGroups(r, q.UserName, "user.left_group", func(i *kms.Identity) error {
		if !slices.Contains(i.Groups, g.Name) {
			return kms.Errorf(kms.CodeNotFound, "The user %s is not in the group %s.", i.Name, g.Name)
		}
		i.Groups = slices.DeleteFunc(slices.Clone(i.Groups), func(name string) bool { return name == g.Name })
		return nil
	})
}

// setGroups edits a user's list of groups. The request must already have been authorized against the group.
func setGroups(r *gate.Request, name, event string, edit func(*kms.Identity) error) (*gate.Change, error) {
	old, err := r.View.Identity(r.Scope.Account, kms.IdentityKey(kms.TypeUser, name))
	if err != nil {
		return nil, gate.NotFound(err, "The user with name %s cannot be found.", kms.Printable(name))
	}
	return editAuthorizedIdentity(r, old, event, func(_ *gate.Change, i *kms.Identity) error {
		return edit(i)
	})
}

// replayMembership responds to a retry of a membership change that is already committed. Like the original request, the
// retry is authorized against the group.
func replayMembership(r *gate.Request, _ *gate.Records) (any, error) {
	q := r.Call.Request.(*kms.GroupMemberRequest)
	if _, err := findIdentity(r, group, q.Name); err != nil && kms.CodeOf(err) != kms.CodeNotFound {
		return nil, err
	}
	return &kms.Empty{}, nil
}

func listGroupsOfUser(r *gate.Request, q *kms.IdentityRequest) (any, error) {
	u, err := findIdentity(r, user, q.Name)
	if err != nil {
		return nil, err
	}
	answer := &kms.ListGroupsAnswer{Groups: []kms.IdentityEntry{}}
	for _, name := range u.Groups {
		g, err := r.View.Identity(u.Account, kms.IdentityKey(kms.TypeGroup, name))
		if err != nil {
			return nil, err
		}
		answer.Groups = append(answer.Groups, identityEntry(r, &g.Identity))
	}
	return answer, nil
}

func checkCreateRole(r *gate.Request, q *kms.CreateRoleRequest) error {
	return parseDocument(r, "assumeRolePolicyDocument", policy.TrustPolicy, q.AssumeRolePolicyDocument,
		maxTrustPolicySize)
}

func createRole(r *gate.Request, q *kms.CreateRoleRequest) (*gate.Change, error) {
	i := &kms.Identity{Name: q.Name, Path: q.Path, Tags: q.Tags, Boundary: q.PermissionsBoundary, Description: q.Description,
		Trust: string(q.AssumeRolePolicyDocument), ClaimTags: q.ClaimTags,
		MaxSession: int32(gate.OrElse(q.MaxSessionDuration, defaultRoleSessionSeconds))}
	c, err := newIdentity(r, role, i)
	if err != nil {
		return nil, err
	}
	return c, checkClaimTags(r, i, nil)
}

// acceptTrust prepares a role's new trust policy for storage. It refuses one that adds a Deny that applies to nobody.
// A new role has no old policy.
func acceptTrust(r *gate.Request, i *kms.Identity, old *catalog.Document) error {
	parsed, err := policy.Parse(policy.TrustPolicy, i.Trust)
	if err != nil {
		return err
	}
	if err := gate.RefuseIdleDenials(r, parsed, old.Policy(), i.ARN(r.Partition)); err != nil {
		return err
	}

	i.StrictTags = r.View.Taken(level.StrictTags)
	i.Bindings, err = gate.BindPrincipals(r, parsed, old)
	return err
}

func listRoles(r *gate.Request, q *kms.ListRequest) (any, error) {
	all, marker, err := listIdentities(r, role, q)
	if err != nil {
		return nil, err
	}
	return &kms.ListRolesAnswer{Roles: all, NextMarker: marker}, nil
}

// editRole applies edit to a role and responds with the updated role.
func editRole(r *gate.Request, name, event string, edit func(*kms.Identity)) (*gate.Change, error) {
	return editIdentity(r, role, name, event, func(c *gate.Change, i *kms.Identity) error {
		edit(i)
		c.Answer = identityAnswer(r, i)
		return nil
	})
}

func updateRole(r *gate.Request, q *kms.UpdateRoleRequest) (*gate.Change, error) {
	return editIdentity(r, role, q.Name, "role.updated", func(c *gate.Change, i *kms.Identity) error {
		if q.Description != nil {
			i.Description = *q.Description
		}
		if q.MaxSessionDuration != nil {
			i.MaxSession = int32(*q.MaxSessionDuration)
		}
		if q.ClaimTags != nil {
			if err := updateClaimTags(r, i, *q.ClaimTags); err != nil {
				return err
			}
		}
		err := updateLogins(r, i, q)
		c.Answer = identityAnswer(r, i)
		return err
	})
}

func checkTrust(r *gate.Request, q *kms.UpdateAssumeRolePolicyRequest) error {
	return parseDocument(r, "policyDocument", policy.TrustPolicy, q.PolicyDocument, maxTrustPolicySize)
}

func updateTrust(r *gate.Request, q *kms.UpdateAssumeRolePolicyRequest) (*gate.Change, error) {
	return editIdentity(r, role, q.Name, "role.trust_changed", func(c *gate.Change, i *kms.Identity) error {
		old := catalog.TrustDocument(i)
		i.Trust = string(q.PolicyDocument)
		err := acceptTrust(r, i, old)
		c.Answer = identityAnswer(r, i)
		return err
	})
}

// revokeSessions revokes the role's sessions that are older than the time q.Before. If that time is not set, it revokes
// all existing sessions by advancing the role's generation, which depends on no clock. A future time is rejected,
// because it would revoke sessions that have not been issued yet.
func revokeSessions(r *gate.Request, q *kms.RevokeSessionsRequest) (*gate.Change, error) {
	if q.Before != nil && q.Before.UnixMilli() > r.LogNow() {
		return nil, validate.Refusal("before", "not be in the future")
	}
	return editRole(r, q.Name, "role.sessions_revoked", func(i *kms.Identity) {
		if q.Before == nil {
			i.Generation++
			i.ValidFrom = r.LogNow()
		} else {
			i.ValidFrom = max(i.ValidFrom, q.Before.UnixMilli())
		}
	})
}
