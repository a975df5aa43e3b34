package backup_test

import (
	"fmt"
	"strings"
	"time"

	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/gate"
	"github.com/lockstep-kms/lockstep/service/iam"
	st "github.com/lockstep-kms/lockstep/service/servicetest"
	"github.com/lockstep-kms/lockstep/service/vaultrules"
)

// labelled returns a condition on the encryption context. Each permission in the walk has its own label, so that an
// Encrypt request shows whether that permission is in effect.
func labelled(label string, more ...string) string {
	return fmt.Sprintf(`{"StringEquals":{%s}}`,
		strings.Join(append(more, `"kms:EncryptionContext:label":"`+label+`"`), ","))
}

func allowLabels(labels ...string) kms.PolicyDocument {
	var all []string
	for _, label := range labels {
		all = append(all, st.Statement("Allow", "kms:Encrypt", "*", labelled(label)))
	}
	return st.Policy(all...)
}

func denyLabel(label string) kms.PolicyDocument {
	return st.Policy(st.Statement("Deny", "kms:Encrypt", "*", labelled(label)))
}

func (s *walkSide) encryptLabelled(label string) *kms.EncryptRequest {
	return &kms.EncryptRequest{KeyID: s.key, Plaintext: []byte("x"), EncryptionContext: tagged("label", label)}
}

func (s *walkSide) watchUser(who st.Credentials, labels ...string) {
	for _, label := range labels {
		s.watch(access, "permission "+label, who, kms.OpEncrypt, s.encryptLabelled(label))
	}
}

func (s *walkSide) watchLogin(who st.Credentials) {
	s.watch(access, "access key "+who.AccessKeyID, who, kms.OpGetCallerIdentity, &kms.Empty{})
}

func (s *walkSide) watchSession(token kms.SensitiveString, labels ...string) {
	s.probes = append(s.probes, func(w *world, all facts) {
		for _, label := range labels {
			all.set(access, "", "session "+label,
				succeeds(st.DoWithProof(w.node, st.Bearer(token), kms.OpEncrypt, s.encryptLabelled(label))))
		}
	})
}

var identityLabels = []string{"a", "b", "c", "attached", "spare", "denied", "unbounded"}

// addIdentity adds the changes that users, groups and roles share. release removes what else prevents a deletion.
func (f *walkFixture) addIdentity(noun, name string, ops kms.PolicyOperations, release func(*walkSide)) {
	kind, self := st.IdentityKindOf(noun), &kms.IdentityRequest{Name: name}
	inline := func(policy string, document kms.PolicyDocument) any {
		return &kms.PutInlinePolicyRequest{Name: name, PolicyName: policy, PolicyDocument: document}
	}
	without := func(policy string) any { return &kms.DeleteInlinePolicyRequest{Name: name, PolicyName: policy} }
	managed := func(policy string, document kms.PolicyDocument) *kms.AttachPolicyRequest {
		return &kms.AttachPolicyRequest{Name: name, PolicyARN: f.tenants().NewPolicy(f.t, policy, document)}
	}
	attached := managed("attached", allowLabels("attached", "denied", "unbounded"))
	spare := managed("spare", allowLabels("spare"))
	f.do(ops.Attach, attached)
	f.do(ops.Put, inline("p", allowLabels("a", "b")))
	f.do(ops.Put, inline("deny", denyLabel("denied")))

	if kind.Tag != nil {
		f.do(kind.Tag, &kms.TagIdentityRequest{Name: name, Tags: tagged("team", "a")})
		f.add(applied, kind.Tag, &kms.TagIdentityRequest{Name: name, Tags: tagged("note", "b")})
		f.add(applied, kind.Untag, &kms.UntagIdentityRequest{Name: name, TagKeys: []string{"team"}})
		boundary := &kms.PutBoundaryRequest{Name: name, PermissionsBoundary: f.tenants().NewPolicy(f.t, "boundary",
			allowLabels("a", "b", "c", "attached", "spare", "denied"))}
		f.do(ops.PutBoundary, boundary)
		f.add(reported, ops.PutBoundary, &kms.PutBoundaryRequest{Name: name, PermissionsBoundary: attached.PolicyARN}).
			on("boundary")
		f.add(offered, ops.DeleteBoundary, self).on("boundary").undoneBy(ops.PutBoundary, boundary)
	}
	f.add(applied, ops.Put, inline("other", denyLabel("other"))).as("deny")
	f.add(offered, ops.Put, inline("p", allowLabels("a", "b", "c"))).as("wider").on("inline")
	f.add(applied, ops.Put, inline("p", allowLabels("a"))).as("narrower").on("inline")
	f.add(offered, ops.Put, inline("p", allowLabels("b", "c"))).as("mixed").on("inline")
	f.add(offered, ops.Put, inline("q", allowLabels("c"))).as("new").undoneBy(ops.Delete, without("q"))
	f.add(offered, ops.Put, inline("p", maySign)).as("replaced").on("inline")
	f.add(applied, ops.Delete, without("p")).on("inline")
	f.add(offered, ops.Delete, without("deny")).as("deny")
	f.add(offered, ops.Attach, spare).on("existence").undoneBy(ops.Detach, spare)
	f.add(blocked, ops.Attach, managed("denying", denyLabel("a"))).as("deny")
	f.add(applied, ops.Detach, attached)
	f.add(blocked, kind.Remove, func(s *walkSide) {
		release(s)
		for _, p := range ask[kms.ListInlinePoliciesAnswer](s.world, ops.List, self).PolicyNames {
			s.do(ops.Delete, without(p))
		}
		for _, p := range ask[kms.ListAttachedPoliciesAnswer](s.world, ops.ListAttached, self).AttachedPolicies {
			s.do(ops.Detach, &kms.AttachPolicyRequest{Name: name, PolicyARN: p.PolicyARN})
		}
		s.do(kind.Remove, self)
	}).on("existence")
}

func walkUser(f *walkFixture) {
	ann, bea := f.tenants().NewUser(f.t, "ann", ""), f.tenants().NewUser(f.t, "bea", "")
	status := func(name string, who st.Credentials, s kms.AccessKeyStatus) any {
		return &kms.UpdateAccessKeyRequest{Name: name, AccessKeyID: who.AccessKeyID, Status: s}
	}
	deletion := &kms.DeleteAccessKeyRequest{Name: "ann", AccessKeyID: ann.AccessKeyID}
	f.do(kms.OpUpdateAccessKey, status("bea", bea, kms.AccessKeyInactive))
	f.watchUser(ann, identityLabels...)
	f.watchLogin(bea)
	f.addIdentity("user/", "ann", kms.UserPolicyOperations, func(s *walkSide) { s.do(kms.OpDeleteAccessKey, deletion) })
	f.add(offered, kms.OpCreateAccessKey, func(s *walkSide) {
		s.watchLogin(s.tenants().NewAccessKey(s.t, "ann"))
		s.do(kms.OpUpdateAccessKey, status("ann", ann, kms.AccessKeyInactive))
	}).as("as a replacement").on("access key")
	f.add(offered, kms.OpCreateUser, &kms.CreateUserRequest{Name: "carl", Tags: tagged("k", "v")})
	f.add(offered, kms.OpCreateUser, func(s *walkSide) {
		name := "made-" + s.name
		s.watchUser(s.tenants().NewUser(s.t, name, ""), name)
		s.tenants().NewGroup(s.t, "group-"+s.name, "", name)
		s.do(kms.OpAttachGroupPolicy, &kms.AttachPolicyRequest{Name: "group-" + s.name,
			PolicyARN: s.tenants().NewPolicy(s.t, "policy-"+s.name, allowLabels(name))})
	}).as("with dependencies")
	f.add(offered, kms.OpCreateAccessKey, func(s *walkSide) { s.watchLogin(s.tenants().NewAccessKey(s.t, "ann")) }).
		on("existence")
	f.add(applied, kms.OpUpdateAccessKey, status("ann", ann, kms.AccessKeyInactive)).on("access key")
	f.add(blocked, kms.OpDeleteAccessKey, deletion).on("access key")
	f.add(offered, kms.OpUpdateAccessKey, status("bea", bea, kms.AccessKeyActive)).as("active").
		undoneBy(kms.OpUpdateAccessKey, status("bea", bea, kms.AccessKeyInactive))
	f.add(applied, kms.OpPutUserPermissionsBoundary,
		&kms.PutBoundaryRequest{Name: "bea", PermissionsBoundary: ownARN("policy/spare")}).as("first")
}

func walkGroup(f *walkFixture) {
	member := func(group string) any { return &kms.GroupMemberRequest{Name: group, UserName: "ann"} }
	f.watchUser(f.tenants().NewUser(f.t, "ann", ""), append([]string{"admins"}, identityLabels...)...)
	f.tenants().NewGroup(f.t, "staff", "", "ann")
	f.tenants().NewGroup(f.t, "admins", allowLabels("admins"))
	f.addIdentity("group/", "staff", kms.GroupPolicyOperations, func(s *walkSide) {
		if len(ask[kms.GetGroupAnswer](s.world, kms.OpGetGroup, &kms.IdentityListRequest{Name: "staff"}).Users) > 0 {
			s.do(kms.OpRemoveUserFromGroup, member("staff"))
		}
	})
	f.add(offered, kms.OpCreateGroup, &kms.CreateGroupRequest{Name: "guests"})
	f.add(offered, kms.OpAddUserToGroup, member("admins")).undoneBy(kms.OpRemoveUserFromGroup, member("admins"))
	f.add(reported, kms.OpRemoveUserFromGroup, member("staff")).as("with a deny")
	f.watchUser(f.tenants().NewUser(f.t, "bea", ""), "readers")
	f.tenants().NewGroup(f.t, "readers", allowLabels("readers"), "bea")
	f.add(applied, kms.OpRemoveUserFromGroup, &kms.GroupMemberRequest{Name: "readers", UserName: "bea"})
}

func walkRole(f *walkFixture) {
	const name = "deployer"
	ann, bea := f.tenants().NewUser(f.t, "ann", st.AllowAll), f.tenants().NewUser(f.t, "bea", st.AllowAll)
	trust := st.TrustPolicy(ownARN("user/ann"))
	f.do(kms.OpCreateRole,
		&kms.CreateRoleRequest{Name: name, AssumeRolePolicyDocument: trust, MaxSessionDuration: new(7200)})
	assume := func(seconds int) *kms.AssumeRoleRequest {
		return &kms.AssumeRoleRequest{RoleARN: ownARN("role/" + name), RoleSessionName: "s1", DurationSeconds: &seconds}
	}
	token := f.tenants().Assume(f.t, ann, assume(3600)).SessionToken
	f.watchSession(token, identityLabels...)
	f.watch(access, "ann assumes", ann, kms.OpAssumeRole, assume(7200))
	f.watch(access, "ann assumes for longer", ann, kms.OpAssumeRole, assume(9000))
	f.watch(access, "bea assumes", bea, kms.OpAssumeRole, assume(3600))
	f.addIdentity("role/", name, kms.RolePolicyOperations, func(*walkSide) {})
	longest := func(seconds int) any { return &kms.UpdateRoleRequest{Name: name, MaxSessionDuration: &seconds} }
	f.add(offered, kms.OpCreateRole, &kms.CreateRoleRequest{Name: "auditor", AssumeRolePolicyDocument: trust})
	f.add(applied, kms.OpUpdateRoleDescription, &kms.UpdateRoleRequest{Name: name, Description: new("new")})
	f.add(applied, kms.OpUpdateRole, longest(3600)).as("shorter").on("duration")
	f.add(offered, kms.OpUpdateRole, longest(9000)).as("longer").on("duration")
	f.add(offered, kms.OpUpdateAssumeRolePolicy,
		&kms.UpdateAssumeRolePolicyRequest{Name: name, PolicyDocument: st.TrustPolicy(ownARN("user/bea"))})
	f.add(applied, kms.OpRevokeSessions, &kms.RevokeSessionsRequest{Name: name})
	f.add(applied, kms.OpRevokeOwnSession, func(s *walkSide) { s.callsWith(token, kms.OpRevokeOwnSession, "") })
}

// watchSecretID logs in, which stores no token as long as the role has no token settings.
func (s *walkSide) watchSecretID(secret kms.SensitiveString) {
	atMount := func(c *gate.Call) { c.Dialect = &vaultrules.Call{AuthMount: "approle"} }
	s.probes = append(s.probes, func(w *world, all facts) {
		all.set(access, "", "secret ID "+string(secret), succeeds(st.DoWithProof(w.node, atMount,
			kms.OpAssumeRoleWithWebIdentity, &iam.AppRoleLogin{RoleID: "ci", SecretID: secret})))
	})
}

func walkAppRole(f *walkFixture) {
	const name = "builder"
	f.tenants().NewRole(f.t, name, st.Policy(
		`{"Effect":"Allow","Action":"sts:AssumeRoleWithWebIdentity","Principal":{"Federated":"auth/approle"}}`),
		allowLabels("a"))
	f.do(kms.OpUpdateRole, &kms.UpdateRoleRequest{Name: name, RoleID: new("ci"), TokenTTL: new(86400)})
	f.do(kms.OpImportSecretID, &kms.ImportSecretIDRequest{Name: name, SecretID: "old"})
	token := f.logsIn("old", "")
	f.do(kms.OpUpdateRole, &kms.UpdateRoleRequest{Name: name, TokenTTL: new(0)})
	f.watchSession(token, "a")
	f.watchSecretID("old")
	f.watchSecretID("new")
	f.add(applied, kms.OpUpdateRole, &kms.UpdateRoleRequest{Name: name, Description: new("new")})
	f.add(reported, kms.OpUpdateRole, &kms.UpdateRoleRequest{Name: name, SecretIDTTL: new(600)}).as("logins")
	f.add(reported, kms.OpUpdateRole, &kms.UpdateRoleRequest{Name: name, RoleID: new("other")}).as("role ID")
	f.add(offered, kms.OpCreateSecretID, func(s *walkSide) {
		q := &kms.CreateSecretIDRequest{Name: name}
		s.watchSecretID(ask[kms.SecretIDAnswer](s.world, kms.OpCreateSecretID, q).SecretID)
	})
	f.add(offered, kms.OpImportSecretID, &kms.ImportSecretIDRequest{Name: name, SecretID: "new"}).
		undoneBy(kms.OpDeleteSecretID, &iam.OneSecretID{Name: name, SecretID: "new"})
	f.add(applied, kms.OpRevokeToken, &iam.OtherToken{Token: token})
	f.add(applied, kms.OpDeleteSecretID, &iam.OneSecretID{Name: name, SecretID: "old"})
	f.add(applied, kms.OpRevokeOwnSession, func(s *walkSide) { s.callsWith(token, kms.OpRevokeOwnSession, "") })
}

func walkPolicy(f *walkFixture) {
	arn := f.tenants().NewPolicy(f.t, "shared", allowLabels("a", "b"))
	unused := &kms.PolicyRequest{PolicyARN: f.tenants().NewPolicy(f.t, "unused", mayEncrypt)}
	create := func(isDefault bool, labels ...string) any {
		return &kms.CreatePolicyVersionRequest{PolicyARN: arn, PolicyDocument: allowLabels(labels...),
			SetAsDefault: isDefault}
	}
	version := func(id string) any { return &kms.PolicyVersionRequest{PolicyARN: arn, VersionID: id} }
	f.watchUser(f.tenants().NewUser(f.t, "ann", ""), "a", "b", "c", "d")
	f.do(kms.OpAttachUserPolicy, &kms.AttachPolicyRequest{Name: "ann", PolicyARN: arn})
	f.do(kms.OpCreatePolicyVersion, create(false, "a", "b", "d"))
	f.do(kms.OpTagPolicy, &kms.TagPolicyRequest{PolicyARN: arn, Tags: tagged("team", "a")})
	f.add(applied, kms.OpTagPolicy, &kms.TagPolicyRequest{PolicyARN: arn, Tags: tagged("note", "b")})
	f.add(applied, kms.OpUntagPolicy, &kms.UntagPolicyRequest{PolicyARN: arn, TagKeys: []string{"team"}})
	f.add(offered, kms.OpCreatePolicy, &kms.CreatePolicyRequest{Name: "added", PolicyDocument: mayEncrypt})
	f.add(offered, kms.OpCreatePolicyVersion, create(true, "a", "b", "c")).as("wider").on("document")
	f.add(applied, kms.OpCreatePolicyVersion, create(true, "a")).as("narrower").on("document")
	f.add(offered, kms.OpCreatePolicyVersion, create(true, "b", "c")).as("mixed").on("document")
	f.add(reported, kms.OpCreatePolicyVersion, create(false, "e")).as("draft")
	f.add(offered, kms.OpSetDefaultPolicyVersion, version("v2")).on("document").
		undoneBy(kms.OpSetDefaultPolicyVersion, version("v1"))
	f.add(reported, kms.OpDeletePolicyVersion, version("v2")).on("document")
	f.add(blocked, kms.OpDeletePolicy, func(s *walkSide) {
		for _, v := range ask[kms.ListPolicyVersionsAnswer](s.world, kms.OpListPolicyVersions, unused).Versions {
			if !v.IsDefaultVersion {
				s.do(kms.OpDeletePolicyVersion,
					&kms.PolicyVersionRequest{PolicyARN: unused.PolicyARN, VersionID: v.VersionID})
			}
		}
		s.do(kms.OpDeletePolicy, unused)
	})
}

func walkProvider(f *walkFixture) {
	const issuer = "issuer.example.com/former"
	valid := func(op *kms.Operation, name string) any {
		return st.ValidRequests[op].Request(&st.Subject{Identity: name})
	}
	add := func(outcome walkOutcome, op *kms.Operation) *walkChange {
		return f.add(outcome, op, valid(op, "former"))
	}
	for _, op := range []*kms.Operation{kms.OpCreateOIDCProvider, kms.OpTagOIDCProvider, kms.OpCreateTrustAnchor} {
		f.do(op, valid(op, "former"))
	}
	f.add(applied, kms.OpTagOIDCProvider, &kms.TagProviderRequest{Provider: issuer, Tags: tagged("note", "b")})
	f.add(offered, kms.OpTagOIDCProvider, &kms.TagProviderRequest{Provider: issuer, Tags: tagged(kms.ConsoleTag, "b")}).
		as("console")
	add(applied, kms.OpUntagOIDCProvider)
	add(reported, kms.OpUpdateOIDCProvider)
	add(reported, kms.OpUpdateOIDCThumbprint)
	add(offered, kms.OpAddClientIDToOIDCProvider).on("clients").
		undoneBy(kms.OpRemoveClientIDFromOIDCProvider, &kms.ClientIDRequest{Provider: issuer, ClientID: "c"})
	add(applied, kms.OpRemoveClientIDFromOIDCProvider).on("clients")
	f.add(blocked, kms.OpDeleteOIDCProvider, &kms.ProviderRequest{Provider: issuer}).on("clients")
	f.add(offered, kms.OpCreateOIDCProvider, valid(kms.OpCreateOIDCProvider, "added"))
	f.add(offered, kms.OpCreateTrustAnchor, valid(kms.OpCreateTrustAnchor, "added")).
		undoneBy(kms.OpDeleteTrustAnchor, valid(kms.OpDeleteTrustAnchor, "added"))
	f.add(offered, kms.OpUpdateTrustAnchor, &kms.UpdateTrustAnchorRequest{Provider: "former",
		Mappings: []kms.CertificateMapping{{Role: "r", CommonName: "c"}, {Role: "s", CommonName: "d"}}}).on("anchor")
	add(blocked, kms.OpDeleteTrustAnchor).on("anchor")
}

func walkKMIPClient(f *walkFixture) {
	const name = "mariadb"
	first := f.newKMIPClient(name)
	renewed := st.KMIPCertificate(st.Operator, name, st.KMIPExpiry.Add(time.Hour))
	revocation := &kms.RevokeKMIPClientRequest{Name: name}
	f.watch(access, "renewed certificate", st.Credentials{KMIP: renewed}, kms.OpQueryKMIP, &kms.Empty{})
	f.probes = append(f.probes, func(w *world, all facts) {
		all.set(access, "", "any certificate", succeeds(w.node.Do(first, kms.OpQueryKMIP, &kms.Empty{})) ||
			all[fact{access, "", "renewed certificate"}] != "")
	})
	f.add(applied, kms.OpTagUser, &kms.TagIdentityRequest{Name: name, Tags: tagged("note", "b")})
	f.add(offered, kms.OpCreateKMIPClient, func(s *walkSide) { s.newKMIPClient("mongodb") }).
		undoneBy(kms.OpRevokeKMIPClient, &kms.RevokeKMIPClientRequest{Name: "mongodb"})
	f.add(offered, kms.OpRenewKMIPClient,
		&kms.RenewKMIPClientRequest{Name: name, Certificate: st.CertificatePEM(renewed)}).on("certificates").
		undoneBy(kms.OpRevokeKMIPClient, revocation)
	f.add(applied, kms.OpRevokeKMIPClient, revocation).on("certificates")
}

func walkSuspension(f *walkFixture) {
	if f.State().Level() < 5 {
		return
	}
	f.tenants().NewRole(f.t, "deployer", st.TrustPolicy(ownARN("root")), allowLabels("a"))
	assume := &kms.AssumeRoleRequest{RoleARN: ownARN("role/deployer"), RoleSessionName: "s1"}
	ann, bea := f.tenants().NewUser(f.t, "ann", st.AllowAll), f.tenants().NewUser(f.t, "bea", st.AllowAll)
	f.watchSession(f.tenants().Assume(f.t, ann, assume).SessionToken, "a")
	f.watch(access, "ann calls", ann, kms.OpGetCallerIdentity, &kms.Empty{})
	f.watch(access, "bea assumes", bea, kms.OpAssumeRole, assume)
	f.tenants().NewRole(f.t, "builder", st.Policy(
		`{"Effect":"Allow","Action":"sts:AssumeRoleWithWebIdentity","Principal":{"Federated":"auth/approle"}}`),
		allowLabels("active"))
	f.do(kms.OpUpdateRole, &kms.UpdateRoleRequest{Name: "builder", RoleID: new("ci")})
	subject := func(secret kms.SensitiveString) *kms.AccessRequest {
		f.watchSecretID(secret)
		a := f.do(kms.OpImportSecretID, &kms.ImportSecretIDRequest{Name: "builder", SecretID: secret})
		login, err := st.DoWithProof(f.node, func(c *gate.Call) { c.Dialect = &vaultrules.Call{AuthMount: "approle"} },
			kms.OpAssumeRoleWithWebIdentity, &iam.AppRoleLogin{RoleID: "ci", SecretID: secret})
		if err != nil {
			f.t.Fatal(err)
		}
		f.watchSession(login.(*iam.Login).SessionToken, string(secret))
		return &kms.AccessRequest{Name: a.(*kms.SecretIDAnswer).Entry.Accessor, Issuer: "auth/approle"}
	}
	both := func(first, second *kms.Operation, q *kms.AccessRequest) func(*walkSide) {
		return func(s *walkSide) { s.do(first, q); s.do(second, q) }
	}
	f.add(applied, kms.OpUpdateRoleDescription, &kms.UpdateRoleRequest{Name: "deployer", Description: new("new")})
	f.add(applied, kms.OpSuspendAccess, &kms.AccessRequest{Name: "deployer"}).as("role")
	for _, c := range []struct {
		kind              string
		active, suspended *kms.AccessRequest
	}{
		{"user", &kms.AccessRequest{Name: "ann"}, &kms.AccessRequest{Name: "bea"}},
		{"subject", subject("active"), subject("suspended")},
	} {
		suspend, resume := kms.OpSuspendAccess, kms.OpResumeAccess
		f.do(suspend, c.suspended)
		f.add(applied, suspend, c.active).as(c.kind).on(c.kind)
		f.add(applied, suspend, both(suspend, resume, c.active)).as(c.kind + " briefly").on(c.kind)
		f.add(reported, resume, c.suspended).as(c.kind).on("suspended "+c.kind).undoneBy(suspend, c.suspended)
	}
}
