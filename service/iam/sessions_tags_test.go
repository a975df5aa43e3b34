package iam_test

import (
	"fmt"
	"log/slog"
	"strings"
	"testing"

	"github.com/lockstep-kms/lockstep/auth/oidc/oidctest"
	"github.com/lockstep-kms/lockstep/fsm/level"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/servicetest"
)

// taggingTrustPolicy returns a trust policy for alice's issuer that allows its tokens to set session tags, under a
// condition.
func taggingTrustPolicy(issuer, condition string) kms.PolicyDocument {
	trust := string(servicetest.WebTrust(servicetest.AliceID, issuer, `{"StringLike":{"ISSUER:sub":"*"}}`))
	more := strings.Replace(strings.Replace(trust, "sts:AssumeRoleWithWebIdentity", "sts:TagSession", 1), `{"StringLike"`, `{`+condition+`"StringLike"`, 1)
	return kms.PolicyDocument(strings.TrimSuffix(trust, "]}") + "," + more[strings.Index(more, `{"Effect"`):])
}

// TestTagsOfTokens checks that a token's tags become session tags if the trust policy allows that. If the policy does
// not mention tags and predates level 10, the login succeeds without tags and logs the reason.
func TestTagsOfTokens(t *testing.T) {
	log := servicetest.NewLogCapture()
	w := servicetest.NewWorldAt(t, level.Floor, servicetest.Options{Logger: slog.New(log)})
	issuer := oidctest.New(t)
	w.TrustIssuer(t, issuer)
	key := w.CreateKey(w.Alice)
	blue := kms.PolicyDocument(`{"Version":"2012-10-17","Statement":[{"Effect":"Allow","Action":["kms:Encrypt","sts:*"],"Resource":"*"},
		{"Effect":"Deny","Action":"kms:Encrypt","Resource":"*","Condition":{"StringEquals":{"aws:PrincipalTag/team":"red"}}}]}`)
	for name, trust := range map[string]kms.PolicyDocument{
		"plain":   servicetest.WebTrust(servicetest.AliceID, issuer.URL(), `{"StringLike":{"ISSUER:sub":"*"}}`),
		"tagged":  taggingTrustPolicy(issuer.URL(), ""),
		"choosy":  taggingTrustPolicy(issuer.URL(), `"StringEquals":{"aws:RequestTag/Team":"red"},`),
		"few":     taggingTrustPolicy(issuer.URL(), `"ForAllValues:StringEquals":{"aws:TagKeys":["Team"]},`),
		"at home": taggingTrustPolicy(issuer.URL(), `"Null":{"sts:TransitiveTagKeys":"true"},`),
	} {
		w.NewRole(t, strings.ReplaceAll(name, " ", "-"), trust, blue)
	}
	token := func(tags map[string]any, transitive ...string) string {
		return issuer.Token(map[string]any{"aud": "lockstep", "sub": "s", "https://aws.amazon.com/tags": map[string]any{"principal_tags": tags, "transitive_tag_keys": transitive}})
	}
	red := map[string]any{"Team": []string{"red"}}
	many := map[string]any{}
	for i := range 51 {
		many[fmt.Sprint("k", i)] = "v"
	}
	login := func(what, role, token string, code kms.Code, encrypts kms.Code) *kms.SessionAnswer {
		t.Helper()
		s, err := w.Login(w.Node, role, token)
		servicetest.Want(t, what, err, code)
		if err == nil {
			_, err = servicetest.DoWithProof(w.Node, servicetest.Bearer(s.SessionToken), kms.OpEncrypt,
				&kms.EncryptRequest{KeyID: key, Plaintext: []byte("p")})
			servicetest.Want(t, what+": encrypt", err, encrypts)
		}
		return s
	}
	leftOut := func() (n int) {
		for _, line := range log.Lines("00000000-0000-4000-8000-000000000000") {
			if strings.Contains(line, "tags of a web identity are left out") {
				n++
			}
		}
		return n
	}
	login("a policy that does not speak of tags", "plain", token(red), "", "")
	if leftOut() != 1 {
		t.Error("left out without a word")
	}
	login("tagged", "tagged", token(red), "", kms.CodeAccessDenied)
	login("another team", "tagged", token(map[string]any{"team": "blue"}), "", "")
	login("no tags", "choosy", issuer.Token(map[string]any{"aud": "lockstep", "sub": "s"}), "", "")
	login("the tag that is asked for", "choosy", token(red), "", kms.CodeAccessDenied)
	login("another tag", "choosy", token(map[string]any{"Team": "blue"}), kms.CodeAccessDenied, "")
	login("a key that is allowed", "few", token(red), "", kms.CodeAccessDenied)
	login("one that is not", "few", token(map[string]any{"Team": "red", "Admin": "yes"}), kms.CodeAccessDenied, "")
	login("not transitive", "at-home", token(red), "", kms.CodeAccessDenied)
	login("transitive", "at-home", token(red, "Team"), kms.CodeAccessDenied, "")
	for what, bad := range map[string]string{
		"two values": token(map[string]any{"a": []string{"1", "2"}}), "a number": token(map[string]any{"a": 1}), "51 tags": token(many),
		"a long key": token(map[string]any{strings.Repeat("k", 129): "v"}), "a long value": token(map[string]any{"k": strings.Repeat("v", 257)}),
		"one key in two cases": token(map[string]any{"a": "1", "A": "2"}), "a reserved key": token(map[string]any{"aws:a": "1"}), "transitive, but not there": token(red, "Cost"),
	} {
		login(what, "tagged", bad, kms.CodeAccessDenied, "")
		login(what+", where tags do not count", "plain", bad, "", "")
	}
	if leftOut() != 9 {
		t.Errorf("%d lines", leftOut())
	}

	// Transitive tags pass from role to role, and cannot be replaced along the way.
	first := login("transitive", "tagged", token(map[string]any{"Team": "red", "Cost": "7"}, "Team"), "", kms.CodeAccessDenied)
	next := w.NewRole(t, "next", servicetest.TrustPolicy(servicetest.IAMARN(servicetest.AliceID, "root")), blue)
	closed := w.NewRole(t, "closed",
		kms.PolicyDocument(strings.Replace(string(servicetest.TrustPolicy(servicetest.IAMARN(servicetest.AliceID,
			"role/tagged"))), `,"sts:TagSession"`, "", 1)), blue)
	chain := func(what string, from *kms.SessionAnswer, q kms.AssumeRoleRequest, code kms.Code) *kms.SessionAnswer {
		t.Helper()
		q.RoleSessionName = "chained"
		a, err := servicetest.DoWithProof(w.Node, servicetest.Bearer(from.SessionToken), kms.OpAssumeRole, &q)
		servicetest.Want(t, what, err, code)
		if err != nil {
			return nil
		}
		_, err = servicetest.DoWithProof(w.Node, servicetest.Bearer(a.(*kms.SessionAnswer).SessionToken), kms.OpEncrypt,
			&kms.EncryptRequest{KeyID: key, Plaintext: []byte("p")})
		servicetest.Want(t, what+": encrypt", err, kms.CodeAccessDenied)
		return a.(*kms.SessionAnswer)
	}
	second := chain("chained", first, kms.AssumeRoleRequest{RoleARN: next}, "")
	third := chain("chained twice, with a tag more", second, kms.AssumeRoleRequest{RoleARN: next, Tags: map[string]string{"Cost": "8"}, TransitiveTagKeys: []string{"Cost"}}, "")
	chain("replaced", first, kms.AssumeRoleRequest{RoleARN: next, Tags: map[string]string{"team": "blue"}}, kms.CodeInvalidTag)
	chain("replaced in letters that policies take for the same", third, kms.AssumeRoleRequest{RoleARN: next, Tags: map[string]string{"Co\u017ft": "9"}}, kms.CodeInvalidTag)
	chain("a reserved key in such letters", first, kms.AssumeRoleRequest{RoleARN: next, Tags: map[string]string{"aw\u017f:a": "1"}}, kms.CodeInvalidTag)
	twice := chain("a transitive key given twice", first, kms.AssumeRoleRequest{RoleARN: next, Tags: map[string]string{"Cost": "8"}, TransitiveTagKeys: []string{"Cost", "Cost"}}, "")
	chain("the next role", twice, kms.AssumeRoleRequest{RoleARN: next}, "")
	chain("a role that takes no tags", first, kms.AssumeRoleRequest{RoleARN: closed}, kms.CodeAccessDenied)
	records := w.Records()
	if q := fmt.Sprint(records[len(records)-1]["requestParameters"]); !strings.Contains(q, "incomingTransitiveTags:map[Team:red]") {
		t.Errorf("recorded %s", q)
	}
}

func TestTransitiveTagKeys(t *testing.T) {
	w := newWorld(t, servicetest.Options{})
	role := w.NewRole(t, "r", servicetest.TrustPolicy(servicetest.IAMARN(servicetest.AliceID, "root")), "")
	ask := func(tags map[string]string, keys ...string) error {
		_, err := w.Do(w.Alice, kms.OpAssumeRole, &kms.AssumeRoleRequest{RoleARN: role, RoleSessionName: "session",
			Tags: tags, TransitiveTagKeys: keys})
		return err
	}
	team := map[string]string{"Team": "red"}
	servicetest.Want(t, "tags", ask(team), "")
	servicetest.Want(t, "transitive", ask(team, "Team"), "")
	servicetest.Want(t, "of no tag", ask(team, "Cost"), kms.CodeInvalidTag)
	servicetest.Want(t, "without tags", ask(nil, "Team"), kms.CodeInvalidTag)
}
