package iam

import (
	"github.com/lockstep-kms/lockstep/audit"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/gate"
)

// The functions in this file return the audit fields for responses of operations that create something.

func userAudit(_ *gate.Request, a *kms.UserAnswer) []audit.Pair {
	return identityAudit("user", &a.User)
}
func groupAudit(_ *gate.Request, a *kms.GroupAnswer) []audit.Pair {
	return identityAudit("group", &a.Group)
}
func roleAudit(_ *gate.Request, a *kms.RoleAnswer) []audit.Pair {
	return identityAudit("role", &a.Role)
}

func identityAudit(noun string, i *kms.IdentityEntry) []audit.Pair {
	return []audit.Pair{audit.Members(noun, audit.Texts("path", i.Path, noun+"Name", i.Name, noun+"Id", i.ID, "arn", i.ARN,
		"permissionsBoundary", i.PermissionsBoundary, "createDate", audit.Stamp(i.CreatedAt))...)}
}

func accessKeyAudit(_ *gate.Request, a *kms.AccessKeyAnswer) []audit.Pair {
	k := &a.AccessKey
	return []audit.Pair{audit.Members("accessKey", audit.Texts("userName", k.UserName, "accessKeyId", k.AccessKeyID, "status", string(k.Status), "createDate", audit.Stamp(k.CreatedAt))...)}
}

func managedPolicyAudit(_ *gate.Request, a *kms.PolicyAnswer) []audit.Pair {
	p := &a.Policy
	return []audit.Pair{audit.Members("policy", audit.Texts("policyName", p.Name, "policyId", p.ID, "arn", p.ARN, "path", p.Path,
		"defaultVersionId", p.DefaultVersionID, "createDate", audit.Stamp(p.CreatedAt), "updateDate", audit.Stamp(p.UpdatedAt))...)}
}

func policyVersionAudit(_ *gate.Request, a *kms.PolicyVersionAnswer) []audit.Pair {
	v := &a.PolicyVersion
	return []audit.Pair{audit.Members("policyVersion", append(audit.Texts("versionId", v.VersionID, "createDate", audit.Stamp(v.CreatedAt)), audit.Bool("isDefaultVersion", v.IsDefaultVersion))...)}
}

func providerAudit(_ *gate.Request, a *kms.OIDCProviderAnswer) []audit.Pair {
	return audit.Texts("openIDConnectProviderArn", a.Provider.ARN)
}

func trustAnchorAudit(_ *gate.Request, a *kms.TrustAnchorAnswer) []audit.Pair {
	return []audit.Pair{audit.Members("trustAnchor", audit.Texts("name", a.TrustAnchor.Name, "trustAnchorArn", a.TrustAnchor.ARN, "createdAt", audit.Stamp(a.TrustAnchor.CreatedAt))...)}
}
