package vault

import (
	"cmp"
	"net/http"
	"strings"
	"time"

	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/gate"
	"github.com/lockstep-kms/lockstep/service/iam"
)

// login serves every mount below auth/. A mount has no type, so the fields of the request say how the caller logs in.
func login(r *request) (*response, error) {
	// Normally a malformed body is reported only after authentication. Here the credentials are in the body, so the
	// error is reported at once.
	r.refused = cmp.Or(r.refused, r.firstErr)
	r.token = "" // A token that the client still holds plays no part, and loses no use.
	switch mount := r.vars["auth"]; {
	case r.has("jwt"):
		return loginJWT(r)
	case r.has("role_id") || mount == "approle":
		return loginAppRole(r)
	case r.has("role") || r.has("token") || r.has("password"):
		r.refused = cmp.Or(r.refused, error(kms.Errorf(kms.CodeValidation,
			"missing jwt: a login needs jwt, or role_id and secret_id, or a client certificate")))
		return loginJWT(r)
	}
	return loginCertificate(r)
}

// atMount makes the mount of the login select the account.
func (r *request) atMount(*gate.Call) { r.rules.AuthMount = r.vars["auth"] }

// loginAccessKey takes an access key as role_id and secret_id, and answers with a session, which the client may revoke.
func loginAccessKey(r *request) (*response, error) {
	r.token = kms.SensitiveString(strings.TrimSpace(r.text("role_id")) + "." + strings.TrimSpace(r.text("secret_id")))
	r.refused = cmp.Or(r.refused, r.firstErr)
	t, err := call[iam.Token](r, kms.OpGetCallerIdentity, &iam.TokenRequest{}, allowStale, r.atMount)
	if kms.CodeOf(err) == kms.CodeUnauthenticated {
		return nil, kms.Errorf(kms.CodeValidation, "invalid role or secret ID")
	}
	if err != nil {
		return nil, err
	}
	if t.KeyIsToken {
		return authResponse(r.token, t.AccessKeyID, defaultLease, metadataOf(t)), nil
	}
	s, err := call[kms.SessionTokenAnswer](r, kms.OpGetSessionToken,
		&iam.ChildRequest{DurationSeconds: seconds(defaultLease)})
	if err != nil {
		return nil, err
	}
	return authResponse(s.SessionToken, s.AccessKeyID, time.Until(s.Expiration), metadataOf(t)), nil
}

func loginJWT(r *request) (*response, error) {
	q := &iam.TokenLogin{Role: r.text("role"), WebIdentityToken: kms.SensitiveString(strings.TrimSpace(r.text("jwt")))}
	s, err := call[iam.Login](r, kms.OpAssumeRoleWithWebIdentity, q, r.atMount)
	if err != nil {
		return nil, err
	}
	return sessionResponse(s, "role", q.Role), nil
}

func loginCertificate(r *request) (*response, error) {
	q := &iam.CertificateLogin{Name: r.text("name")}
	// A token that the client still holds must not take the place of its certificate.
	withoutToken := func(c *gate.Call) { c.Auth.Header = http.Header{} }
	s, err := call[iam.Login](r, kms.OpAssumeRole, q, r.atMount, withoutToken)
	if kms.CodeOf(err) == kms.CodeUnauthenticated {
		why := "no trust anchor in the mount's account maps the certificate to a role"
		if r.http.TLS == nil || len(r.http.TLS.PeerCertificates) == 0 {
			why = "a login needs jwt, or role_id and secret_id, or a certificate (which requires the node setting " +
				"client_certificates)"
		}
		return nil, kms.Errorf(kms.CodeValidation, "invalid certificate or no client certificate supplied: %s", why)
	}
	if err != nil {
		return nil, err
	}
	return sessionResponse(s, "cert_name", q.Name), nil
}

// sessionResponse answers a login to a role. The metadata has the name that the client sent, or else the role's.
func sessionResponse(s *iam.Login, key, name string) *response {
	role := strings.Split(s.AssumedRoleARN, "/")[1]
	metadata := object{key: cmp.Or(name, role)}
	for name, value := range s.Metadata {
		metadata[name] = value
	}
	metadata["arn"] = s.AssumedRoleARN
	a := authResponse(s.SessionToken, s.AccessKeyID, s.Lease, metadata)
	a.auth["num_uses"] = s.Uses
	a.warnings = s.Warnings
	return a
}
