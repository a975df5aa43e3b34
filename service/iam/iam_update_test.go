package iam_test

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/go-jose/go-jose/v4"

	"github.com/lockstep-kms/lockstep/auth/oidc/oidctest"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/servicetest"
)

// The keys of an issuer that no node can reach are replaced while its tokens are in use. No login fails while the set
// has both the old and the new keys.
func TestKeysOfAnIssuerAreReplaced(t *testing.T) {
	w := newWorld(t, servicetest.Options{})
	issuer := oidctest.New(t)
	arn := w.Must(t, w.Alice, kms.OpCreateOIDCProvider, &kms.CreateOIDCProviderRequest{URL: issuer.URL(),
		ClientIDList: []string{"lockstep"}, JWKS: issuer.Keys(),
		ThumbprintList: []string{strings.Repeat("0a", 20)}, Tags: map[string]string{"k": "v"}}).(*kms.OIDCProviderAnswer).Provider.ARN
	w.NewRole(t, "pod", servicetest.WebTrust(servicetest.AliceID, issuer.URL(),
		`{"StringEquals":{"ISSUER:aud":"lockstep"}}`), "")
	claims := map[string]any{"aud": "lockstep", "sub": "s"}
	logins := func(what string, codes map[string]kms.Code) {
		t.Helper()
		for token, code := range codes {
			_, err := w.Login(w.Node, "pod", token)
			servicetest.Want(t, what, err, code)
		}
	}
	update := func(q *kms.UpdateOIDCProviderRequest) *kms.OIDCProviderEntry {
		t.Helper()
		q.Provider = arn
		return &w.Must(t, w.Alice, kms.OpUpdateOIDCProvider, q).(*kms.OIDCProviderAnswer).Provider
	}
	old, oldKeys := issuer.Token(claims), issuer.Keys()
	issuer.Rotate()
	young := issuer.Token(claims)
	logins("before", map[string]kms.Code{old: "", young: kms.CodeInvalidIdentityToken})
	var both, second jose.JSONWebKeySet
	if json.Unmarshal([]byte(oldKeys), &both) != nil || json.Unmarshal([]byte(issuer.Keys()), &second) != nil {
		t.Fatal("the keys do not parse")
	}
	both.Keys = append(both.Keys, second.Keys...)
	text, err := json.Marshal(both)
	if err != nil {
		t.Fatal(err)
	}
	update(&kms.UpdateOIDCProviderRequest{JWKS: new(string(text))})
	logins("both", map[string]kms.Code{old: "", young: ""})
	p := update(&kms.UpdateOIDCProviderRequest{JWKS: new(issuer.Keys())})
	logins("after", map[string]kms.Code{old: kms.CodeInvalidIdentityToken, young: ""})
	if p.ARN != arn || p.JWKS != issuer.Keys() || len(p.ClientIDList) != 1 || len(p.ThumbprintList) != 1 || p.Tags["k"] != "v" {
		t.Errorf("the rest did not stay: %+v", p)
	}
	// The issuer has now become reachable.
	if p := update(&kms.UpdateOIDCProviderRequest{JWKS: new(""), CACertificate: new(issuer.CA())}); p.JWKS != "" ||
		p.CACertificate != issuer.CA() {
		t.Errorf("%+v", p)
	}
	logins("fetched", map[string]kms.Code{old: kms.CodeInvalidIdentityToken, young: ""})

	for what, row := range map[string]struct {
		q    kms.UpdateOIDCProviderRequest
		code kms.Code
	}{
		"nothing":           {kms.UpdateOIDCProviderRequest{Provider: arn}, kms.CodeValidation},
		"keys that are not": {kms.UpdateOIDCProviderRequest{Provider: arn, JWKS: new("{}")}, kms.CodeValidation},
		"a CA that is none": {kms.UpdateOIDCProviderRequest{Provider: arn, CACertificate: new("x")},
			kms.CodeValidation},
		"another issuer": {kms.UpdateOIDCProviderRequest{Provider: "other.example", JWKS: new("")},
			kms.CodeNotFound},
	} {
		_, err := w.Do(w.Alice, kms.OpUpdateOIDCProvider, &row.q)
		servicetest.Want(t, what, err, row.code)
	}
	logins("still", map[string]kms.Code{young: ""})
}

// A trust anchor's CA is replaced by a CA with the same name while clients use certificates from both. The anchor's
// mappings are replaced too.
func TestTrustAnchorIsReplaced(t *testing.T) {
	c := servicetest.NewClock()
	w := newWorld(t, servicetest.Options{Now: c.Now})
	first, second := servicetest.NewIssuingCA(t, c.Now()), servicetest.NewIssuingCA(t, c.Now())
	w.NewRole(t, "shop", servicetest.AnchorTrust("a", ""), "")
	w.NewRole(t, "till", servicetest.AnchorTrust("a", ""), "")
	w.Must(t, w.Alice, kms.OpCreateTrustAnchor, &kms.CreateTrustAnchorRequest{Name: "a", Certificate: first.PEM(),
		Mappings: []kms.CertificateMapping{{Role: "shop", CommonName: "*"}}})
	old, young := servicetest.ByCertificate(servicetest.AliceID, first.Client(t, "x", nil)),
		servicetest.ByCertificate(servicetest.AliceID, second.Client(t, "x", nil))
	damaged := strings.Replace(first.PEM(), "\nM", "\n?", 1) + second.PEM()
	if _, err := w.Do(w.Alice, kms.OpUpdateTrustAnchor, &kms.UpdateTrustAnchorRequest{Provider: "a",
		Certificate: damaged}); kms.CodeOf(err) != kms.CodeValidation {
		t.Errorf("a bundle whose first authority is damaged: %v", err)
	}
	const no = kms.CodeUnauthenticated
	for _, step := range []struct {
		what       string
		q          kms.UpdateTrustAnchorRequest
		old, young kms.Code
		role       string
	}{
		{"both authorities", kms.UpdateTrustAnchorRequest{Certificate: first.PEM() + second.PEM()}, "", "", "shop"},
		{"another mapping", kms.UpdateTrustAnchorRequest{Mappings: []kms.CertificateMapping{{Role: "till", CommonName: "x"}}}, "", "", "till"},
		{"the new authority", kms.UpdateTrustAnchorRequest{Certificate: second.PEM()}, no, "", "till"},
		{"all at once", kms.UpdateTrustAnchorRequest{Certificate: first.PEM(),
			Mappings: []kms.CertificateMapping{{Role: "shop", Unit: "shop"}}}, "", no, "shop"},
	} {
		step.q.Provider = "a"
		a := w.Must(t, w.Alice, kms.OpUpdateTrustAnchor, &step.q).(*kms.TrustAnchorAnswer).TrustAnchor
		if a.Name != "a" || a.Certificate == "" || len(a.Mappings) != 1 || a.Mappings[0].Role != step.role {
			t.Errorf("%s: %+v", step.what, a)
		}
		me, err := servicetest.DoWithProof(w.Node, old, kms.OpGetCallerIdentity, &kms.Empty{})
		servicetest.Want(t, step.what+", old", err, step.old)
		if err == nil && !strings.Contains(me.(*kms.CallerIdentityAnswer).ARN, "/"+step.role+"/") {
			t.Errorf("%s: %+v", step.what, me)
		}
		_, err = servicetest.DoWithProof(w.Node, young, kms.OpGetCallerIdentity, &kms.Empty{})
		servicetest.Want(t, step.what+", new", err, step.young)
	}
	for what, q := range map[string]kms.UpdateTrustAnchorRequest{
		"nothing": {}, "no authority": {Certificate: "x"}, "a mapping of everybody": {Mappings: []kms.CertificateMapping{{Role: "r"}}},
		"three of one name": {Certificate: first.PEM() + second.PEM() + servicetest.NewIssuingCA(t, c.Now()).PEM()},
	} {
		q.Provider = "a"
		_, err := w.Do(w.Alice, kms.OpUpdateTrustAnchor, &q)
		servicetest.Want(t, what, err, kms.CodeValidation)
	}
	_, err := w.Do(w.Alice, kms.OpUpdateTrustAnchor, &kms.UpdateTrustAnchorRequest{Provider: "b",
		Certificate: first.PEM()})
	servicetest.Want(t, "another anchor", err, kms.CodeNotFound)
}

// A caller that may not delete or create a provider may not replace the provider's trust settings either.
func TestUpdateIsReplacement(t *testing.T) {
	w := newWorld(t, servicetest.Options{})
	issuer := oidctest.New(t)
	arn := w.Must(t, w.Alice, kms.OpCreateOIDCProvider, &kms.CreateOIDCProviderRequest{URL: issuer.URL(),
		ClientIDList: []string{"lockstep"}, JWKS: issuer.Keys(),
		Tags: map[string]string{"team": "shop"}}).(*kms.OIDCProviderAnswer).Provider.ARN
	w.Must(t, w.Alice, kms.OpCreateTrustAnchor, &kms.CreateTrustAnchorRequest{Name: "a",
		Certificate: servicetest.AuthorityPEM, Mappings: []kms.CertificateMapping{{Role: "shop", CommonName: "*"}}})
	dora := w.NewUser(t, "dora", "")
	const all = "iam:*OpenIDConnectProvider* rolesanywhere:*"
	allow := servicetest.Statement("Allow", all, "*")
	const no = kms.CodeAccessDenied
	for _, row := range []struct {
		what           string
		document       kms.PolicyDocument
		issuer, anchor kms.Code
	}{
		{"all", servicetest.Policy(allow), "", ""},
		{"nothing made", servicetest.Policy(allow, servicetest.Statement("Deny", "iam:Create* rolesanywhere:Create*",
			"*")), no, no},
		{"nothing deleted", servicetest.Policy(allow, servicetest.Statement("Deny", "iam:Delete* rolesanywhere:Delete*",
			"*")), no, no},
		{"updates only", servicetest.Permit("iam:Update* rolesanywhere:Update*", "*"), no, no},
		{"its team's", servicetest.Permit(all, "*", `{"StringEquals":{"aws:RequestTag/team":"shop"}}`), no, no},
		{"made with its team's tag", servicetest.Policy(servicetest.Statement("Allow", "iam:Update* iam:Delete*", "*",
			`{"StringEquals":{"aws:ResourceTag/team":"shop"}}`),
			servicetest.Statement("Allow", "iam:Create*", "*", `{"StringEquals":{"aws:RequestTag/team":"shop"}}`)), "",
			no},
	} {
		w.PutPolicy(t, "user/", "dora", row.document)
		_, err := w.Do(dora, kms.OpUpdateOIDCProvider, &kms.UpdateOIDCProviderRequest{Provider: arn,
			JWKS: new(issuer.Keys())})
		servicetest.Want(t, row.what+", an issuer", err, row.issuer)
		_, err = w.Do(dora, kms.OpUpdateTrustAnchor, &kms.UpdateTrustAnchorRequest{Provider: "a",
			Certificate: servicetest.AuthorityPEM})
		servicetest.Want(t, row.what+", an anchor", err, row.anchor)
	}
}

func TestEachSettingOfAnIssuerIsUpdatedByItself(t *testing.T) {
	w, do := servicetest.AliceWorld(t, servicetest.Options{})
	issuer := oidctest.New(t)
	arn := w.TrustIssuer(t, issuer)
	for field, q := range map[string]kms.UpdateOIDCProviderRequest{
		"replacesCACertificate": {CACertificate: new(servicetest.AuthorityPEM)},
		"replacesJWKS":          {JWKS: new("")},
		"replacesClientSecret":  {ClientSecret: new(kms.SensitiveString("secret"))},
		"replacesScope":         {Scope: new("openid email")},
	} {
		q.Provider = arn
		do.Must(t, kms.OpUpdateOIDCProvider, &q)
		if n := strings.Count(string(w.Lines()), field); n != 1 {
			t.Errorf("%d audit records have %s", n, field)
		}
	}
}
