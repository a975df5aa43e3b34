package sdk

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/auth/oidc/oidctest"
	"github.com/lockstep-kms/lockstep/integration/testcluster"
	"github.com/lockstep-kms/lockstep/kms"
)

// cluster is a real cluster over TLS. It has the key alias/app, and the role pod, which may do everything.
type cluster struct {
	*testcluster.Cluster
	t         *testing.T
	issuer    *oidctest.Issuer
	provider  string
	tokenFile string
}

func startCluster(t *testing.T, o testcluster.Options) *cluster {
	o.TLS = true
	c := &cluster{Cluster: testcluster.Start(t, o), t: t, issuer: oidctest.New(t),
		tokenFile: filepath.Join(t.TempDir(), "token")}
	c.issuer.SetNow(time.Now)
	admin := c.Client()

	provider, err := admin.CreateOpenIDConnectProvider(t.Context(), &kms.CreateOIDCProviderRequest{URL: c.issuer.URL(),
		ClientIDList: []string{"lockstep"}, CACertificate: c.issuer.CA()})
	check(t, err)
	c.provider = provider.Provider.ARN
	_, err = admin.CreateRole(t.Context(), &kms.CreateRoleRequest{Name: "pod", AssumeRolePolicyDocument: c.trust("a")})
	check(t, err)
	check(t, admin.PutRolePolicy(t.Context(), &kms.PutInlinePolicyRequest{Name: "pod", PolicyName: "all",
		PolicyDocument: `{"Version":"2012-10-17","Statement":{"Effect":"Allow","Action":"*","Resource":"*"}}`}))
	c.writeToken("a")

	_, err = admin.CreateKey(t.Context(), &kms.CreateKeyRequest{AliasName: "alias/app"})
	check(t, err)
	return c
}

func (c *cluster) trust(subject string) kms.PolicyDocument {
	claim := strings.TrimPrefix(c.issuer.URL(), "https://") + ":sub"
	return kms.PolicyDocument(`{"Version":"2012-10-17","Statement":{"Effect":"Allow",
		"Action":"sts:AssumeRoleWithWebIdentity","Principal":{"Federated":"` + c.provider + `"},
		"Condition":{"StringEquals":{"` + claim + `":"` + subject + `"}}}}`)
}

func (c *cluster) writeToken(subject string) {
	token := c.issuer.Token(map[string]any{"sub": subject, "aud": "lockstep"})
	check(c.t, os.WriteFile(c.tokenFile, []byte(token+"\n"), 0o600))
}

// env returns a pod's variables. The addresses come before those of the nodes.
func (c *cluster) env(addrs ...string) []string {
	for _, n := range c.Nodes {
		addrs = append(addrs, n.APIAddr)
	}
	return []string{"LOCKSTEP_ADDR=" + strings.Join(addrs, ","), "LOCKSTEP_CACERT=" + c.CACert(), "LOCKSTEP_ROLE=pod",
		"LOCKSTEP_WEB_IDENTITY_TOKEN_FILE=" + c.tokenFile}
}

// TestLibraries runs each client's own tests against a real node.
func TestLibraries(t *testing.T) {
	t.Parallel()
	c := startCluster(t, testcluster.Options{Nodes: 1})
	_, err := c.Client().CreateKey(t.Context(),
		&kms.CreateKeyRequest{AliasName: "alias/sign", KeySpec: kms.ECCNISTP256, KeyUsage: kms.SignVerify})
	check(t, err)

	inEach(t, sdks, func(t *testing.T, language string) {
		args := map[string][]string{"python": {"../../sdk/python/test_client.py"},
			"javascript": {"../../sdk/javascript/client.test.js"}}
		if out, err := command(t, language, c.env(), args[language]...).CombinedOutput(); err != nil {
			t.Errorf("%v:\n%s", err, out)
		}
	})
}
