package vault

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/servicetest"
)

var otherTokenRoutes = strings.Fields("lookup lookup-accessor renew renew-accessor revoke revoke-accessor")

// issued is a token and a caller that holds it.
type issued struct {
	caller
	token, accessor string
}

func (c caller) issued(r reply) issued {
	return issued{c.holding(r), r.text("auth.client_token"), r.text("auth.accessor")}
}

func (c caller) storedToken() issued { return c.issued(c.logInWith(c.secretID(""))) }

func (c caller) sealedToken() issued {
	return c.issued(c.send("POST", "auth/token/create", `{"ttl":"36h"}`))
}

func (c caller) keyToken(who servicetest.Credentials) issued {
	return issued{c.as(who), who.AccessKeyID + "." + who.Secret, who.AccessKeyID}
}

// on sends a request about another token.
func (c caller) on(route string, other issued) reply {
	body := fmt.Sprintf(`{"token":%q}`, other.token)
	if strings.HasSuffix(route, "accessor") {
		body = fmt.Sprintf(`{"accessor":%q}`, other.accessor)
	}
	return c.send("POST", "auth/token/"+route, body)
}

func TestLookUpAndRenewAnotherToken(t *testing.T) {
	l := newLogins(t).appRole(kms.UpdateRoleRequest{TokenTTL: new(600), TokenMaxTTL: new(1500)})
	stored, key := l.storedToken(), l.keyToken(l.user("app", "", "GenerateRandom"))
	child := stored.sealedToken()
	for _, other := range []issued{stored, child, key} {
		l.on("lookup", other).is(200, other.token, `"accessor":"`+other.accessor, `"warnings":null`)
		other.token += "A"
		l.on("lookup", other).is(403, "bad token")
		l.on("renew", other).is(400, "token not found")
		l.on("revoke", other).is(400, "token not found")
		l.on("revoke-accessor", issued{accessor: other.token}).is(200, "No token found")
	}
	l.on("lookup-accessor", stored).is(200, `"id":""`, `"role_name":"ci"`)
	l.on("lookup-accessor", key).is(200, `"id":""`, `"expire_time":null`)
	l.on("lookup-accessor", child).is(400, "cannot tell")
	l.on("renew-accessor", child).is(400, "cannot tell")
	l.on("renew", child).is(200, "expiry is unchanged", `"orphan":false`)
	l.on("renew", key).is(200, `"lease_duration":3600`)
	l.on("revoke", key).is(400, "access-key deactivate")
	l.on("revoke-accessor", key).is(400, "access-key deactivate")
	l.on("revoke", issued{}).is(400, "missing token")
	l.get("auth/token/lookup?token=a").is(400, "POST")
	l.send("LIST", "auth/token/accessors", "").is(400, "cannot be listed")

	l.cluster.Advance(500 * time.Second)
	l.on("renew", stored).is(200, stored.token, `"lease_duration":600`, `"warnings":null`)
	l.cluster.Advance(550 * time.Second)
	l.on("lookup", child).is(403, "bad token")
	l.on("renew-accessor", stored).is(200, `"client_token":""`, `"lease_duration":4`)
	l.cluster.Advance(400 * time.Second)
	stored.lookup().is(200)
	l.cluster.Advance(time.Minute)
	l.on("renew-accessor", stored).is(400, "invalid accessor")
	for _, other := range []issued{stored, child, key} {
		trail := string(l.node.Lines())
		if strings.Contains(trail, other.token[25:]) || !strings.Contains(trail, `"accessor":"`+other.accessor) {
			t.Errorf("the audit log has the token of %s, or lacks its accessor", other.accessor)
		}
	}
}

func TestRevokeAnotherToken(t *testing.T) {
	for _, route := range []string{"revoke", "revoke-accessor"} {
		l := newLogins(t).appRole(kms.UpdateRoleRequest{TokenTTL: new(40 * 3600)})
		user, parent := l.as(l.user("app", "", "GenerateRandom")), l.storedToken()
		var revoked []issued
		for i, issue := range []func() issued{l.storedToken, parent.sealedToken, user.sealedToken} {
			lagging := l.at(servicetest.Options{Now: l.now})
			lagging.node.Lag(true)
			other := issue()
			revoked = append(revoked, other, other.sealedToken())
			status, warnings := 204, []string{}
			if i > 0 && route == "revoke-accessor" {
				status, warnings = 200, []string{"No token found", "now revoked"}
			}
			lagging.on(route, other).is(status, warnings...)
			l.on("lookup-accessor", other).is(400, "invalid accessor")
			l.on(route, other).is(status)
		}
		l.cluster.Advance(36*time.Hour - time.Minute)
		servicetest.Want(t, "sweep", l.node.Service.SweepRevocations(t.Context()), "")
		for _, other := range revoked {
			other.lookup().is(403)
			l.on("lookup", other).is(403, "bad token")
			l.on("renew", other).is(400, "token not found")
		}
		parent.lookup().is(200)
	}
}

func TestRevokedTokenStaysRevoked(t *testing.T) {
	l := newLogins(t).appRole(kms.UpdateRoleRequest{TokenTTL: new(7200)})
	parent, key := l.storedToken(), l.keyToken(l.user("app", "", "GenerateRandom"))
	first, second, ofKey := parent.sealedToken(), parent.sealedToken(), key.sealedToken()
	parent.renew(`{"increment":60}`).is(200)
	first.revoke().is(204)
	l.on("revoke", second).is(204)
	parent.renew("").is(200)

	l.do(kms.OpUpdateAccessKey, &kms.UpdateAccessKeyRequest{Name: "app", AccessKeyID: key.accessor, Status: "Inactive"})
	l.on("lookup", key).is(403)
	l.on("revoke", ofKey).is(204)
	l.do(kms.OpUpdateAccessKey, &kms.UpdateAccessKeyRequest{Name: "app", AccessKeyID: key.accessor, Status: "Active"})

	l.cluster.Advance(time.Hour)
	servicetest.Want(t, "sweep", l.node.Service.SweepRevocations(t.Context()), "")
	for _, other := range []issued{first, second, ofKey} {
		other.lookup().is(403)
	}
}

func TestTokensOfOtherAccountsLookUnknown(t *testing.T) {
	requestID := regexp.MustCompile(`"request_id":"[^"]*"`)
	l := newLogins(t).appRole(kms.UpdateRoleRequest{TokenTTL: new(600)})
	for i, other := range []issued{l.storedToken(), l.sealedToken(), l.keyToken(l.user("app", "", "Encrypt"))} {
		unknown := issued{token: "unknown", accessor: other.accessor[:4] + strings.Repeat("ABC"[i:i+1], 16)}
		for _, route := range otherTokenRoutes {
			got, want := l.tenant.on(route, other), l.tenant.on(route, unknown)
			got.is(want.Code, requestID.Split(want.Body.String(), -1)...)
		}
		other.lookup().is(200)
	}
}

func TestOtherTokensNeedAPermission(t *testing.T) {
	l := newLogins(t).appRole(kms.UpdateRoleRequest{TokenTTL: new(600)})
	c := l.as(l.user("app", "", "GenerateRandom")).sealedToken()
	for _, verb := range []string{"Lookup", "Renew", "Revoke"} {
		l.do(kms.OpPutUserPolicy, &kms.PutInlinePolicyRequest{Name: "app", PolicyName: "tokens",
			PolicyDocument: servicetest.Policy(`{"Effect":"Allow","Action":"vault:` + verb + `Token","Resource":"*"}`)})
		for _, route := range otherTokenRoutes {
			want := strings.HasPrefix(route, strings.ToLower(verb))
			r, capabilities := c.on(route, l.storedToken()), c.capabilities("auth/token/"+route)
			if (r.Code < 300) != want || slices.Contains(capabilities, "update") != want {
				t.Errorf("%s with vault:%sToken: status %d, capabilities %v", route, verb, r.Code, capabilities)
			}
		}
	}
	own, root := l.storedToken(), l.sealedToken()
	root.on("lookup-accessor", root).is(200)
	own.get("auth/token/lookup").is(200, own.accessor)
	own.send("POST", "auth/token/lookup", `{"accessor":"a"}`).is(200, own.accessor, `"warnings":["`)
	own.on("lookup", own).is(200)
	own.on("renew", own).is(200)
	own.on("revoke", own).is(204)
	own.lookup().is(403)
}

func TestLookupTakesNoUse(t *testing.T) {
	l := newLogins(t).appRole(kms.UpdateRoleRequest{TokenTTL: new(600), TokenUses: new(1)})
	once := l.storedToken()
	for _, route := range otherTokenRoutes[:4] {
		l.on(route, once).is(200, `"num_uses":1`)
	}
	once.lookup().is(200)
	l.on("lookup", once).is(403, "bad token")
	l.on("renew-accessor", once).is(400, "invalid accessor")
}
