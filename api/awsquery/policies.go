package awsquery

import (
	"slices"
	"strings"
	"time"

	"github.com/lockstep-kms/lockstep/kms"
)

type (
	createPolicy struct {
		PolicyName     string             `is:"required,PolicyName"`
		Path           string             `is:"Path"`
		PolicyDocument kms.PolicyDocument `is:"required,Policy"`
		Description    string             `is:"Note"`
		Tags           tagList            `is:"Tags"`
	}

	policyShape struct {
		PolicyName       string
		PolicyId         string
		Arn              string
		Path             string
		DefaultVersionId string
		AttachmentCount  int

		PermissionsBoundaryUsageCount int

		IsAttachable bool
		Description  string
		CreateDate   time.Time
		UpdateDate   time.Time
		Tags         *tagList
	}

	policyResult struct{ Policy policyShape }

	listPolicies struct {
		Scope             string `is:"PolicyScope"`
		OnlyAttached      bool
		PolicyUsageFilter string `is:"PolicyUsage"`
		listing
	}

	listPoliciesResult struct {
		Policies []policyShape
		pageEnd
	}

	createPolicyVersion struct {
		policyParam
		PolicyDocument kms.PolicyDocument `is:"required,Policy"`
		SetAsDefault   bool
	}

	policyVersion struct {
		policyParam
		VersionId string `is:"required,PolicyVersion"`
	}

	versionShape struct {
		Document         document
		VersionId        string
		IsDefaultVersion bool
		CreateDate       time.Time
	}

	versionResult struct{ PolicyVersion versionShape }

	listPolicyVersions struct {
		policyParam
		unpaged
	}

	listPolicyVersionsResult struct {
		Versions    []versionShape
		IsTruncated bool
	}
)

type (
	tagPolicy struct {
		policyParam
		Tags tagList `is:"required,Tags"`
	}

	untagPolicy struct {
		policyParam
		TagKeys []string `is:"required,IdentityTagKeys"`
	}

	listPolicyTags struct {
		policyParam
		unpaged
	}

	listEntities struct {
		policyParam
		EntityFilter      string `is:"EntityFilter"`
		PathPrefix        string `is:"Path"`
		PolicyUsageFilter string `is:"PolicyUsage"`
		unpaged
	}

	policyGroup struct{ GroupName, GroupId string }

	policyUser struct{ UserName, UserId string }

	policyRole struct{ RoleName, RoleId string }

	listEntitiesResult struct {
		PolicyGroups []policyGroup
		PolicyUsers  []policyUser
		PolicyRoles  []policyRole
		IsTruncated  bool
	}
)

// filter returns a function that reports whether an entity passes the request's filters. The function is for one kind
// of entity: "User", "Group" or "Role". It rejects every entity if EntityFilter asks for another kind.
func (s *listEntities) filter(kind string) func(*kms.PolicyEntity) bool {
	return func(e *kms.PolicyEntity) bool {
		return (s.EntityFilter == "" || s.EntityFilter == kind) && strings.HasPrefix(e.Path, s.PathPrefix) &&
			(s.PolicyUsageFilter == "" || s.PolicyUsageFilter == "PermissionsPolicy" && e.Attached || s.PolicyUsageFilter == "PermissionsBoundary" && e.Bounds)
	}
}

func policyOf(e *kms.PolicyEntry) policyShape {
	p := listedPolicy(e)
	p.Description, p.Tags = e.Description, tagsOf(e.Tags)
	return p
}

func listedPolicy(e *kms.PolicyEntry) policyShape {
	return policyShape{PolicyName: e.Name, PolicyId: e.ID, Arn: e.ARN, Path: e.Path, DefaultVersionId: e.DefaultVersionID,
		AttachmentCount: e.AttachmentCount, PermissionsBoundaryUsageCount: e.BoundaryCount, IsAttachable: true, CreateDate: e.CreatedAt, UpdateDate: e.UpdatedAt}
}

// matches reports whether a policy passes the filters of the listing. The scope AWS matches nothing, because the
// built-in policies are not listed: tools that clear an account would try to delete them.
func (s *listPolicies) matches(e *kms.PolicyEntry) bool {
	uses := e.AttachmentCount
	if s.PolicyUsageFilter == "PermissionsBoundary" {
		uses = e.BoundaryCount
	}
	return s.Scope != "AWS" && strings.HasPrefix(e.Path, s.PathPrefix) && (!s.OnlyAttached && s.PolicyUsageFilter == "" || uses > 0)
}

func versionOf(e *kms.PolicyVersionEntry) versionShape {
	return versionShape{documentOf(e.Document), e.VersionID, e.IsDefaultVersion, e.CreatedAt}
}

func versionResultOf[S any](_ *S, a *kms.PolicyVersionAnswer) *versionResult {
	return &versionResult{versionOf(&a.PolicyVersion)}
}

func policyRequest[S interface{ arn() string }](s *S) *kms.PolicyRequest {
	return &kms.PolicyRequest{PolicyARN: (*s).arn()}
}

func (s policyParam) arn() string { return s.PolicyArn }

func (s *policyVersion) request() *kms.PolicyVersionRequest {
	return &kms.PolicyVersionRequest{PolicyARN: s.PolicyArn, VersionID: s.VersionId}
}

func managedPolicyOperations() []*operation {
	return []*operation{
		newOperation(iam, kms.OpCreatePolicy, func(s *createPolicy) *kms.CreatePolicyRequest {
			return &kms.CreatePolicyRequest{Name: s.PolicyName, Path: s.Path, PolicyDocument: s.PolicyDocument, Description: s.Description, Tags: tagMap(s.Tags)}
		}, func(_ *createPolicy, a *kms.PolicyAnswer) *policyResult { return &policyResult{policyOf(&a.Policy)} }),
		newOperation(iam, kms.OpGetPolicy, policyRequest[policyParam],
			func(_ *policyParam, a *kms.PolicyAnswer) *policyResult { return &policyResult{policyOf(&a.Policy)} }),
		newOperation(iam, kms.OpListPolicies, func(s *listPolicies) *kms.ListRequest { return s.request() },
			func(s *listPolicies, a *kms.ListPoliciesAnswer) *listPoliciesResult {
				return &listPoliciesResult{filterAndConvert(a.Policies, s.matches, listedPolicy),
					pageEndOf(a.NextMarker)}
			}),
		newOperationNoResult(iam, kms.OpDeletePolicy, policyRequest[policyParam]),
		newOperation(iam, kms.OpCreatePolicyVersion, func(s *createPolicyVersion) *kms.CreatePolicyVersionRequest {
			return &kms.CreatePolicyVersionRequest{PolicyARN: s.PolicyArn, PolicyDocument: s.PolicyDocument, SetAsDefault: s.SetAsDefault}
		}, func(_ *createPolicyVersion, a *kms.PolicyVersionAnswer) *versionResult {
			a.PolicyVersion.Document = "" // AWS does not echo the document.
			return &versionResult{versionOf(&a.PolicyVersion)}
		}),
		newOperation(iam, kms.OpGetPolicyVersion, func(s *policyVersion) *kms.GetPolicyVersionRequest {
			return &kms.GetPolicyVersionRequest{PolicyARN: s.PolicyArn, VersionID: s.VersionId}
		}, versionResultOf[policyVersion]),
		newOperation(iam, kms.OpListPolicyVersions, policyRequest[listPolicyVersions],
			func(_ *listPolicyVersions, a *kms.ListPolicyVersionsAnswer) *listPolicyVersionsResult {
				versions := filterAndConvert(a.Versions, keepAll, versionOf)
				slices.Reverse(versions) // AWS lists the newest version first.
				return &listPolicyVersionsResult{Versions: versions}
			}),
		newOperationNoResult(iam, kms.OpTagPolicy, func(s *tagPolicy) *kms.TagPolicyRequest {
			return &kms.TagPolicyRequest{PolicyARN: s.PolicyArn, Tags: tagMap(s.Tags)}
		}),
		newOperationNoResult(iam, kms.OpUntagPolicy, func(s *untagPolicy) *kms.UntagPolicyRequest {
			return &kms.UntagPolicyRequest{PolicyARN: s.PolicyArn, TagKeys: s.TagKeys}
		}),
		newOperation(iam, kms.OpListPolicyTags, policyRequest[listPolicyTags],
			func(_ *listPolicyTags, a *kms.PolicyAnswer) *listTagsResult {
				return &listTagsResult{Tags: allTags(a.Policy.Tags)}
			}),
		newOperation(iam, kms.OpListEntitiesForPolicy, policyRequest[listEntities],
			func(s *listEntities, a *kms.ListEntitiesForPolicyAnswer) *listEntitiesResult {
				return &listEntitiesResult{
					PolicyGroups: filterAndConvert(a.Groups, s.filter("Group"), func(e *kms.PolicyEntity) policyGroup {
						return policyGroup{e.Name, e.ID}
					}),
					PolicyUsers: filterAndConvert(a.Users, s.filter("User"), func(e *kms.PolicyEntity) policyUser {
						return policyUser{e.Name, e.ID}
					}),
					PolicyRoles: filterAndConvert(a.Roles, s.filter("Role"), func(e *kms.PolicyEntity) policyRole {
						return policyRole{e.Name, e.ID}
					})}
			}),
		newOperationNoResult(iam, kms.OpSetDefaultPolicyVersion, (*policyVersion).request),
		newOperationNoResult(iam, kms.OpDeletePolicyVersion, (*policyVersion).request),
	}
}

type (
	attachment[N identityNamer] struct {
		Of        N      `is:"inline"`
		PolicyArn string `is:"required,ARN"`
	}

	listAttached[N identityNamer] struct {
		Of         N      `is:"inline"`
		PathPrefix string `is:"PathPrefix"`
		unpaged
	}

	attachedPolicy struct {
		PolicyName string
		PolicyArn  string
	}

	listAttachedResult struct {
		AttachedPolicies []attachedPolicy
		IsTruncated      bool
	}

	inlinePolicy[N identityNamer] struct {
		Of         N      `is:"inline"`
		PolicyName string `is:"required,PolicyName"`
	}

	putPolicy[N identityNamer] struct {
		inlinePolicy[N]
		PolicyDocument kms.PolicyDocument `is:"required,Policy"`
	}

	inlinePolicyResult[N identityNamer] struct {
		Of             N `is:"inline"`
		PolicyName     string
		PolicyDocument document
	}

	listInline[N identityNamer] struct {
		Of N `is:"inline"`
		unpaged
	}

	listInlineResult struct {
		PolicyNames []string
		IsTruncated bool
	}

	putBoundary[N identityNamer] struct {
		Of                  N      `is:"inline"`
		PermissionsBoundary string `is:"required,ARN"`
	}
)

func (s *attachment[N]) request() *kms.AttachPolicyRequest {
	return &kms.AttachPolicyRequest{Name: s.Of.name(), PolicyARN: s.PolicyArn}
}

func attachedOf(e *kms.AttachedPolicy) attachedPolicy {
	return attachedPolicy{e.PolicyName, e.PolicyARN}
}

// pathOf returns the path of a policy, which is in its ARN: arn:PARTITION:iam::ACCOUNT:policy/PATH/NAME.
func pathOf(arn string) string {
	_, path, _ := strings.Cut(arn, ":policy/")
	return "/" + path[:strings.LastIndexByte(path, '/')+1]
}

// attachmentOperations returns the operations on the attached and inline policies of users, groups or roles.
func attachmentOperations[N identityNamer](s *kms.PolicyOperations) []*operation {
	return []*operation{
		newOperationNoResult(iam, s.Attach, (*attachment[N]).request),
		newOperationNoResult(iam, s.Detach, (*attachment[N]).request),
		newOperation(iam, s.ListAttached, func(s *listAttached[N]) *kms.IdentityRequest {
			return &kms.IdentityRequest{Name: s.Of.name()}
		},
			func(s *listAttached[N], a *kms.ListAttachedPoliciesAnswer) *listAttachedResult {
				shown := func(e *kms.AttachedPolicy) bool { return strings.HasPrefix(pathOf(e.PolicyARN), s.PathPrefix) }
				return &listAttachedResult{AttachedPolicies: filterAndConvert(a.AttachedPolicies, shown, attachedOf)}
			}),
		newOperationNoResult(iam, s.Put, func(s *putPolicy[N]) *kms.PutInlinePolicyRequest {
			return &kms.PutInlinePolicyRequest{Name: s.Of.name(), PolicyName: s.PolicyName, PolicyDocument: s.PolicyDocument}
		}),
		newOperation(iam, s.Get, func(s *inlinePolicy[N]) *kms.GetInlinePolicyRequest {
			return &kms.GetInlinePolicyRequest{Name: s.Of.name(), PolicyName: s.PolicyName}
		}, func(s *inlinePolicy[N], a *kms.InlinePolicyAnswer) *inlinePolicyResult[N] {
			return &inlinePolicyResult[N]{s.Of, a.PolicyName, documentOf(a.PolicyDocument)}
		}),
		newOperationNoResult(iam, s.Delete, func(s *inlinePolicy[N]) *kms.DeleteInlinePolicyRequest {
			return &kms.DeleteInlinePolicyRequest{Name: s.Of.name(), PolicyName: s.PolicyName}
		}),
		newOperation(iam, s.List, func(s *listInline[N]) *kms.IdentityRequest {
			return &kms.IdentityRequest{Name: s.Of.name()}
		},
			func(_ *listInline[N], a *kms.ListInlinePoliciesAnswer) *listInlineResult {
				return &listInlineResult{PolicyNames: a.PolicyNames}
			}),
	}
}

// boundaryOperations returns the operations on the permissions boundaries of users or roles.
func boundaryOperations[N identityNamer](s *kms.PolicyOperations) []*operation {
	return []*operation{
		newOperationNoResult(iam, s.PutBoundary, func(s *putBoundary[N]) *kms.PutBoundaryRequest {
			return &kms.PutBoundaryRequest{Name: s.Of.name(), PermissionsBoundary: s.PermissionsBoundary}
		}),
		newOperationNoResult(iam, s.DeleteBoundary, identityRequest[N]),
	}
}
