package iam_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/lockstep-kms/lockstep/auth/oidc/oidctest"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/servicetest"
)

func TestClaimTags(t *testing.T) {
	type object = map[string]any
	w, issuer := newWorld(t, servicetest.Options{}), oidctest.New(t)
	w.TrustIssuer(t, issuer)
	key, trust := w.CreateKey(w.Alice), taggingTrustPolicy(issuer.URL(), "")
	arn := w.NewRole(t, "jobs", trust, `{"Version":"2012-10-17","Statement":[
		{"Effect":"Allow","Action":["iam:UpdateRole","sts:*"],"Resource":"*"},
		{"Effect":"Allow","Action":"kms:Encrypt","Resource":"*",
		 "Condition":{"StringEquals":{"aws:PrincipalTag/job":"shop"}}}]}`)
	admin := func(op *kms.Operation, q any, code kms.Code) {
		t.Helper()
		_, err := w.Do(w.Alice, op, q)
		servicetest.Want(t, fmt.Sprint(op.Name, q), err, code)
	}
	as := func(s *kms.SessionAnswer, op *kms.Operation, q any, code kms.Code) any {
		t.Helper()
		answer, err := servicetest.DoWithProof(w.Node, servicetest.Bearer(s.SessionToken), op, q)
		servicetest.Want(t, op.Name, err, code)
		return answer
	}
	encrypt := func(s *kms.SessionAnswer, code kms.Code) {
		t.Helper()
		as(s, kms.OpEncrypt, &kms.EncryptRequest{KeyID: key, Plaintext: []byte("p")}, code)
	}
	login := func(claims object, code kms.Code) *kms.SessionAnswer {
		t.Helper()
		claims["aud"], claims["sub"] = "lockstep", "s"
		s, err := w.Login(w.Node, "jobs", issuer.Token(claims))
		servicetest.Want(t, fmt.Sprint(claims), err, code)
		return s
	}
	job := func(name any) object { return object{"a/b": object{"job": name}} }
	update := func(m map[string]string) any { return &kms.UpdateRoleRequest{Name: "jobs", ClaimTags: &m} }
	mapping := map[string]string{"job": "/a~1b/job"}

	for _, bad := range []map[string]string{{"a b": "c"}, {"a": ""}, {"": "c"}, {"a": "c", "A": "d"}} {
		admin(kms.OpUpdateRole, update(bad), kms.CodeInvalidTag)
	}
	admin(kms.OpUpdateRole, update(mapping), "")
	admin(kms.OpTagRole, &kms.TagIdentityRequest{Name: "jobs", Tags: map[string]string{"Job": "shop"}}, "")
	admin(kms.OpUpdateRole, update(mapping), "")

	shop := login(job("shop"), "")
	encrypt(shop, "")
	encrypt(login(job(7), ""), kms.CodeAccessDenied)
	for _, bad := range []any{nil, "", "*", "sho?", "shop/a", `a\b`, ".", "..", "${aws:userid}", "a\n", "\ufffd",
		[]string{"shop"}, object{"a": "shop"}, strings.Repeat("a", 257)} {
		login(job(bad), kms.CodeAccessDenied)
	}
	login(object{"a/b/job": "shop"}, kms.CodeAccessDenied)
	tagged := job("mail")
	tagged["https://aws.amazon.com/tags/principal_tags/job"] = "shop"
	login(tagged, kms.CodeAccessDenied)
	as(shop, kms.OpUpdateRole, update(map[string]string{}), kms.CodeAccessDenied)

	// A chained session gets the tag neither by choice, nor from its parent, nor from the role.
	admin(kms.OpUpdateAssumeRolePolicy, &kms.UpdateAssumeRolePolicyRequest{Name: "jobs",
		PolicyDocument: servicetest.TrustPolicy(arn)}, "")
	chain := &kms.AssumeRoleRequest{RoleARN: arn, RoleSessionName: "chained"}
	encrypt(as(shop, kms.OpAssumeRole, chain, "").(*kms.SessionAnswer), kms.CodeAccessDenied)
	chain.Tags = map[string]string{"JOB": "shop"}
	as(shop, kms.OpAssumeRole, chain, kms.CodeAccessDenied)
	admin(kms.OpUpdateRole, update(map[string]string{}), "")
	as(shop, kms.OpAssumeRole, chain, "")

	// A new claim tag would take the role's tag from live sessions.
	admin(kms.OpUpdateRole, update(mapping), kms.CodeInvalidTag)
	admin(kms.OpCreateRole, &kms.CreateRoleRequest{Name: "new", AssumeRolePolicyDocument: trust, ClaimTags: mapping,
		Tags: map[string]string{"JOB": "shop"}}, kms.CodeInvalidTag)
}
