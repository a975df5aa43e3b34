package iam

import (
	"cmp"
	"strings"

	"github.com/lockstep-kms/lockstep/audit"
	"github.com/lockstep-kms/lockstep/auth/oidc"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/gate"
	"github.com/lockstep-kms/lockstep/service/vaultrules"
)

// Vault clients log in at a mount, and name a role without its account. vaultrules.Call.AuthMount supplies the
// account. It never widens access: the trust policy of the role decides, as at every other door.

// vaultSessionName names the sessions of logins with a token.
const vaultSessionName = "vault"

// TokenLogin is the form of AssumeRoleWithWebIdentity for Vault's clients.
type TokenLogin struct {
	Role             string              // a name, an ARN, or "" for the mount's default role
	WebIdentityToken kms.SensitiveString `is:"required,Token"`
}

// CertificateLogin is the form of AssumeRole for Vault's clients that have a client certificate.
type CertificateLogin struct {
	Name string // the role or trust anchor that the caller expects, or ""
}

func loginHandlers(all map[*kms.Operation]*gate.Handler) {
	options := []gate.Option{gate.Lasting, gate.RequestConditions(assumeRoleConditions),
		gate.AuditResponse(func(r *gate.Request, a *Login) []audit.Pair { return sessionAudit(r, &a.SessionAnswer) })}
	all[kms.OpAssumeRoleWithWebIdentity].AddAlternate(gate.ReadOrWrite(checkTokenLogin, logInWithToken, options...))
	all[kms.OpAssumeRoleWithWebIdentity].AddAlternate(gate.ReadOrWrite(checkAppRoleLogin, logInWithAppRole, options...))
	all[kms.OpAssumeRole].AddAlternate(gate.ReadOrWrite(checkCertificateLogin, logInWithCertificate, options...))
}

func checkTokenLogin(r *gate.Request, q *TokenLogin) error {
	r.Note("authMount", kms.Printable(vaultrules.Of(r).AuthMount))
	r.Note("roleSessionName", vaultSessionName)
	switch {
	case strings.HasPrefix(q.Role, "arn:"):
		return parseRoleField(r, "roleArn", q.Role)
	case q.Role != "":
		return role.nameShape.CheckText("role", q.Role)
	}
	return nil
}

func logInWithToken(r *gate.Request, q *TokenLogin) (*gate.Change, error) {
	m, _, err := r.View.AuthMount(vaultrules.Of(r).AuthMount)
	if err != nil {
		return nil, err
	}
	web := &kms.AssumeRoleWithWebIdentityRequest{RoleARN: q.Role, RoleSessionName: vaultSessionName,
		WebIdentityToken: q.WebIdentityToken}
	if !strings.HasPrefix(q.Role, "arn:") {
		if web.RoleARN, web.DurationSeconds, err = roleAtMount(r, m, cmp.Or(q.Role, m.DefaultRole)); err != nil {
			return nil, err
		}
		r.ReplaceNote("roleArn", web.RoleARN)
	}
	// An ARN of another account keeps working at every path, whatever an operator later defines there.
	if account, name, _ := parseRole(r, web.RoleARN); account == m.Account && m.Issuer != "" {
		r.NoteClaim(account, name)
		if issuer, _ := oidc.Peek(string(q.WebIdentityToken)); issuer != m.Issuer {
			return nil, withReason(errInvalidToken(r, string(q.WebIdentityToken)),
				"The auth mount %s does not accept tokens from the issuer %+.150q.", m.Path, issuer)
		}
	}
	s, err := allowSession(r, web)
	if err != nil {
		return nil, err
	}
	s.params.login = &Login{}
	return s.params.login.finish(s.issue(r))
}

// roleAtMount returns the ARN that a role's name means at a mount, and how long the role's sessions may last. A missing
// role gets an ARN too, because the caller is anonymous until its token is verified.
func roleAtMount(r *gate.Request, m *kms.AuthMount, name string) (arn string, seconds *int, err error) {
	if name == "" {
		return "", nil, kms.Errorf(kms.CodeValidation,
			"missing role: specify a role, or set a default for the mount with "+
				"'lockstep auth-mount put --default-role'")
	}
	name = m.RolePrefix + name
	if role.nameShape.CheckText("role", name) != nil {
		return "", nil, kms.Errorf(kms.CodeValidation, "The role's name is too long once the auth mount's role "+
			"prefix is added.")
	}
	if i, err := r.View.Identity(m.Account, kms.IdentityKey(kms.TypeRole, name)); err == nil {
		return i.ARN(r.Partition), new(int(i.MaxSession)), nil
	}
	missing := kms.Identity{Account: m.Account, Type: kms.TypeRole, Path: "/", Name: name}
	return missing.ARN(r.Partition), nil, nil
}

func checkCertificateLogin(r *gate.Request, q *CertificateLogin) error {
	r.Note("authMount", kms.Printable(vaultrules.Of(r).AuthMount))
	r.Note("name", kms.Printable(q.Name))
	return nil
}

// logInWithCertificate issues a session of the role that the caller's certificate maps to. The name in the request
// cannot choose among the mappings, since an earlier mapping may be there to keep a certificate from a later one.
func logInWithCertificate(r *gate.Request, q *CertificateLogin) (*gate.Change, error) {
	p := r.Principal
	if !isCertificateRole(r, p.Role) {
		return nil, r.Denied(r.Op.Action, "*")
	}
	m, _, err := r.View.AuthMount(vaultrules.Of(r).AuthMount)
	if err != nil {
		return nil, err
	}
	_, anchor, _ := strings.Cut(p.Session.Issuer, "/")
	if q.Name != "" && q.Name != anchor && !strings.EqualFold(m.RolePrefix+q.Name, p.Name) {
		return nil, kms.Errorf(kms.CodeAccessDenied, "The trust anchor %s maps the certificate to the role %s, not %s.",
			anchor, p.Name, kms.Printable(m.RolePrefix+q.Name))
	}
	r.ReplaceNote("roleArn", p.Role)
	i, err := roleByARN(r, p.Role)
	if err != nil {
		return nil, err
	}
	if i == nil || deniesCertificateSession(r, i, kms.AssumeRoleRequest{RoleARN: p.Role}) {
		return nil, r.Denied(r.Op.Action, p.Role)
	}
	w := sessionParams{role: p.Role, duration: new(int(i.MaxSession)), login: &Login{}}
	return w.login.finish(issueCertificateSession(r, i, w))
}

// errInvalidToken returns the error for every invalid web identity token. Its text must not depend on which check
// failed, because that would tell outsiders which issuers an account trusts.
func errInvalidToken(r *gate.Request, token string) *kms.Error {
	if r.OIDC() == nil {
		return kms.Errorf(kms.CodeInvalidIdentityToken, "This node does not verify tokens.")
	}
	text, usable := r.OIDC().Explain(token)
	reason := kms.ReasonUnusableToken
	if usable {
		reason = kms.ReasonUntrustedToken
	}
	return kms.Errorf(kms.CodeInvalidIdentityToken, "%s", text).Because(reason)
}
