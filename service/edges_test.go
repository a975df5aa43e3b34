package service_test

import (
	"strings"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/catalog"
	"github.com/lockstep-kms/lockstep/service/servicetest"
)

// A session outlives the state on which it was issued, so a stale state must not issue sessions, even if the caller
// allows stale reads.
func TestNoSessionIsIssuedOnAStaleState(t *testing.T) {
	w := newWorld(t, servicetest.Options{})
	who := w.NewUser(t, "u", servicetest.Permit("sts:AssumeRole", "*"))
	w.NewRole(t, "r", servicetest.TrustPolicy(servicetest.IAMARN(servicetest.AliceID, "user/u")), servicetest.AllowAll)
	n := w.LaggingNode(t)
	w.Must(t, w.Alice, kms.OpUpdateAssumeRolePolicy, &kms.UpdateAssumeRolePolicyRequest{Name: "r",
		PolicyDocument: servicetest.TrustPolicy(servicetest.IAMARN(servicetest.BobID, "root"))})
	call := servicetest.Call(who, kms.OpAssumeRole,
		&kms.AssumeRoleRequest{RoleARN: servicetest.IAMARN(servicetest.AliceID, "role/r"), RoleSessionName: "session"})
	call.AllowStale = true
	_, err := n.Service.Do(t.Context(), call)
	servicetest.Want(t, "stale", err, kms.CodeAccessDenied)

	owner := w.NewAccessKey(t, "u")
	n = w.LaggingNode(t)
	w.Must(t, w.Alice, kms.OpDeleteAccessKey, &kms.DeleteAccessKeyRequest{Name: "u", AccessKeyID: owner.AccessKeyID})
	call = servicetest.Call(owner, kms.OpGetSessionToken, &kms.GetSessionTokenRequest{})
	call.AllowStale = true
	_, err = n.Service.Do(t.Context(), call)
	servicetest.Want(t, "stale, of a key that is gone", err, kms.CodeUnauthenticated)
}

// A denied caller cannot learn whether an identity exists, its path or spelling, or who owns an access key.
func TestDeniedCallersLearnNothingOfIdentities(t *testing.T) {
	w := newWorld(t, servicetest.Options{})
	w.Must(t, w.Alice, kms.OpCreateUser, &kms.CreateUserRequest{Name: "Boss", Path: "/secret/project/"})
	boss := w.NewAccessKey(t, "Boss")
	nobody := w.NewUser(t, "nobody", "")
	said := func(op *kms.Operation, request any, name string) string {
		_, err := w.Do(nobody, op, request)
		servicetest.Want(t, name, err, kms.CodeAccessDenied)
		return strings.ReplaceAll(err.Error(), name, "NAME")
	}
	if a, b := said(kms.OpGetUser, &kms.IdentityRequest{Name: "boss"}, "boss"), said(kms.OpGetUser, &kms.IdentityRequest{Name: "other"}, "other"); a != b {
		t.Errorf("%s, and of nobody: %s", a, b)
	}
	none := "AKIAAAAAAAAAAAAAAAAA"
	for _, id := range []string{boss.AccessKeyID, w.Alice.AccessKeyID, w.Bob.AccessKeyID} {
		if a, b := said(kms.OpGetAccessKeyLastUsed, &kms.AccessKeyRequest{AccessKeyID: id}, id), said(kms.OpGetAccessKeyLastUsed, &kms.AccessKeyRequest{AccessKeyID: none}, none); a != b {
			t.Errorf("%s, and of none: %s", a, b)
		}
	}
}

// An object that is being created has no tags yet for aws:ResourceTag to match.
func TestWhatIsMadeHasNoTags(t *testing.T) {
	w := newWorld(t, servicetest.Options{})
	team := w.NewUser(t, "lead", servicetest.Permit("iam:*", "*", `{"StringEquals":{"aws:ResourceTag/team":"a"}}`))
	for op, q := range map[*kms.Operation]any{
		kms.OpCreateUser: &kms.CreateUserRequest{Name: "x", Tags: map[string]string{"team": "a"}},
		kms.OpCreateRole: &kms.CreateRoleRequest{Name: "x",
			AssumeRolePolicyDocument: servicetest.TrustPolicy(servicetest.IAMARN(servicetest.AliceID, "root")),
			Tags:                     map[string]string{"team": "a"}},
		kms.OpCreatePolicy: &kms.CreatePolicyRequest{Name: "x", PolicyDocument: servicetest.AllowAll,
			Tags: map[string]string{"team": "a"}},
	} {
		_, err := w.Do(team, op, q)
		servicetest.Want(t, op.Name, err, kms.CodeAccessDenied)
	}
}

// A caller who may attach only certain policies can also retry that request.
func TestARepeatKnowsThePolicyToo(t *testing.T) {
	w := newWorld(t, servicetest.Options{})
	p := w.NewPolicy(t, "ok", servicetest.Permit("kms:Encrypt", "*"))
	w.Must(t, w.Alice, kms.OpCreateUser, &kms.CreateUserRequest{Name: "x"})
	lead := w.NewUser(t, "lead", servicetest.Permit("iam:AttachUserPolicy", "*",
		`{"ArnEquals":{"iam:PolicyARN":"`+p+`"}}`))
	for range 2 {
		call := servicetest.Call(lead, kms.OpAttachUserPolicy, &kms.AttachPolicyRequest{Name: "x", PolicyARN: p})
		call.IdempotencyKey = "k"
		_, err := w.Service.Do(t.Context(), call)
		servicetest.Want(t, "attach", err, "")
	}
}

// Nobody can use the keys of a disabled account, whatever their policies say.
func TestKeysOfADisabledAccount(t *testing.T) {
	w := newWorld(t, servicetest.Options{})
	key := w.CreateKey(w.Alice)
	w.PutKeyPolicy(t, key, servicetest.DelegatingPolicy(servicetest.AllowTo(servicetest.IAMARN(servicetest.BobID,
		"root"),
		"kms:*")))
	sealed := w.Encrypt(t, w.Bob, servicetest.KeyARN(key), servicetest.Message, nil)
	grant := func() error {
		_, err := w.Do(w.Bob, kms.OpCreateGrant, &kms.CreateGrantRequest{KeyID: servicetest.KeyARN(key),
			GranteePrincipal: servicetest.IAMARN(servicetest.BobID, "root"),
			Operations:       []kms.GrantOperation{"Decrypt"}})
		return err
	}
	servicetest.Want(t, "grant", grant(), "")
	met := false
	w.SetFaults(servicetest.Faults{BeforePropose: func(*fsm.Txn) {
		if !met {
			met = true
			w.Must(t, w.Root, kms.OpDisableAccount, &kms.AccountRequest{AccountID: servicetest.AliceID})
		}
	}})
	servicetest.Want(t, "grant, and disabled meanwhile", grant(), kms.CodeAccessDenied)
	w.SetFaults(servicetest.Faults{})
	_, err := w.Do(w.Bob, kms.OpEncrypt, &kms.EncryptRequest{KeyID: servicetest.KeyARN(key), Plaintext: []byte("x")})
	servicetest.Want(t, "encrypt", err, kms.CodeAccessDenied)
	_, err = w.Do(w.Bob, kms.OpDecrypt, &kms.DecryptRequest{CiphertextBlob: sealed})
	servicetest.Want(t, "decrypt", err, kms.CodeAccessDenied)
}

// A change that is allowed because of an alias guards that alias.
func TestAliasesThatAllowAreGuarded(t *testing.T) {
	w := newWorld(t, servicetest.Options{})
	key := w.CreateKey(w.Alice)
	w.Must(t, w.Alice, kms.OpCreateAlias, &kms.CreateAliasRequest{AliasName: "alias/test", TargetKeyID: key})
	dev := w.NewUser(t, "dev",
		servicetest.Permit("kms:DisableKey", "*", `{"ForAnyValue:StringEquals":{"kms:ResourceAliases":"alias/test"}}`))
	met := false
	w.SetFaults(servicetest.Faults{BeforePropose: func(*fsm.Txn) {
		if !met {
			met = true
			w.Must(t, w.Alice, kms.OpDeleteAlias, &kms.DeleteAliasRequest{AliasName: "alias/test"})
		}
	}})
	_, err := w.Do(dev, kms.OpDisableKey, &kms.KeyRequest{KeyID: key})
	servicetest.Want(t, "the alias went meanwhile", err, kms.CodeAccessDenied)
}

// If an alias cannot be read, a policy with a condition on aliases cannot be evaluated, so it allows nothing.
func TestUnreadableAliasesAllowNothing(t *testing.T) {
	w := newWorld(t, servicetest.Options{})
	key := w.CreateKey(w.Alice)
	w.Must(t, w.Alice, kms.OpCreateAlias, &kms.CreateAliasRequest{AliasName: "alias/prod", TargetKeyID: key})
	w.PutKeyPolicy(t, key, servicetest.DelegatingPolicy(
		`{"Effect":"Deny","Principal":"*","Action":"kms:DisableKey","Resource":"*","Condition":{`+
			`"ForAnyValue:StringEquals":{"kms:ResourceAliases":"alias/prod"}}}`))
	w.CorruptRecord(t, func(ids catalog.IDs) fsm.Ref { return ids.Alias(servicetest.AliceScope, "alias/prod") })
	_, err := w.Do(w.Alice, kms.OpDisableKey, &kms.KeyRequest{KeyID: key})
	servicetest.Want(t, "an alias that does not open", err, kms.CodeUnavailable)
}

// An unreadable usage record must be treated as a recent use.
func TestUnreadableUseIsNoLackOfUse(t *testing.T) {
	w := newWorld(t, servicetest.Options{})
	key := w.CreateKey(w.Alice)
	w.PutKeyPolicy(t, key, servicetest.DelegatingPolicy(
		`{"Effect":"Deny","Principal":"*","Action":"kms:ScheduleKeyDeletion","Resource":"*","Condition":{`+
			`"NumericLessThan":{"kms:TrailingDaysWithoutKeyUsage":"90"}}}`))
	w.Encrypt(t, w.Alice, key, servicetest.Message, nil)
	servicetest.Want(t, "write the use", w.WriteUsage(t.Context()), "")
	w.CorruptRecord(t, func(ids catalog.IDs) fsm.Ref { return ids.Usage(servicetest.AliceScope, key) })
	w.Advance(100 * 24 * time.Hour)
	_, err := w.Do(w.Alice, kms.OpScheduleKeyDeletion, &kms.ScheduleKeyDeletionRequest{KeyID: key})
	servicetest.Want(t, "delete", err, kms.CodeAccessDenied)
}

// A simulation on a role evaluates the role's trust policy together with the caller's policies.
func TestSimulationKnowsTrust(t *testing.T) {
	w := newWorld(t, servicetest.Options{})
	w.NewUser(t, "u", servicetest.Permit("sts:AssumeRole", "*"))
	w.NewUser(t, "v", "")
	w.NewRole(t, "foreign", servicetest.TrustPolicy(servicetest.IAMARN(servicetest.BobID, "root")),
		servicetest.AllowAll)
	w.NewRole(t, "named", servicetest.TrustPolicy(servicetest.IAMARN(servicetest.AliceID, "user/v")),
		servicetest.AllowAll)
	for _, tt := range []struct{ who, role, decision string }{
		{"u", "foreign", "implicitDeny"}, {"v", "foreign", "implicitDeny"}, {"u", "named", "implicitDeny"}, {"v", "named", "allowed"},
	} {
		a := w.Must(t, w.Alice, kms.OpSimulatePrincipalPolicy,
			&kms.SimulateRequest{PrincipalARN: servicetest.IAMARN(servicetest.AliceID, "user/"+tt.who),
				Action: "sts:AssumeRole", Resource: servicetest.IAMARN(servicetest.AliceID, "role/"+tt.role)})
		if got := a.(*kms.SimulateAnswer).Verdict; got.Decision != tt.decision {
			t.Errorf("%+v: %+v", tt, got)
		}
	}
}

// A caller from another account who may assume a role cannot learn which policies the role's account has.
func TestPoliciesAreNotToldAbroad(t *testing.T) {
	w := newWorld(t, servicetest.Options{})
	w.NewRole(t, "r", servicetest.TrustPolicy(servicetest.IAMARN(servicetest.BobID, "root")), "")
	w.NewPolicy(t, "hidden", servicetest.Permit("kms:Encrypt", "*"))
	for _, name := range []string{"hidden", "none"} {
		_, err := w.Do(w.Bob, kms.OpAssumeRole,
			&kms.AssumeRoleRequest{RoleARN: servicetest.IAMARN(servicetest.AliceID, "role/r"),
				RoleSessionName: "session",
				PolicyARNs:      []string{servicetest.IAMARN(servicetest.AliceID, "policy/"+name)}})
		servicetest.Want(t, name, err, "")
	}
}

// A key cannot have two tags whose names differ only in case, because policies cannot tell them apart.
func TestTagsOfAKeyDifferInMoreThanCase(t *testing.T) {
	w := newWorld(t, servicetest.Options{})
	key := w.CreateKey(w.Alice)
	w.Must(t, w.Alice, kms.OpTagResource, &kms.TagResourceRequest{KeyID: key, Tags: map[string]string{"Team": "prod"}})
	for _, tags := range []map[string]string{{"team": "dev"}, {"a": "1", "A": "2"}} {
		_, err := w.Do(w.Alice, kms.OpTagResource, &kms.TagResourceRequest{KeyID: key, Tags: tags})
		servicetest.Want(t, "tag", err, kms.CodeInvalidTag)
	}
}

// The condition key iam:PermissionsBoundary is present only in requests that change an identity's policies or boundary.
func TestWhereTheBoundaryIsACondition(t *testing.T) {
	w := newWorld(t, servicetest.Options{})
	b := w.NewPolicy(t, "bound", servicetest.Permit("kms:*", "*"))
	w.Must(t, w.Alice, kms.OpCreateUser, &kms.CreateUserRequest{Name: "x", PermissionsBoundary: b})
	lead := w.NewUser(t, "lead",
		servicetest.Permit("iam:*", "*", `{"StringEquals":{"iam:PermissionsBoundary":"`+b+`"}}`))
	_, err := w.Do(lead, kms.OpCreateAccessKey, &kms.IdentityRequest{Name: "x"})
	servicetest.Want(t, "access key", err, kms.CodeAccessDenied)
	_, err = w.Do(lead, kms.OpPutUserPolicy, &kms.PutInlinePolicyRequest{Name: "x", PolicyName: "p",
		PolicyDocument: servicetest.AllowAll})
	servicetest.Want(t, "policy", err, "")
}
