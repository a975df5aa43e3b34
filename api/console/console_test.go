package console

import (
	"bytes"
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/api/door"
	"github.com/lockstep-kms/lockstep/api/sys"
	"github.com/lockstep-kms/lockstep/api/wire"
	"github.com/lockstep-kms/lockstep/auth/oidc/oidctest"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/servicetest"
)

// node fakes the system routes of a node. The browser tests in integration/clients use real nodes.
type node struct {
	sys.Node
	fresh, sealed bool
	lag           float64
	caller        sys.Caller
}

func (n *node) Health() sys.Health {
	return sys.Health{Initialized: !n.fresh, Sealed: n.fresh || n.sealed, LagSeconds: n.lag}
}

func (n *node) SealStatus() sys.SealStatus { return sys.SealStatus{} }

func (n *node) UnsealRecipients() (*wire.UnsealRecipientsAnswer, error) {
	return &wire.UnsealRecipientsAnswer{Node: "kms1", Recipients: []wire.UnsealRecipient{
		{Name: "kms2", Addrs: []string{"kms2:8300", "<copy>:9"}}}}, nil
}

func (n *node) Init(_ context.Context, who sys.Caller, _ *sys.InitRequest) (*sys.InitAnswer, error) {
	n.caller = who
	return &sys.InitAnswer{Shares: []kms.SensitiveString{"share-one", "share-two"}, SecretAccessKey: "root-secret"}, nil
}

func (n *node) Unseal(context.Context, sys.Caller, string, bool, string) (*sys.UnsealAnswer, error) {
	return nil, kms.Errorf(kms.CodeInvalidShare, "The share is wrong.")
}

// site is a console in front of a real gate, with one visitor's cookies.
type site struct {
	*servicetest.Node
	cluster *servicetest.Cluster
	t       testing.TB
	root    servicetest.Credentials
	account string
	system  *node
	door    *door.Door
	handler http.Handler
	cookies map[string]string
	log     bytes.Buffer
	sites   kms.SitesAnswer
}

func newSite(t testing.TB) *site {
	c := servicetest.New(t)
	s := &site{cluster: c, t: t, root: c.Root, system: &node{}, cookies: map[string]string{}}
	log := slog.New(slog.NewTextHandler(&s.log, &slog.HandlerOptions{Level: slog.LevelDebug}))
	s.Node = c.Node(servicetest.Options{Logger: log})
	s.account = s.must(kms.OpGetCallerIdentity, &kms.Empty{}).(*kms.CallerIdentityAnswer).Account
	d := door.New(door.Config{Logger: log})
	router := d.Router()
	New(Config{Service: s.Service, Door: d, System: sys.New(sys.Config{Door: d}), Node: s.system, Partition: "aws",
		Regions: []string{"us-east-1"}, Operator: s.account,
		Sites: func(context.Context) *kms.SitesAnswer { return &s.sites }}).Mount(router)
	s.door, s.handler = d, d.Handler(router)
	return s
}

func (s *site) must(op *kms.Operation, request any) any {
	s.t.Helper()
	answer, err := s.Do(s.root, op, request)
	if err != nil {
		s.t.Fatal(err)
	}
	return answer
}

// send requests an address, or posts a form to it. headers alternates names and values.
func (s *site) send(address, form string, headers ...string) *httptest.ResponseRecorder {
	q := httptest.NewRequest("GET", address, strings.NewReader(form))
	q = q.WithContext(context.WithValue(q.Context(), http.LocalAddrContextKey, &net.TCPAddr{IP: net.IPv6loopback}))
	if q.RemoteAddr = "127.0.0.1:1"; form != "" {
		q.Method = "POST"
	}
	for pair := range slices.Chunk(headers, 2) {
		q.Header.Set(pair[0], pair[1])
	}
	for name, value := range s.cookies {
		q.AddCookie(&http.Cookie{Name: name, Value: value})
	}
	w := httptest.NewRecorder()
	s.handler.ServeHTTP(w, q)
	for _, c := range w.Result().Cookies() {
		s.cookies[c.Name] = c.Value
	}
	return w
}

func (s *site) signIn() *site {
	id, secret, _ := (&http.Request{Header: s.root.Header()}).BasicAuth()
	s.send(signInPath, url.Values{"id": {id}, "secret": {secret}}.Encode())
	return s
}

func has(w *httptest.ResponseRecorder, text string) bool {
	return strings.Contains(w.Body.String(), text)
}

// addresses returns one address for each page.
func (s *site) addresses() (all []string) {
	s.must(kms.OpCreateUser, &kms.CreateUserRequest{Name: "u"})
	arn := s.must(kms.OpCreatePolicy, &kms.CreatePolicyRequest{Name: "p", PolicyDocument: identityExample}).(*kms.PolicyAnswer).Policy.ARN
	fill := strings.NewReplacer("{$}", "", "{account}", s.account, "{region}", "us-east-1", "{key}", s.CreateKey(s.root), "{event}", string(regexp.MustCompile(`"eventID":"(.*?)"`).FindSubmatch(s.Lines())[1]))
	s.must(kms.OpPutSecret, &kms.PutSecretRequest{Name: "kv/u", Value: []byte("{}")})
	for _, p := range pages {
		name := "u"
		if p.section == "Secrets" {
			name = "kv/u"
		}
		all = append(all, link(fill.Replace(p.path), "kind", "user", "of", "user", "name", name, "arn", arn))
	}
	return all
}

func TestEveryPageNeedsASessionAndShowsItsCommands(t *testing.T) {
	s := newSite(t)
	for i, address := range s.addresses() {
		clear(s.cookies)
		w := s.send(address, "")
		if policy := w.Header().Get("Content-Security-Policy"); !strings.Contains(policy, "default-src 'none'") || !strings.Contains(policy, "frame-ancestors 'none'") || w.Header().Get("Cache-Control") != "no-store" {
			t.Errorf("%s: %v", address, w.Header())
		}
		if pages[i].section == "" {
			continue
		}
		if w.Code != 200 || !has(w, `data-page="sign-in"`) {
			t.Errorf("%s without a session: %d", address, w.Code)
		}
		if w = s.signIn().send(address, ""); w.Code != 200 || !has(w, `data-page="`+pages[i].template+`"`) || has(w, `class="missing"`) {
			t.Errorf("%s: %d %s %s", address, w.Code, w.Body, &s.log)
		}
		if !has(w, `id="same"`) || has(w, "lockstep </code>") {
			t.Errorf("%s lacks a command: see commands in same.go", address)
		}
	}
}

func TestOnlyBrowsersAreLedHere(t *testing.T) {
	s := newSite(t)
	if browser, other := s.send("/", "", "Accept", "text/html"), s.send("/", ""); browser.Header().Get("Location") != homePath || other.Code != 404 {
		t.Errorf("a browser gets %d, another client %d", browser.Code, other.Code)
	}
}

func TestOtherSitesAreRefused(t *testing.T) {
	s := newSite(t).signIn()
	for _, w := range []*httptest.ResponseRecorder{
		s.send("/ui/access", "name=a", "Origin", "https://other.example"),
		s.send("/ui/access", "name=b", "Sec-Fetch-Site", "same-site", "Sec-Fetch-Dest", "document"),
		s.send("/ui/access", "", "Sec-Fetch-Site", "same-site", "Sec-Fetch-Dest", "iframe"),
	} {
		if w.Code != 403 {
			t.Errorf("status %d", w.Code)
		}
	}
	if w := s.send("/ui/keys/new?do=create", "alias=half"); w.Code != 200 {
		t.Errorf("a link turns typing into a change: %d", w.Code)
	}
	if has(s.send("/ui/access/edit?of=new-policy&do=save&called=p&document=planted", ""), "planted") {
		t.Error("a link fills in a policy")
	}
	for _, address := range []string{"https://other.example/ui/", "//other.example", "/ui/..//other.example", `/ui/..\..\other.example`, "/ui/%2e%2e/v1/keys"} {
		if got := safeRedirectTarget(address); got != homePath {
			t.Errorf("%s leads to %s", address, got)
		}
	}
}

func TestOwnSessionsActOnIdentitiesOnlyIfMadeAndUsedHere(t *testing.T) {
	s := newSite(t).signIn()
	if w := s.send("/ui/access", "name=a"); w.Code != 303 {
		t.Errorf("made and used here: %d", w.Code)
	}
	c := servicetest.Call(s.root, kms.OpListUsers, &kms.ListRequest{})
	c.Auth.Header = http.Header{"Authorization": {"Bearer " + s.cookies[sessionCookie.name]}}
	if _, err := s.Service.Do(t.Context(), c); kms.CodeOf(err) != kms.CodeAccessDenied {
		t.Errorf("used elsewhere: %v", err)
	}
	s.cookies[sessionCookie.name] = string(s.must(kms.OpGetSessionToken,
		sessionTokenRequest()).(*kms.SessionTokenAnswer).SessionToken)
	if w := s.send("/ui/access", "name=b"); w.Code != 403 {
		t.Errorf("made elsewhere: %d", w.Code)
	}
}

func TestFormsChangeWhatTheySay(t *testing.T) {
	s := newSite(t).signIn()
	s.addresses()
	key := s.send("/ui/keys/new", "do=create&once=1").Header().Get("Location")
	if again := s.send("/ui/keys/new", "do=create&once=1").Header().Get("Location"); again != key {
		t.Errorf("a form that is sent twice makes %s and %s", key, again)
	}
	iam := "arn:aws:iam::" + s.account
	grant := s.must(kms.OpCreateGrant, &kms.CreateGrantRequest{KeyID: path.Base(key), GranteePrincipal: iam + ":user/u", Operations: []kms.GrantOperation{"Decrypt"}}).(*kms.CreateGrantAnswer).GrantID
	id := s.must(kms.OpCreateAccessKey, &kms.IdentityRequest{Name: "u"}).(*kms.AccessKeyAnswer).AccessKey.AccessKeyID
	s.must(kms.OpCreatePolicyVersion, &kms.CreatePolicyVersionRequest{PolicyARN: iam + ":policy/p", PolicyDocument: identityExample})
	s.must(kms.OpPutUserPolicy, &kms.PutInlinePolicyRequest{Name: "u", PolicyName: "own", PolicyDocument: identityExample})
	user, group, policy := identityPage("user", "u"), identityPage("group", "g"), policyPage(iam+":policy/p")
	s.send("/ui/access?kind=group", "name=g")
	for _, step := range [][3]string{ // Each step has a page, a form, and a text that must appear or disappear.
		{key, "do=alias&alias=a", "Remove alias/a"}, {key, "do=unalias&name=alias/a", "Remove alias/a"},
		{key, "do=tag&tag=t&value=v", ">t=v<"}, {key, "do=untag&name=t", ">t=v<"},
		{key, "do=schedule&days=100", "every 100 days"}, {key, "do=unschedule", "every 100 days"},
		{key, "do=describe&description=ledger", "ledger"}, {key + "/grants", "do=revoke&name=" + grant, "no grants"},
		{user, "do=attach&what=p", "Detach"}, {user, "do=detach&what=p", "Detach"}, {user, "do=delete&what=own", "Delete own"},
		{user, "do=Inactive&what=" + id, "Deactivate"}, {user, "do=Active&what=" + id, "Deactivate"},
		{user, "do=join&what=g", "Leave g"}, {user, "do=leave&what=g", "Leave g"},
		{group, "do=join&what=u", "Remove u"}, {group, "do=leave&what=u", "Remove u"},
		{policy, "do=use&what=v2", "Document v2"}, {policy, "do=delete&what=v1", "Use v1"},
	} {
		before := has(s.send(step[0], ""), step[2])
		if w := s.send(step[0], step[1]); w.Code != 303 || has(s.send(step[0], ""), "lockstep </code>") || has(s.send(step[0], ""), step[2]) == before {
			t.Errorf("%s: %d; it has no command, or %q is as before", step[1], w.Code, step[2])
		}
	}
	if w := s.send(key+"/retire", "do=delete&days=7"); w.Code != 400 {
		t.Errorf("a deletion that is not confirmed: %d", w.Code)
	}
}

func TestRevocationNamesTheSitesThatLackIt(t *testing.T) {
	s := newSite(t).signIn()
	s.sites.Sites = []kms.Site{{Name: "a"}, {Name: "b", ServesUntil: new(kms.Time(86400_000))},
		{Name: "c", Unfenced: []string{"c1"}}}
	key := s.send("/ui/keys/new", "do=create").Header().Get("Location")
	if has(s.send(key, ""), "old state") {
		t.Error("creating a key counts as a revocation")
	}
	s.send(key+"/retire", "do=disable")
	w := s.send(key, "")
	if !has(w, "site b are unreachable, and may serve the old state until 1970-01-02") || !has(w, "site c were left") ||
		has(w, "site a ") {
		t.Error(w.Body)
	}
}

func TestRevocationNamesTheNodesThatLackIt(t *testing.T) {
	s := newSite(t).signIn()
	key := s.send("/ui/keys/new", "do=create").Header().Get("Location")
	s.SetFaults(servicetest.Faults{
		AwaitAll: func(context.Context, uint64) ([]string, error) { return []string{"n3"}, nil }})
	s.send(key+"/retire", "do=disable")
	if w := s.send(key, ""); !has(w, "Not confirmed by n3.") {
		t.Error(w.Body)
	}
}

func TestFailuresAreLogged(t *testing.T) {
	s := newSite(t).signIn()
	s.SetFaults(servicetest.Faults{Audit: func([]byte) error { return errors.New("disk full") }})
	if w := s.send("/ui/keys", ""); w.Code != 503 || !strings.Contains(s.log.String(), "audit_blocked") || s.cookies[sessionCookie.name] == "" {
		t.Errorf("%d, logged %q", w.Code, &s.log)
	}
}

func (s *site) startForm() string {
	s.send(startPath, "")
	return "shares=2&ticket=" + s.cookies[ticketCookie.name]
}

func TestFirstStartIsLocalAtLoopbackAddressesOnly(t *testing.T) {
	s := newSite(t)
	s.system.fresh = true
	if s.send(startPath, "shares=2"); s.system.caller.Addr != "" {
		t.Error("shares were made for a browser that keeps no cookies")
	}
	for _, tt := range []struct {
		origin, header string
		local          bool
	}{{"http://127.0.0.1:8200", "Accept", true}, {"http://rebound.example", "Accept", false}, {"http://localhost", "Accept", true}, {"http://localhost", "Via", false}} {
		if s.send(tt.origin+startPath, s.startForm(), "Origin", tt.origin, tt.header, "x"); s.system.caller.Loopback != tt.local {
			t.Errorf("%+v", tt)
		}
	}
}

func TestRecipientsAreListedAboveEveryShareField(t *testing.T) {
	s := newSite(t)
	wantList := func(path string) {
		t.Helper()
		above, _, hasField := strings.Cut(s.send(path, "").Body.String(), `name="share"`)
		for _, want := range []string{"kms1 relays", "kms2:8300 or &lt;copy&gt;:9"} {
			if !hasField || !strings.Contains(above, want) {
				t.Errorf("%s lacks %q above a field for a share:\n%s", path, want, above)
			}
		}
	}
	s.system.sealed = true
	wantList(unsealPath)

	s.system.fresh = true
	s.send(startPath, s.startForm())
	s.system.fresh = false
	wantList(provePath)
}

func TestAShareIsShownOnce(t *testing.T) {
	s := newSite(t)
	s.system.fresh = true
	first := s.startForm()
	form := "show=0&handouts=" + regexp.MustCompile(`"handouts" value="(.*?)"`).FindStringSubmatch(s.send(startPath, first).Body.String())[1]
	if has(s.send(startPath, first), "handouts") {
		t.Error("a form that is sent again makes other shares")
	}
	s.system.fresh, s.system.sealed = false, true
	if to := s.send(unsealPath, "").Header().Get("Location"); to != provePath {
		t.Errorf("unsealing before the proof leads to %q", to)
	}
	if !has(s.send(startPath, form), "share-one") || has(s.send(startPath, form), "share-") {
		t.Error("not once")
	}
	var c initProgress
	unpack(s.cookies[startCookie.name], &c)
	c.Next = 0
	if s.cookies[startCookie.name] = pack(c); has(s.send(startPath, form), "share-one") {
		t.Error("what the browser still has opens a share that was shown")
	}
	if c.Shares = slices.Repeat(c.Shares[:1], maxShares); len(pack(c)) > maxCookieBytes {
		t.Error("the cookie has no room for the most shares")
	}
}

func TestTheWayBackBelongsToItsSignIn(t *testing.T) {
	s, issuer := newSite(t), oidctest.New(t)
	var token atomic.Value
	issuer.Intercept(func(w http.ResponseWriter, q *http.Request) bool {
		if q.URL.Path == "/keys" {
			fmt.Fprint(w, issuer.Keys())
		} else { // This body serves as both the discovery document and the token response.
			fmt.Fprintf(w, `{"issuer":"%s","jwks_uri":"%[1]s/keys","authorization_endpoint":"%[1]s/a","token_endpoint":"%[1]s/t","id_token":"%v"}`, issuer.URL(), token.Load())
		}
		return true
	})
	arn := s.must(kms.OpCreateOIDCProvider, &kms.CreateOIDCProviderRequest{URL: issuer.URL(), CACertificate: issuer.CA(), ClientIDList: []string{"ui", "ci"},
		Tags: map[string]string{kms.ConsoleTag: "ui"}}).(*kms.OIDCProviderAnswer).Provider.ARN
	s.must(kms.OpCreateRole, &kms.CreateRoleRequest{Name: "r", AssumeRolePolicyDocument: kms.PolicyDocument(
		`{"Version":"2012-10-17","Statement":[{"Effect":"Allow","Action":"sts:AssumeRoleWithWebIdentity","Principal":{"Federated":"` + arn + `"}}]}`)})
	s.send(signInPath, "do=provider&role=r")
	var l providerLogin
	unpack(s.cookies[loginCookie.name], &l)
	for _, wrong := range []string{"", "state", "account", "nonce", "aud"} {
		with := map[string]string{"state": l.State, "account": s.account, "nonce": l.Nonce, "aud": "ui", wrong: "ci"}
		s.cookies = map[string]string{loginCookie.name: pack(l)}
		token.Store(issuer.Token(map[string]any{"sub": "17", "aud": with["aud"], "nonce": with["nonce"]}))
		w := s.send(link(signInPath+"/"+with["account"], "state", with["state"], "code", "the-code"), "")
		if (s.cookies[sessionCookie.name] != "") != (wrong == "") {
			t.Errorf("with a wrong %q: %d", wrong, w.Code)
		}
	}
	if trail := string(s.Lines()); strings.Contains(trail, "the-code") || strings.Contains(trail, string(l.Verifier)) {
		t.Error("the trail has the code or its verifier")
	}
}

func TestCommandsKeepTextAsText(t *testing.T) {
	got := commandLine("lockstep", commands[kms.OpSearchKeys], &kms.SearchKeysRequest{Query: "--a '$(b)\x03", KeyState: "Enabled"})
	if want := `lockstep key search --state Enabled -- '--a '\''$(b)` + "\uFFFD'"; got != want {
		t.Errorf("%s, want %s", got, want)
	}
}

// Whatever a form and the non-session cookies contain, the response is a page that shows it only as escaped text.
func FuzzPages(f *testing.F) {
	s := newSite(f).signIn()
	addresses, session := s.addresses(), s.cookies[sessionCookie.name]
	s.send("/ui/trail", "") // Make the trail create its directory now, because f may not be used for that later.
	for i := range addresses {
		f.Add(uint8(i), "do=save&q=<x-typed>&who=<x-typed>&document=</textarea><x-typed>&handouts=W10"+
			"&content=</textarea><x-typed>&prefix=<x-typed>/&admins=<x-typed>&grantee=<x-typed>&since=<x-typed>",
			`{"Text":"<x-typed>","Next":-1}`)
		f.Add(uint8(i), "region=%ff", "")
	}
	f.Fuzz(func(t *testing.T, n uint8, form, kept string) {
		i := int(n) % len(pages)
		kept = base64.RawURLEncoding.EncodeToString([]byte(kept))
		s.cookies = map[string]string{sessionCookie.name: session, flashCookie.name: kept, startCookie.name: kept,
			loginCookie.name: kept}
		address := addresses[i]
		if pages[i].handlePost == nil || pages[i].path == unsealPath {
			query, _ := url.ParseQuery(form)
			address, form = address+"&"+query.Encode(), ""
		}
		if w := s.send(address, form); w.Code == 500 || has(w, "<x-typed") {
			t.Errorf("%s: %d %s", address, w.Code, &s.log)
		}
	})
}

// BenchmarkPages renders pages with 100,000 keys, each with an alias, a description and a tag, on one node without a
// network.
func BenchmarkPages(b *testing.B) {
	s := newSite(b).signIn()
	for i := range 99_999 {
		n := strconv.Itoa(i)
		s.must(kms.OpCreateKey, &kms.CreateKeyRequest{AliasName: "alias/customer-" + n, Description: "Files of customer " + n, Tags: map[string]string{"customer": n}})
	}
	measure := func(name, address string) {
		b.Run(name, func(b *testing.B) {
			best := time.Hour
			for b.Loop() {
				began := time.Now()
				if w := s.send(address, ""); w.Code != 200 {
					b.Fatal(w.Code)
				}
				best = min(best, time.Since(began))
			}
			b.ReportMetric(best.Seconds()*1000, "best-ms")
		})
	}
	measure("search through all", "/ui/keys?q=nowhere")
	for i, address := range s.addresses() {
		if section := pages[i].section; section != "" && section != "Trail" { // bench/lookup measures real trails.
			measure(pages[i].template, address)
		}
	}
}

func TestANodeThatHasNotJoinedOffersNoInitOrRestore(t *testing.T) {
	s := newSite(t)
	s.system.fresh, s.system.lag = true, -1
	if w := s.send(startPath, ""); !has(w, "Waiting for the other nodes") || has(w, "restore") ||
		has(w, "operator init") {
		t.Error(w.Body)
	}
}
