package iam_test

import (
	"slices"
	"testing"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/catalog"
	"github.com/lockstep-kms/lockstep/service/servicetest"
)

// A change fails if any record that allowed it is modified between the decision and the commit.
func TestDecisionsGuardWhatAllowedThem(t *testing.T) {
	const create, nothing = "kms:CreateKey", "kms:Encrypt"
	inline := func(name string, d kms.PolicyDocument) any {
		return &kms.PutInlinePolicyRequest{Name: name, PolicyName: "p", PolicyDocument: d}
	}
	attach := func(name string) any {
		return &kms.AttachPolicyRequest{Name: name, PolicyARN: servicetest.IAMARN(servicetest.AliceID, "policy/p")}
	}
	version := &kms.CreatePolicyVersionRequest{PolicyARN: servicetest.IAMARN(servicetest.AliceID, "policy/p"),
		PolicyDocument: servicetest.Permit(nothing, "*"), SetAsDefault: true}
	rows := []struct {
		what   string
		op     *kms.Operation // the operation that removes the permission
		change func(who servicetest.Credentials) any
		code   kms.Code
		by     string // the source of the permission
	}{
		{"user", kms.OpPutUserPolicy, func(servicetest.Credentials) any {
			return inline("u", servicetest.Permit(nothing, "*"))
		}, kms.CodeAccessDenied, "inline"},
		{"policy", kms.OpCreatePolicyVersion, func(servicetest.Credentials) any { return version }, kms.CodeAccessDenied, "attached"},
		{"detached", kms.OpDetachUserPolicy, func(servicetest.Credentials) any { return attach("u") }, kms.CodeAccessDenied, "attached"},
		{"group", kms.OpPutGroupPolicy, func(servicetest.Credentials) any {
			return inline("g", servicetest.Permit(nothing, "*"))
		}, kms.CodeAccessDenied, "group"},
		{"group that denies", kms.OpPutGroupPolicy, func(servicetest.Credentials) any { return inline("g", forbid("*", "*")) }, kms.CodeAccessDenied, "inline and group"},
		{"policy of a group", kms.OpCreatePolicyVersion, func(servicetest.Credentials) any { return version }, kms.CodeAccessDenied, "group's policy"},
		{"boundary", kms.OpCreatePolicyVersion, func(servicetest.Credentials) any { return version }, kms.CodeAccessDenied, "boundary"},
		{"access key", kms.OpUpdateAccessKey, func(who servicetest.Credentials) any {
			return &kms.UpdateAccessKeyRequest{Name: "u", AccessKeyID: who.AccessKeyID, Status: kms.AccessKeyInactive}
		}, kms.CodeUnauthenticated, "inline"},
		{"access key, gone", kms.OpDeleteAccessKey, func(who servicetest.Credentials) any {
			return &kms.DeleteAccessKeyRequest{Name: "u", AccessKeyID: who.AccessKeyID}
		}, kms.CodeUnauthenticated, "inline"},
	}
	for _, row := range rows {
		t.Run(row.what, func(t *testing.T) {
			w := newWorld(t, servicetest.Options{})
			who := w.NewUser(t, "u", "")
			w.NewGroup(t, "g", "", "u")
			w.NewPolicy(t, "p", servicetest.Permit(create, "*"))
			switch row.by {
			case "inline":
				w.PutPolicy(t, "user/", "u", servicetest.Permit(create, "*"))
			case "attached":
				w.Must(t, w.Alice, kms.OpAttachUserPolicy, attach("u"))
			case "group":
				w.PutPolicy(t, "group/", "g", servicetest.Permit(create, "*"))
			case "inline and group":
				w.PutPolicy(t, "user/", "u", servicetest.Permit(create, "*"))
				w.PutPolicy(t, "group/", "g", servicetest.Permit(nothing, "*"))
			case "group's policy":
				w.Must(t, w.Alice, kms.OpAttachGroupPolicy, attach("g"))
			case "boundary":
				w.PutPolicy(t, "user/", "u", servicetest.AllowAll)
				w.Must(t, w.Alice, kms.OpPutUserPermissionsBoundary, &kms.PutBoundaryRequest{Name: "u",
					PermissionsBoundary: servicetest.IAMARN(servicetest.AliceID, "policy/p")})
			}
			_, err := w.Do(who, kms.OpCreateKey, &kms.CreateKeyRequest{})
			servicetest.Want(t, "before", err, "")
			other := w.Cluster.Node(servicetest.Options{})
			w.SetFaults(servicetest.BeforeFirstProposal(func() {
				_, err := other.Do(w.Alice, row.op, row.change(who))
				servicetest.Want(t, row.op.Name, err, "")
			}))
			_, err = w.Do(who, kms.OpCreateKey, &kms.CreateKeyRequest{})
			servicetest.Want(t, "the change", err, row.code)
			if n := len(w.Keys(t, w.Alice)); n != 1 {
				t.Errorf("%d keys", n)
			}
		})
	}
}

// One node adds a reference to an object while another node deletes the object, in both orders. No dangling reference
// may remain.
func TestNoDanglingReferences(t *testing.T) {
	arn := servicetest.IAMARN(servicetest.AliceID, "policy/p")
	byName := &kms.IdentityRequest{Name: "n"}
	member := &kms.GroupMemberRequest{Name: "n", UserName: "n"}
	type pair struct {
		refer        *kms.Operation
		request      any
		remove       *kms.Operation
		of           any
		late, failed kms.Code // codes for the reference and the removal, if the other request came first
	}
	const missing, conflict = kms.CodeNotFound, kms.CodeDeleteConflict
	deletion := &kms.PolicyRequest{PolicyARN: arn}
	attach, bound := &kms.AttachPolicyRequest{Name: "n", PolicyARN: arn}, &kms.PutBoundaryRequest{Name: "n", PermissionsBoundary: arn}
	pairs := []pair{
		{kms.OpAddUserToGroup, member, kms.OpDeleteGroup, byName, missing, conflict},
		{kms.OpAddUserToGroup, member, kms.OpDeleteUser, byName, missing, conflict},
		{kms.OpCreateAccessKey, byName, kms.OpDeleteUser, byName, missing, conflict},
		{kms.OpPutUserPermissionsBoundary, bound, kms.OpDeletePolicy, deletion, missing, conflict},
		{kms.OpPutRolePermissionsBoundary, bound, kms.OpDeletePolicy, deletion, missing, conflict},
		{kms.OpCreateUser, &kms.CreateUserRequest{Name: "bounded", PermissionsBoundary: arn}, kms.OpDeletePolicy, deletion, missing, conflict},
		{kms.OpCreateRole, &kms.CreateRoleRequest{Name: "bounded", PermissionsBoundary: arn,
			AssumeRolePolicyDocument: servicetest.TrustPolicy(servicetest.IAMARN(servicetest.AliceID, "root"))},
			kms.OpDeletePolicy, deletion, missing, conflict},
		{kms.OpCreatePolicyVersion, &kms.CreatePolicyVersionRequest{PolicyARN: arn,
			PolicyDocument: servicetest.AllowAll}, kms.OpDeletePolicy, deletion, missing, conflict},
	}
	for _, k := range servicetest.IdentityKinds {
		pairs = append(pairs, pair{k.Attach, attach, kms.OpDeletePolicy, deletion, missing, conflict},
			pair{k.Attach, attach, k.Remove, byName, missing, conflict},
			pair{k.Put, &kms.PutInlinePolicyRequest{Name: "n", PolicyName: "p", PolicyDocument: servicetest.AllowAll},
				k.Remove, byName, missing, conflict})
	}
	for _, p := range pairs {
		for _, removedFirst := range []bool{true, false} {
			t.Run(p.refer.Name+" and "+p.remove.Name, func(t *testing.T) {
				w := newWorld(t, servicetest.Options{})
				for _, k := range servicetest.IdentityKinds {
					w.Must(t, w.Alice, k.Create, k.CreateRequest("n", ""))
				}
				w.NewPolicy(t, "p", servicetest.AllowAll)
				other := w.Cluster.Node(servicetest.Options{})
				first, second := p.refer, p.remove
				firstRequest, secondRequest, code := p.request, p.of, p.failed
				if removedFirst {
					first, second, firstRequest, secondRequest, code = p.remove, p.refer, p.of, p.request, p.late
				}
				w.SetFaults(servicetest.BeforeFirstProposal(func() {
					_, err := other.Do(w.Alice, first, firstRequest)
					servicetest.Want(t, first.Name+", first", err, "")
				}))
				_, err := w.Do(w.Alice, second, secondRequest)
				servicetest.Want(t, second.Name+", second", err, code)
				w.nothingDangles(t)
			})
		}
	}
}

// nothingDangles checks all identities in alice's account for dangling references.
func (w *world) nothingDangles(t *testing.T) {
	t.Helper()
	servicetest.Want(t, "catch up", w.CatchUp(t.Context()), "")
	v := w.Catalog.View()
	ids := []string{servicetest.AliceID}
	policyThere := func(arn string) bool {
		return slices.ContainsFunc(v.ManagedPolicies(servicetest.AliceID, "", 1000),
			func(p *catalog.ManagedPolicy) bool { return p.ARN("aws") == arn })
	}
	for _, kind := range []string{kms.TypeUser, kms.TypeGroup, kms.TypeRole} {
		for _, i := range v.Identities(servicetest.AliceID, kind, "", 1000) {
			ids = append(ids, i.ID)
			for _, arn := range append(slices.Clone(i.Attached), i.Boundary) {
				if arn != "" && !policyThere(arn) {
					t.Errorf("%s refers to %s", i.ARN("aws"), arn)
				}
			}
			for _, g := range i.Groups {
				if _, err := v.Identity(servicetest.AliceID, kms.IdentityKey(kms.TypeGroup, g)); err != nil {
					t.Errorf("%s is in the group %s", i.ARN("aws"), g)
				}
			}
		}
	}
	w.State().Ascend(fsm.KindCredential, "", func(id fsm.ID, _ fsm.Record) bool {
		body, err := v.Open(fsm.Ref{Kind: fsm.KindCredential, ID: id})
		if err != nil {
			t.Errorf("open a credential: %v", err)
			return true
		}
		if c := body.(*kms.Credential); c.Account == servicetest.AliceID && len(c.Secret) > 0 &&
			!slices.Contains(ids, c.Identity) {
			t.Errorf("the access key %s belongs to nobody", c.AccessKeyID)
		}
		return true
	})
}

// Two concurrent changes to one identity on two nodes both succeed, one after the other. The first change may come from
// an older view and have the lower revision, in which case only the guard detects the conflict.
func TestChangesOfOneIdentityMeet(t *testing.T) {
	for _, lagging := range []bool{false, true} {
		w := newWorld(t, servicetest.Options{})
		w.NewUser(t, "u", "")
		w.NewGroup(t, "a", "")
		w.NewGroup(t, "b", "")
		first := w.Cluster.Node(servicetest.Options{})
		first.Lag(lagging)
		w.CreateKey(w.Alice)
		w.CreateKey(w.Alice)
		w.SetFaults(servicetest.BeforeFirstProposal(func() {
			_, err := first.Do(w.Alice, kms.OpAddUserToGroup, &kms.GroupMemberRequest{Name: "a", UserName: "u"})
			servicetest.Want(t, "first", err, "")
		}))
		w.Must(t, w.Alice, kms.OpAddUserToGroup, &kms.GroupMemberRequest{Name: "b", UserName: "u"})
		if a := w.Must(t, w.Alice, kms.OpListGroupsForUser,
			&kms.IdentityRequest{Name: "u"}).(*kms.ListGroupsAnswer); len(a.Groups) != 2 {
			t.Errorf("groups %+v", a.Groups)
		}
	}
}

// A user or root has at most two access keys, however many nodes create them concurrently.
func TestAccessKeyLimitUnderRace(t *testing.T) {
	for _, name := range []string{"u", kms.RootName} {
		w := newWorld(t, servicetest.Options{})
		w.NewUser(t, "u", "")
		other := w.Cluster.Node(servicetest.Options{})
		w.SetFaults(servicetest.BeforeFirstProposal(func() {
			_, err := other.Do(w.Alice, kms.OpCreateAccessKey, &kms.IdentityRequest{Name: name})
			servicetest.Want(t, "the second", err, "")
		}))
		_, err := w.Do(w.Alice, kms.OpCreateAccessKey, &kms.IdentityRequest{Name: name})
		servicetest.Want(t, "the third of "+name, err, kms.CodeLimitExceeded)
		if a := w.Must(t, w.Alice, kms.OpListAccessKeys,
			&kms.IdentityRequest{Name: name}).(*kms.ListAccessKeysAnswer); len(a.AccessKeys) != 2 {
			t.Errorf("%s has %d access keys", name, len(a.AccessKeys))
		}
	}
}
