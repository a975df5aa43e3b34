package console

import (
	"fmt"
	"html"
	"net/http"
	"net/http/httptest"
	"net/url"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/auth/oidc/oidctest"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/servicetest"
)

// This verifier and its challenge are the example of RFC 7636, appendix B.
const (
	verifier  = "dBjftJeZ4CVP-mB92K27uhbUJU1p1r_wW1gFWFOEjXk"
	challenge = "E9Melhoa2OwvFrEMTJguCHaoeK1t8URWbuGJSstw-cM"

	pasting   = loginPath + "?role=r&challenge=" + challenge
	listening = pasting + "&port=4711&state=0123456789abcdef"
)

// loginSite is a site whose account has an identity provider, and a role r that trusts it for up to 8 hours.
type loginSite struct {
	*site
	issuer   *oidctest.Issuer
	provider string
	email    string
}

func newLoginSite(t *testing.T) *loginSite {
	s := &loginSite{site: newSite(t), issuer: oidctest.New(t), email: "ann@example.com"}
	s.provider = s.must(kms.OpCreateOIDCProvider, &kms.CreateOIDCProviderRequest{URL: s.issuer.URL(),
		CACertificate: s.issuer.CA(), ClientIDList: []string{"ui"},
		Tags: map[string]string{kms.ConsoleTag: "ui"}}).(*kms.OIDCProviderAnswer).Provider.ARN
	s.must(kms.OpCreateRole, &kms.CreateRoleRequest{Name: "r", MaxSessionDuration: new(8 * 3600),
		AssumeRolePolicyDocument: s.trust("17")})
	return s
}

func (s *loginSite) trust(subject string) kms.PolicyDocument {
	return servicetest.WebTrust(s.account, s.issuer.URL(), `{"StringEquals":{"ISSUER:sub":"`+subject+`"}}`)
}

// leadsTo returns where a page leads by itself.
func leadsTo(w *httptest.ResponseRecorder) *url.URL {
	to := &url.URL{}
	if found := regexp.MustCompile(`content="0; url=(.*?)"`).FindStringSubmatch(w.Body.String()); found != nil {
		to, _ = url.Parse(html.UnescapeString(found[1]))
	}
	return to
}

// comeBack opens the address, signs in at the provider, and returns the page that follows.
func (s *loginSite) comeBack(address string, parameters ...string) *httptest.ResponseRecorder {
	asked := leadsTo(s.send(address, "")).Query()
	token := s.issuer.Token(map[string]any{"sub": "17", "aud": "ui", "nonce": asked.Get("nonce"),
		"email": s.email})
	return s.send(link(signInPath+"/"+s.account, append(parameters, "state", asked.Get("state"), "code", token)...), "")
}

// hiddenFields returns the form of the page that asks for consent.
func hiddenFields(w *httptest.ResponseRecorder) url.Values {
	form := url.Values{}
	hidden := regexp.MustCompile(`"hidden" name="(.*?)" value="(.*?)"`)
	for _, field := range hidden.FindAllSubmatch(w.Body.Bytes(), -1) {
		form.Set(string(field[1]), string(field[2]))
	}
	return form
}

func (s *loginSite) answer(consent *httptest.ResponseRecorder, do string) *httptest.ResponseRecorder {
	return s.send(loginPath, hiddenFields(consent).Encode()+"&do="+do)
}

func (s *loginSite) code() string {
	return leadsTo(s.answer(s.comeBack(listening), "allow")).Query().Get("code")
}

func (s *loginSite) redeem(code, verifier string) (*kms.SessionAnswer, error) {
	answer, err := s.cluster.Node(servicetest.Options{}).Do(servicetest.Credentials{}, kms.OpAssumeRoleWithWebIdentity,
		&kms.RedeemLoginRequest{Code: kms.SensitiveString(code), Verifier: kms.SensitiveString(verifier)})
	session, _ := answer.(*kms.SessionAnswer)
	return session, err
}

func TestALoginReachesTheCommand(t *testing.T) {
	s := newLoginSite(t)
	consent := s.comeBack(listening)
	if !has(consent, "ann@example.com") || !has(consent, "8 hours") || leadsTo(consent).Host != "" {
		t.Fatalf("no question: %s", consent.Body)
	}
	if to := leadsTo(s.answer(consent, "cancel")); to.RawQuery != "error=access_denied&state=0123456789abcdef" {
		t.Errorf("cancelling leads to %s", to)
	}
	to := leadsTo(s.answer(consent, "allow"))
	if to.Host != "127.0.0.1:4711" || to.Query().Get("state") != "0123456789abcdef" {
		t.Fatalf("allowing leads to %s", to)
	}
	code := to.Query().Get("code")
	session := s.must(kms.OpAssumeRoleWithWebIdentity,
		&kms.RedeemLoginRequest{Code: kms.SensitiveString(code), Verifier: verifier}).(*kms.SessionAnswer)
	lasts := session.Expiration.Sub(kms.Time(s.cluster.Now())).Round(time.Minute)
	if !strings.HasSuffix(session.AssumedRoleARN, ":assumed-role/r/ann@example.com") || lasts != 8*time.Hour {
		t.Errorf("%s for %s", session.AssumedRoleARN, lasts)
	}
	if s.cookies[sessionCookie.name] != "" {
		t.Error("the login has signed the browser in to the console")
	}
	records := s.Records()
	for i, event := range []string{"PrepareLogin", "ConfirmLogin", "AssumeRoleWithWebIdentity"} {
		record := fmt.Sprint(records[len(records)-3+i])
		if !strings.Contains(record, "eventName:"+event) || strings.Count(record, "SessionName:ann@example.com") != 1 ||
			!strings.Contains(record, "recipientAccountId:"+s.account) || strings.Contains(record, code) {
			t.Errorf("%s: %s", event, record)
		}
	}

	page := s.answer(s.comeBack(pasting+"&duration=900"), "allow")
	code = regexp.MustCompile(`"copy"><code>(.*?)<`).FindStringSubmatch(page.Body.String())[1]
	session, err := s.redeem(code, verifier)
	// A terminal of macOS takes lines of up to 1,024 bytes.
	if err != nil || session.Expiration.After(kms.Time(s.cluster.Now()).Add(16*time.Minute)) || len(code) > 1000 {
		t.Errorf("a pasted code of %d bytes, at another node: %+v, %v", len(code), session, err)
	}
	if w := s.comeBack(pasting + "&duration=36000"); !has(w, "at most 480 minutes") {
		t.Errorf("longer than the role allows: %s", w.Body)
	}
}

func TestACodeIsGoodForOneLoginOnly(t *testing.T) {
	s := newLoginSite(t)
	refused := func(what, code, verifier string) {
		t.Helper()
		_, err := s.redeem(code, verifier)
		servicetest.Want(t, what, err, kms.CodeInvalidIdentityToken)
	}
	code := s.code()
	refused("another verifier", code, challenge)
	refused("a code that is cut short", code[:len(code)-4], verifier)
	refused("without consent", hiddenFields(s.comeBack(listening)).Get("code"), verifier)
	s.cluster.Advance(3 * time.Minute)
	refused("too late", code, verifier)

	code = s.code()
	s.must(kms.OpAddClientIDToOIDCProvider, &kms.ClientIDRequest{Provider: s.provider, ClientID: "other"})
	refused("after a change of the provider", code, verifier)
	code = s.code()
	s.must(kms.OpUpdateAssumeRolePolicy, &kms.UpdateAssumeRolePolicyRequest{Name: "r", PolicyDocument: s.trust("18")})
	refused("after the role has stopped trusting", code, verifier)
	if w := s.comeBack(listening); !has(w, "does not trust you") {
		t.Errorf("a person whom the role does not trust: %s", w.Body)
	}
}

func TestALoginLeadsOnlyToTheProviderAndToLoopback(t *testing.T) {
	s := newLoginSite(t)
	// The session of an access key may manage identities, so it must never stand in for the provider.
	if to := leadsTo(s.signIn().send(listening, "")); to.Path != oidctest.AuthorizationPath {
		t.Errorf("with a session of the console, a login leads to %s", to)
	}
	for _, wrong := range []string{"port=4711@other.example", "port=other.example", "port=65536", "port=22", "state=x",
		"challenge=plain"} {
		name, value, _ := strings.Cut(wrong, "=")
		form := hiddenFields(s.comeBack(listening))
		form.Set(name, value)
		for _, w := range []*httptest.ResponseRecorder{s.send(loginPath+"?role=r&"+form.Encode(), ""),
			s.send(loginPath, "do=allow&"+form.Encode())} {
			if w.Code != http.StatusBadRequest || leadsTo(w).Host != "" {
				t.Errorf("%s: %d, to %s", wrong, w.Code, leadsTo(w))
			}
		}
	}
}

func TestClientSecretAndScopes(t *testing.T) {
	s := newLoginSite(t)
	const secret = "hush+hush~1"
	update := &kms.UpdateOIDCProviderRequest{Provider: s.provider, ClientSecret: new(kms.SensitiveString(secret)),
		Scope: new("profile roles")}
	entry := s.must(kms.OpUpdateOIDCProvider, update).(*kms.OIDCProviderAnswer).Provider
	if scope := leadsTo(s.send(listening, "")).Query().Get("scope"); scope != "openid profile roles" {
		t.Errorf("the scope is %q", scope)
	}
	for method, accepts := range map[string]func(q *http.Request) bool{
		"basic": func(q *http.Request) bool {
			_, sent, _ := q.BasicAuth()
			return sent == url.QueryEscape(secret) && q.PostFormValue("client_secret") == ""
		},
		"post": func(q *http.Request) bool {
			return q.PostFormValue("client_secret") == secret && q.Header.Get("Authorization") == ""
		},
		"none": func(*http.Request) bool { return false },
	} {
		s.issuer.Intercept(func(w http.ResponseWriter, q *http.Request) bool {
			if q.URL.Path != oidctest.TokenPath || accepts(q) {
				return false
			}
			http.Error(w, `{"error":"invalid_client","error_description":"AADSTS7000215 not `+secret+`"}`,
				http.StatusUnauthorized)
			return true
		})
		w := s.comeBack(listening)
		if has(w, "--client-secret-file") != (method == "none") || has(w, "8 hours") == (method == "none") ||
			has(w, "AADSTS") {
			t.Errorf("%s: %s", method, w.Body)
		}
	}
	if !strings.Contains(s.log.String(), "AADSTS7000215") || !entry.HasClientSecret {
		t.Errorf("%+v, and the log lacks the provider's reason: %s", entry, &s.log)
	}
	if all := fmt.Sprintf("%s %s %+v", s.Lines(), &s.log, entry); strings.Contains(all, "hush") {
		t.Errorf("the secret is shown: %s", all)
	}
	update.ClientSecret, update.Scope = new(kms.SensitiveString), nil
	if entry = s.must(kms.OpUpdateOIDCProvider, update).(*kms.OIDCProviderAnswer).Provider; entry.HasClientSecret ||
		entry.Scope == "" {
		t.Errorf("after removing the secret: %+v", entry)
	}
}

func TestAProvidersWordsGoToTheLogOnly(t *testing.T) {
	s := newLoginSite(t)
	for code, advice := range map[string]string{"invalid_scope": "--scope", "call 555-0100": "ask an administrator"} {
		s.log.Reset()
		w := s.comeBack(listening, "error", code, "error_description", "Invalid scopes\n"+strings.Repeat("x", 9000))
		if !has(w, advice) || has(w, "Invalid scopes") || has(w, "555-0100") {
			t.Errorf("%s: %s", code, w.Body)
		}
		if log := s.log.String(); !strings.Contains(log, "Invalid scopes") || len(log) > 600 {
			t.Errorf("%s: the log has %q", code, log)
		}
	}
}

func TestLoginOfAPersonWhoIsThenSuspended(t *testing.T) {
	s := newLoginSite(t)
	s.email = "O'Neil@example.com" // The session is named after the subject instead.
	s.code()
	records := s.Records()
	if last := fmt.Sprint(records[len(records)-1]); !strings.Contains(last, "name:o=27neil@example.com") {
		t.Errorf("the origin lacks the address: %s", last)
	}
	s.must(kms.OpSuspendAccess, &kms.AccessRequest{Name: "17", Issuer: s.provider})
	if w := s.comeBack(listening); !has(w, "is suspended") || hiddenFields(w).Has("code") {
		t.Errorf("after the suspension: %s", w.Body)
	}
}

func TestSessionLargerThanOneCookie(t *testing.T) {
	jar := map[string]*http.Cookie{}
	for _, size := range []int{maxCookieBytes + 600, 100, maxCookieBytes} {
		w, token := httptest.NewRecorder(), strings.Repeat("x", size)
		v := &visit{w: w, q: httptest.NewRequest("GET", homePath, nil)}
		err := v.setSessionCookie(kms.SensitiveString(token))
		for _, c := range w.Result().Cookies() {
			jar[c.Name] = c
		}
		for _, c := range jar {
			v.q.AddCookie(c)
		}
		if got := v.sessionToken(); err != nil || got != token {
			t.Errorf("stored %d bytes, read %d: %v", size, len(got), err)
		}
	}
}
