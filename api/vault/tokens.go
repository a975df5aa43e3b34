package vault

import (
	"cmp"
	"strings"
	"time"

	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/iam"
)

var tokenRoutes = []route{
	{"auth/approle/login", verbs{write: loginAppRole}},
	{"auth/jwt/login", verbs{write: loginJWT}},
	{"auth/kubernetes/login", verbs{write: loginJWT}},
	{"auth/token/lookup-self", verbs{read: lookupSelf, write: lookupSelf}},
	{"auth/token/renew-self", verbs{write: renewSelf}},
	{"auth/token/create", verbs{write: createToken}},
	// revoke-self is refused, because both alternatives do harm. Clients call it whenever they stop, so deleting the
	// access key behind the token would lock them out permanently. Reporting success without deleting the key would
	// tell the owner of a leaked token that the token is harmless.
	{"auth/token/revoke-self", verbs{write: unsupported("the token was not revoked: it ends with its access key " +
		"('lockstep access-key deactivate'), or with its role's sessions ('lockstep role revoke-sessions')")}},
}

// defaultLease is the lease_duration reported for a token that never expires. The token keeps working after that time.
// Reporting 0 would make clients log in again in a tight loop.
const defaultLease = time.Hour

// identify authenticates the request's token. It requires no permission.
func (r *request) identify() (*iam.Token, error) {
	return call[iam.Token](r, kms.OpGetCallerIdentity, &iam.TokenRequest{}, allowStale)
}

// authResponse returns the response to a login or renewal. It reports every token as renewable, although a session
// cannot be renewed. A denied renewal makes clients log in again, and without that prompt some clients never would.
func authResponse(token kms.SensitiveString, accessor string, lease time.Duration, metadata object) *response {
	return &response{auth: object{
		"client_token": token, "accessor": accessor, "policies": []string{}, "token_policies": []string{}, "metadata": metadata,
		"lease_duration": seconds(lease), "renewable": true, "entity_id": "", "token_type": "service", "orphan": true,
		"mfa_requirement": nil, "num_uses": 0,
	}}
}

// seconds converts d to whole seconds. It returns at least 1, because 0 means "forever" to Vault clients.
func seconds(d time.Duration) int { return max(1, int(d/time.Second)) }

func metadataOf(t *iam.Token) object { return object{"role_name": t.Name, "arn": t.ARN} }

func loginAppRole(r *request) (*response, error) {
	r.token = kms.SensitiveString(strings.TrimSpace(r.text("role_id")) + "." + strings.TrimSpace(r.text("secret_id")))
	// Normally a malformed body is reported only after authentication. Here the credentials are in the body, so the
	// error is reported at once.
	r.refused = cmp.Or(r.refused, r.firstErr)
	t, err := r.identify()
	if kms.CodeOf(err) == kms.CodeUnauthenticated {
		return nil, kms.Errorf(kms.CodeValidation, "invalid role or secret ID")
	}
	if err != nil {
		return nil, err
	}
	return authResponse(r.token, t.AccessKeyID, defaultLease, metadataOf(t)), nil
}

func loginJWT(r *request) (*response, error) {
	q := &kms.AssumeRoleWithWebIdentityRequest{RoleARN: r.text("role"), RoleSessionName: doorName,
		WebIdentityToken: kms.SensitiveString(strings.TrimSpace(r.text("jwt")))}
	if !strings.HasPrefix(q.RoleARN, "arn:") {
		r.refuse("role must be the ARN of a role, such as arn:aws:iam::000000000000:role/NAME")
	}
	s, err := call[kms.SessionAnswer](r, kms.OpAssumeRoleWithWebIdentity, q)
	if err != nil {
		return nil, err
	}
	return authResponse(s.SessionToken, s.AccessKeyID, time.Until(s.Expiration),
		object{"role": q.RoleARN, "arn": s.AssumedRoleARN}), nil
}

func lookupSelf(r *request) (*response, error) {
	t, err := r.identify()
	if err != nil {
		return nil, err
	}
	data := object{
		"id": r.token, "accessor": t.AccessKeyID, "policies": []string{}, "path": "auth/approle/login", "meta": metadataOf(t),
		"display_name": t.Name, "num_uses": 0, "orphan": true, "creation_time": 0, "creation_ttl": 0, "ttl": 0, "expire_time": nil,
		"explicit_max_ttl": 0, "renewable": false, "entity_id": "", "type": "service",
	}
	if !t.Expires.IsZero() {
		life := seconds(t.Expires.Sub(t.Issued))
		data["creation_time"], data["creation_ttl"], data["explicit_max_ttl"] = t.Issued.Unix(), life, life
		data["ttl"], data["expire_time"] = seconds(time.Until(t.Expires)), t.Expires
		data["path"], data["renewable"] = "auth/token/create", true // see authResponse
	}
	return &response{data: data}, nil
}

// renewSelf confirms that a non-expiring token still works. It does not extend anything.
func renewSelf(r *request) (*response, error) {
	lease := cmp.Or(r.duration("increment"), defaultLease)
	t, err := call[iam.Token](r, kms.OpGetCallerIdentity, &iam.TokenRequest{Renew: true}, allowStale)
	if err != nil {
		return nil, err
	}
	return authResponse(r.token, t.AccessKeyID, lease, metadataOf(t)), nil
}

// createToken creates a session with the caller's own permissions. The session ends early if the caller's access key
// stops working.
func createToken(r *request) (*response, error) {
	r.forbid("a child token has the rights of its parent; for fewer, make a user or a role", "policies", "entity_alias")
	r.forbid("a child token is a session with a fixed end", "id", "period", "num_uses", "no_parent")
	ttl := cmp.Or(r.duration("ttl"), r.duration("lease"), defaultLease)
	ttl = min(ttl, cmp.Or(r.duration("explicit_max_ttl"), ttl))
	if ttl < 15*time.Minute || ttl > 36*time.Hour {
		r.refuse("ttl must be from 15m to 36h")
	}
	s, err := call[kms.SessionTokenAnswer](r, kms.OpGetSessionToken, &kms.GetSessionTokenRequest{DurationSeconds: new(seconds(ttl))})
	if err != nil {
		return nil, err
	}
	a := authResponse(s.SessionToken, s.AccessKeyID, time.Until(s.Expiration), nil)
	// Report the token as not renewable. It did not come from a login, so the client has no login to repeat when a
	// renewal is denied.
	a.auth["orphan"], a.auth["renewable"] = false, false
	return a, nil
}
