package awsquery

import (
	"time"

	"github.com/lockstep-kms/lockstep/kms"
)

type (
	createUser struct {
		Path                string  `is:"Path"`
		UserName            string  `is:"required,UserName"`
		PermissionsBoundary string  `is:"ARN"`
		Tags                tagList `is:"Tags"`
	}

	userResult struct{ User userShape }

	listUsersResult struct {
		Users []userShape
		pageEnd
	}

	listIdentityTags[N identityNamer] struct {
		Of N `is:"inline"`
		unpaged
	}

	tagIdentity[N identityNamer] struct {
		Of   N       `is:"inline"`
		Tags tagList `is:"required,Tags"`
	}

	untagIdentity[N identityNamer] struct {
		Of      N        `is:"inline"`
		TagKeys []string `is:"required,IdentityTagKeys"`
	}
)

func tagRequest[N identityNamer](s *tagIdentity[N]) *kms.TagIdentityRequest {
	return &kms.TagIdentityRequest{Name: s.Of.name(), Tags: tagMap(s.Tags)}
}

func untagRequest[N identityNamer](s *untagIdentity[N]) *kms.UntagIdentityRequest {
	return &kms.UntagIdentityRequest{Name: s.Of.name(), TagKeys: s.TagKeys}
}

func (s *listIdentityTags[N]) request() *kms.IdentityRequest {
	return &kms.IdentityRequest{Name: s.Of.name()}
}

func userOperations() []*operation {
	return []*operation{
		newOperation(iam, kms.OpCreateUser, func(s *createUser) *kms.CreateUserRequest {
			return &kms.CreateUserRequest{Name: s.UserName, Path: s.Path, PermissionsBoundary: s.PermissionsBoundary, Tags: tagMap(s.Tags)}
		}, func(_ *createUser, a *kms.UserAnswer) *userResult { return &userResult{userOf(&a.User)} }),
		newOperation(iam, kms.OpGetUser, identityRequest[optionalUserParam],
			func(_ *optionalUserParam, a *kms.UserAnswer) *userResult { return &userResult{userOf(&a.User)} }),
		newOperation(iam, kms.OpListUsers, (*listing).request,
			func(s *listing, a *kms.ListUsersAnswer) *listUsersResult {
				return &listUsersResult{filterAndConvert(a.Users, hasPathPrefix(s.PathPrefix), listedUser),
					pageEndOf(a.NextMarker)}
			}),
		newOperationNoResult(iam, kms.OpDeleteUser, identityRequest[userParam]),
		newOperationNoResult(iam, kms.OpTagUser, tagRequest[userParam]),
		newOperationNoResult(iam, kms.OpUntagUser, untagRequest[userParam]),
		newOperation(iam, kms.OpListUserTags, (*listIdentityTags[userParam]).request,
			func(_ *listIdentityTags[userParam], a *kms.UserAnswer) *listTagsResult {
				return &listTagsResult{Tags: allTags(a.User.Tags)}
			}),
	}
}

type (
	accessKey struct {
		UserName        string
		AccessKeyId     string
		Status          string
		SecretAccessKey kms.SensitiveString
		CreateDate      time.Time
	}

	accessKeyResult struct{ AccessKey accessKey }

	listAccessKeys struct {
		optionalUserParam
		unpaged
	}

	listAccessKeysResult struct {
		AccessKeyMetadata []accessKey
		IsTruncated       bool
	}

	updateAccessKey struct {
		optionalUserParam
		AccessKeyId string              `is:"required,AccessKeyID"`
		Status      kms.AccessKeyStatus `is:"required,AccessKeyStatus"`
	}

	deleteAccessKey struct {
		optionalUserParam
		AccessKeyId string `is:"required,AccessKeyID"`
	}

	accessKeyLastUsed struct {
		AccessKeyId string `is:"required,AccessKeyID"`
	}

	lastUsed struct {
		LastUsedDate time.Time
		ServiceName  string
		Region       string
	}

	accessKeyLastUsedResult struct {
		UserName          string
		AccessKeyLastUsed lastUsed
	}
)

func accessKeyOf(e *kms.AccessKeyEntry) accessKey {
	return accessKey{UserName: holderName(e.UserName), AccessKeyId: e.AccessKeyID, Status: string(e.Status),
		CreateDate: e.CreatedAt}
}

// holderName returns the user name of an access key's holder. It returns "" for the root, which has no name in AWS.
func holderName(name string) string {
	if name == kms.RootName {
		return ""
	}
	return name
}

func accessKeyOperations() []*operation {
	return []*operation{
		newOperation(iam, kms.OpCreateAccessKey, identityRequest[optionalUserParam],
			func(_ *optionalUserParam, a *kms.AccessKeyAnswer) *accessKeyResult {
				key := accessKeyOf(&a.AccessKey)
				key.SecretAccessKey = a.SecretAccessKey
				return &accessKeyResult{key}
			}),
		newOperation(iam, kms.OpListAccessKeys, identityRequest[listAccessKeys],
			func(_ *listAccessKeys, a *kms.ListAccessKeysAnswer) *listAccessKeysResult {
				return &listAccessKeysResult{AccessKeyMetadata: filterAndConvert(a.AccessKeys, keepAll, accessKeyOf)}
			}),
		newOperation[updateAccessKey, kms.UpdateAccessKeyRequest, kms.AccessKeyAnswer, struct{}](iam,
			kms.OpUpdateAccessKey, func(s *updateAccessKey) *kms.UpdateAccessKeyRequest {
				return &kms.UpdateAccessKeyRequest{Name: s.name(), AccessKeyID: s.AccessKeyId, Status: s.Status}
			}, nil),
		newOperationNoResult(iam, kms.OpDeleteAccessKey, func(s *deleteAccessKey) *kms.DeleteAccessKeyRequest {
			return &kms.DeleteAccessKeyRequest{Name: s.name(), AccessKeyID: s.AccessKeyId}
		}),
		newOperation(iam, kms.OpGetAccessKeyLastUsed, func(s *accessKeyLastUsed) *kms.AccessKeyRequest {
			return &kms.AccessKeyRequest{AccessKeyID: s.AccessKeyId}
		}, func(_ *accessKeyLastUsed, a *kms.AccessKeyLastUsedAnswer) *accessKeyLastUsedResult {
			used := lastUsed{ServiceName: "N/A", Region: "N/A"}
			if a.LastUsedDate != nil {
				used = lastUsed{*a.LastUsedDate, a.ServiceName, a.Region}
			}
			return &accessKeyLastUsedResult{holderName(a.UserName), used}
		}),
	}
}

type (
	createGroup struct {
		Path      string `is:"Path"`
		GroupName string `is:"required,GroupName"`
	}

	groupResult struct{ Group groupShape }

	getGroup struct {
		groupParam
		paging
	}

	getGroupResult struct {
		Group groupShape
		Users []userShape
		pageEnd
	}

	listGroupsResult struct {
		Groups []groupShape
		pageEnd
	}

	groupMember struct {
		groupParam
		UserName string `is:"required,UserName"`
	}

	listGroupsForUser struct {
		userParam
		unpaged
	}
)

func (s *groupMember) request() *kms.GroupMemberRequest {
	return &kms.GroupMemberRequest{Name: s.GroupName, UserName: s.UserName}
}

func groupOperations() []*operation {
	return []*operation{
		newOperation(iam, kms.OpCreateGroup, func(s *createGroup) *kms.CreateGroupRequest {
			return &kms.CreateGroupRequest{Name: s.GroupName, Path: s.Path}
		}, func(_ *createGroup, a *kms.GroupAnswer) *groupResult { return &groupResult{groupOf(&a.Group)} }),
		newOperation(iam, kms.OpGetGroup, func(s *getGroup) *kms.IdentityListRequest {
			return &kms.IdentityListRequest{Name: s.GroupName, Limit: s.limit(), Marker: s.Marker}
		}, func(_ *getGroup, a *kms.GetGroupAnswer) *getGroupResult {
			return &getGroupResult{groupOf(&a.Group), filterAndConvert(a.Users, keepAll, listedUser),
				pageEndOf(a.NextMarker)}
		}),
		newOperation(iam, kms.OpListGroups, (*listing).request,
			func(s *listing, a *kms.ListGroupsAnswer) *listGroupsResult {
				return &listGroupsResult{filterAndConvert(a.Groups, hasPathPrefix(s.PathPrefix), groupOf),
					pageEndOf(a.NextMarker)}
			}),
		newOperationNoResult(iam, kms.OpDeleteGroup, identityRequest[groupParam]),
		newOperationNoResult(iam, kms.OpAddUserToGroup, (*groupMember).request),
		newOperationNoResult(iam, kms.OpRemoveUserFromGroup, (*groupMember).request),
		newOperation(iam, kms.OpListGroupsForUser, identityRequest[listGroupsForUser],
			func(_ *listGroupsForUser, a *kms.ListGroupsAnswer) *listGroupsResult {
				return &listGroupsResult{Groups: filterAndConvert(a.Groups, keepAll, groupOf)}
			}),
	}
}

type (
	createRole struct {
		Path                     string             `is:"Path"`
		RoleName                 string             `is:"required,RoleName"`
		AssumeRolePolicyDocument kms.PolicyDocument `is:"required,Policy"`
		Description              string             `is:"RoleDescription"`
		MaxSessionDuration       *int               `is:"RoleDuration"`
		PermissionsBoundary      string             `is:"ARN"`
		Tags                     tagList            `is:"Tags"`
	}

	roleResult struct{ Role roleShape }

	listRolesResult struct {
		Roles []roleShape
		pageEnd
	}

	updateRole struct {
		roleParam
		Description        *string `is:"RoleDescription"`
		MaxSessionDuration *int    `is:"RoleDuration"`
	}

	updateRoleDescription struct {
		roleParam
		Description *string `is:"required,RoleDescription"`
	}

	updateAssumeRolePolicy struct {
		roleParam
		PolicyDocument kms.PolicyDocument `is:"required,Policy"`
	}
)

func roleOperations() []*operation {
	return []*operation{
		newOperation(iam, kms.OpCreateRole, func(s *createRole) *kms.CreateRoleRequest {
			return &kms.CreateRoleRequest{Name: s.RoleName, Path: s.Path, AssumeRolePolicyDocument: s.AssumeRolePolicyDocument, Description: s.Description,
				MaxSessionDuration: s.MaxSessionDuration, PermissionsBoundary: s.PermissionsBoundary, Tags: tagMap(s.Tags)}
		}, func(_ *createRole, a *kms.RoleAnswer) *roleResult { return &roleResult{roleOf(&a.Role)} }),
		newOperation(iam, kms.OpGetRole, identityRequest[roleParam], func(_ *roleParam, a *kms.RoleAnswer) *roleResult {
			return &roleResult{roleOf(&a.Role)}
		}),
		newOperation(iam, kms.OpListRoles, (*listing).request,
			func(s *listing, a *kms.ListRolesAnswer) *listRolesResult {
				return &listRolesResult{filterAndConvert(a.Roles, hasPathPrefix(s.PathPrefix), listedRole),
					pageEndOf(a.NextMarker)}
			}),
		newOperationNoResult(iam, kms.OpDeleteRole, identityRequest[roleParam]),
		newOperation(iam, kms.OpUpdateRole, func(s *updateRole) *kms.UpdateRoleRequest {
			return &kms.UpdateRoleRequest{Name: s.RoleName, Description: s.Description, MaxSessionDuration: s.MaxSessionDuration}
		}, func(*updateRole, *kms.RoleAnswer) *struct{} { return &struct{}{} }),
		newOperation[updateAssumeRolePolicy, kms.UpdateAssumeRolePolicyRequest, kms.RoleAnswer, struct{}](iam,
			kms.OpUpdateAssumeRolePolicy,
			func(s *updateAssumeRolePolicy) *kms.UpdateAssumeRolePolicyRequest {
				return &kms.UpdateAssumeRolePolicyRequest{Name: s.RoleName, PolicyDocument: s.PolicyDocument}
			}, nil),
		newOperationNoResult(iam, kms.OpTagRole, tagRequest[roleParam]),
		newOperationNoResult(iam, kms.OpUntagRole, untagRequest[roleParam]),
		newOperation(iam, kms.OpListRoleTags, (*listIdentityTags[roleParam]).request,
			func(_ *listIdentityTags[roleParam], a *kms.RoleAnswer) *listTagsResult {
				return &listTagsResult{Tags: allTags(a.Role.Tags)}
			}),
		newOperation(iam, kms.OpUpdateRoleDescription, func(s *updateRoleDescription) *kms.UpdateRoleRequest {
			return &kms.UpdateRoleRequest{Name: s.RoleName, Description: s.Description}
		}, func(_ *updateRoleDescription, a *kms.RoleAnswer) *roleResult { return &roleResult{roleOf(&a.Role)} }),
	}
}
