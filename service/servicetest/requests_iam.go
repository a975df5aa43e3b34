package servicetest

import (
	"cmp"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"maps"
	"math/big"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/auth/oidc/oidctest"
	"github.com/lockstep-kms/lockstep/kms"
)

// IssuerURL is the URL of a fictitious OIDC issuer. UnusedJWKS is a JSON Web Key Set whose key signs no token.
const (
	IssuerURL  = "https://issuer.example.com"
	UnusedJWKS = `{"keys":[{"kty":"EC","crv":"P-256","kid":"a",` +
		`"x":"f83OJ3D2xF1Bg8vub9tLe1gHMzV76e8Tus9uPHvRVEU",` +
		`"y":"x_FEzRu9m36HLN_tue659LNpXW6pCyStikYjKIWI5a0"}]}`
)

func (s *Subject) arn(resource string) string {
	return "arn:aws:iam::" + s.account + ":" + resource + s.Identity
}

func (s *Subject) policyARN() string { return s.arn("policy/") }

// IdentityKind holds the operations on one type of identity.
type IdentityKind struct {
	ARNPrefix string
	Create, Remove, Attach, Detach, listAttached, Put, Get, DeleteInline, listInline, putBoundary, deleteBoundary, Tag,
	Untag *kms.Operation
	newCreateRequest func(s *Subject) any
}

// IdentityKinds has the operations on users, groups and roles.
var IdentityKinds = []IdentityKind{
	{"user/", kms.OpCreateUser, kms.OpDeleteUser, kms.OpAttachUserPolicy, kms.OpDetachUserPolicy, kms.OpListAttachedUserPolicies, kms.OpPutUserPolicy, kms.OpGetUserPolicy,
		kms.OpDeleteUserPolicy, kms.OpListUserPolicies, kms.OpPutUserPermissionsBoundary, kms.OpDeleteUserPermissionsBoundary, kms.OpTagUser, kms.OpUntagUser,
		func(s *Subject) any {
			return &kms.CreateUserRequest{Name: s.Identity, Tags: map[string]string{"k": "v"}}
		}},
	{"group/", kms.OpCreateGroup, kms.OpDeleteGroup, kms.OpAttachGroupPolicy, kms.OpDetachGroupPolicy, kms.OpListAttachedGroupPolicies, kms.OpPutGroupPolicy, kms.OpGetGroupPolicy,
		kms.OpDeleteGroupPolicy, kms.OpListGroupPolicies, nil, nil, nil, nil,
		func(s *Subject) any { return &kms.CreateGroupRequest{Name: s.Identity} }},
	{"role/", kms.OpCreateRole, kms.OpDeleteRole, kms.OpAttachRolePolicy, kms.OpDetachRolePolicy, kms.OpListAttachedRolePolicies, kms.OpPutRolePolicy, kms.OpGetRolePolicy,
		kms.OpDeleteRolePolicy, kms.OpListRolePolicies, kms.OpPutRolePermissionsBoundary, kms.OpDeleteRolePermissionsBoundary, kms.OpTagRole, kms.OpUntagRole,
		func(s *Subject) any {
			return &kms.CreateRoleRequest{Name: s.Identity,
				AssumeRolePolicyDocument: TrustPolicy("arn:aws:iam::" + s.account + ":root")}
		}},
}

func prepareSecretID(t *testing.T, w *World, who Credentials, s *Subject) {
	w.Must(t, who, kms.OpUpdateRole, &kms.UpdateRoleRequest{Name: s.Identity, RoleID: &s.Identity})
	a := w.Must(t, who, kms.OpCreateSecretID, &kms.CreateSecretIDRequest{Name: s.Identity})
	s.accessor = a.(*kms.SecretIDAnswer).Entry.Accessor
}

// IdentityRequests returns valid requests for every operation on identities, policies, providers and sessions.
func IdentityRequests() map[*kms.Operation]ValidRequest {
	byName := func(s *Subject) any { return &kms.IdentityRequest{Name: s.Identity} }
	list := func(*Subject) any { return &kms.ListRequest{} }
	empty := func(*Subject) any { return &kms.Empty{} }
	prepared := func(steps ...func(t *testing.T, w *World, who Credentials, s *Subject)) func(*testing.T, *World,
		Credentials, *Subject) {
		return func(t *testing.T, w *World, who Credentials, s *Subject) {
			for _, step := range steps {
				step(t, w, who, s)
			}
		}
	}
	do := func(op *kms.Operation, request func(s *Subject) any) func(*testing.T, *World, Credentials, *Subject) {
		return func(t *testing.T, w *World, who Credentials, s *Subject) { w.Must(t, who, op, request(s)) }
	}
	newPolicy := func(s *Subject) any { return &kms.CreatePolicyRequest{Name: s.Identity, PolicyDocument: AllowAll} }
	policy := do(kms.OpCreatePolicy, newPolicy)
	version := func(s *Subject) any {
		return &kms.CreatePolicyVersionRequest{PolicyARN: s.policyARN(), PolicyDocument: AllowAll}
	}
	byPolicy := func(s *Subject) any { return &kms.PolicyRequest{PolicyARN: s.policyARN()} }
	second := func(s *Subject) any { return &kms.PolicyVersionRequest{PolicyARN: s.policyARN(), VersionID: "v2"} }
	attach := func(s *Subject) any { return &kms.AttachPolicyRequest{Name: s.Identity, PolicyARN: s.policyARN()} }
	inline := func(s *Subject) any {
		return &kms.PutInlinePolicyRequest{Name: s.Identity, PolicyName: "p", PolicyDocument: AllowAll}
	}
	bound := func(s *Subject) any {
		return &kms.PutBoundaryRequest{Name: s.Identity, PermissionsBoundary: s.policyARN()}
	}

	all := map[*kms.Operation]ValidRequest{}
	for _, k := range IdentityKinds {
		exists := do(k.Create, k.newCreateRequest)
		all[k.Create] = ValidRequest{Request: k.newCreateRequest}
		all[k.Remove] = ValidRequest{prepare: exists, Request: byName}
		all[k.Attach] = ValidRequest{prepare: prepared(exists, policy), Request: attach}
		all[k.Detach] = ValidRequest{prepare: prepared(exists, policy, do(k.Attach, attach)), Request: attach}
		all[k.listAttached] = ValidRequest{prepare: exists, Request: byName}
		all[k.Put] = ValidRequest{prepare: exists, Request: inline}
		all[k.Get] = ValidRequest{prepare: prepared(exists, do(k.Put, inline)), Request: func(s *Subject) any {
			return &kms.GetInlinePolicyRequest{Name: s.Identity, PolicyName: "p"}
		}}
		all[k.DeleteInline] = ValidRequest{prepare: prepared(exists, do(k.Put, inline)), Request: func(s *Subject) any {
			return &kms.DeleteInlinePolicyRequest{Name: s.Identity, PolicyName: "p"}
		}}
		all[k.listInline] = ValidRequest{prepare: exists, Request: byName}
		if k.putBoundary != nil {
			all[k.putBoundary] = ValidRequest{prepare: prepared(exists, policy), Request: bound}
			all[k.deleteBoundary] = ValidRequest{prepare: exists, Request: byName}
			all[k.Tag] = ValidRequest{prepare: exists, Request: func(s *Subject) any {
				return &kms.TagIdentityRequest{Name: s.Identity, Tags: map[string]string{"a": "b"}}
			}}
			all[k.Untag] = ValidRequest{prepare: exists, Request: func(s *Subject) any {
				return &kms.UntagIdentityRequest{Name: s.Identity, TagKeys: []string{"k"}}
			}}
		}
	}
	user, group, role := do(kms.OpCreateUser, IdentityKinds[0].newCreateRequest),
		do(kms.OpCreateGroup, IdentityKinds[1].newCreateRequest),
		do(kms.OpCreateRole, IdentityKinds[2].newCreateRequest)
	member := func(s *Subject) any { return &kms.GroupMemberRequest{Name: s.Identity, UserName: s.Identity} }
	accessKey := func(t *testing.T, w *World, who Credentials, s *Subject) {
		s.accessKey = w.Must(t, who, kms.OpCreateAccessKey, byName(s)).(*kms.AccessKeyAnswer).AccessKey.AccessKeyID
	}
	issuer := func(s *Subject) any {
		return &kms.CreateOIDCProviderRequest{URL: IssuerURL + "/" + s.Identity, ClientIDList: []string{"a", "b"},
			JWKS: UnusedJWKS}
	}
	byIssuer := func(s *Subject) any {
		return &kms.ProviderRequest{Provider: "arn:aws:iam::" + s.account + ":oidc-provider/" +
			IssuerURL[len("https://"):] + "/" + s.Identity}
	}
	issuerName := func(s *Subject) string { return IssuerURL[len("https://"):] + "/" + s.Identity }
	clientID := func(id string) func(s *Subject) any {
		return func(s *Subject) any {
			return &kms.ClientIDRequest{Provider: issuerName(s), ClientID: id}
		}
	}
	anchor := func(s *Subject) any {
		return &kms.CreateTrustAnchorRequest{Name: s.Identity, Certificate: AuthorityPEM,
			Mappings: []kms.CertificateMapping{{Role: "r", CommonName: "c"}}}
	}
	accountAlias := func(s *Subject) string { return "named-" + strings.ToLower(s.Identity) }
	named := func(s *Subject) any { return &kms.AccountAliasRequest{AccountAlias: accountAlias(s)} }
	byAnchor := func(s *Subject) any { return &kms.ProviderRequest{Provider: s.Identity} }
	maps.Copy(all, map[*kms.Operation]ValidRequest{
		kms.OpGetUser:   {prepare: user, Request: byName},
		kms.OpListUsers: {Request: list},
		kms.OpGetGroup: {prepare: group, Request: func(s *Subject) any {
			return &kms.IdentityListRequest{Name: s.Identity}
		}},
		kms.OpListGroups:          {Request: list},
		kms.OpAddUserToGroup:      {prepare: prepared(user, group), Request: member},
		kms.OpRemoveUserFromGroup: {prepare: prepared(user, group, do(kms.OpAddUserToGroup, member)), Request: member},
		kms.OpListGroupsForUser:   {prepare: user, Request: byName},
		kms.OpGetRole:             {prepare: role, Request: byName},
		kms.OpListRoles:           {Request: list},
		kms.OpUpdateRole: {prepare: role, Request: func(s *Subject) any {
			return &kms.UpdateRoleRequest{Name: s.Identity, Description: new("d")}
		}},
		kms.OpUpdateAssumeRolePolicy: {prepare: role, Request: func(s *Subject) any {
			return &kms.UpdateAssumeRolePolicyRequest{Name: s.Identity,
				PolicyDocument: TrustPolicy("arn:aws:iam::" + s.account + ":root")}
		}},
		kms.OpRevokeSessions: {prepare: role, Request: func(s *Subject) any {
			return &kms.RevokeSessionsRequest{Name: s.Identity}
		}},

		kms.OpDescribeAccess:  {prepare: role, Request: accessRequest},
		kms.OpSuspendAccess:   {prepare: role, Request: accessRequest},
		kms.OpResumeAccess:    {prepare: prepared(role, prepareSuspension), Request: accessRequest},
		kms.OpListSuspensions: {Request: func(*Subject) any { return &kms.ListRequest{} }},

		kms.OpCreateSecretID: {prepare: prepared(role, prepareSecretID), Request: func(s *Subject) any {
			return &kms.CreateSecretIDRequest{Name: s.Identity}
		}},
		kms.OpImportSecretID: {prepare: prepared(role, prepareSecretID), Request: func(s *Subject) any {
			return &kms.ImportSecretIDRequest{Name: s.Identity, SecretID: Message}
		}},
		kms.OpListSecretIDs: {prepare: prepared(role, prepareSecretID), Request: func(s *Subject) any {
			return &kms.ListSecretIDsRequest{Name: s.Identity}
		}},
		kms.OpDeleteSecretID: {prepare: prepared(role, prepareSecretID), Request: func(s *Subject) any {
			return &kms.DeleteSecretIDRequest{Name: s.Identity, Accessor: cmp.Or(s.accessor, "unknown-accessor")}
		}},

		kms.OpCreateAccessKey: {prepare: user, Request: byName},
		kms.OpListAccessKeys:  {prepare: user, Request: byName},
		kms.OpUpdateAccessKey: {prepare: prepared(user, accessKey), Request: func(s *Subject) any {
			return &kms.UpdateAccessKeyRequest{Name: s.Identity, AccessKeyID: s.accessKey,
				Status: kms.AccessKeyInactive}
		}},
		kms.OpDeleteAccessKey: {prepare: prepared(user, accessKey), Request: func(s *Subject) any {
			return &kms.DeleteAccessKeyRequest{Name: s.Identity, AccessKeyID: s.accessKey}
		}},
		kms.OpGetAccessKeyLastUsed: {prepare: prepared(user, accessKey), Request: func(s *Subject) any {
			return &kms.AccessKeyRequest{AccessKeyID: s.accessKey}
		}},

		kms.OpCreatePolicy:        {Request: newPolicy},
		kms.OpGetPolicy:           {prepare: policy, Request: byPolicy},
		kms.OpListPolicies:        {Request: list},
		kms.OpDeletePolicy:        {prepare: policy, Request: byPolicy},
		kms.OpCreatePolicyVersion: {prepare: policy, Request: version},
		kms.OpGetPolicyVersion: {prepare: policy, Request: func(s *Subject) any {
			return &kms.GetPolicyVersionRequest{PolicyARN: s.policyARN()}
		}},
		kms.OpListPolicyVersions: {prepare: policy, Request: byPolicy},
		kms.OpSetDefaultPolicyVersion: {prepare: prepared(policy, do(kms.OpCreatePolicyVersion, version)),
			Request: second},
		kms.OpDeletePolicyVersion: {prepare: prepared(policy, do(kms.OpCreatePolicyVersion, version)),
			Request: second},

		kms.OpTagPolicy: {prepare: policy, Request: func(s *Subject) any {
			return &kms.TagPolicyRequest{PolicyARN: s.policyARN(), Tags: map[string]string{"a": "b"}}
		}},
		kms.OpUntagPolicy: {prepare: policy, Request: func(s *Subject) any {
			return &kms.UntagPolicyRequest{PolicyARN: s.policyARN(), TagKeys: []string{"a"}}
		}},
		kms.OpListEntitiesForPolicy: {prepare: policy, Request: byPolicy},

		kms.OpUpdateOIDCThumbprint: {prepare: do(kms.OpCreateOIDCProvider, issuer), Request: func(s *Subject) any {
			return &kms.UpdateThumbprintRequest{Provider: issuerName(s), ThumbprintList: []string{strings.Repeat("0a", 20)}}
		}},
		kms.OpTagOIDCProvider: {prepare: do(kms.OpCreateOIDCProvider, issuer), Request: func(s *Subject) any {
			return &kms.TagProviderRequest{Provider: issuerName(s), Tags: map[string]string{"a": "b"}}
		}},
		kms.OpUntagOIDCProvider: {prepare: do(kms.OpCreateOIDCProvider, issuer), Request: func(s *Subject) any {
			return &kms.UntagProviderRequest{Provider: issuerName(s), TagKeys: []string{"a"}}
		}},
		kms.OpGetSessionToken: {Request: func(*Subject) any { return &kms.GetSessionTokenRequest{} }},

		kms.OpCreateOIDCProvider: {Request: issuer},
		kms.OpGetOIDCProvider:    {prepare: do(kms.OpCreateOIDCProvider, issuer), Request: byIssuer},
		kms.OpListOIDCProviders:  {Request: empty},
		kms.OpUpdateOIDCProvider: {prepare: do(kms.OpCreateOIDCProvider, issuer), Request: func(s *Subject) any {
			return &kms.UpdateOIDCProviderRequest{Provider: issuerName(s), CACertificate: &AuthorityPEM}
		}},
		kms.OpDeleteOIDCProvider:             {prepare: do(kms.OpCreateOIDCProvider, issuer), Request: byIssuer},
		kms.OpAddClientIDToOIDCProvider:      {prepare: do(kms.OpCreateOIDCProvider, issuer), Request: clientID("c")},
		kms.OpRemoveClientIDFromOIDCProvider: {prepare: do(kms.OpCreateOIDCProvider, issuer), Request: clientID("a")},
		kms.OpCreateTrustAnchor:              {Request: anchor},
		kms.OpGetTrustAnchor:                 {prepare: do(kms.OpCreateTrustAnchor, anchor), Request: byAnchor},
		kms.OpListTrustAnchors:               {Request: empty},
		kms.OpUpdateTrustAnchor: {prepare: do(kms.OpCreateTrustAnchor, anchor), Request: func(s *Subject) any {
			return &kms.UpdateTrustAnchorRequest{Provider: s.Identity, Certificate: AuthorityPEM}
		}},
		kms.OpDeleteTrustAnchor: {prepare: do(kms.OpCreateTrustAnchor, anchor), Request: byAnchor},

		kms.OpCreateAccountAlias: {Request: named},
		kms.OpListAccountAliases: {Request: empty},
		kms.OpDeleteAccountAlias: {prepare: do(kms.OpCreateAccountAlias, named),
			Request: func(s *Subject) any { return &kms.DeleteAccountAliasRequest{AccountAlias: accountAlias(s)} }},

		kms.OpSimulatePrincipalPolicy: {Request: func(s *Subject) any {
			return &kms.SimulateRequest{PrincipalARN: "arn:aws:iam::" + s.account + ":root", Action: "kms:Encrypt",
				Resource: s.Name}
		}},
		kms.OpWhoCan: {Request: func(s *Subject) any {
			return &kms.WhoCanRequest{KeyID: s.Name, Action: "kms:Encrypt"}
		}},
		kms.OpWhoCanAccess: {Request: func(*Subject) any {
			return &kms.WhoCanAccessRequest{Resource: "kv/", Action: kms.OpGetSecret.Action}
		}},
		kms.OpListAccess: {Request: func(s *Subject) any {
			return &kms.ListAccessRequest{PrincipalARN: "arn:aws:iam::" + s.account + ":root"}
		}},
		kms.OpAssumeRole: {prepare: role, Request: func(s *Subject) any {
			return &kms.AssumeRoleRequest{RoleARN: s.arn("role/"), RoleSessionName: "session"}
		}},
		kms.OpAssumeRoleWithWebIdentity: {prepare: prepareWebRole, Request: func(s *Subject) any {
			return &kms.AssumeRoleWithWebIdentityRequest{RoleARN: s.arn("role/"), RoleSessionName: "session", WebIdentityToken: kms.SensitiveString(s.webToken)}
		}},
	})
	return all
}

// prepareWebRole creates a role that trusts the tokens of a running test issuer.
func prepareWebRole(t *testing.T, w *World, who Credentials, s *Subject) {
	issuer := oidctest.New(t)
	name := strings.TrimPrefix(strings.TrimPrefix(issuer.URL(), "https://"), "http://")
	w.Must(t, who, kms.OpCreateOIDCProvider, &kms.CreateOIDCProviderRequest{URL: issuer.URL(),
		ClientIDList: []string{"lockstep"}, CACertificate: issuer.CA()})
	w.Must(t, who, kms.OpCreateRole,
		&kms.CreateRoleRequest{Name: s.Identity, AssumeRolePolicyDocument: kms.PolicyDocument(
			`{"Version":"2012-10-17","Statement":[{"Effect":"Allow","Action":"sts:AssumeRoleWithWebIdentity","Principal":{"Federated":"arn:aws:iam::` + s.account + `:oidc-provider/` + name + `"},
		"Condition":{"StringEquals":{"` + name + `:aud":"lockstep","` + name + `:sub":"system:serviceaccount:shop:orders"}}}]}`)})
	s.webToken = issuer.Token(map[string]any{"aud": "lockstep", "sub": "system:serviceaccount:shop:orders"})
}

// AuthorityPEM is the certificate of a certificate authority, in PEM. It is immutable.
var AuthorityPEM = newAuthority()

func newAuthority() string {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		panic(err)
	}
	template := &x509.Certificate{SerialNumber: big.NewInt(1), Subject: pkix.Name{CommonName: "authority of the walks"}, NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().Add(time.Hour),
		IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign}
	raw, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	if err != nil {
		panic(err)
	}
	return string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: raw}))
}

func accessRequest(s *Subject) any { return &kms.AccessRequest{Name: "role/" + s.Identity} }

func prepareSuspension(t *testing.T, w *World, who Credentials, s *Subject) {
	w.Must(t, who, kms.OpSuspendAccess, accessRequest(s))
}
