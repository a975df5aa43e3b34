package iam_test

import (
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/auth"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/gate"
	"github.com/lockstep-kms/lockstep/service/servicetest"
)

// A client certificate from a trust anchor acts as a session of its mapped role, for as long as the certificate, the
// anchor and the role all allow it.
func TestClientCertificates(t *testing.T) {
	c := servicetest.NewClock()
	w := newWorld(t, servicetest.Options{Now: c.Now})
	ca, wrong := servicetest.NewIssuingCA(t, c.Now()), servicetest.NewIssuingCA(t, c.Now())
	key := w.CreateKey(w.Alice)
	w.NewRole(t, "shop", servicetest.AnchorTrust("a", ""), servicetest.Permit("kms:Encrypt", "*"))
	w.NewRole(t, "tagged", servicetest.AnchorTrust("a", `,"StringEquals":{"aws:PrincipalTag/x509Subject/OU":"shop"}`),
		servicetest.Permit("kms:Encrypt", "*"))
	w.NewRole(t, "other", servicetest.AnchorTrust("b", ""), servicetest.Permit("kms:Encrypt", "*"))
	w.NewRole(t, "users", servicetest.TrustPolicy(servicetest.IAMARN(servicetest.AliceID, "root")),
		servicetest.Permit("kms:Encrypt", "*"))
	w.Must(t, w.Alice, kms.OpCreateTrustAnchor, &kms.CreateTrustAnchorRequest{Name: "a", Certificate: ca.PEM(),
		Mappings: []kms.CertificateMapping{
			{Role: "shop", CommonName: "orders-*"}, {Role: "tagged", CommonName: "tagged"}, {Role: "other", CommonName: "other"}, {Role: "users", CommonName: "users"},
			{Role: "none", CommonName: "none"}, {Role: "shop", DNSName: "*.shop.example", Unit: "shop"}}})
	use := func(proof func(*gate.Call)) error {
		_, err := servicetest.DoWithProof(w.Node, proof, kms.OpEncrypt,
			&kms.EncryptRequest{KeyID: key, Plaintext: []byte("p")})
		return err
	}
	client := ca.Client(t, "orders-1", nil)
	for what, row := range map[string]struct {
		account string
		cert    *x509.Certificate
		code    kms.Code
	}{
		"mapped":                        {servicetest.AliceID, client, ""},
		"in no account, the operator's": {"", client, kms.CodeUnauthenticated},
		"in another account":            {servicetest.BobID, client, kms.CodeUnauthenticated},
		"in one that is not there":      {"1", client, kms.CodeUnauthenticated},
		"of another authority": {servicetest.AliceID, wrong.Client(t, "orders-1", nil),
			kms.CodeUnauthenticated},
		"mapped to nothing":        {servicetest.AliceID, ca.Client(t, "nothing", nil), kms.CodeUnauthenticated},
		"mapped to no role":        {servicetest.AliceID, ca.Client(t, "none", nil), kms.CodeUnauthenticated},
		"a role of another anchor": {servicetest.AliceID, ca.Client(t, "other", nil), kms.CodeUnauthenticated},
		"a role of users":          {servicetest.AliceID, ca.Client(t, "users", nil), kms.CodeUnauthenticated},
		"with the tag":             {servicetest.AliceID, ca.Client(t, "tagged", nil), ""},
		"with another tag": {servicetest.AliceID, ca.Client(t, "tagged", func(c *x509.Certificate) {
			c.Subject.OrganizationalUnit = []string{"evil"}
		}), kms.CodeUnauthenticated},
		"by its DNS name": {servicetest.AliceID, ca.Client(t, "x", func(c *x509.Certificate) {
			c.DNSNames = []string{"a.shop.example"}
		}), ""},
		"by its DNS name, in part": {servicetest.AliceID, ca.Client(t, "x", func(c *x509.Certificate) {
			c.DNSNames, c.Subject.OrganizationalUnit = []string{"a.shop.example"}, nil
		}), kms.CodeUnauthenticated},
		"for servers": {servicetest.AliceID, ca.Client(t, "orders-1", func(c *x509.Certificate) {
			c.ExtKeyUsage = []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth}
		}), kms.CodeUnauthenticated},
		"expired": {servicetest.AliceID, ca.Client(t, "orders-1", func(x *x509.Certificate) {
			x.NotAfter = c.Now().Add(-time.Second)
		}), kms.CodeUnauthenticated},
		"not yet": {servicetest.AliceID, ca.Client(t, "orders-1", func(x *x509.Certificate) {
			x.NotBefore = c.Now().Add(time.Second)
		}), kms.CodeUnauthenticated},
		"the authority's own certificate": {servicetest.AliceID, ca.Cert, kms.CodeUnauthenticated},
	} {
		servicetest.Want(t, what, use(servicetest.ByCertificate(row.account, row.cert)), row.code)
	}
	twice := func(c *gate.Call) {
		servicetest.ByCertificate(servicetest.AliceID, client)(c)
		c.Auth.Header.Add("Lockstep-Account", servicetest.BobID)
	}
	servicetest.Want(t, "two accounts", use(twice), kms.CodeUnauthenticated)
	servicetest.Want(t, "a wrong signature beside it", use(func(c *gate.Call) {
		servicetest.ByCertificate(servicetest.AliceID, client)(c)
		c.Auth.Header.Set("Authorization", "Bearer x")
	}), kms.CodeUnauthenticated)

	a, err := servicetest.DoWithProof(w.Node, servicetest.ByCertificate(servicetest.AliceID, client),
		kms.OpGetCallerIdentity, &kms.Empty{})
	servicetest.Want(t, "who am I", err, "")
	session := "arn:aws:sts::" + servicetest.AliceID + ":assumed-role/shop/abc123"
	if me := a.(*kms.CallerIdentityAnswer); me.ARN != session || me.Account != servicetest.AliceID {
		t.Errorf("I am %+v", me)
	}
	records := w.Records()
	if id := records[len(records)-1]["userIdentity"].(map[string]any); id["type"] != auth.TypeAssumedRole || id["arn"] != session {
		t.Errorf("recorded %v", id)
	}
	_, err = servicetest.DoWithProof(w.Node, servicetest.ByCertificate(servicetest.AliceID, client), kms.OpDescribeKey,
		&kms.DescribeKeyRequest{KeyID: key})
	servicetest.Want(t, "what the role may not", err, kms.CodeAccessDenied)

	// Each change takes effect on the next request.
	for _, step := range []struct {
		what    string
		op      *kms.Operation
		request any
		code    kms.Code
	}{
		{"another policy", kms.OpPutRolePolicy, &kms.PutInlinePolicyRequest{Name: "shop", PolicyName: "p",
			PolicyDocument: servicetest.Permit("kms:Decrypt", "*")}, kms.CodeAccessDenied},
		{"the policy again", kms.OpPutRolePolicy, &kms.PutInlinePolicyRequest{Name: "shop", PolicyName: "p",
			PolicyDocument: servicetest.Permit("kms:Encrypt", "*")}, ""},
		{"another trust policy", kms.OpUpdateAssumeRolePolicy, &kms.UpdateAssumeRolePolicyRequest{Name: "shop",
			PolicyDocument: servicetest.AnchorTrust("b", "")}, kms.CodeUnauthenticated},
		{"the trust policy again", kms.OpUpdateAssumeRolePolicy, &kms.UpdateAssumeRolePolicyRequest{Name: "shop",
			PolicyDocument: servicetest.AnchorTrust("a", "")}, ""},
		{"no trust anchor", kms.OpDeleteTrustAnchor, &kms.ProviderRequest{Provider: "a"}, kms.CodeUnauthenticated},
		{"one of another authority", kms.OpCreateTrustAnchor,
			&kms.CreateTrustAnchorRequest{Name: "a", Certificate: wrong.PEM(),
				Mappings: []kms.CertificateMapping{{Role: "shop", CommonName: "*"}}}, kms.CodeUnauthenticated},
	} {
		w.Must(t, w.Alice, step.op, step.request)
		servicetest.Want(t, step.what, use(servicetest.ByCertificate(servicetest.AliceID, client)), step.code)
	}
	servicetest.Want(t, "of that authority",
		use(servicetest.ByCertificate(servicetest.AliceID, wrong.Client(t, "x", nil))), "")
	c.Advance(2 * time.Hour)
	servicetest.Want(t, "expired meanwhile",
		use(servicetest.ByCertificate(servicetest.AliceID, wrong.Client(t, "x", nil))), kms.CodeUnauthenticated)
}

// A change made with a client certificate guards the records that authenticated it.
func TestCertificateIsGuarded(t *testing.T) {
	c := servicetest.NewClock()
	for _, op := range []*kms.Operation{kms.OpDeleteTrustAnchor, kms.OpUpdateAssumeRolePolicy} {
		w := newWorld(t, servicetest.Options{Now: c.Now})
		ca := servicetest.NewIssuingCA(t, c.Now())
		w.NewRole(t, "shop", servicetest.AnchorTrust("a", ""), servicetest.Permit("kms:*", "*"))
		w.Must(t, w.Alice, kms.OpCreateTrustAnchor, &kms.CreateTrustAnchorRequest{Name: "a", Certificate: ca.PEM(),
			Mappings: []kms.CertificateMapping{{Role: "shop", CommonName: "*"}}})
		other := w.Cluster.Node(servicetest.Options{Now: c.Now})
		w.SetFaults(servicetest.BeforeFirstProposal(func() {
			var request any = &kms.ProviderRequest{Provider: "a"}
			if op == kms.OpUpdateAssumeRolePolicy {
				request = &kms.UpdateAssumeRolePolicyRequest{Name: "shop", PolicyDocument: servicetest.AnchorTrust("b",
					"")}
			}
			_, err := other.Do(w.Alice, op, request)
			servicetest.Want(t, op.Name, err, "")
		}))
		_, err := servicetest.DoWithProof(w.Node, servicetest.ByCertificate(servicetest.AliceID,
			ca.Client(t, "x", nil)), kms.OpCreateKey, &kms.CreateKeyRequest{})
		servicetest.Want(t, "a key, after "+op.Name, err, kms.CodeUnauthenticated)
	}
}

// Invalid trust anchors are rejected.
func TestTrustAnchorRules(t *testing.T) {
	w := newWorld(t, servicetest.Options{})
	ca := servicetest.NewIssuingCA(t, time.Now())
	leaf := string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: ca.Client(t, "x", nil).Raw}))
	good := []kms.CertificateMapping{{Role: "r", CommonName: "c"}}
	var many []kms.CertificateMapping
	for i := range 51 {
		many = append(many, kms.CertificateMapping{Role: "r", CommonName: fmt.Sprint(i)})
	}
	huge := ""
	for len(huge) <= 32<<10 {
		huge += ca.PEM()
	}
	for what, q := range map[string]kms.CreateTrustAnchorRequest{
		"no certificate": {Mappings: good}, "text": {Certificate: "x", Mappings: good},
		"a client's": {Certificate: leaf, Mappings: good}, "both": {Certificate: ca.PEM() + leaf, Mappings: good},
		"text behind": {Certificate: ca.PEM() + "x", Mappings: good},
		"three of one name": {Certificate: ca.PEM() + servicetest.NewIssuingCA(t, time.Now()).PEM() +
			servicetest.NewIssuingCA(t, time.Now()).PEM(), Mappings: good},
		"too large": {Certificate: huge, Mappings: good}, "no mapping": {Certificate: ca.PEM()},
		"51 mappings":            {Certificate: ca.PEM(), Mappings: many},
		"a mapping of everybody": {Certificate: ca.PEM(), Mappings: []kms.CertificateMapping{{Role: "r"}}},
		"a mapping to nothing":   {Certificate: ca.PEM(), Mappings: []kms.CertificateMapping{{CommonName: "c"}}},
		"a key": {Certificate: string(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: ca.Cert.Raw})),
			Mappings: good},
	} {
		q.Name = "a"
		_, err := w.Do(w.Alice, kms.OpCreateTrustAnchor, &q)
		servicetest.Want(t, what, err, kms.CodeValidation)
	}
	made := w.Must(t, w.Alice, kms.OpCreateTrustAnchor, &kms.CreateTrustAnchorRequest{Name: "a", Certificate: ca.PEM() +
		"\n" + servicetest.AuthorityPEM, Mappings: append(good, good...)}).(*kms.TrustAnchorAnswer)
	if len(made.Warnings) != 1 || !strings.Contains(made.Warnings[0], "no role r") {
		t.Errorf("mapped to a role that is not there: %q", made.Warnings)
	}
	w.NewRole(t, "R", servicetest.AnchorTrust("a", ""), "")
	if now := w.Must(t, w.Alice, kms.OpGetTrustAnchor,
		&kms.ProviderRequest{Provider: "a"}).(*kms.TrustAnchorAnswer); now.Warnings != nil {
		t.Errorf("mapped to one that is: %q", now.Warnings)
	}
	_, err := w.Do(w.Alice, kms.OpCreateTrustAnchor, &kms.CreateTrustAnchorRequest{Name: "a", Certificate: ca.PEM(),
		Mappings: good})
	servicetest.Want(t, "again", err, kms.CodeAlreadyExists)
}
