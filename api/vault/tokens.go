package vault

import (
	"cmp"
	"math"
	"time"

	"github.com/lockstep-kms/lockstep/auth"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/gate"
	"github.com/lockstep-kms/lockstep/service/iam"
)

var tokenRoutes = []route{
	{"auth/token/lookup-self", verbs{read: lookupSelf, write: lookupSelf}},
	{"auth/token/renew-self", verbs{write: renewSelf}},
	{"auth/token/create", verbs{write: createToken}},
	{"auth/token/revoke-self", verbs{write: revokeSelf}},
	{"auth/token/lookup", verbs{read: tokenValue.lookup, write: tokenValue.lookup}},
	{"auth/token/renew", verbs{write: tokenValue.renew}},
	{"auth/token/revoke", verbs{write: tokenValue.revoke}},
	{"auth/token/lookup-accessor", verbs{write: tokenAccessor.lookup}},
	{"auth/token/renew-accessor", verbs{write: tokenAccessor.renew}},
	{"auth/token/revoke-accessor", verbs{write: tokenAccessor.revoke}},
	{"auth/token/accessors", verbs{list: unsupported("accessors cannot be listed, because not all tokens are stored. " +
		"The audit log has the accessor of each login, and 'lockstep role revoke-sessions' revokes a role's tokens")}},
	{"auth/{auth...}/login", verbs{write: login}},
	{"auth/{role...}/role-id", verbs{read: readRoleID}},
	{"auth/{role...}/secret-id", verbs{write: createSecretID, list: listSecretIDs}},
	{"auth/{role...}/custom-secret-id", verbs{write: importSecretID}},
	{"auth/{role...}/secret-id/lookup", verbs{write: bySecret.lookUp}},
	{"auth/{role...}/secret-id/destroy", verbs{write: bySecret.destroy, remove: bySecret.destroy}},
	{"auth/{role...}/secret-id-accessor/lookup", verbs{write: byAccessor.lookUp}},
	{"auth/{role...}/secret-id-accessor/destroy", verbs{write: byAccessor.destroy, remove: byAccessor.destroy}},
	{"sys/capabilities-self", verbs{write: capabilitiesSelf}},
}

// defaultLease is the lease_duration reported for a token that never expires. The token keeps working after that time.
// Reporting 0 would make clients log in again in a tight loop.
const defaultLease = time.Hour

// identify authenticates the request's token. It requires no permission.
func (r *request) identify() (*iam.Token, error) {
	return call[iam.Token](r, kms.OpGetCallerIdentity, &iam.TokenRequest{}, allowStale)
}

// authResponse returns the response to a login or renewal. It reports every token as renewable, although only stored
// ones are prolonged. Clients log in again when renewals run short, and without renewals some never would.
func authResponse(token kms.SensitiveString, accessor string, lease time.Duration, metadata object) *response {
	return &response{auth: object{
		"client_token": token, "accessor": accessor, "policies": []string{}, "token_policies": []string{}, "metadata": metadata,
		"lease_duration": seconds(lease), "renewable": true, "entity_id": "", "token_type": "service", "orphan": true,
		"mfa_requirement": nil, "num_uses": 0,
	}}
}

// seconds converts d to whole seconds. It returns at least 1, because 0 means "forever" to Vault clients.
func seconds(d time.Duration) int { return max(1, int(d/time.Second)) }

// wholeSeconds rounds up, so that only no time at all becomes 0, which means a default or no limit.
func wholeSeconds(d time.Duration) int { return int(min(math.Ceil(d.Seconds()), math.MaxInt32)) }

// countUse takes one use of a token that has counted uses, however many calls to the gate the request makes.
func (r *request) countUse(op *kms.Operation) error {
	if r.rules.UseCounted || op == kms.OpUseOwnSession || !auth.IsCountedToken(r.token) {
		return nil
	}
	_, err := r.do(kms.OpUseOwnSession, &kms.Empty{}, func(c *gate.Call) { c.Malformed = nil })
	r.rules.UseCounted = err == nil
	return err
}

func metadataOf(t *iam.Token) object { return object{"role_name": t.Name, "arn": t.ARN} }

func lookupSelf(r *request) (*response, error) {
	t, err := r.identify()
	if err != nil {
		return nil, err
	}
	return lookupResponse(r.token, t), nil
}

func lookupResponse(token kms.SensitiveString, t *iam.Token) *response {
	data := object{
		"id": token, "accessor": t.AccessKeyID, "policies": []string{}, "path": "auth/approle/login",
		"meta": metadataOf(t), "display_name": t.Name, "num_uses": 0, "orphan": true, "creation_time": 0,
		"creation_ttl": 0, "ttl": 0, "expire_time": nil,
		"explicit_max_ttl": 0, "renewable": false, "entity_id": "", "type": "service",
	}
	if !t.Expires.IsZero() {
		life := seconds(t.Expires.Sub(t.Issued))
		data["creation_time"], data["creation_ttl"], data["explicit_max_ttl"] = t.Issued.Unix(), life, life
		data["ttl"], data["expire_time"] = seconds(t.Left), t.Expires
		data["issue_time"], data["orphan"] = t.Issued, !t.Child
		data["path"], data["renewable"] = "auth/token/create", true // see authResponse
	}
	if l := t.Settings; l.TokenTTL > 0 {
		data["creation_ttl"] = l.TokenTTL
		data["num_uses"] = t.UsesLeft
		data["explicit_max_ttl"] = 0
		if l.TokenPeriodic {
			data["period"] = l.TokenTTL
			data["explicit_max_ttl"] = l.TokenMaxTTL
		} else if iam.HasFixedLifetime(l) {
			data["explicit_max_ttl"] = l.TokenTTL
		}
	}
	return &response{data: data}
}

// renewSelf prolongs a stored token. Of any other it confirms that it still works, and reports the lease that is left.
func renewSelf(r *request) (*response, error) {
	increment := r.duration("increment")
	t, err := call[iam.Token](r, kms.OpGetCallerIdentity, &iam.TokenRequest{Renew: true}, allowStale)
	if err != nil {
		return nil, err
	}
	if t.Renewable {
		renewed, err := call[iam.Renewal](r, kms.OpRenewOwnSession, &iam.Renewal{Seconds: wholeSeconds(increment)})
		if err != nil {
			return nil, err
		}
		t.Left = time.Duration(renewed.Seconds) * time.Second
	}
	return renewalResponse(r.token, t, increment), nil
}

// renewalResponse describes a token after its renewal. It warns if the token got less time than was asked for.
func renewalResponse(token kms.SensitiveString, t *iam.Token, increment time.Duration) *response {
	a := authResponse(token, t.AccessKeyID, t.Left, metadataOf(t))
	wanted := time.Duration(t.Settings.TokenTTL) * time.Second
	if !t.Settings.TokenPeriodic {
		wanted = cmp.Or(increment, wanted)
	}
	switch {
	case t.Expires.IsZero():
		a.auth["lease_duration"] = seconds(cmp.Or(increment, defaultLease))
	case t.Settings.TokenTTL == 0:
		a.warnings = []string{"the token's expiry is unchanged: only stored tokens can be extended. To get a stored " +
			"token, log in to a role with --token-max-ttl or --token-periodic"}
	case !t.Renewable:
		a.warnings = []string{"the token's expiry is unchanged, because the site is cut off from the leader"}
	case iam.HasFixedLifetime(t.Settings):
		a.warnings = []string{iam.FixedLifetimeWarning}
	case t.Left < wanted:
		a.warnings = []string{"TTL value is capped at the token's maximum lifetime: log in again before it expires"}
	}
	a.auth["num_uses"] = t.UsesLeft
	a.auth["orphan"] = !t.Child
	return a
}

// revokeSelf ends a session and its children. An access key is refused, because both alternatives do harm. Clients
// revoke whenever they stop, so deleting the key would lock them out permanently. Reporting success without deleting it
// would tell the owner of a leaked token that the token is harmless.
func revokeSelf(r *request) (*response, error) {
	_, err := call[kms.Empty](r, kms.OpRevokeOwnSession, &kms.Empty{})
	return nil, err
}

// createToken creates a session with the caller's own permissions, which ends no later than the caller's token.
func createToken(r *request) (*response, error) {
	r.forbid("a child token has the same permissions as its parent; for fewer permissions, create a "+
		"user or a role, as with 'lockstep user create NAME --policy POLICY --access-key'", "policies", "entity_alias")
	r.forbid("a child token is a session with a fixed expiry time", "id", "period", "num_uses", "no_parent")
	for _, name := range []string{"display_name", "renewable", "type"} { // Vault's Go client always sends these.
		r.has(name)
	}
	ttl := cmp.Or(r.duration("ttl"), r.duration("lease"), defaultLease)
	ttl = min(ttl, cmp.Or(r.duration("explicit_max_ttl"), ttl))
	s, err := call[kms.SessionTokenAnswer](r, kms.OpGetSessionToken,
		&iam.ChildRequest{DurationSeconds: seconds(ttl), Whole: true})
	if err != nil {
		return nil, err
	}
	lease := time.Until(s.Expiration)
	a := authResponse(s.SessionToken, s.AccessKeyID, lease, nil)
	// Report the token as not renewable. It did not come from a login, so the client has no login to repeat when the
	// lease runs short.
	a.auth["orphan"], a.auth["renewable"] = false, false
	if lease < ttl-time.Minute {
		a.warnings = []string{"the token lasts only " + kms.ShortDuration(lease.Round(time.Second)) +
			": its lifetime is limited by its parent, by the maximum of 36h (1h for the root user), and by the lease " +
			"if the site is cut off"}
	}
	return a, nil
}
