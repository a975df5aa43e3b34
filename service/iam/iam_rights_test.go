package iam_test

import (
	"fmt"
	"testing"

	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/servicetest"
)

// A caller's permissions come from all of its policies together, and every policy change takes effect with the next
// request, on every node. A change that can revoke permissions waits for the members.
func TestRightsFollowEveryChange(t *testing.T) {
	w := newWorld(t, servicetest.Options{})
	nodes := []*servicetest.Node{w.Node, w.Cluster.Node(servicetest.Options{}), w.Cluster.Node(servicetest.Options{})}
	key := w.CreateKey(w.Alice)
	who := w.NewUser(t, "u", "")
	w.NewGroup(t, "g", "")
	encrypt, nothing := servicetest.Permit("kms:Encrypt", "*"), servicetest.Permit("kms:Decrypt", "*")
	arn := w.NewPolicy(t, "p", encrypt)
	bound := w.NewPolicy(t, "b", encrypt)
	attach, byName := &kms.AttachPolicyRequest{Name: "u", PolicyARN: arn}, &kms.IdentityRequest{Name: "u"}
	ofGroup := &kms.AttachPolicyRequest{Name: "g", PolicyARN: arn}
	member := &kms.GroupMemberRequest{Name: "g", UserName: "u"}
	inline := func(name string, d kms.PolicyDocument) any {
		return &kms.PutInlinePolicyRequest{Name: name, PolicyName: "p", PolicyDocument: d}
	}
	version := func(arn string, d kms.PolicyDocument) any {
		return &kms.CreatePolicyVersionRequest{PolicyARN: arn, PolicyDocument: d, SetAsDefault: true}
	}
	dropInline := func(name string) any { return &kms.DeleteInlinePolicyRequest{Name: name, PolicyName: "p"} }
	access := func(s kms.AccessKeyStatus) any {
		return &kms.UpdateAccessKeyRequest{Name: "u", AccessKeyID: who.AccessKeyID, Status: s}
	}
	const denied, unknown = kms.CodeAccessDenied, kms.CodeUnauthenticated
	rows := []struct {
		what    string
		op      *kms.Operation
		request any
		code    kms.Code
	}{
		{"an inline policy", kms.OpPutUserPolicy, inline("u", encrypt), ""},
		{"replaced", kms.OpPutUserPolicy, inline("u", nothing), denied},
		{"replaced again", kms.OpPutUserPolicy, inline("u", encrypt), ""},
		{"deleted", kms.OpDeleteUserPolicy, dropInline("u"), denied},
		{"attached", kms.OpAttachUserPolicy, attach, ""},
		{"another version", kms.OpCreatePolicyVersion, version(arn, nothing), denied},
		{"the first version", kms.OpSetDefaultPolicyVersion, &kms.PolicyVersionRequest{PolicyARN: arn, VersionID: "v1"}, ""},
		{"detached", kms.OpDetachUserPolicy, attach, denied},
		{"a group that may nothing", kms.OpAddUserToGroup, member, denied},
		{"a group's inline policy", kms.OpPutGroupPolicy, inline("g", encrypt), ""},
		{"deleted", kms.OpDeleteGroupPolicy, dropInline("g"), denied},
		{"a group's attached policy", kms.OpAttachGroupPolicy, ofGroup, ""},
		{"a boundary that allows it", kms.OpPutUserPermissionsBoundary, &kms.PutBoundaryRequest{Name: "u", PermissionsBoundary: bound}, ""},
		{"a boundary that does not", kms.OpCreatePolicyVersion, version(bound, nothing), denied},
		{"no boundary", kms.OpDeleteUserPermissionsBoundary, byName, ""},
		{"a deny in the group", kms.OpPutGroupPolicy, inline("g", forbid("kms:*", "*")), denied},
		{"allowed beside the deny", kms.OpPutUserPolicy, inline("u", servicetest.AllowAll), denied},
		{"out of the group", kms.OpRemoveUserFromGroup, member, ""},
		{"inactive", kms.OpUpdateAccessKey, access(kms.AccessKeyInactive), unknown},
		{"active", kms.OpUpdateAccessKey, access(kms.AccessKeyActive), ""},
		{"no access key", kms.OpDeleteAccessKey, &kms.DeleteAccessKeyRequest{Name: "u", AccessKeyID: who.AccessKeyID}, unknown},
	}
	for _, n := range nodes {
		servicetest.Want(t, "catch up", n.CatchUp(t.Context()), "")
		servicetest.Want(t, "nobody allowed it yet", servicetest.TryEncrypt(n, who, key), denied)
	}
	for i, row := range rows {
		at := nodes[i%len(nodes)]
		awaits := at.Counts().Awaits
		_, err := at.Do(w.Alice, row.op, row.request)
		servicetest.Want(t, row.what, err, "")
		if at.Counts().Awaits != awaits+1 {
			t.Errorf("%s: %s did not wait for the members", row.what, row.op.Name)
		}
		for _, n := range nodes {
			servicetest.Want(t, "catch up", n.CatchUp(t.Context()), "")
			servicetest.Want(t, fmt.Sprintf("%s, on %s", row.what, n.Name), servicetest.TryEncrypt(n, who, key),
				row.code)
		}
	}
	servicetest.Want(t, "delete", deleteUser(w, "u"), kms.CodeDeleteConflict)
	w.Must(t, w.Alice, kms.OpDeleteUserPolicy, dropInline("u"))
	servicetest.Want(t, "delete", deleteUser(w, "u"), "")
}

func deleteUser(w *world, name string) error {
	_, err := w.Do(w.Alice, kms.OpDeleteUser, &kms.IdentityRequest{Name: name})
	return err
}

// An administrator who may only create users with a given boundary cannot create a user without it, and cannot remove
// it.
func TestDelegatedAdministrator(t *testing.T) {
	w := newWorld(t, servicetest.Options{})
	key := w.CreateKey(w.Alice)
	bound, other := w.NewPolicy(t, "bound", servicetest.Permit("kms:Encrypt iam:Get*", "*")),
		w.NewPolicy(t, "other", servicetest.AllowAll)
	admin := w.NewUser(t, "admin", servicetest.Policy(
		servicetest.Statement("Allow", "iam:CreateUser iam:CreateRole iam:PutUserPolicy iam:DeleteUserPolicy "+
			"iam:AttachUserPolicy iam:DetachUserPolicy iam:PutUserPermissionsBoundary iam:PutRolePolicy", "*",
			`{"StringEquals":{"iam:PermissionsBoundary":"`+bound+`"}}`),
		servicetest.Statement("Allow", "iam:CreateAccessKey iam:Get* iam:List*",
			servicetest.IAMARN(servicetest.AliceID, "*")),
		servicetest.Statement("Deny", "iam:DeleteUserPermissionsBoundary iam:DeleteRolePermissionsBoundary", "*"),
		servicetest.Statement("Deny",
			"iam:CreatePolicyVersion iam:DeletePolicy iam:SetDefaultPolicyVersion iam:DeletePolicyVersion", bound)))
	w.NewUser(t, "free", "") // without a boundary
	trust := servicetest.TrustPolicy(servicetest.IAMARN(servicetest.AliceID, "root"))
	for _, row := range []struct {
		what    string
		op      *kms.Operation
		request any
		code    kms.Code
	}{
		{"without a boundary", kms.OpCreateUser, &kms.CreateUserRequest{Name: "x"}, kms.CodeAccessDenied},
		{"with another one", kms.OpCreateUser, &kms.CreateUserRequest{Name: "x", PermissionsBoundary: other}, kms.CodeAccessDenied},
		{"with another's", kms.OpCreateUser, &kms.CreateUserRequest{Name: "x",
			PermissionsBoundary: servicetest.IAMARN(servicetest.BobID, "policy/bound")}, kms.CodeAccessDenied},
		{"with it", kms.OpCreateUser, &kms.CreateUserRequest{Name: "x", PermissionsBoundary: bound}, ""},
		{"a role without", kms.OpCreateRole, &kms.CreateRoleRequest{Name: "x", AssumeRolePolicyDocument: trust}, kms.CodeAccessDenied},
		{"a role with it", kms.OpCreateRole, &kms.CreateRoleRequest{Name: "x", AssumeRolePolicyDocument: trust, PermissionsBoundary: bound}, ""},
		{"every right", kms.OpPutUserPolicy, &kms.PutInlinePolicyRequest{Name: "x", PolicyName: "p",
			PolicyDocument: servicetest.AllowAll}, ""},
		{"to who has no boundary", kms.OpPutUserPolicy, &kms.PutInlinePolicyRequest{Name: "free", PolicyName: "p",
			PolicyDocument: servicetest.AllowAll}, kms.CodeAccessDenied},
		{"to oneself", kms.OpPutUserPolicy, &kms.PutInlinePolicyRequest{Name: "admin", PolicyName: "p",
			PolicyDocument: servicetest.AllowAll}, kms.CodeAccessDenied},
		{"attach", kms.OpAttachUserPolicy, &kms.AttachPolicyRequest{Name: "x", PolicyARN: other}, ""},
		{"attach to who has no boundary", kms.OpAttachUserPolicy, &kms.AttachPolicyRequest{Name: "free", PolicyARN: other}, kms.CodeAccessDenied},
		{"another boundary", kms.OpPutUserPermissionsBoundary, &kms.PutBoundaryRequest{Name: "x", PermissionsBoundary: other}, kms.CodeAccessDenied},
		{"the boundary again", kms.OpPutUserPermissionsBoundary, &kms.PutBoundaryRequest{Name: "x", PermissionsBoundary: bound}, ""},
		{"no boundary", kms.OpDeleteUserPermissionsBoundary, &kms.IdentityRequest{Name: "x"}, kms.CodeAccessDenied},
		{"another text of the boundary", kms.OpCreatePolicyVersion, &kms.CreatePolicyVersionRequest{PolicyARN: bound,
			PolicyDocument: servicetest.AllowAll, SetAsDefault: true}, kms.CodeAccessDenied},
		{"delete the boundary", kms.OpDeletePolicy, &kms.PolicyRequest{PolicyARN: bound}, kms.CodeAccessDenied},
	} {
		_, err := w.Do(admin, row.op, row.request)
		servicetest.Want(t, row.what, err, row.code)
	}
	made := w.NewAccessKey(t, "x")
	servicetest.Want(t, "what the boundary has", servicetest.TryEncrypt(w.Node, made, key), "")
	_, err := w.Do(made, kms.OpDescribeKey, &kms.DescribeKeyRequest{KeyID: key})
	servicetest.Want(t, "what it has not", err, kms.CodeAccessDenied)
	_, err = w.Do(made, kms.OpDeleteUserPermissionsBoundary, &kms.IdentityRequest{Name: "x"})
	servicetest.Want(t, "off with one's own boundary", err, kms.CodeAccessDenied)
	if e := entryOf(w.Must(t, made, kms.OpGetUser, &kms.IdentityRequest{Name: "x"})); e.PermissionsBoundary != bound {
		t.Errorf("user %+v", e)
	}
}

// The iam:PolicyARN condition limits which policies may be attached and detached.
func TestPolicyARNCondition(t *testing.T) {
	w := newWorld(t, servicetest.Options{})
	mine, other := w.NewPolicy(t, "mine", servicetest.Permit("kms:Encrypt", "*")),
		w.NewPolicy(t, "other", servicetest.AllowAll)
	who := w.NewUser(t, "u", servicetest.Permit("iam:Attach* iam:Detach*", "*",
		`{"ArnEquals":{"iam:PolicyARN":"`+mine+`"}}`))
	for _, k := range servicetest.IdentityKinds {
		if k.ARNPrefix != "user/" {
			w.Must(t, w.Alice, k.Create, k.CreateRequest("u", ""))
		}
		for _, op := range []*kms.Operation{k.Attach, k.Detach} {
			_, err := w.Do(who, op, &kms.AttachPolicyRequest{Name: "u", PolicyARN: other})
			servicetest.Want(t, op.Name+" the other", err, kms.CodeAccessDenied)
			_, err = w.Do(who, op, &kms.AttachPolicyRequest{Name: "u", PolicyARN: mine})
			servicetest.Want(t, op.Name, err, "")
		}
	}
}

// An administrator of one part of an account cannot gain access to the rest.
func TestEscalation(t *testing.T) {
	w := newWorld(t, servicetest.Options{})
	users := w.NewUser(t, "users", servicetest.Permit("iam:*", servicetest.IAMARN(servicetest.AliceID, "user/team/*")))
	all := w.NewUser(t, "all", servicetest.Permit("iam:*", "*"))
	own := w.NewUser(t, "own",
		servicetest.Policy(servicetest.Statement("Allow", "iam:*AccessKey*",
			servicetest.IAMARN(servicetest.AliceID, "user/own")), servicetest.Statement("Allow", "iam:AddUserToGroup",
			servicetest.IAMARN(servicetest.AliceID, "group/own"))))
	w.NewGroup(t, "own", "")
	w.NewGroup(t, "admins", servicetest.AllowAll)
	arn := w.NewPolicy(t, "p", servicetest.AllowAll)
	w.Must(t, w.Alice, kms.OpCreateRole, &kms.CreateRoleRequest{Name: "r",
		AssumeRolePolicyDocument: servicetest.TrustPolicy(servicetest.IAMARN(servicetest.AliceID, "user/nobody"))})
	root := &kms.IdentityRequest{Name: kms.RootName}
	rootKey := w.Alice.AccessKeyID
	const denied = kms.CodeAccessDenied
	for _, row := range []struct {
		what    string
		who     servicetest.Credentials
		op      *kms.Operation
		request any
		code    kms.Code
	}{
		{"of the team", users, kms.OpCreateUser, &kms.CreateUserRequest{Name: "t", Path: "/team/"}, ""},
		{"of another team", users, kms.OpCreateUser, &kms.CreateUserRequest{Name: "t2", Path: "/teams/"}, denied},
		{"of no team", users, kms.OpCreateUser, &kms.CreateUserRequest{Name: "t2"}, denied},
		{"with tags", users, kms.OpTagUser, &kms.TagIdentityRequest{Name: "t", Tags: map[string]string{"a": "b"}}, ""},
		{"itself", users, kms.OpPutUserPolicy, &kms.PutInlinePolicyRequest{Name: "users", PolicyName: "p",
			PolicyDocument: servicetest.AllowAll}, denied},
		{"into a group", users, kms.OpAddUserToGroup, &kms.GroupMemberRequest{Name: "admins", UserName: "t"}, denied},
		{"itself into a group", users, kms.OpAddUserToGroup, &kms.GroupMemberRequest{Name: "admins", UserName: "users"}, denied},
		{"a group", users, kms.OpCreateGroup, &kms.CreateGroupRequest{Name: "t"}, denied},
		{"a role", users, kms.OpCreateRole, &kms.CreateRoleRequest{Name: "t",
			AssumeRolePolicyDocument: servicetest.TrustPolicy(servicetest.IAMARN(servicetest.AliceID, "root"))},
			denied},
		{"a trust policy", users, kms.OpUpdateAssumeRolePolicy, &kms.UpdateAssumeRolePolicyRequest{Name: "r",
			PolicyDocument: servicetest.TrustPolicy(servicetest.IAMARN(servicetest.AliceID, "root"))}, denied},
		{"a policy", users, kms.OpCreatePolicyVersion, &kms.CreatePolicyVersionRequest{PolicyARN: arn,
			PolicyDocument: servicetest.AllowAll}, denied},
		{"a provider", users, kms.OpCreateOIDCProvider, &kms.CreateOIDCProviderRequest{URL: servicetest.IssuerURL,
			ClientIDList: []string{"a"}, JWKS: servicetest.UnusedJWKS}, denied},
		{"an anchor", all, kms.OpCreateTrustAnchor,
			&kms.CreateTrustAnchorRequest{Name: "a", Certificate: servicetest.AuthorityPEM,
				Mappings: []kms.CertificateMapping{{Role: "r", CommonName: "c"}}}, denied},
		{"an access key of the team", users, kms.OpCreateAccessKey, &kms.IdentityRequest{Name: "t"}, ""},
		{"an access key of another", users, kms.OpCreateAccessKey, &kms.IdentityRequest{Name: "all"}, denied},
		{"the last use of another's", users, kms.OpGetAccessKeyLastUsed, &kms.AccessKeyRequest{AccessKeyID: all.AccessKeyID}, denied},

		{"an access key of the root", all, kms.OpCreateAccessKey, root, denied},
		{"those of the root", all, kms.OpListAccessKeys, root, denied},
		{"the root's made inactive", all, kms.OpUpdateAccessKey, &kms.UpdateAccessKeyRequest{Name: kms.RootName, AccessKeyID: rootKey, Status: kms.AccessKeyInactive}, denied},
		{"the root's deleted", all, kms.OpDeleteAccessKey, &kms.DeleteAccessKeyRequest{Name: kms.RootName, AccessKeyID: rootKey}, denied},
		{"the root's, as one's own", all, kms.OpDeleteAccessKey, &kms.DeleteAccessKeyRequest{Name: "all", AccessKeyID: rootKey}, kms.CodeNotFound},
		{"the root's last use", all, kms.OpGetAccessKeyLastUsed, &kms.AccessKeyRequest{AccessKeyID: rootKey}, denied},
		{"the root's, by the root", w.Alice, kms.OpGetAccessKeyLastUsed, &kms.AccessKeyRequest{AccessKeyID: rootKey},
			""},
		{"another account's", w.Alice, kms.OpGetAccessKeyLastUsed,
			&kms.AccessKeyRequest{AccessKeyID: w.Bob.AccessKeyID}, kms.CodeNotFound},
		{"another account's", w.Alice, kms.OpDeleteAccessKey, &kms.DeleteAccessKeyRequest{Name: kms.RootName,
			AccessKeyID: w.Bob.AccessKeyID}, kms.CodeNotFound},
		{"a cluster operation", all, kms.OpCreateAccount, &kms.CreateAccountRequest{}, denied},

		{"one's own access key", own, kms.OpCreateAccessKey, &kms.IdentityRequest{Name: "OWN"}, ""},
		{"another's", own, kms.OpCreateAccessKey, &kms.IdentityRequest{Name: "all"}, denied},
		{"another's, as one's own", own, kms.OpDeleteAccessKey, &kms.DeleteAccessKeyRequest{Name: "own", AccessKeyID: all.AccessKeyID}, kms.CodeNotFound},
		{"into the own group", own, kms.OpAddUserToGroup, &kms.GroupMemberRequest{Name: "own", UserName: "own"}, ""},
		{"into another group", own, kms.OpAddUserToGroup, &kms.GroupMemberRequest{Name: "admins", UserName: "own"}, denied},
		{"out of another group", own, kms.OpRemoveUserFromGroup, &kms.GroupMemberRequest{Name: "admins", UserName: "own"}, denied},
		{"rights for the own group", own, kms.OpPutGroupPolicy,
			&kms.PutInlinePolicyRequest{Name: "own", PolicyName: "p", PolicyDocument: servicetest.AllowAll}, denied},
		{"who there is", own, kms.OpGetUser, &kms.IdentityRequest{Name: "all"}, denied},
		{"who there is not", own, kms.OpGetUser, &kms.IdentityRequest{Name: "nobody"}, denied},
	} {
		_, err := w.Do(row.who, row.op, row.request)
		servicetest.Want(t, row.what, err, row.code)
	}
	// The error must not reveal whether the identity exists.
	for _, op := range []*kms.Operation{kms.OpGetUser, kms.OpListAccessKeys, kms.OpCreateAccessKey, kms.OpDeleteUser} {
		_, there := w.Do(own, op, &kms.IdentityRequest{Name: "all"})
		_, not := w.Do(own, op, &kms.IdentityRequest{Name: "alk"})
		if len(there.Error()) != len(not.Error()) {
			t.Errorf("%s tells existence: %v, %v", op.Name, there, not)
		}
	}
}
