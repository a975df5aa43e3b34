package vault

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/auth"
	"github.com/lockstep-kms/lockstep/auth/oidc/oidctest"
	"github.com/lockstep-kms/lockstep/fsm/level"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/servicetest"
)

// logins is a cluster whose nodes follow its log time. The caller is the operator's root.
type logins struct {
	caller
	tenant caller // a caller whose direct calls act as the root of another account
}

const tenantID = "111122223333"

func newLogins(t *testing.T) logins { return newLoginsAt(t, level.Newest) }

func newLoginsAt(t *testing.T, taken uint32) logins {
	c := newCallerAt(t, taken)
	l := logins{caller: c}
	l.caller = c.at(servicetest.Options{Now: l.now})
	a := l.direct(kms.OpCreateAccount, &kms.CreateAccountRequest{AccountID: tenantID}).(*kms.CreateAccountAnswer)
	l.tenant = l.as(servicetest.Credentials{AccessKeyID: a.AccessKeyID, Secret: string(a.SecretAccessKey)})
	return l
}

func (l logins) now() time.Time { return kms.Time(l.cluster.Now()) }

// do calls an operation with the caller's access key, bypassing the Vault door.
func (c caller) do(op *kms.Operation, request any) any {
	c.t.Helper()
	id, secret, _ := strings.Cut(c.header.Get("X-Vault-Token"), ".")
	a, err := c.node.Do(servicetest.Credentials{AccessKeyID: id, Secret: secret}, op, request)
	if err != nil {
		c.t.Fatalf("%s: %v", op.Name, err)
	}
	return a
}

// issuer returns a new issuer that the accounts of the owners trust.
func (l logins) issuer(owners ...caller) *oidctest.Issuer {
	i := oidctest.New(l.t)
	i.SetNow(l.now)
	for _, owner := range owners {
		owner.do(kms.OpCreateOIDCProvider, &kms.CreateOIDCProviderRequest{URL: i.URL(), ClientIDList: []string{"vault"},
			JWKS: i.Keys()})
	}
	return i
}

// webRole creates a role that trusts every token of the issuers.
func (c caller) webRole(q kms.CreateRoleRequest, issuers ...*oidctest.Issuer) {
	account := c.do(kms.OpGetCallerIdentity, &kms.Empty{}).(*kms.CallerIdentityAnswer).Account
	var providers []string
	for _, i := range issuers {
		providers = append(providers, servicetest.IAMARN(account, "oidc-provider/"+i.URL()[len("https://"):]))
	}
	q.AssumeRolePolicyDocument = kms.PolicyDocument(`{"Version":"2012-10-17","Statement":{"Effect":"Allow",
		"Action":"sts:AssumeRoleWithWebIdentity",
		"Principal":{"Federated":["` + strings.Join(providers, `","`) + `"]}}}`)
	c.do(kms.OpCreateRole, &q)
}

func (l logins) login(mount, role string, i *oidctest.Issuer) reply {
	return l.withToken("").send("POST", "auth/"+mount+"/login",
		fmt.Sprintf(`{"role":%q,"jwt":%q}`, role, i.Token(map[string]any{"aud": "vault", "sub": "job"})))
}

// holding returns a caller with the token that a successful login or token/create answered.
func (c caller) holding(r reply) caller {
	c.t.Helper()
	return c.withToken(r.is(200).text("auth.client_token"))
}

func (c caller) child(body string) caller {
	c.t.Helper()
	return c.holding(c.send("POST", "auth/token/create", body))
}

func (c caller) lookup() reply { return c.get("auth/token/lookup-self") }
func (c caller) revoke() reply { return c.send("PUT", "auth/token/revoke-self", "") }

// The gate runs the handler of a stored token's login twice. The harness fails the test if a name is then duplicated.
func TestStoredLoginNotesTransitiveTagsOnce(t *testing.T) {
	l := newLogins(t)
	issuer := l.issuer(l.caller)
	provider := servicetest.IAMARN(servicetest.Operator, "oidc-provider/"+strings.TrimPrefix(issuer.URL(), "https://"))
	l.do(kms.OpCreateRole, &kms.CreateRoleRequest{Name: "app", AssumeRolePolicyDocument: kms.PolicyDocument(`{
		"Version":"2012-10-17","Statement":{"Effect":"Allow","Principal":{"Federated":"` + provider + `"},
		"Action":["sts:AssumeRoleWithWebIdentity","sts:TagSession"]}}`)})
	l.do(kms.OpUpdateRole, &kms.UpdateRoleRequest{Name: "app", TokenTTL: new(600)})

	token := issuer.Token(map[string]any{"aud": "vault", "sub": "job", "https://aws.amazon.com/tags": map[string]any{
		"principal_tags": map[string]any{"Team": []string{"red"}}, "transitive_tag_keys": []string{"Team"}}})
	l.withToken("").send("POST", "auth/jwt/login", fmt.Sprintf(`{"role":"app","jwt":%q}`, token)).is(200)

	records := l.node.Records()
	if got := fmt.Sprint(records[len(records)-1]); !strings.Contains(got, "transitiveTagKeys:[Team]") {
		t.Errorf("got %s, want the transitive tag", got)
	}
}

func TestARolesNameMeansTheAccountOfTheMount(t *testing.T) {
	l := newLogins(t)
	cluster, other := l.issuer(l.caller, l.tenant), l.issuer(l.tenant)
	l.webRole(kms.CreateRoleRequest{Name: "app", Path: "/team/", MaxSessionDuration: new(7200)}, cluster)
	for _, name := range []string{"app", "test-app", "only-here"} {
		l.tenant.webRole(kms.CreateRoleRequest{Name: name}, cluster, other)
	}
	const own, tenants = servicetest.Operator + ":assumed-role/", tenantID + ":assumed-role/"
	for _, mount := range []string{"kubernetes", "k8s-prod", "eu/k8s/login"} {
		l.holding(l.login(mount, "app", cluster).is(200, own+"app/", `"role":"app"`)).lookup().is(200, `"ttl":7200`)
	}
	l.login("k8s-prod", "only-here", cluster).is(403)
	l.login("k8s-prod", "app", other).is(400, "not accepted")
	l.login("k8s-prod", "", cluster).is(400, "missing role")
	l.login("k8s-prod", "team/app", cluster).is(400)
	l.holding(l.login("jwt", servicetest.IAMARN(servicetest.Operator, "role/team/app"), cluster)).lookup().
		is(200, `"ttl":3600`)

	l.do(kms.OpPutAuthMount, &kms.PutAuthMountRequest{Path: "eu/test", AccountID: tenantID, Issuer: cluster.URL(),
		RolePrefix: "test-", DefaultRole: "app"})
	l.login("eu/test", "app", cluster).is(200, tenants+"test-app/")
	l.login("eu/test", "", cluster).is(200, tenants+"test-app/")
	l.login("eu/test", "app", other).is(400, "not accepted")
	l.login("eu/test", servicetest.IAMARN(tenantID, "role/app"), other).is(400, "not accepted")
	l.login("eu/test", servicetest.IAMARN(servicetest.Operator, "role/team/app"), cluster).is(200, own+"app/")
	if r := l.login("eu/test", strings.Repeat("a", 64), other).is(400); strings.Contains(r.Body.String(), tenantID) {
		t.Errorf("a stranger learns the account: %s", r.Body)
	}
	l.do(kms.OpDeleteAuthMount, &kms.AuthMountRequest{Path: "eu/test"})
	l.login("eu/test", "app", cluster).is(200, own+"app/")
}

func TestAppRoleGivesASessionForAnAccessKey(t *testing.T) {
	l := newLoginsAt(t, level.Floor)
	who := l.user("app", "", "GenerateRandom")
	login := func(mount string) caller {
		return l.holding(l.withToken("").send("PUT", "auth/"+mount+"/login",
			fmt.Sprintf(`{"role_id":%q,"secret_id":%q}`, who.AccessKeyID, who.Secret)))
	}
	wantNamed := func(want int) {
		t.Helper()
		got := l.direct(kms.OpListLockedKeys, &kms.ListLockedKeysRequest{}).(*kms.ListLockedKeysAnswer).Logins
		if len(got) != want || (want > 0 && !strings.HasSuffix(got[0].ARN, ":user/app")) {
			t.Errorf("got the weak logins %v, want %d", got, want)
		}
	}
	wantNamed(0)
	login("approle").revoke().is(400, "not revoked") // as on the nodes of release 9
	wantNamed(1)
	l.do(kms.OpPutAuthMount, &kms.PutAuthMountRequest{Path: "approle", AccountID: tenantID})
	login("approle").revoke().is(400, "not revoked")
	l.do(kms.OpPutAuthMount, &kms.PutAuthMountRequest{Path: "approle"})
	login("approle").revoke().is(204)
	wantNamed(0)

	l.do(kms.OpDeleteAuthMount, &kms.AuthMountRequest{Path: "approle"})
	l.cluster.TakeLevel()
	for _, mount := range []string{"approle", "approle-ci"} {
		c := login(mount)
		c.transit("random", "").is(200)
		c.revoke().is(204)
		c.transit("random", "").is(403)
	}
	l.as(who).transit("random", "").is(200)
	l.send("PUT", "auth/approle-ci/login", `{"role_id":"a","secret_id":"b"}`).is(400, "invalid role or secret ID")
}

// presenting returns a caller whose connections have a client certificate.
func (c caller) presenting(cert *x509.Certificate) caller {
	inner := c.door
	c.door = http.HandlerFunc(func(w http.ResponseWriter, q *http.Request) {
		q.TLS = &tls.ConnectionState{PeerCertificates: []*x509.Certificate{cert}}
		inner.ServeHTTP(w, q)
	})
	return c
}

func TestACertificateLogsInToTheRoleOfItsTrustAnchor(t *testing.T) {
	l := newLogins(t)
	ca := servicetest.NewIssuingCA(t, l.now())
	l.tenant.do(kms.OpCreateTrustAnchor, &kms.CreateTrustAnchorRequest{Name: "office", Certificate: ca.PEM(),
		Mappings: []kms.CertificateMapping{{Role: "till", CommonName: "till-*"}, {Role: "admin", CommonName: "*-1"}}})
	for _, name := range []string{"till", "admin"} {
		l.tenant.do(kms.OpCreateRole, &kms.CreateRoleRequest{Name: name, AssumeRolePolicyDocument: `{"Version":
			"2012-10-17","Statement":{"Effect":"Allow","Action":"sts:AssumeRole",
			"Principal":{"Service":"rolesanywhere.amazonaws.com"}}}`})
	}
	// The caller also holds the root's token, which must play no part.
	till := l.presenting(ca.Client(t, "till-1", func(c *x509.Certificate) { c.NotAfter = l.now().Add(time.Minute) }))
	login := func(c caller, body string) reply { return c.send("PUT", "auth/cert/login", body) }
	login(till, "null").is(400, "no trust anchor")
	l.do(kms.OpPutAuthMount, &kms.PutAuthMountRequest{Path: "cert", AccountID: tenantID})
	for _, body := range []string{"null", `{"name":""}`, `{"name":"till"}`, `{"name":"office"}`} {
		l.holding(login(till, body).is(200, `"cert_name"`)).lookup().is(200, tenantID+":assumed-role/till/", `"ttl":59`)
	}
	login(till, `{"name":"admin"}`).is(403, "maps the certificate to the role till")
	login(l.presenting(ca.Client(t, "printer", nil)), "").is(400, "invalid certificate")
	login(l.caller, "").is(400, "client_certificates")
	till.withToken("").lookup().is(403)

	l.tenant.do(kms.OpPutRolePolicy, &kms.PutInlinePolicyRequest{Name: "till", PolicyName: "p",
		PolicyDocument: `{"Version":"2012-10-17","Statement":{"Effect":"Deny","Action":"sts:*","Resource":"*"}}`})
	login(till, "").is(403)
}

func TestAChildEndsWithItsParent(t *testing.T) {
	l := newLogins(t)
	i := l.issuer(l.caller)
	l.webRole(kms.CreateRoleRequest{Name: "ci"}, i)
	parent := l.holding(l.login("jwt", "ci", i))
	l.cluster.Advance(50 * time.Minute)
	between := l.now().Add(-time.Minute)
	child := parent.child(`{"ttl":"1200s","explicit_max_ttl":"1200s","display_name":"terraform","renewable":false}`)
	child.lookup().is(200, "assumed-role/ci/vault", `"ttl":600`, `"creation_ttl":600`, `"orphan":false`)
	parent.child(`{"ttl":"1h","explicit_max_ttl":"1m"}`).lookup().is(200, `"ttl":60`)
	l.do(kms.OpRevokeSessions, &kms.RevokeSessionsRequest{Name: "ci", Before: &between})
	child.lookup().is(403)

	family := []caller{l.holding(l.login("jwt", "ci", i))}
	for range auth.MaxParents {
		family = append(family, family[len(family)-1].child(""))
	}
	family[auth.MaxParents].send("POST", "auth/token/create", "").is(400, "nest")
	sibling := family[0].child("")
	family[1].revoke().is(204)
	for _, c := range family[1:] {
		c.lookup().is(403)
	}
	sibling.lookup().is(200)
	family[0].revoke().is(204)
	sibling.lookup().is(403)
}

func TestAChildHasNoMoreRightsThanItsParent(t *testing.T) {
	l := newLogins(t)
	const random = `{"Version":"2012-10-17","Statement":{"Effect":"Allow",
		"Action":"kms:GenerateRandom","Resource":"*"}}`
	l.do(kms.OpCreateRole, &kms.CreateRoleRequest{Name: "all", AssumeRolePolicyDocument: `{"Version":"2012-10-17",
		"Statement":{"Effect":"Allow","Action":"sts:AssumeRole","Principal":{"AWS":"` + servicetest.Operator + `"}}}`})
	l.do(kms.OpPutRolePolicy, &kms.PutInlinePolicyRequest{Name: "all", PolicyName: "p",
		PolicyDocument: kms.PolicyDocument(strings.Replace(random, "GenerateRandom", "*", 1))})
	s := l.do(kms.OpAssumeRole, &kms.AssumeRoleRequest{RoleARN: servicetest.IAMARN(servicetest.Operator, "role/all"),
		RoleSessionName: "ann", Policy: random}).(*kms.SessionAnswer)
	child := l.withToken(string(s.SessionToken)).child("")
	child.transit("random", "").is(200)
	child.transit("keys/k", "").is(403)
}

// Each of these clients has its own rule for when to renew and when to log in again. None may be left without a token.
func TestClientsLogInAgainBeforeTheirSessionEnds(t *testing.T) {
	l := newLogins(t)
	i := l.issuer(l.caller)
	l.webRole(kms.CreateRoleRequest{Name: "app"}, i)
	for name, client := range map[string]struct {
		wait     func(lease int) int // seconds until the next renewal
		tooShort int                 // It logs in again at a lease of at most this, and after a refusal.
	}{
		"Spring Vault":         {func(lease int) int { return max(1, lease-5) }, 7},
		"MinIO KES":            {func(lease int) int { return max(1, lease/2) }, 0},
		"vault-kubernetes-kms": {func(int) int { return 60 }, 0},
	} {
		c := l.holding(l.login("kubernetes", "app", i))
		for lease := 3600; lease > client.tooShort; {
			l.cluster.Advance(time.Duration(client.wait(lease)) * time.Second)
			var renewal struct {
				Auth struct {
					Lease int `json:"lease_duration"`
				}
			}
			if err := json.Unmarshal(c.send("POST", "auth/token/renew-self", "").Body.Bytes(), &renewal); err != nil {
				t.Fatal(err)
			}
			lease = renewal.Auth.Lease
		}
		if c.lookup().Code != http.StatusOK {
			t.Errorf("%s logs in again only after its session has ended", name)
		}
	}
}
