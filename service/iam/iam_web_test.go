package iam_test

import (
	"encoding/base64"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/go-jose/go-jose/v4"

	"github.com/lockstep-kms/lockstep/auth"
	"github.com/lockstep-kms/lockstep/auth/oidc/oidctest"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/servicetest"
)

// A token's claims determine whether it may assume a role. The test uses the claims of a Kubernetes service account and
// of a CI job.
func TestWebIdentityClaims(t *testing.T) {
	c := servicetest.NewClock()
	w := newWorld(t, servicetest.Options{Now: c.Now})
	issuer := oidctest.New(t)
	issuer.SetNow(c.Now)
	provider := w.TrustIssuer(t, issuer)
	w.NewRole(t, "pod", servicetest.WebTrust(servicetest.AliceID, issuer.URL(),
		`{"StringEquals":{"ISSUER:aud":"lockstep","ISSUER:sub":"system:serviceaccount:shop:orders"}}`),
		servicetest.Permit("kms:CreateKey", "*"))
	w.NewRole(t, "ci", servicetest.WebTrust(servicetest.AliceID, issuer.URL(),
		`{"StringEquals":{"ISSUER:aud":"lockstep","ISSUER:repository":"shop/orders"},"StringLike":{`+
			`"ISSUER:sub":"repo:shop/*:ref:refs/heads/main"}}`), "")
	w.NewRole(t, "space", servicetest.WebTrust(servicetest.AliceID, issuer.URL(),
		`{"StringEquals":{"ISSUER:kubernetes.io/namespace":"shop"}}`), "")
	w.NewRole(t, "cased", servicetest.WebTrust(servicetest.AliceID, issuer.URL(),
		`{"StringEquals":{"ISSUER:Team":"a"}}`), "")
	pod := map[string]any{"aud": "lockstep", "sub": "system:serviceaccount:shop:orders", "kubernetes.io": map[string]any{"namespace": "shop", "pod": map[string]any{"name": "orders-1"}}}
	job := map[string]any{"aud": []string{"lockstep"}, "sub": "repo:shop/orders:ref:refs/heads/main", "repository": "shop/orders", "workflow": "deploy"}
	with := func(claims map[string]any, key string, value any) map[string]any {
		changed := map[string]any{key: value}
		for k, v := range claims {
			if k != key {
				changed[k] = v
			}
		}
		return changed
	}
	for what, row := range map[string]struct {
		role   string
		claims map[string]any
		code   kms.Code
	}{
		"a pod":                            {"pod", pod, ""},
		"a pod of another account":         {"pod", with(pod, "sub", "system:serviceaccount:shop:other"), kms.CodeAccessDenied},
		"a pod's namespace":                {"space", pod, ""},
		"a job":                            {"ci", job, ""},
		"another repository":               {"ci", with(job, "repository", "evil/orders"), kms.CodeAccessDenied},
		"none":                             {"ci", with(job, "repository", nil), kms.CodeAccessDenied},
		"a number":                         {"ci", with(job, "repository", 7), kms.CodeAccessDenied},
		"another branch":                   {"ci", with(job, "sub", "repo:shop/orders:ref:refs/heads/x"), kms.CodeAccessDenied},
		"a subject that spells more":       {"ci", with(job, "sub", "repo:evil/x:repo:shop/orders:ref:refs/heads/main"), kms.CodeAccessDenied},
		"a job for a pod's role":           {"pod", job, kms.CodeAccessDenied},
		"a role that is not there":         {"none", pod, kms.CodeAccessDenied},
		"an authorized party":              {"pod", with(with(pod, "aud", []string{"lockstep", "x"}), "azp", "lockstep"), ""},
		"a claim named as a condition key": {"ci", with(with(job, "repository", nil), "aws:repository", "shop/orders"), kms.CodeAccessDenied},
	} {
		s, err := w.Login(w.Node, row.role, issuer.Token(row.claims))
		servicetest.Want(t, what, err, row.code)
		if err != nil {
			if row.code == kms.CodeAccessDenied && err.Error() != "access_denied: Not authorized to perform sts:AssumeRoleWithWebIdentity" {
				t.Errorf("%s tells %v", what, err)
			}
			continue
		}
		if s.Subject != row.claims["sub"] || s.Provider != provider || s.Audience != "lockstep" {
			t.Errorf("%s: %+v", what, s)
		}
		servicetest.Want(t, what+", with the session", servicetest.WhoAmI(w.Node, s), "")
	}
	// If claims differ only in case, the same claim is chosen every time.
	seen := map[kms.Code]bool{}
	for range 20 {
		_, err := w.Login(w.Node, "cased", issuer.Token(with(with(job, "Team", "b"), "team", "a")))
		seen[kms.CodeOf(err)] = true
	}
	if len(seen) != 1 {
		t.Errorf("one token is answered in different ways: %v", seen)
	}

	// A web identity's session has the role's permissions, and nodes do not need the provider to use it.
	s, err := w.Login(w.Node, "pod", issuer.Token(pod))
	servicetest.Want(t, "login", err, "")
	records := w.Records()
	last := records[len(records)-1]
	if id := last["userIdentity"].(map[string]any); id["type"] != auth.TypeWebIdentity ||
		last["recipientAccountId"] != servicetest.AliceID ||
		!strings.Contains(fmt.Sprint(id), "serviceaccount:shop:orders") {
		t.Errorf("recorded %v", last)
	}
	_, err = servicetest.DoWithProof(w.Node, servicetest.Bearer(s.SessionToken), kms.OpCreateKey,
		&kms.CreateKeyRequest{})
	servicetest.Want(t, "create a key", err, "")
	w.Must(t, w.Alice, kms.OpDeleteOIDCProvider, &kms.ProviderRequest{Provider: provider})
	servicetest.Want(t, "the session ends", servicetest.WhoAmI(w.Node, s), kms.CodeUnauthenticated)
	_, err = w.Login(w.Node, "pod", issuer.Token(pod))
	servicetest.Want(t, "without the provider", err, kms.CodeInvalidIdentityToken)
	if servicetest.ContainsSecret(w.Lines(), issuer.Token(pod)) ||
		servicetest.ContainsSecret(w.Lines(), string(s.SessionToken)) {
		t.Error("the audit records show a token")
	}
}

// An unreachable issuer is not reported as an invalid token, and the first login after the issuer returns succeeds.
func TestIssuerAway(t *testing.T) {
	c := servicetest.NewClock()
	w := newWorld(t, servicetest.Options{Now: c.Now})
	issuer := oidctest.New(t)
	issuer.SetNow(c.Now)
	w.TrustIssuer(t, issuer)
	w.NewRole(t, "r", servicetest.WebTrust(servicetest.AliceID, issuer.URL(), `{"StringEquals":{"ISSUER:sub":"s"}}`),
		"")
	login := func(claims map[string]any) error {
		_, err := w.Login(w.Node, "r", issuer.Token(claims))
		return err
	}
	issuer.Intercept(func(w http.ResponseWriter, _ *http.Request) bool {
		w.WriteHeader(http.StatusServiceUnavailable)
		return true
	})
	good := map[string]any{"aud": "lockstep", "sub": "s"}
	servicetest.Want(t, "away", login(good), kms.CodeIssuerUnreachable)
	servicetest.Want(t, "away, with another audience", login(map[string]any{"aud": "other", "sub": "s"}),
		kms.CodeInvalidIdentityToken)
	issuer.Intercept(nil)
	c.Advance(time.Second) // Without this, the login would have to wait for the second to pass.
	servicetest.Want(t, "back", login(good), "")
}

// A refusal names the faults that show in the token itself. All other invalid tokens get the same response.
func TestWebIdentityRefusals(t *testing.T) {
	c := servicetest.NewClock()
	w := newWorld(t, servicetest.Options{Now: c.Now})
	issuer, stranger, bobs := oidctest.New(t, jose.RS256), oidctest.New(t, jose.RS256), oidctest.New(t)
	for _, i := range []*oidctest.Issuer{issuer, stranger, bobs} {
		i.SetNow(c.Now)
	}
	w.TrustIssuer(t, issuer)
	w.Must(t, w.Bob, kms.OpCreateOIDCProvider, &kms.CreateOIDCProviderRequest{URL: bobs.URL(),
		ClientIDList: []string{"lockstep"}, CACertificate: bobs.CA()})
	for name, of := range map[string]*oidctest.Issuer{"r": issuer, "bobs": bobs} {
		w.NewRole(t, name, servicetest.WebTrust(servicetest.AliceID, of.URL(), `{"StringEquals":{"ISSUER:sub":"s"}}`),
			servicetest.AllowAll)
	}
	w.NewRole(t, "foreign", servicetest.WebTrust(servicetest.BobID, bobs.URL(), `{"StringEquals":{"ISSUER:sub":"s"}}`),
		servicetest.AllowAll)
	claims := func(change ...any) map[string]any {
		all := map[string]any{"aud": "lockstep", "sub": "s"}
		for i := 0; i+1 < len(change); i += 2 {
			all[change[i].(string)] = change[i+1]
		}
		return all
	}
	right := issuer.Token(claims())
	_, err := w.Login(w.Node, "r", right)
	servicetest.Want(t, "the right one", err, "")
	parts := strings.Split(right, ".")
	none := base64.RawURLEncoding.EncodeToString([]byte(`{"alg":"none","typ":"JWT"}`)) + "." + parts[1] + "."
	otherSignature := strings.Split(issuer.Token(claims("sub", "other")), ".")[2]
	hour := func(n int) int64 { return c.Now().Add(time.Duration(n) * time.Hour).Unix() }
	public := []byte(issuer.Keys())
	messages := map[string]string{}
	named := map[string]string{
		"no issuer": "no iss claim", "no subject": "no sub claim", "no audience": "no aud claim",
		"without end": "no exp claim", "a stranger's, bare": "no aud or exp claim", "not yet": "token is not valid yet",
		"expired": "token is expired", "a stranger's, expired": "token is expired",
		"a stranger's, in leeway": "it is expired or not valid yet, its issuer",
		"alg none":                "algorithm", "key confusion": "algorithm",
		"no token": "not a JWT", "a session token": "not a JWT", "two dots": "header",
	}
	for what, row := range map[string]struct{ role, token string }{
		"no issuer":               {"r", issuer.Token(claims("iss", nil))},
		"a stranger's, bare":      {"none", stranger.Token(claims("aud", nil, "exp", nil))},
		"a stranger's, expired":   {"none", stranger.Token(claims("exp", hour(-1)))},
		"a stranger's, in leeway": {"none", stranger.Token(claims("exp", hour(0)-1))},
		"another audience":        {"r", issuer.Token(claims("aud", "other"))},
		"no audience":             {"r", issuer.Token(claims("aud", nil))},
		"another party":           {"r", issuer.Token(claims("azp", "other"))},
		"expired":                 {"r", issuer.Token(claims("exp", hour(-1), "iat", hour(-2)))},
		"without end":             {"r", issuer.Token(claims("exp", nil))},
		"not yet":                 {"r", issuer.Token(claims("nbf", hour(1)))},
		"no subject":              {"r", issuer.Token(claims("sub", nil))},
		"alg none":                {"r", none},
		"a signature taken off":   {"r", parts[0] + "." + parts[1] + "."},
		"a broken signature":      {"r", parts[0] + "." + parts[1] + "." + otherSignature},
		"key confusion":           {"r", issuer.Sign(fmt.Sprintf(`{"iss":%q,"aud":"lockstep","sub":"s","exp":%d}`, issuer.URL(), hour(1)), oidctest.Algorithm(jose.HS256), oidctest.Key(public), oidctest.Header("kid", issuer.KeyID(jose.RS256)))},
		"an issuer nobody trusts": {"r", stranger.Token(claims())},
		"signed by a stranger":    {"r", stranger.Token(claims("iss", issuer.URL()))},
		"of bob's issuer":         {"bobs", bobs.Token(claims())},
		"of bob's account":        {"foreign", bobs.Token(claims())},
		"of an issuer with slash": {"r", issuer.Token(claims("iss", issuer.URL()+"/"))},
		"no token":                {"r", "x"},
		"two dots":                {"r", ".."},
		"a session token":         {"r", strings.Repeat("A", 600)},
		"no role either":          {"none", stranger.Token(claims())},
	} {
		_, err := w.Login(w.Node, row.role, row.token)
		servicetest.Want(t, what, err, kms.CodeInvalidIdentityToken)
		if want, ok := named[what]; !ok {
			messages[err.Error()] = what
		} else if !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %q", what, err, want)
		}
	}
	if len(messages) != 1 {
		t.Errorf("refusals differ: %v", messages)
	}
	for what, token := range map[string]string{"nothing": "", "too much": strings.Repeat("x", 20_001)} {
		_, err := w.Login(w.Node, "r", token)
		servicetest.Want(t, what, err, kms.CodeValidation)
	}
	// The role does not trust the account's other provider.
	second := oidctest.New(t)
	second.SetNow(c.Now)
	w.TrustIssuer(t, second)
	_, err = w.Login(w.Node, "r", second.Token(claims()))
	servicetest.Want(t, "another provider's", err, kms.CodeAccessDenied)
	// A role that trusts users accepts no token, and a role that trusts tokens accepts no user.
	w.NewRole(t, "users", servicetest.TrustPolicy(servicetest.IAMARN(servicetest.AliceID, "root")), "")
	_, err = w.Login(w.Node, "users", right)
	servicetest.Want(t, "a role of users", err, kms.CodeAccessDenied)
	_, err = w.Do(w.Alice, kms.OpAssumeRole,
		&kms.AssumeRoleRequest{RoleARN: servicetest.IAMARN(servicetest.AliceID, "role/r"), RoleSessionName: "session"})
	servicetest.Want(t, "a role of tokens", err, kms.CodeAccessDenied)
	// A token is refused once its audience has been removed.
	name := strings.TrimPrefix(issuer.URL(), "https://")
	w.Must(t, w.Alice, kms.OpAddClientIDToOIDCProvider, &kms.ClientIDRequest{Provider: name, ClientID: "second"})
	w.Must(t, w.Alice, kms.OpRemoveClientIDFromOIDCProvider, &kms.ClientIDRequest{Provider: name, ClientID: "lockstep"})
	_, err = w.Login(w.Node, "r", right)
	servicetest.Want(t, "an audience that was taken away", err, kms.CodeInvalidIdentityToken)
	_, err = w.Login(w.Node, "r", issuer.Token(claims("aud", "second")))
	servicetest.Want(t, "the other audience", err, "")
	// The roles of a disabled account cannot be assumed.
	w.Must(t, w.Root, kms.OpDisableAccount, &kms.AccountRequest{AccountID: servicetest.AliceID})
	if _, err = w.Login(w.Node, "r", issuer.Token(claims("aud", "second"))); err == nil {
		t.Error("a login to a disabled account")
	}
}
