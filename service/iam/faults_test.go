package iam_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/auth/oidc"
	"github.com/lockstep-kms/lockstep/auth/oidc/oidctest"
	"github.com/lockstep-kms/lockstep/kms"
	st "github.com/lockstep-kms/lockstep/service/servicetest"
)

func TestOpenTrustIsRefused(t *testing.T) {
	w, _ := st.AliceWorld(t, st.Options{})
	gitHub := func(operator, claim, value string) kms.PolicyDocument {
		return st.WebTrust(st.AliceID, "https://token.actions.githubusercontent.com",
			fmt.Sprintf(`{%q:{"ISSUER:%s":%q}}`, operator, claim, value))
	}
	everyone := func(condition string) kms.PolicyDocument {
		return kms.PolicyDocument(`{"Statement":{"Effect":"Allow","Principal":{"AWS":"*"},"Action":"sts:AssumeRole",` +
			`"Condition":` + condition + `}}`)
	}
	w.NewRole(t, "ci", st.TrustPolicy(st.IAMARN(st.AliceID, "root")), "")

	roles := 0
	for trust, remedy := range map[kms.PolicyDocument]string{
		st.WebTrust(st.AliceID, "https://token.actions.githubusercontent.com", "{}"): "Require a subject",

		gitHub("StringEquals", "aud", "lockstep"): "Require a subject",
		gitHub("StringLike", "sub", "repo:*"):     "Require a subject",
		gitHub("StringLike", "sub", "repo:acme*"): "Require a subject",
		everyone("{}"): "aws:PrincipalAccount",
		gitHub("StringLike", "sub", "repo:acme/*"):                        "",
		gitHub("StringEquals", "repository", "acme/shop"):                 "",
		gitHub("StringLike", "workflow_ref", "acme/shop/.github/w.yml@*"): "",
		everyone(`{"StringEquals":{"sts:ExternalId":"x"}}`):               "",
	} {
		roles++
		for op, q := range map[*kms.Operation]any{
			kms.OpCreateRole: &kms.CreateRoleRequest{Name: fmt.Sprint("r", roles), AssumeRolePolicyDocument: trust},

			kms.OpUpdateAssumeRolePolicy: &kms.UpdateAssumeRolePolicyRequest{Name: "ci", PolicyDocument: trust},
		} {
			_, err := w.Do(w.Alice, op, q)
			isRefused := kms.CodeOf(err) == kms.CodeMalformedPolicy && strings.Contains(err.Error(), remedy)
			if (remedy == "" && err != nil) || (remedy != "" && !isRefused) {
				t.Errorf("%s of %s: got %v, want the remedy %q", op.Name, trust, err, remedy)
			}
		}
	}
}

func TestImplausibleTimesAreRefused(t *testing.T) {
	w, do := st.AliceWorld(t, st.Options{})
	w.NewUser(t, "ann", "")
	key := w.CreateKey(w.Alice)
	for condition, want := range map[string]kms.Code{
		`"DateLessThan":{"aws:CurrentTime":"1893456000000"}`:           kms.CodeMalformedPolicy,
		`"DateLessThan":{"aws:CurrentTime":20991231}`:                  kms.CodeMalformedPolicy,
		`"DateGreaterThanIfExists":{"aws:EpochTime":["209912312359"]}`: kms.CodeMalformedPolicy,
		`"numericlessthan":{"aws:epochtime":1893456000000}`:            kms.CodeMalformedPolicy,
		`"DateLessThan":{"aws:EpochTime":1893456000}`:                  "",
		`"DateLessThan":{"aws:CurrentTime":["2099","2099-12-31"]}`:     "",
		`"DateGreaterThan":{"aws:EpochTime":0}`:                        "",
		`"NumericLessThan":{"aws:PrincipalTag/size":20991231}`:         "",
	} {
		document := func(principal string) kms.PolicyDocument {
			return kms.PolicyDocument(`{"Statement":[{"Effect":"Allow",` + principal + `"Action":"kms:*",` +
				`"Resource":"*"},{"Effect":"Allow",` + principal + `"Action":"kms:Encrypt","Resource":"*",` +
				`"Condition":{` + condition + `}}]}`)
		}
		_, err := do(kms.OpPutUserPolicy,
			&kms.PutInlinePolicyRequest{Name: "ann", PolicyName: "p", PolicyDocument: document("")})
		st.Want(t, condition, err, want)
		_, err = do(kms.OpPutKeyPolicy,
			&kms.PutKeyPolicyRequest{KeyID: key, Policy: document(`"Principal":{"AWS":"` + st.AliceID + `"},`)})
		st.Want(t, condition, err, want)
	}
}

func TestDenyOfAMissingPrincipalIsRefused(t *testing.T) {
	w, do := st.AliceWorld(t, st.Options{})
	root := st.IAMARN(st.AliceID, "root")
	do.Must(t, kms.OpCreateUser, &kms.CreateUserRequest{Name: "Bob"})
	do.Must(t, kms.OpCreateUser, &kms.CreateUserRequest{Name: "eve", Path: "/ops/"})
	w.NewRole(t, "App", st.TrustPolicy(root), "")
	key := w.CreateKey(w.Alice)
	document := func(action, resource, denied string) kms.PolicyDocument {
		const statement = `{"Effect":%q,"Principal":{"AWS":%q},"Action":%q%s}`
		return kms.PolicyDocument(fmt.Sprintf(`{"Statement":[`+statement+","+statement+`]}`,
			"Allow", root, action, resource, "Deny", denied, action, resource))
	}
	put := func(denied string) error {
		_, err := do(kms.OpPutKeyPolicy,
			&kms.PutKeyPolicyRequest{KeyID: key, Policy: document("kms:*", `,"Resource":"*"`, denied)})
		return err
	}

	own := func(resource string) string { return st.IAMARN(st.AliceID, resource) }
	sessions := "arn:aws:sts::" + st.AliceID + ":assumed-role/"
	for denied, want := range map[string]string{
		own("user/bob"): own("user/Bob"), own("user/eve"): own("user/ops/eve"), own("user/App"): own("role/App"),
		sessions + "app/s": own("role/App"), own("user/nobody"): "Create it first",
		own("user/Bob"): "", sessions + "App/s": "", st.IAMARN(st.BobID, "user/nobody"): "",
	} {
		_, trustErr := do(kms.OpUpdateAssumeRolePolicy,
			&kms.UpdateAssumeRolePolicyRequest{Name: "App", PolicyDocument: document("sts:AssumeRole", "", denied)})
		for _, err := range []error{put(denied), trustErr} {
			if (err == nil) != (want == "") || (err != nil && !strings.Contains(err.Error(), want)) {
				t.Errorf("%s: got %v, want %q", denied, err, want)
			}
		}
	}

	// A stored Deny blocks no write, and is a fault only once there is a near match.
	faults := func() []kms.PolicyFault {
		a := w.Must(t, w.Root, kms.OpListLockedKeys, &kms.ListLockedKeysRequest{})
		return a.(*kms.ListLockedKeysAnswer).Faults
	}
	do.Must(t, kms.OpUpdateAssumeRolePolicy,
		&kms.UpdateAssumeRolePolicyRequest{Name: "App", PolicyDocument: st.TrustPolicy(root)})
	st.Want(t, "the Deny", put(own("user/Bob")), "")
	do.Must(t, kms.OpDeleteUser, &kms.IdentityRequest{Name: "Bob"})
	st.Want(t, "the same Deny", put(own("user/Bob")), "")
	if got := faults(); got == nil || len(got) != 0 {
		t.Errorf("got %v, want an empty list", got)
	}
	do.Must(t, kms.OpCreateUser, &kms.CreateUserRequest{Name: "bob"})
	if got := faults(); len(got) != 1 || !strings.HasSuffix(got[0].ARN, key) {
		t.Errorf("got %v, want a fault of the key", got)
	}
}

func TestTokenLimitsItsSession(t *testing.T) {
	w, _ := st.AliceWorld(t, st.Options{})
	issuer := oidctest.New(t)
	w.TrustIssuer(t, issuer)
	w.NewRole(t, "jobs", st.WebTrust(st.AliceID, issuer.URL(), "{}"), "")
	login := func(claim any) (*kms.SessionAnswer, error) {
		return w.Login(w.Node, "jobs",
			issuer.Token(map[string]any{"aud": "lockstep", "sub": "s", oidc.SessionDurationClaim: claim}))
	}

	plain, err := login(nil)
	st.Want(t, "no claim", err, "")
	for claim, seconds := range map[any]time.Duration{900: 900, "1200": 1200, 7200: 3600} {
		s, err := login(claim)
		if want := plain.Expiration.Add(seconds*time.Second - time.Hour); err != nil || !s.Expiration.Equal(want) {
			t.Errorf("%v: got %+v, %v, want the expiry %v", claim, s, err, want)
		}
	}
	for _, claim := range []any{0, -900, 900.5, "soon", true, []int{900}} {
		_, err := login(claim)
		st.Want(t, fmt.Sprint(claim), err, kms.CodeInvalidIdentityToken)
	}
}
