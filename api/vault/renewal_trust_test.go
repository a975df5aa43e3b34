package vault

import (
	"fmt"
	"strings"
	"testing"

	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/servicetest"
)

// renews checks every way to renew a stored token. The refusal is "" if they must succeed.
func (c caller) renews(token issued, refusal string) {
	c.t.Helper()
	status := 200
	if refusal != "" {
		status = 403
	}
	token.renew("").is(status, refusal)
	c.on("renew", token).is(status, refusal)
	c.on("renew-accessor", token).is(status, refusal)
	token.lookup().is(200)
}

func (c caller) setTrust(document kms.PolicyDocument) {
	c.do(kms.OpUpdateAssumeRolePolicy, &kms.UpdateAssumeRolePolicyRequest{Name: "ci", PolicyDocument: document})
}

func TestRenewalNeedsOIDCTrust(t *testing.T) {
	l := newLogins(t)
	issuer := l.issuer(l.caller)
	host := strings.TrimPrefix(issuer.URL(), "https://")
	provider := servicetest.IAMARN(servicetest.Operator, "oidc-provider/"+host)
	l.webRole(kms.CreateRoleRequest{Name: "ci"}, issuer)
	sealed := l.issued(l.login("jwt", "ci", issuer))
	l.do(kms.OpUpdateRole, &kms.UpdateRoleRequest{Name: "ci", TokenTTL: new(600), TokenPeriodic: new(true)})
	token := l.issued(l.login("jwt", "ci", issuer))
	statement := func(effect, operator, key, value string) string {
		return fmt.Sprintf(`{"Effect":%q,"Action":"sts:AssumeRoleWithWebIdentity","Principal":{"Federated":%q},
			"Condition":{%q:{%q:%q}}}`, effect, provider, operator, key, value)
	}
	allow := statement("Allow", "StringLike", host+":sub", "j*")
	for _, c := range []struct{ statements, refusal string }{
		{statement("Allow", "StringEquals", host+":sub", "other"), "trust policy"},
		{allow + "," + statement("Deny", "StringEquals", host+":sub", "job"), "trust policy"},
		{strings.Replace(allow, provider, "auth/approle", 1), "trust policy"},
		{statement("Allow", "StringEquals", host+":ref", "main"), ""},
		{statement("Allow", "StringEquals", host+":sub", "${"+host+":name}"), ""},
		{statement("Allow", "StringEquals", "aws:userid", host+":vault:job"), ""},
		{statement("Allow", "IpAddress", "aws:SourceIp", "203.0.113.0/24"), ""},
		{allow + "," + statement("Deny", "StringNotEquals", host+":aud", "vault"), ""},
		{allow + "," + statement("Deny", "Null", host+":ref", "true"), ""},
		{allow + "," + statement("Deny", "StringEquals", host+":sub", "other"), ""},
	} {
		t.Log(c.statements)
		l.setTrust(servicetest.Policy(c.statements))
		l.renews(token, c.refusal)
	}
	sealed.renew("").is(200)
	l.do(kms.OpDeleteOIDCProvider, &kms.ProviderRequest{Provider: host})
	token.renew("").is(403, "invalid token")
	sealed.renew("").is(403, "invalid token")
}

func TestRenewalNeedsAppRoleTrust(t *testing.T) {
	l := newLogins(t).appRole(kms.UpdateRoleRequest{TokenTTL: new(600), SecretIDUses: new(1)})
	token := l.storedToken()
	l.renews(token, "")
	l.do(kms.OpUpdateRole, &kms.UpdateRoleRequest{Name: "ci", RoleID: new("")})
	l.renews(token, "role ID")
	l.do(kms.OpUpdateRole, &kms.UpdateRoleRequest{Name: "ci", RoleID: new("rotated")})
	l.renews(token, "")
	l.setTrust(kms.PolicyDocument(strings.Replace(fmt.Sprintf(trustMount, ""), "approle", "other", 1)))
	l.renews(token, "trust policy")
	l.do(kms.OpPutAuthMount, &kms.PutAuthMountRequest{Path: "approle", AccountID: tenantID})
	l.renews(token, "auth mount")
}

func TestRenewalNeedsCertificateTrust(t *testing.T) {
	l := newLogins(t)
	ca := servicetest.NewIssuingCA(t, l.now())
	anchor := func(m kms.CertificateMapping) {
		l.do(kms.OpCreateTrustAnchor,
			&kms.CreateTrustAnchorRequest{Name: "office", Certificate: ca.PEM(), Mappings: []kms.CertificateMapping{m}})
	}
	l.do(kms.OpCreateRole, &kms.CreateRoleRequest{Name: "ci", AssumeRolePolicyDocument: servicetest.Policy(
		`{"Effect":"Allow","Action":"sts:AssumeRole","Principal":{"Service":"rolesanywhere.amazonaws.com"},
		"Condition":{"StringEquals":{"aws:PrincipalTag/x509Subject/CN":"till-1"}}}`)})
	l.do(kms.OpUpdateRole, &kms.UpdateRoleRequest{Name: "ci", TokenTTL: new(600)})
	anchor(kms.CertificateMapping{Role: "ci", CommonName: "*"})
	token := l.issued(l.presenting(ca.Client(t, "till-1", nil)).send("PUT", "auth/cert/login", ""))
	for _, c := range []struct {
		mapping kms.CertificateMapping
		refusal string
	}{
		{kms.CertificateMapping{Role: "other", CommonName: "*"}, "no longer maps"},
		{kms.CertificateMapping{Role: "ci", CommonName: "printer-*"}, "no longer maps"},
		{kms.CertificateMapping{Role: "ci", Email: "*"}, ""},
		{kms.CertificateMapping{Role: "CI", CommonName: "till-*"}, ""},
	} {
		l.do(kms.OpUpdateTrustAnchor,
			&kms.UpdateTrustAnchorRequest{Provider: "office", Mappings: []kms.CertificateMapping{c.mapping}})
		l.renews(token, c.refusal)
	}
	l.setTrust(kms.PolicyDocument(fmt.Sprintf(trustMount, "")))
	l.renews(token, "trust policy")
}
