//go:build long

package integration

import (
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"time"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/auth/oidc/oidctest"
	"github.com/lockstep-kms/lockstep/integration/testcluster"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/servicetest"
)

// applications have access in each way that level 10 makes stricter.
type applications struct {
	*upgrade
	issuer            *oidctest.Issuer
	byPolicy, byGrant string // keys
	user              *kms.AccessKeyAnswer
	session           kms.SensitiveString // from the issuer
}

func (u *upgrade) newApplications() *applications {
	return &applications{upgrade: u, issuer: oidctest.New(u.t), byPolicy: createKey(u.t, u.c.Client(), "by policy"),
		byGrant: createKey(u.t, u.c.Client(), "by grant")}
}

func (a *applications) arn(resource string) string {
	return "arn:aws:iam::" + a.c.Nodes[0].Config.OperatorAccountID + ":" + resource
}

// setUp gives the access through one node.
func (a *applications) setUp(n *testcluster.Node) {
	ctx, root := background(a.t), n.Client()
	a.createIdentities(n)
	_, err := root.PutKeyPolicy(ctx, &kms.PutKeyPolicyRequest{KeyID: a.byPolicy, Policy: servicetest.Policy(
		servicetest.AllowTo(a.arn("root")+" "+a.arn("user/shop")+" "+a.arn("role/web"), "kms:*"))})
	check(a.t, err)
	_, err = root.CreateGrant(ctx, &kms.CreateGrantRequest{KeyID: a.byGrant, GranteePrincipal: a.arn("user/shop"),
		Operations: []kms.GrantOperation{"Encrypt"}}, client.WaitAll(time.Minute))
	check(a.t, err)
	a.session = a.logIn(n)
}

func (a *applications) createIdentities(n *testcluster.Node) {
	ctx, root := background(a.t), n.Client()
	a.user = (&identityFixture{c: a.c}).newUser(a.t, root, "shop", "")
	_, err := root.CreateOpenIDConnectProvider(ctx, &kms.CreateOIDCProviderRequest{URL: a.issuer.URL(),
		ClientIDList: []string{"lockstep"}, JWKS: a.issuer.Keys()})
	check(a.t, err)
	_, err = root.CreateRole(ctx, &kms.CreateRoleRequest{Name: "web", AssumeRolePolicyDocument: servicetest.WebTrust(
		a.c.Nodes[0].Config.OperatorAccountID, a.issuer.URL(), `{"StringEquals":{"ISSUER:sub":"web"}}`)},
		client.WaitAll(time.Minute))
	check(a.t, err)
}

// replaceIdentities deletes and creates them, and writes no policy again, as a script of release 9 may.
func (a *applications) replaceIdentities(n *testcluster.Node) {
	ctx, root := background(a.t), n.Client()
	check(a.t, root.DeleteAccessKey(ctx,
		&kms.DeleteAccessKeyRequest{Name: "shop", AccessKeyID: a.user.AccessKey.AccessKeyID}))
	check(a.t, root.DeleteUser(ctx, &kms.IdentityRequest{Name: "shop"}))
	check(a.t, root.DeleteRole(ctx, &kms.IdentityRequest{Name: "web"}))
	check(a.t, root.DeleteOpenIDConnectProvider(ctx,
		&kms.ProviderRequest{Provider: strings.TrimPrefix(a.issuer.URL(), "https://")}))
	a.createIdentities(n)
	a.session = a.logIn(n)
}

// logIn uses a token with session tags, which the trust policy does not allow.
func (a *applications) logIn(n *testcluster.Node) kms.SensitiveString {
	token := a.issuer.Token(map[string]any{"sub": "web", "aud": "lockstep",
		"https://aws.amazon.com/tags": map[string]any{"principal_tags": map[string]any{"team": []string{"web"}}}})
	s, err := n.Client().AssumeRoleWithWebIdentity(background(a.t), &kms.AssumeRoleWithWebIdentityRequest{
		RoleARN: a.arn("role/web"), RoleSessionName: "web", WebIdentityToken: kms.SensitiveString(token)})
	check(a.t, err)
	return s.SessionToken
}

// work makes every kind of call at every node, with old sessions and with a new one from each node.
func (a *applications) work(when string) {
	a.t.Helper()
	id, secret := a.user.AccessKey.AccessKeyID, string(a.user.SecretAccessKey)
	for _, issuer := range a.c.Nodes {
		fresh := a.logIn(issuer)
		for _, n := range a.c.Nodes {
			for what, use := range map[string]struct {
				config client.Config
				key    string
			}{
				"key policy":  {client.Config{AccessKeyID: id, SecretAccessKey: secret}, a.byPolicy},
				"grant":       {client.Config{AccessKeyID: id, SecretAccessKey: secret}, a.byGrant},
				"old session": {client.Config{SessionToken: string(a.session)}, a.byPolicy},
				"new session": {client.Config{SessionToken: string(fresh)}, a.byPolicy},
			} {
				q := &kms.EncryptRequest{KeyID: use.key, Plaintext: []byte("x")}
				if _, err := n.ClientWith(use.config).Encrypt(background(a.t), q); err != nil {
					a.t.Errorf("%s: %s at %s: %v", when, what, n.Name, err)
				}
			}
		}
	}
}

// tokenIsAccessKey reports what an AppRole login with the user's access key returns.
func (a *applications) tokenIsAccessKey(n *testcluster.Node) bool {
	id, secret := a.user.AccessKey.AccessKeyID, string(a.user.SecretAccessKey)
	login := "http://" + n.Config.VaultListen + "/v1/auth/approle/login"
	q, err := http.NewRequestWithContext(a.t.Context(), http.MethodPut, login,
		strings.NewReader(fmt.Sprintf(`{"role_id":%q,"secret_id":%q}`, id, secret)))
	check(a.t, err)
	response, err := http.DefaultClient.Do(q)
	check(a.t, err)
	defer response.Body.Close()

	var answer struct {
		Auth struct {
			Token string `json:"client_token"`
		}
	}
	if err := json.NewDecoder(response.Body).Decode(&answer); err != nil || answer.Auth.Token == "" {
		a.t.Fatalf("got status %d, %v, want a token", response.StatusCode, err)
	}
	return answer.Auth.Token == id+"."+secret
}

// wantNamedByDoctor checks that the logins at a node are reported through the others.
func (a *applications) wantNamedByDoctor() {
	last := a.c.Nodes[len(a.c.Nodes)-1]
	if !a.tokenIsAccessKey(last) {
		a.t.Error("before finalization, the token is not the access key")
	}
	a.logIn(last)
	awaitDoctor(a.t, a.c, a.arn("user/shop")+": An AppRole login has returned")
	awaitDoctor(a.t, a.c, a.arn("role/web")+": A login has dropped")
}
