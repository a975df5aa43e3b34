package integration

import (
	"maps"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/auth/oidc/oidctest"
	"github.com/lockstep-kms/lockstep/internal/testutil/manual"
)

const issuersPage = docs + "operations/access.md"

// issuerRecipes follows "Pods and pipelines" with tokens that have the claims which each issuer documents. A mock signs
// them. Providers with a real issuer's URL get pinned keys, so that the node contacts only the mock.
type issuerRecipes struct {
	secretsPage
	*oidctest.Issuer
	page string
}

// find returns the first group of the first match in the page.
func (r issuerRecipes) find(t *testing.T, pattern string) string {
	t.Helper()
	match := regexp.MustCompile(pattern).FindStringSubmatch(r.page)
	if match == nil {
		t.Fatalf("the page lacks %s", pattern)
	}
	return match[1]
}

func (r issuerRecipes) block(t *testing.T, text string) string {
	return manual.BlockWith(t, issuersPage, text)
}

// login runs a command as a role, with a token that merges the claims. It expects a refusal with the given text, or
// success if that is empty.
func (r issuerRecipes) login(t *testing.T, role, refusal string, claims ...map[string]any) {
	t.Helper()
	all := map[string]any{}
	for _, c := range claims {
		maps.Copy(all, c)
	}
	r.write(t, "jwt", r.Token(all))
	out, err := r.command(t, r.admin+"unset LOCKSTEP_ACCESS_KEY_ID LOCKSTEP_SECRET_ACCESS_KEY\n"+
		"LOCKSTEP_WEB_IDENTITY_TOKEN_FILE=jwt LOCKSTEP_ROLE="+role+" lockstep whoami").CombinedOutput()
	if (err == nil) != (refusal == "") || !strings.Contains(string(out), refusal) {
		t.Errorf("%s with %v: %v, want %q: %s", role, all, err, refusal, out)
	}
}

func TestRecipesForIssuers(t *testing.T) {
	t.Parallel()
	r := issuerRecipes{newSecretsPage(t), oidctest.New(t), manual.Section(t, issuersPage, "")}
	r.write(t, "issuer.pem", r.CA())
	r.write(t, "issuer.json", r.Keys())
	t.Run("Kubernetes", r.kubernetes)
	t.Run("GitHub", r.gitHub)
	t.Run("services", r.services)
}

func (r issuerRecipes) kubernetes(t *testing.T) {
	const internal = "https://kubernetes.default.svc.cluster.local"
	for role, c := range map[string]struct{ issuer, flag string }{
		"discovered": {r.URL(), "--ca-file issuer.pem"}, "pinned": {internal, "--jwks-file issuer.json"},
	} {
		r.run(t, r.admin+strings.NewReplacer("https://kubernetes.example.com", c.issuer, "create orders",
			"create "+role, "--client-id", c.flag+" --client-id").Replace(r.block(t, "create https://kubernetes")), "")
		projected := map[string]any{"iss": c.issuer, "aud": []string{"lockstep"},
			"sub": "system:serviceaccount:shop:orders", "exp": time.Now().Add(10 * time.Minute).Unix(),
			"kubernetes.io": map[string]any{"namespace": "shop", "pod": map[string]any{"name": "orders-0"}}}
		r.login(t, role, "", projected)
		r.login(t, role, "not trusted", projected, // the default token
			map[string]any{"aud": []string{c.issuer}, "exp": time.Now().AddDate(1, 0, 0).Unix()})
	}
}

func (r issuerRecipes) gitHub(t *testing.T) {
	issuer, subject := r.find(t, "\\| GitHub \\| `(.*?)`"), r.find(t, "\\| GitHub .*`(.*)` \\|")
	out := r.run(t, r.admin+"lockstep oidc-provider create "+issuer+
		" --client-id https://github.com/acme --jwks-file issuer.json\n"+
		"lockstep role create main --issuer "+issuer+" --subject "+subject+"\n"+
		"lockstep role create owner --issuer "+issuer+" --subject '"+r.find(t, "`(\\S+)` restricts a role")+"'", "")
	if strings.Contains(out, "Warning") {
		t.Error(out)
	}
	job := map[string]any{"iss": "https://token.actions.githubusercontent.com", "aud": "https://github.com/acme",
		"sub": "repo:acme@11/shop@22:ref:refs/heads/main", "repository": "acme/shop", "repository_id": "22"}
	for _, role := range []string{"main", "owner"} {
		r.login(t, role, "", job)
		r.login(t, role, "Not authorized", job, map[string]any{"sub": "repo:acme@111/shop@33:ref:refs/heads/main"})
	}
}

func (r issuerRecipes) services(t *testing.T) {
	const google, account = "https://accounts.google.com", "112233445566778899000"
	const api, client = "6e74172b-be56-4843-9ff4-e66a39bb12e3", "535fb089-9ff3-47b6-9bfb-4f1264799865"
	const subject = "a1dbdde8-e4f9-4571-ad93-3059e3750d23"
	for role, c := range map[string]struct {
		issuer, clientID, sub, azp string
		aud                        any
	}{
		"google": {google, "lockstep", account, account, "lockstep"},
		"entra":  {"https://login.microsoftonline.com/" + api + "/v2.0", api, subject, client, api},
		"keycloak": {"https://keycloak.example.com/realms/acme", "lockstep", subject, "billing",
			[]string{"lockstep", "account"}},
	} {
		recipe := strings.NewReplacer(google, c.issuer, account, c.sub, "billing", role, "--client-id lockstep",
			"--jwks-file issuer.json --client-id "+c.clientID).Replace(r.block(t, "--any-azp"))
		create, update, _ := strings.Cut(recipe, "lockstep role update")
		token := map[string]any{"iss": c.issuer, "aud": c.aud, "sub": c.sub, "azp": c.azp}
		r.run(t, r.admin+create, "")
		r.login(t, role, "--any-azp", token)
		r.run(t, r.admin+"lockstep role update"+update, "")
		r.login(t, role, "", token)
		r.login(t, role, "Not authorized", token, map[string]any{"sub": "another", "azp": "another"})
		r.login(t, role, "not trusted", token, map[string]any{"aud": "another"})
	}
}
