package vault

import (
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/auth/oidc/oidctest"
	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/servicetest"
)

const (
	ciPath     = "auth/approle/role/ci/"
	trustMount = `{"Version":"2012-10-17","Statement":{"Effect":"Allow","Action":"sts:AssumeRoleWithWebIdentity",
		"Principal":{"Federated":"auth/approle"}%s}}`
)

// appRole creates the role ci with the role id ci-id.
func (l logins) appRole(q kms.UpdateRoleRequest) logins {
	l.do(kms.OpCreateRole, &kms.CreateRoleRequest{Name: "ci",
		AssumeRolePolicyDocument: kms.PolicyDocument(fmt.Sprintf(trustMount, ""))})
	q.Name, q.RoleID = "ci", new("ci-id")
	l.do(kms.OpUpdateRole, &q)
	return l
}

func (c caller) secretID(body string) string {
	c.t.Helper()
	return c.send("PUT", ciPath+"secret-id", body).is(200).text("data.secret_id")
}

func (c caller) logInWith(secret string) reply {
	return c.send("PUT", "auth/approle/login", fmt.Sprintf(`{"role_id":"ci-id","secret_id":%q}`, secret))
}

func (c caller) renew(body string) reply { return c.send("PUT", "auth/token/renew-self", body) }

// sweepLeaves checks how many records of a kind are left after some time.
func (l logins) sweepLeaves(after time.Duration, kind fsm.Kind, want int) {
	l.t.Helper()
	l.cluster.Advance(after)
	err := l.node.Service.SweepRevocations(l.t.Context())
	if s := l.cluster.State(); err != nil || s.Count(kind)-len(s.Deleted(kind)) != want {
		l.t.Errorf("%d records of a %s are left, want %d (%v)", s.Count(kind)-len(s.Deleted(kind)), kind, want, err)
	}
}

func TestSecretIDsEnd(t *testing.T) {
	l := newLogins(t).appRole(kms.UpdateRoleRequest{SecretIDTTL: new(600), SecretIDUses: new(2)})
	for _, body := range []string{`{"ttl":601}`, `{"ttl":0}`, `{"num_uses":3}`, `{"num_uses":0}`, `{"metadata":"a"}`,
		`{"cidr_list":"192.0.2.0/24"}`, `{"metadata":"a=` + strings.Repeat("b", 1024) + `"}`} {
		l.send("PUT", ciPath+"secret-id", body).is(400)
	}
	twice, late, destroyed := l.secretID(`{"metadata":"host=a"}`), l.secretID(""), l.secretID("")
	l.holding(l.logInWith(twice).is(200, `"host":"a"`, `"role_name":"ci"`)).lookup().is(200)
	l.send("PUT", ciPath+"custom-secret-id", `{"secret_id":"`+twice+`"}`).is(400, "already")
	l.send("PUT", ciPath+"custom-secret-id", `{"secret_id":"ci-id"}`).is(400, "role ID")
	l.logInWith(twice).is(200)
	l.logInWith(twice).is(400, "invalid role or secret ID")
	l.send("PUT", ciPath+"secret-id-accessor/destroy", `{"secret_id_accessor":"`+destroyed+`"}`).is(404)
	l.send("PUT", ciPath+"secret-id/destroy", `{"secret_id":"`+destroyed+`"}`).is(204)
	l.logInWith(destroyed).is(400)
	l.sweepLeaves(590*time.Second, fsm.KindSecretID, 1)
	l.logInWith(late).is(200)
	l.cluster.Advance(10 * time.Second)
	l.logInWith(late).is(400)
	l.send("LIST", ciPath+"secret-id", "").is(404)
	l.sweepLeaves(time.Hour, fsm.KindSecretID, 0)
	if trail := string(l.node.Lines()); strings.Contains(trail, twice) || strings.Contains(trail, destroyed) {
		t.Error("a secret id is in the audit trail")
	}
}

func TestASecretIDOpensOnlyItsRole(t *testing.T) {
	l := newLogins(t).appRole(kms.UpdateRoleRequest{})
	secret := l.secretID("")
	l.holding(l.logInWith(secret)).send("PUT", ciPath+"secret-id", "").is(403)
	l.tenant.send("PUT", ciPath+"secret-id", "").is(404)
	l.send("PUT", "auth/other/role/ci/secret-id", "").is(404)
	l.send("PUT", "auth/other/login", `{"role_id":"ci-id","secret_id":"`+secret+`"}`).is(400)
	l.send("PUT", "auth/approle/login", `{"role_id":"ci","secret_id":"`+secret+`"}`).is(400)
	l.logInWith("").is(400)
	fenced := fmt.Sprintf(trustMount, `,"Condition":{"IpAddress":{"aws:SourceIp":"203.0.113.0/24"}}`)
	l.do(kms.OpUpdateAssumeRolePolicy, &kms.UpdateAssumeRolePolicyRequest{Name: "ci",
		PolicyDocument: kms.PolicyDocument(fenced)})
	l.logInWith(secret).is(403)
	l.do(kms.OpDeleteRole, &kms.IdentityRequest{Name: "ci"})
	l.appRole(kms.UpdateRoleRequest{}).logInWith(secret).is(400)
	l.sweepLeaves(0, fsm.KindSecretID, 0)
}

func TestUsesAreCountedAcrossNodes(t *testing.T) {
	l := newLogins(t).appRole(kms.UpdateRoleRequest{TokenTTL: new(600), TokenUses: new(3), SecretIDUses: new(3)})
	secret, token := l.secretID(""), l.logInWith(l.secretID("")).text("auth.client_token")
	l.withToken("lst" + token[3:]).lookup().is(403)
	_, err := servicetest.DoWithProof(l.node, servicetest.Bearer(kms.SensitiveString(token)), kms.OpGetCallerIdentity,
		&kms.Empty{})
	servicetest.Want(t, "at a door that does not count", err, kms.CodeUnauthenticated)
	l.holding(l.logInWith(l.secretID(""))).send("PUT", "auth/token/create", "").is(400, "child tokens")
	var logins, requests atomic.Int32
	var all sync.WaitGroup
	for range 6 {
		c := l.at(servicetest.Options{Now: l.now}).withToken(token)
		all.Go(func() {
			if c.logInWith(secret).Code == 200 {
				logins.Add(1)
			}
			if c.renew("").Code == 200 {
				requests.Add(1)
			}
		})
	}
	if all.Wait(); logins.Load() != 3 || requests.Load() != 3 {
		t.Errorf("%d logins and %d requests, want 3 of each", logins.Load(), requests.Load())
	}
}

func TestARenewalProlongsTheSameToken(t *testing.T) {
	l := newLogins(t).appRole(kms.UpdateRoleRequest{TokenTTL: new(60), TokenMaxTTL: new(150)})
	secret := l.secretID("")
	idle, busy := l.holding(l.logInWith(secret).is(200, `"lease_duration":60`)), l.holding(l.logInWith(secret))
	l.withToken(busy.header.Get("X-Vault-Token") + "A").lookup().is(403)
	l.cluster.Advance(58 * time.Second)
	busy.renew("").is(200, `"lease_duration":60`)
	l.cluster.Advance(50 * time.Second)
	idle.renew("").is(403)
	busy.renew(`{"increment":"1h"}`).is(200, `"lease_duration":4`)
	l.cluster.Advance(42 * time.Second)
	busy.lookup().is(403)
	l.sweepLeaves(0, fsm.KindStoredToken, 0)
}

func TestAChildEndsWithItsShortenedParent(t *testing.T) {
	l := newLogins(t).appRole(kms.UpdateRoleRequest{TokenTTL: new(600)})
	parent := l.holding(l.logInWith(l.secretID("")))
	child := parent.child("{}")
	grandchild := child.child("{}")
	parent.renew(`{"increment":30}`).is(200)
	child.lookup().is(200)
	l.cluster.Advance(31 * time.Second)
	for _, c := range []caller{parent, child, grandchild} {
		c.lookup().is(403)
		for revision := range l.cluster.State().Index() { // No key of the cache passes as a token.
			key := fmt.Sprint(c.header.Get("X-Vault-Token"), " ", l.cluster.State().Epoch(), revision)
			l.withToken(key).lookup().is(403)
		}
	}
}

func TestAPeriodicTokenLastsUntilItIsRevoked(t *testing.T) {
	l := newLogins(t).appRole(kms.UpdateRoleRequest{TokenTTL: new(32 * 86400), TokenPeriodic: new(true)})
	c := l.holding(l.logInWith(l.secretID("")))
	for range 3 {
		l.sweepLeaves(31*day, fsm.KindStoredToken, 1)
		c.renew(`{"increment":5}`).is(200, `"lease_duration":2764800`)
	}
	child := c.child("{}")
	child.lookup().is(200)
	c.revoke().is(204)
	c.lookup().is(403)
	child.lookup().is(403)
	c = l.holding(l.logInWith(l.secretID("")))
	l.do(kms.OpRevokeSessions, &kms.RevokeSessionsRequest{Name: "ci"})
	c.renew("").is(403)
	l.sweepLeaves(time.Hour, fsm.KindStoredToken, 0)
}

func TestAppRolesLogInWhileCutOffUnlessTheyCount(t *testing.T) {
	l := newLogins(t).appRole(kms.UpdateRoleRequest{TokenTTL: new(600)})
	secret, once := l.secretID(""), l.secretID(`{"num_uses":1}`)
	before := l.holding(l.logInWith(secret))
	l.node.CutOffFor(time.Hour)
	before.renew("").is(200)
	l.cluster.Advance(590 * time.Second)
	before.renew("").is(403, "log in again")
	l.holding(l.logInWith(secret).is(200, "cut off", `"lease_duration":600`)).lookup().is(200)
	l.logInWith(once).is(503)
}

func TestSecretIDsAndTokensAreBounded(t *testing.T) {
	t.Parallel()
	l := newLogins(t).appRole(kms.UpdateRoleRequest{TokenTTL: new(86400)})
	var secret string
	var last caller
	for range 5000 {
		secret = l.secretID("")
		last = l.holding(l.logInWith(secret))
	}
	l.send("PUT", ciPath+"secret-id", "").is(400, "5000 secret ids")
	list := l.send("LIST", ciPath+"secret-id", "").Body.String()
	if n := strings.Count(list[:strings.Index(list, "]")], `","`) + 1; n != 5000 {
		t.Errorf("%d are listed", n)
	}
	l.logInWith(secret).is(200, `"lease_duration":3600`, "5000 renewable tokens")
	l.do(kms.OpUpdateRole, &kms.UpdateRoleRequest{Name: "ci", TokenUses: new(1)})
	l.logInWith(secret).is(400, "5000 renewable tokens")
	last.revoke().is(204)
	l.logInWith(secret).is(200, `"lease_duration":86400`)
}

func TestARoleSaysWhichJWTsItTakesAndForHowLong(t *testing.T) {
	l, issuer := newLogins(t), oidctest.New(t)
	issuer.SetNow(l.now)
	l.do(kms.OpCreateOIDCProvider, &kms.CreateOIDCProviderRequest{URL: "rke", ClientIDList: []string{"vault"},
		JWKS: issuer.Keys()})
	l.do(kms.OpPutAuthMount, &kms.PutAuthMountRequest{Path: "jwt", Issuer: "rke", DefaultRole: "ci"})
	trust := strings.Replace(fmt.Sprintf(trustMount, ""), "auth/approle",
		servicetest.IAMARN(servicetest.Operator, "oidc-provider/rke"), 1)
	l.do(kms.OpCreateRole, &kms.CreateRoleRequest{Name: "ci", AssumeRolePolicyDocument: kms.PolicyDocument(trust)})
	token := func(audience, party string, expired int64) string {
		return issuer.Token(object{"iss": "rke", "sub": "job", "aud": audience, "azp": party,
			"exp": l.now().Unix() - expired})
	}
	login := func(jwt string) reply { return l.send("PUT", "auth/jwt/login", `{"jwt":"`+jwt+`"}`) }
	login(token("vault", "shop", 0)).is(400)
	login(token("vault", "vault", 70)).is(200)
	l.do(kms.OpUpdateRole, &kms.UpdateRoleRequest{Name: "ci", AnyAZP: new(true), ClockLeeway: new(60),
		TokenTTL: new(90)})
	login(token("vault", "shop", 50)).is(200, `"lease_duration":90`)
	login(token("shop", "vault", 0)).is(400)
	login(token("vault", "vault", 70)).is(400)

	q := &kms.AssumeRoleWithWebIdentityRequest{RoleARN: servicetest.IAMARN(servicetest.Operator, "role/ci"),
		RoleSessionName: "job", WebIdentityToken: kms.SensitiveString(token("vault", "shop", 0))}
	if s := l.do(kms.OpAssumeRoleWithWebIdentity, q).(*kms.SessionAnswer); s.Expiration.Sub(l.now()) > 90*time.Second {
		t.Errorf("at another door the session lasts until %v", s.Expiration)
	}
	l.do(kms.OpUpdateRole, &kms.UpdateRoleRequest{Name: "ci", TokenUses: new(1)})
	_, err := l.node.Do(servicetest.Credentials{}, kms.OpAssumeRoleWithWebIdentity, q)
	servicetest.Want(t, "counted uses at another door", err, kms.CodeAccessDenied)
}
