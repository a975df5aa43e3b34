package vault

import (
	"strings"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/kms"
)

const deadToken = `["permission denied","invalid token"]`

func TestDeadTokensAreInvalidOnEveryRoute(t *testing.T) {
	l := newLogins(t).appRole(kms.UpdateRoleRequest{TokenTTL: new(600)})
	login := func() caller { return l.holding(l.logInWith(l.secretID(""))) }
	check := func(tokens ...caller) {
		t.Helper()
		for _, c := range tokens {
			for _, rt := range allRoutes() {
				for verb := range rt.verbs {
					if c.withToken("").send(verb, samplePath(rt), "").Code == 403 {
						c.send(verb, samplePath(rt), "").is(403, deadToken)
					}
				}
			}
			c.transit("encrypt/k", `"batch_input":[{"plaintext":""}]`).is(403, deadToken)
		}
	}
	check(l.withToken("hvs.from-vault"), l.withToken(l.cluster.Root.AccessKeyID+".wrong"))

	stored, sealed := login(), l.child("{}")
	child := stored.child("{}")
	stored.revoke().is(204)
	sealed.revoke().is(204)
	check(stored, sealed, child)

	stored, sealed = login(), l.child("{}")
	l.cluster.Advance(2 * time.Hour)
	check(stored, sealed)

	l.do(kms.OpUpdateRole, &kms.UpdateRoleRequest{Name: "ci", TokenUses: new(1)})
	usedUp, unused := login(), login()
	usedUp.lookup().is(200)
	check(usedUp)
	l.do(kms.OpRevokeSessions, &kms.RevokeSessionsRequest{Name: "ci"})
	check(unused)
}

func TestLiveTokensAreNeverCalledInvalid(t *testing.T) {
	l := newLogins(t).appRole(kms.UpdateRoleRequest{})
	c := l.holding(l.logInWith(l.secretID("")))
	l.cluster.Advance(59 * time.Minute)
	for _, r := range []reply{
		c.get("secret/data/db"), c.get("secret/data/invalid%20token"), c.transit("encrypt/k", `"plaintext":""`),
		c.renew(""), l.send("PUT", "auth/token/lookup", `{"token":"another"}`), c.withToken("").lookup(),
	} {
		if strings.Contains(r.is(403).Body.String(), invalidToken) {
			t.Errorf("%s: %s", r.what, r.Body)
		}
	}
}

func TestResponsesSayWhenRenewalDoesNotExtend(t *testing.T) {
	const none, fixed = `"warnings":null`, "does not extend"
	for _, row := range []struct {
		ttl, maxTTL    int
		periodic       bool
		login, renewal string
	}{
		{0, 0, false, none, "expiry is unchanged"},
		{60, 0, false, fixed, fixed},
		{60, 60, true, fixed, fixed},
		{60, 70, false, none, "capped"},
		{60, 600, false, none, none},
		{60, 0, true, none, none},
	} {
		l := newLogins(t).appRole(kms.UpdateRoleRequest{TokenTTL: &row.ttl, TokenMaxTTL: &row.maxTTL,
			TokenPeriodic: &row.periodic})
		c := l.holding(l.logInWith(l.secretID("")).is(200, row.login))
		l.cluster.Advance(30 * time.Second)
		c.renew("").is(200, row.renewal)
		l.send("PUT", "auth/token/renew", `{"token":"`+c.header.Get("X-Vault-Token")+`"}`).is(200, row.renewal)
		if row.login == fixed {
			c.lookup().is(200, `"explicit_max_ttl":60`)
		}
	}
}
