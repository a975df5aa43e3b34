package iam_test

import (
	"crypto/x509"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/servicetest"
)

// TestCertificateGetsCredentials checks that a client certificate gets credentials for its own role, which AWS clients
// can sign with. The session is named after the certificate's serial number, and ends no later than the certificate.
func TestCertificateGetsCredentials(t *testing.T) {
	c := servicetest.NewClock()
	w := newWorld(t, servicetest.Options{Now: c.Now})
	ca := servicetest.NewIssuingCA(t, c.Now())
	key := w.CreateKey(w.Alice)
	shop := w.NewRole(t, "shop", servicetest.AnchorTrust("a", ""),
		servicetest.Permit("kms:Encrypt", "*", `{"StringEquals":{"aws:PrincipalTag/x509Subject/CN":"orders-1"}}`))
	other := w.NewRole(t, "other", servicetest.AnchorTrust("a", ""), "")
	w.Must(t, w.Alice, kms.OpCreateTrustAnchor, &kms.CreateTrustAnchorRequest{Name: "a", Certificate: ca.PEM(),
		Mappings: []kms.CertificateMapping{{Role: "shop", CommonName: "*"}}})
	client := servicetest.ByCertificate(servicetest.AliceID, ca.Client(t, "orders-1", func(x *x509.Certificate) {
		x.NotAfter = c.Now().Add(2 * time.Hour)
	}))

	const session = "arn:aws:sts::" + servicetest.AliceID + ":assumed-role/shop/abc123"
	for what, q := range map[string]kms.AssumeRoleRequest{
		"without a name": {RoleARN: shop}, "with a name, which is not another's": {RoleARN: shop, RoleSessionName: "ann"},
		"for longer than a chained role": {RoleARN: shop, DurationSeconds: new(7000)},
	} {
		a, err := servicetest.DoWithProof(w.Node, client, kms.OpAssumeRole, &q)
		servicetest.Want(t, what, err, "")
		s := a.(*kms.SessionAnswer)
		if s.AssumedRoleARN != session || !strings.HasSuffix(s.AssumedRoleID, ":abc123") {
			t.Errorf("%s: %+v", what, s)
		}
		_, err = servicetest.DoWithProof(w.Node, bySession(t, c.Now(), s), kms.OpEncrypt,
			&kms.EncryptRequest{KeyID: key, Plaintext: []byte("p")})
		servicetest.Want(t, what+", signed", err, "")
	}
	a, err := servicetest.DoWithProof(w.Node, client, kms.OpAssumeRole,
		&kms.AssumeRoleRequest{RoleARN: shop, DurationSeconds: new(43200)})
	servicetest.Want(t, "for longer than the certificate", err, "")
	if end := a.(*kms.SessionAnswer).Expiration; !end.Equal(c.Now().Add(2 * time.Hour).UTC().Truncate(time.Second)) {
		t.Errorf("ends %s, the certificate in 2 h of %s", end, c.Now())
	}
	for what, row := range map[string]struct {
		q    kms.AssumeRoleRequest
		code kms.Code
	}{
		"another role":                {kms.AssumeRoleRequest{RoleARN: other, RoleSessionName: "ann"}, kms.CodeAccessDenied},
		"another role without a name": {kms.AssumeRoleRequest{RoleARN: other}, kms.CodeValidation},
		"tags":                        {kms.AssumeRoleRequest{RoleARN: shop, Tags: map[string]string{"x509Subject/CN": "ann"}}, kms.CodeAccessDenied},
		"longer than the role's": {kms.AssumeRoleRequest{RoleARN: shop, DurationSeconds: new(43201)},
			kms.CodeValidation},
	} {
		_, err := servicetest.DoWithProof(w.Node, client, kms.OpAssumeRole, &row.q)
		servicetest.Want(t, what, err, row.code)
	}
	_, err = servicetest.DoWithProof(w.Node, client, kms.OpGetSessionToken, &kms.GetSessionTokenRequest{})
	servicetest.Want(t, "a session of one's own", err, kms.CodeAccessDenied)
	if !strings.Contains(err.Error(), shop) {
		t.Errorf("the refusal names no way: %v", err)
	}
	// This is an ordinary role session, so its credentials cannot get further credentials for the role.
	_, err = servicetest.DoWithProof(w.Node, bySession(t, c.Now(), a.(*kms.SessionAnswer)), kms.OpAssumeRole,
		&kms.AssumeRoleRequest{RoleARN: shop, RoleSessionName: "again"})
	servicetest.Want(t, "again, by the session", err, kms.CodeAccessDenied)
	w.Must(t, w.Alice, kms.OpRevokeSessions, &kms.RevokeSessionsRequest{Name: "shop"})
	servicetest.Want(t, "revoked", servicetest.WhoAmI(w.Node, a.(*kms.SessionAnswer)), kms.CodeUnauthenticated)
}

// TestDeniedCertificateGetsNoCredentials checks that a Deny in any policy stops a certificate from getting credentials,
// whatever session name it asks for.
func TestDeniedCertificateGetsNoCredentials(t *testing.T) {
	c := servicetest.NewClock()
	w := newWorld(t, servicetest.Options{Now: c.Now})
	ca := servicetest.NewIssuingCA(t, c.Now())
	shop := w.NewRole(t, "shop", servicetest.AnchorTrust("a", ""), "")
	w.Must(t, w.Alice, kms.OpCreateTrustAnchor, &kms.CreateTrustAnchorRequest{Name: "a", Certificate: ca.PEM(),
		Mappings: []kms.CertificateMapping{{Role: "shop", CommonName: "*"}}})
	client := servicetest.ByCertificate(servicetest.AliceID, ca.Client(t, "orders-1", nil))
	named := func(name string) string { return `{"StringEquals":{"sts:RoleSessionName":"` + name + `"}}` }
	slow := `{"StringLike":{"sts:RoleSessionName":["` + strings.Repeat(`x","`, 50) + `x"]}}`
	for _, row := range []struct {
		what     string
		document kms.PolicyDocument
		code     kms.Code
	}{
		{"nothing said", servicetest.Permit("kms:Encrypt", "*"), ""},
		{"denied", servicetest.Policy(servicetest.Statement("Allow", "*", "*"),
			servicetest.Statement("Deny", "sts:*", "*")), kms.CodeAccessDenied},
		{"its name denied", servicetest.Policy(servicetest.Statement("Deny", "sts:AssumeRole", "*", named("abc123"))),
			kms.CodeAccessDenied},
		{"another name denied", servicetest.Policy(servicetest.Statement("Deny", "sts:AssumeRole", "*", named("ann"))),
			""},
		{"denied where it does not apply",
			servicetest.Policy(servicetest.Statement("Deny", "sts:AssumeRole", "*", slow)), ""},
	} {
		w.PutPolicy(t, "role/", "shop", row.document)
		for _, name := range []string{"", "ann"} {
			_, err := servicetest.DoWithProof(w.Node, client, kms.OpAssumeRole,
				&kms.AssumeRoleRequest{RoleARN: shop, RoleSessionName: name})
			servicetest.Want(t, row.what+", as "+name, err, row.code)
		}
	}
}

// TestGuardedCertificateGetsCredentials checks that a trust policy that denies every source except the trust anchor
// does not block the anchor's certificates.
func TestGuardedCertificateGetsCredentials(t *testing.T) {
	c := servicetest.NewClock()
	w := newWorld(t, servicetest.Options{Now: c.Now})
	ca := servicetest.NewIssuingCA(t, c.Now())
	guarded := strings.TrimSuffix(string(servicetest.AnchorTrust("a", "")), "]}") +
		`,{"Effect":"Deny","Action":"sts:AssumeRole","Principal":"*","Condition":{"ArnNotEquals":{` +
		`"aws:SourceArn":"arn:aws:rolesanywhere::` + servicetest.AliceID + `:trust-anchor/a"}}}]}`
	shop := w.NewRole(t, "shop", kms.PolicyDocument(guarded), "")
	w.Must(t, w.Alice, kms.OpCreateTrustAnchor, &kms.CreateTrustAnchorRequest{Name: "a", Certificate: ca.PEM(),
		Mappings: []kms.CertificateMapping{{Role: "shop", CommonName: "*"}}})
	_, err := servicetest.DoWithProof(w.Node, servicetest.ByCertificate(servicetest.AliceID,
		ca.Client(t, "orders-1", nil)), kms.OpAssumeRole, &kms.AssumeRoleRequest{RoleARN: shop})
	servicetest.Want(t, "credentials", err, "")
}

// TestCertificateChainsItsRole checks that a role that may assume itself treats its certificates like any caller: they
// get the requested session name, for at most an hour.
func TestCertificateChainsItsRole(t *testing.T) {
	c := servicetest.NewClock()
	w := newWorld(t, servicetest.Options{Now: c.Now})
	ca := servicetest.NewIssuingCA(t, c.Now())
	trust := strings.TrimSuffix(string(servicetest.AnchorTrust("a", "")), "]}") +
		`,{"Effect":"Allow","Action":"sts:AssumeRole","Principal":{"AWS":"` + servicetest.IAMARN(servicetest.AliceID,
		"root") + `"}}]}`
	shop := w.NewRole(t, "shop", kms.PolicyDocument(trust), servicetest.Permit("sts:AssumeRole", "*"))
	w.Must(t, w.Alice, kms.OpCreateTrustAnchor, &kms.CreateTrustAnchorRequest{Name: "a", Certificate: ca.PEM(),
		Mappings: []kms.CertificateMapping{{Role: "shop", CommonName: "*"}}})
	client := servicetest.ByCertificate(servicetest.AliceID, ca.Client(t, "orders-1", nil))
	for name, called := range map[string]string{"ann": "ann", "": "abc123"} {
		a, err := servicetest.DoWithProof(w.Node, client, kms.OpAssumeRole,
			&kms.AssumeRoleRequest{RoleARN: shop, RoleSessionName: name})
		servicetest.Want(t, "as "+name, err, "")
		if arn := a.(*kms.SessionAnswer).AssumedRoleARN; !strings.HasSuffix(arn, "/shop/"+called) {
			t.Errorf("as %q: %s", name, arn)
		}
	}
	_, err := servicetest.DoWithProof(w.Node, client, kms.OpAssumeRole,
		&kms.AssumeRoleRequest{RoleARN: shop, RoleSessionName: "ann", DurationSeconds: new(7200)})
	servicetest.Want(t, "two hours", err, kms.CodeValidation)
}

// TestChainingIsNamed checks the error when a session asks for more than an hour of another role. The error mentions
// role chaining, not the role's own limit.
func TestChainingIsNamed(t *testing.T) {
	w := newWorld(t, servicetest.Options{})
	first := w.NewRole(t, "first", servicetest.TrustPolicy(servicetest.IAMARN(servicetest.AliceID, "root")), "")
	next := w.NewRole(t, "next", servicetest.TrustPolicy(first), "")
	s := w.Assume(t, w.Alice, &kms.AssumeRoleRequest{RoleARN: first})
	_, err := servicetest.DoWithProof(w.Node, servicetest.Bearer(s.SessionToken), kms.OpAssumeRole,
		&kms.AssumeRoleRequest{RoleARN: next, RoleSessionName: "chained", DurationSeconds: new(7200)})
	servicetest.Want(t, "two hours", err, kms.CodeValidation)
	if !strings.Contains(err.Error(), "1 hour session limit for roles assumed by role chaining") {
		t.Error(err)
	}
}
