package iam_test

import (
	"strings"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/servicetest"
)

// TestOwnSession checks that a session from GetSessionToken has the caller's identity and permissions, but can neither
// manage identities nor call GetSessionToken again.
func TestOwnSession(t *testing.T) {
	w := newWorld(t, servicetest.Options{})
	key := w.CreateKey(w.Alice)
	arn := w.NewRole(t, "r", servicetest.TrustPolicy("arn:aws:iam::"+servicetest.AliceID+":root"), servicetest.AllowAll)
	for name, who := range map[string]servicetest.Credentials{"user/carl": w.NewCarl(t), "root": w.Alice} {
		s := w.SessionToken(t, who, nil)
		by := servicetest.Bearer(s.SessionToken)
		a, err := servicetest.DoWithProof(w.Node, by, kms.OpGetCallerIdentity, &kms.Empty{})
		servicetest.Want(t, "who am I", err, "")
		if got := a.(*kms.CallerIdentityAnswer); got.ARN != servicetest.IAMARN(servicetest.AliceID, name) ||
			got.Account != servicetest.AliceID || strings.Contains(got.UserID, ":") {
			t.Errorf("%s is %+v", name, got)
		}
		for _, row := range []struct {
			op      *kms.Operation
			request any
			code    kms.Code
		}{
			{kms.OpEncrypt, &kms.EncryptRequest{KeyID: key, Plaintext: []byte("p")}, ""},
			{kms.OpAssumeRole, &kms.AssumeRoleRequest{RoleARN: arn, RoleSessionName: "from-own", Tags: map[string]string{"a": "b"}}, ""},
			{kms.OpGetUser, &kms.IdentityRequest{}, kms.CodeAccessDenied},
			{kms.OpListUsers, &kms.ListRequest{}, kms.CodeAccessDenied},
			{kms.OpCreateAccessKey, &kms.IdentityRequest{}, kms.CodeAccessDenied},
			{kms.OpListMFADevices, &kms.IdentityRequest{}, kms.CodeAccessDenied},
			{kms.OpListTrustAnchors, &kms.Empty{}, kms.CodeAccessDenied},
			{kms.OpSimulatePrincipalPolicy, &kms.SimulateRequest{PrincipalARN: servicetest.IAMARN(servicetest.AliceID,
				"root"), Action: "kms:Encrypt"}, kms.CodeAccessDenied},
			{kms.OpGetSessionToken, &kms.GetSessionTokenRequest{}, kms.CodeAccessDenied},
		} {
			_, err := servicetest.DoWithProof(w.Node, by, row.op, row.request)
			servicetest.Want(t, name+" "+row.op.Name, err, row.code)
		}
	}
	s := w.Assume(t, w.Alice, &kms.AssumeRoleRequest{RoleARN: arn})
	_, err := servicetest.DoWithProof(w.Node, servicetest.Bearer(s.SessionToken), kms.OpGetSessionToken,
		&kms.GetSessionTokenRequest{})
	servicetest.Want(t, "a role's session", err, kms.CodeAccessDenied)
}

// TestOwnSessionEnds checks that a session from GetSessionToken ends when it expires, or together with the access key
// or user that requested it.
func TestOwnSessionEnds(t *testing.T) {
	c := servicetest.NewClock()
	w := newWorld(t, servicetest.Options{Now: c.Now})
	carl := w.NewCarl(t)
	ask := func(s *kms.SessionTokenAnswer) error {
		_, err := servicetest.DoWithProof(w.Node, servicetest.SignedBy(t, c.Now(), s.AccessKeyID,
			string(s.SecretAccessKey), string(s.SessionToken)), kms.OpListKeys, &kms.ListRequest{})
		return err
	}
	status := func(status kms.AccessKeyStatus) {
		w.Must(t, w.Alice, kms.OpUpdateAccessKey, &kms.UpdateAccessKeyRequest{Name: "carl",
			AccessKeyID: carl.AccessKeyID, Status: status})
	}
	s := w.SessionToken(t, carl, nil)
	other := w.SessionToken(t, w.NewAccessKey(t, "carl"), nil)
	servicetest.Want(t, "at once", ask(s), "")
	status(kms.AccessKeyInactive)
	servicetest.Want(t, "with an inactive key", ask(s), kms.CodeUnauthenticated)
	status(kms.AccessKeyActive)
	servicetest.Want(t, "with an active key", ask(s), "")
	w.Must(t, w.Alice, kms.OpDeleteAccessKey, &kms.DeleteAccessKeyRequest{Name: "carl", AccessKeyID: carl.AccessKeyID})
	servicetest.Want(t, "with a deleted key", ask(s), kms.CodeUnauthenticated)
	servicetest.Want(t, "of another key", ask(other), "")
	w.Must(t, w.Root, kms.OpDisableAccount, &kms.AccountRequest{AccountID: servicetest.AliceID})
	servicetest.Want(t, "of a disabled account", ask(other), kms.CodeUnauthenticated)

	bob := w.SessionToken(t, w.Bob, nil)
	c.Advance(time.Hour + time.Second)
	servicetest.Want(t, "a root's after an hour", ask(bob), kms.CodeUnauthenticated)
}

func TestOwnSessionLasts(t *testing.T) {
	w := newWorld(t, servicetest.Options{})
	carl := w.NewCarl(t)
	for _, row := range []struct {
		who  servicetest.Credentials
		ask  *int
		want int64
		code kms.Code
	}{
		{carl, nil, 43200, ""}, {carl, new(900), 900, ""}, {carl, new(129600), 129600, ""},
		{carl, new(899), 0, kms.CodeValidation}, {carl, new(129601), 0, kms.CodeValidation},
		{w.Alice, nil, 3600, ""}, {w.Alice, new(900), 900, ""}, {w.Alice, new(7200), 3600, ""},
	} {
		before := w.Now()
		a, err := w.Do(row.who, kms.OpGetSessionToken, &kms.GetSessionTokenRequest{DurationSeconds: row.ask})
		servicetest.Want(t, "get a session", err, row.code)
		if err == nil {
			if got := a.(*kms.SessionTokenAnswer).Expiration.UnixMilli(); got < before+row.want*1000 || got > w.Now()+row.want*1000 {
				t.Errorf("asked for %v: it expires in %d ms", row.ask, got-before)
			}
		}
	}
}

// TestSelf checks that a request without a user name refers to the caller.
func TestSelf(t *testing.T) {
	w := newWorld(t, servicetest.Options{})
	carl := w.NewCarl(t)
	for name, who := range map[string]servicetest.Credentials{"user/carl": carl, "root": w.Alice} {
		holder := map[string]string{"user/carl": "carl", "root": kms.RootName}[name]
		a := w.Must(t, who, kms.OpGetUser, &kms.IdentityRequest{}).(*kms.UserAnswer)
		if a.User.ARN != servicetest.IAMARN(servicetest.AliceID, name) {
			t.Errorf("%s is %+v", name, a.User)
		}
		made := w.Must(t, who, kms.OpCreateAccessKey, &kms.IdentityRequest{}).(*kms.AccessKeyAnswer).AccessKey
		keys := w.Must(t, who, kms.OpListAccessKeys, &kms.IdentityRequest{}).(*kms.ListAccessKeysAnswer).AccessKeys
		if len(keys) != 2 || keys[0].UserName != holder || made.UserName != holder {
			t.Errorf("%s has %+v", name, keys)
		}
		w.Must(t, who, kms.OpUpdateAccessKey, &kms.UpdateAccessKeyRequest{AccessKeyID: made.AccessKeyID,
			Status: kms.AccessKeyInactive})
		w.Must(t, who, kms.OpDeleteAccessKey, &kms.DeleteAccessKeyRequest{AccessKeyID: made.AccessKeyID})
	}
	arn := w.NewRole(t, "r", servicetest.TrustPolicy("arn:aws:iam::"+servicetest.AliceID+":root"), servicetest.AllowAll)
	s := w.Assume(t, w.Alice, &kms.AssumeRoleRequest{RoleARN: arn})
	_, err := servicetest.DoWithProof(w.Node, servicetest.Bearer(s.SessionToken), kms.OpGetUser, &kms.IdentityRequest{})
	servicetest.Want(t, "a session of a role", err, kms.CodeValidation)
}

// TestAWSOperations checks that the operations that only AWS clients call are served, audited, and authorized by their
// own actions.
func TestAWSOperations(t *testing.T) {
	w := newWorld(t, servicetest.Options{})
	carl := w.NewCarl(t)
	w.PutPolicy(t, "user/", "carl", servicetest.Permit("kms:*", "*"))
	w.Must(t, w.Alice, kms.OpCreateRole,
		&kms.CreateRoleRequest{Name: "carl", AssumeRolePolicyDocument: servicetest.TrustPolicy(servicetest.AliceID)})
	policy := w.Must(t, w.Alice, kms.OpCreatePolicy,
		&kms.CreatePolicyRequest{Name: "carl", PolicyDocument: servicetest.AllowAll}).(*kms.PolicyAnswer).Policy.ARN
	issuer := w.Must(t, w.Alice, kms.OpCreateOIDCProvider, &kms.CreateOIDCProviderRequest{URL: servicetest.IssuerURL,
		ClientIDList: []string{"a"}, JWKS: servicetest.UnusedJWKS}).(*kms.OIDCProviderAnswer).Provider.ARN
	for _, op := range kms.AWSOperations {
		request := op.NewRequest()
		switch q := request.(type) {
		case *kms.IdentityRequest:
			q.Name = "carl"
		case *kms.UpdateRoleRequest:
			q.Name, q.Description = "carl", new("d")
		case *kms.PolicyRequest:
			q.PolicyARN = policy
		case *kms.ProviderRequest:
			q.Provider = issuer
		}
		w.PutPolicy(t, "user/", "carl", servicetest.Permit("kms:*", "*"))
		_, err := w.Do(carl, op, request)
		servicetest.Want(t, op.Name+" without the right", err, kms.CodeAccessDenied)
		w.PutPolicy(t, "user/", "carl", servicetest.Permit(op.Action, "*"))
		before := w.RecordCount()
		_, err = w.Do(carl, op, request)
		code := kms.Code("")
		if strings.HasSuffix(op.Name, "LoginProfile") {
			code = kms.CodeNotFound
		}
		servicetest.Want(t, op.Name, err, code)
		if records := w.Records()[before:]; len(records) != 1 || records[0]["eventName"] != op.Name || records[0]["readOnly"] != !(strings.HasPrefix(op.Name, "Update") || strings.HasPrefix(op.Name, "Delete")) {
			t.Errorf("%s: audit records %v", op.Name, records)
		}
		if q, ok := request.(*kms.IdentityRequest); ok {
			q.Name = "nobody"
			_, err = w.Do(w.Alice, op, request)
			servicetest.Want(t, op.Name+" of nobody", err, kms.CodeNotFound)
		}
	}
	for _, op := range kms.Operations {
		for _, other := range kms.AWSOperations {
			if op.Name == other.Name {
				t.Errorf("%s is in both tables", op.Name)
			}
		}
	}
}

// TestTagsOfPoliciesAndIssuers checks that issuers keep their tags and thumbprints, that conditions see the tags of
// policies and issuers, and that the users of a policy can be listed.
func TestTagsOfPoliciesAndIssuers(t *testing.T) {
	w := newWorld(t, servicetest.Options{})
	policy := w.Must(t, w.Alice, kms.OpCreatePolicy, &kms.CreatePolicyRequest{Name: "p",
		PolicyDocument: servicetest.AllowAll, Tags: map[string]string{"Old": "1"}}).(*kms.PolicyAnswer).Policy.ARN
	issuer := w.Must(t, w.Alice, kms.OpCreateOIDCProvider, &kms.CreateOIDCProviderRequest{URL: servicetest.IssuerURL,
		ClientIDList: []string{"a"}, JWKS: servicetest.UnusedJWKS,
		ThumbprintList: []string{strings.Repeat("0a", 20)}, Tags: map[string]string{"Old": "1"}}).(*kms.OIDCProviderAnswer).Provider.ARN
	w.Must(t, w.Alice, kms.OpTagPolicy,
		&kms.TagPolicyRequest{PolicyARN: policy, Tags: map[string]string{"Team": "blue"}})
	w.Must(t, w.Alice, kms.OpUntagPolicy, &kms.UntagPolicyRequest{PolicyARN: policy, TagKeys: []string{"old", "none"}})
	w.Must(t, w.Alice, kms.OpTagOIDCProvider,
		&kms.TagProviderRequest{Provider: issuer, Tags: map[string]string{"Team": "blue"}})
	w.Must(t, w.Alice, kms.OpUntagOIDCProvider, &kms.UntagProviderRequest{Provider: issuer, TagKeys: []string{"old"}})
	w.Must(t, w.Alice, kms.OpUpdateOIDCThumbprint, &kms.UpdateThumbprintRequest{Provider: issuer,
		ThumbprintList: []string{strings.Repeat("0B", 20)}})
	p := w.Must(t, w.Alice, kms.OpGetPolicy, &kms.PolicyRequest{PolicyARN: policy}).(*kms.PolicyAnswer).Policy
	o := w.Must(t, w.Alice, kms.OpGetOIDCProvider,
		&kms.ProviderRequest{Provider: issuer}).(*kms.OIDCProviderAnswer).Provider
	for name, tags := range map[string]map[string]string{"policy": p.Tags, "issuer": o.Tags} {
		if len(tags) != 1 || tags["Team"] != "blue" {
			t.Errorf("the %s has the tags %v", name, tags)
		}
	}
	if len(o.ThumbprintList) != 1 || o.ThumbprintList[0] != strings.Repeat("0B", 20) {
		t.Errorf("thumbprints %v", o.ThumbprintList)
	}
	for _, thumbprints := range [][]string{{"0a"}, {strings.Repeat("0g", 20)}, make([]string, 6)} {
		_, err := w.Do(w.Alice, kms.OpUpdateOIDCThumbprint, &kms.UpdateThumbprintRequest{Provider: issuer,
			ThumbprintList: thumbprints})
		servicetest.Want(t, "no thumbprint", err, kms.CodeValidation)
	}

	carl := w.NewCarl(t)
	for team, code := range map[string]kms.Code{"blue": "", "red": kms.CodeAccessDenied} {
		w.PutPolicy(t, "user/", "carl",
			kms.PolicyDocument(`{"Version":"2012-10-17","Statement":[{"Effect":"Allow","Action":"iam:*",`+
				`"Resource":"*","Condition":{"StringEquals":{"aws:ResourceTag/Team":"`+team+`"}}}]}`))
		_, err := w.Do(carl, kms.OpGetPolicy, &kms.PolicyRequest{PolicyARN: policy})
		servicetest.Want(t, "the policy for team "+team, err, code)
		_, err = w.Do(carl, kms.OpGetOIDCProvider, &kms.ProviderRequest{Provider: issuer})
		servicetest.Want(t, "the issuer for team "+team, err, code)
	}

	w.Must(t, w.Alice, kms.OpAttachUserPolicy, &kms.AttachPolicyRequest{Name: "carl", PolicyARN: policy})
	w.Must(t, w.Alice, kms.OpPutUserPermissionsBoundary,
		&kms.PutBoundaryRequest{Name: "carl", PermissionsBoundary: policy})
	w.Must(t, w.Alice, kms.OpCreateRole, &kms.CreateRoleRequest{Name: "r",
		AssumeRolePolicyDocument: servicetest.TrustPolicy(servicetest.AliceID), PermissionsBoundary: policy})
	w.Must(t, w.Alice, kms.OpCreateGroup, &kms.CreateGroupRequest{Name: "g"})
	w.Must(t, w.Alice, kms.OpAttachGroupPolicy, &kms.AttachPolicyRequest{Name: "g", PolicyARN: policy})
	e := w.Must(t, w.Alice, kms.OpListEntitiesForPolicy,
		&kms.PolicyRequest{PolicyARN: policy}).(*kms.ListEntitiesForPolicyAnswer)
	if len(e.Users) != 1 || !e.Users[0].Attached || !e.Users[0].Bounds || len(e.Groups) != 1 || !e.Groups[0].Attached || e.Groups[0].Bounds || len(e.Roles) != 1 || e.Roles[0].Attached || !e.Roles[0].Bounds {
		t.Errorf("entities %+v", e)
	}
	p = w.Must(t, w.Alice, kms.OpGetPolicy, &kms.PolicyRequest{PolicyARN: policy}).(*kms.PolicyAnswer).Policy
	if p.AttachmentCount != 2 || p.BoundaryCount != 2 {
		t.Errorf("counts %d, %d", p.AttachmentCount, p.BoundaryCount)
	}
	_, err := w.Do(w.Alice, kms.OpDeletePolicy, &kms.PolicyRequest{PolicyARN: policy})
	servicetest.Want(t, "delete a policy that is used", err, kms.CodeDeleteConflict)
}
