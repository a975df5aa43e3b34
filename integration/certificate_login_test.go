package integration

import (
	"testing"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/integration/testcluster"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/server/config"
)

// TestTenantsCertificate has a tenant's machine log in with its certificate and obtain credentials that every node
// accepts.
func TestTenantsCertificate(t *testing.T) {
	t.Parallel()
	c := testcluster.Start(t, testcluster.Options{TLS: true, Nodes: 2, Config: func(_ int, cfg *config.Node) {
		cfg.ClientCertificates = true
	}})
	ctx, ours := background(t), newAuthority(t)
	tenant, err := c.Client().CreateAccount(ctx, &kms.CreateAccountRequest{Name: "shop"})
	if err != nil {
		t.Fatal(err)
	}
	account := tenant.Account.AccountID
	root := c.NewClient(tenant.AccessKeyID, string(tenant.SecretAccessKey), c.Nodes[0])
	key := createKey(t, root, "of machines")
	role, err := root.CreateRole(ctx, &kms.CreateRoleRequest{Name: "machine", AssumeRolePolicyDocument: `{"Version":"2012-10-17","Statement":{"Effect":"Allow",
		"Action":"sts:AssumeRole","Principal":{"Service":"rolesanywhere.amazonaws.com"}}}`})
	if err != nil {
		t.Fatal(err)
	}
	if err := root.PutRolePolicy(ctx, &kms.PutInlinePolicyRequest{Name: "machine", PolicyName: "inline", PolicyDocument: allowing("*", "kms:Encrypt")}); err != nil {
		t.Fatal(err)
	}
	if _, err := root.CreateTrustAnchor(ctx, &kms.CreateTrustAnchorRequest{Name: "machines", Certificate: ours.pem(), Mappings: []kms.CertificateMapping{{Role: "machine", CommonName: "till"}}}); err != nil {
		t.Fatal(err)
	}
	conf := c.ClientTLS()
	conf.Certificates = append(conf.Certificates, ours.client(t, "till", nil))
	machine := func(account string) *client.Client {
		return c.Nodes[1].ClientWith(client.Config{TLS: conf, Account: account})
	}
	mustCode(t, encrypts(ctx, machine(""), key), kms.CodeUnauthenticated)
	mustCode(t, encrypts(ctx, machine(account), key), "")
	session, err := machine(account).AssumeRole(ctx, &kms.AssumeRoleRequest{RoleARN: role.Role.ARN})
	if err != nil {
		t.Fatal(err)
	}
	for _, n := range c.Nodes {
		mustCode(t, encrypts(ctx, n.ClientWith(client.Config{TLS: c.ClientTLS(), SessionToken: string(session.SessionToken)}), key), "")
	}
}
