package vaultdraft

import (
	"crypto/ed25519"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"os/exec"
	"strings"
	"testing"

	"github.com/lockstep-kms/lockstep/internal/testutil/need"
	"github.com/lockstep-kms/lockstep/kms"
)

func TestLoginsAreKeptOrRemarkedOn(t *testing.T) {
	for config, want := range map[string]string{
		`"token_ttl":0`:                               "--token-ttl 10m0s --token-max-ttl 1h0m0s &&",
		`"token_ttl":60,"token_num_uses":2`:           "--token-ttl 1m0s --token-max-ttl 1h0m0s --token-uses 2 &&",
		`"token_ttl":60,"token_explicit_max_ttl":30`:  "--token-ttl 30s --token-max-ttl 30s &&",
		`"token_period":7200`:                         "--token-ttl 1h0m0s --token-periodic &&",
		`"token_type":"batch"`:                        "--token-ttl 10m0s &&",
		`"secret_id_ttl":7200,"secret_id_num_uses":1`: "--role-id 'a;b' --secret-id-ttl 1h0m0s --secret-id-uses 1",
		`"secret_id_bound_cidrs":["192.0.2.0/24"]`:    `"IpAddress": { "aws:SourceIp": [ "192.0.2.0/24" ]`,
		`"token_strictly_bind_ip":true`:               "REVIEW: The role is skipped",
		`"bind_secret_id":false`:                      "REVIEW: The role is skipped",
		`"role_id":""`:                                "REVIEW: The role is skipped",
	} {
		d, r := newDraft(), &Role{Name: "ci"}
		if err := json.Unmarshal([]byte(`{"role_id":"a;b",`+config+`}`), &r.Config); err != nil {
			t.Fatal(err)
		}
		d.Methods = []*Method{{Path: "approle", Type: appRole, Tuning: Tuning{TTL: 600, MaxTTL: 3600},
			Roles: []*Role{r}}}
		script := strings.Join(strings.Fields(strings.ReplaceAll(d.Script(), "\\\n", "")), " ")
		if !strings.Contains(script, want) || (d.Remarks() != nil) != strings.HasPrefix(want, "REVIEW") {
			t.Errorf("%s: no %q in %s, with the remarks %q", config, want, r.Commands, d.Remarks())
		}
	}
}

func TestRoleThatStrangersCouldAssumeIsSkipped(t *testing.T) {
	for claim, skipped := range map[string]bool{"ref": true, "repository": false} {
		d, r := newDraft(), &Role{Name: "ci"}
		config := `{"role_type":"jwt","bound_audiences":["vault"],"bound_claims":{"` + claim + `":"acme/shop"}}`
		if err := json.Unmarshal([]byte(config), &r.Config); err != nil {
			t.Fatal(err)
		}
		d.Methods = []*Method{{Path: "jwt", Type: jwt, Roles: []*Role{r},
			Config: MethodConfig{DiscoveryURL: "https://token.actions.githubusercontent.com"}}}

		script := d.Script()
		if strings.Contains(script, "role create") == skipped ||
			strings.Contains(strings.Join(d.Remarks(), " "), "Require a subject") != skipped {
			t.Errorf("%s: got %s, want the role skipped with a remedy: %t", claim, script, skipped)
		}
	}
}

func TestAnotherIssuerOfTheSameNameGetsNoRole(t *testing.T) {
	need.Program(t, "sh")
	const url, keys = "https://rke", "{\n\t\"keys\": [\"one\"]\r\n}\n"
	for i, here := range []kms.OIDCProviderEntry{{URL: url, JWKS: keys}, {URL: "rke", JWKS: keys}, {URL: url},
		{URL: url, JWKS: `{"keys":["two"]}`, Tags: map[string]string{"jwks": keys}}} {
		d := newDraft()
		d.Methods = []*Method{{Path: "a", Type: jwt, Config: MethodConfig{BoundIssuer: url},
			Roles: []*Role{{Name: "a", Config: RoleConfig{Audience: "vault"}}}}}
		answer, _ := json.MarshalIndent(kms.OIDCProviderAnswer{Provider: here}, "", "  ")
		cmd := exec.Command("sh", "-c", `answer=$1 JWKS_A=keys; printf %s "$2" >keys
			lockstep() { if [ $2 = get ]; then printf %s "$answer"; else echo "$@"; fi; }
			`+d.Script(), "sh", string(answer), keys)
		cmd.Dir = t.TempDir()
		out, err := cmd.CombinedOutput()
		if isSame := i == 0; (err == nil) != isSame || strings.Contains(string(out), "role create") != isSame {
			t.Errorf("%+v: %v: %s", here, err, out)
		}
	}
}

func TestTheKeyFileIsOptionalForIssuersThatCanBeDiscovered(t *testing.T) {
	need.Program(t, "sh")
	const eks, internal = "https://oidc.eks.us-west-2.amazonaws.com/id/8EBD", "https://kubernetes.default.svc"
	const pinned, discovered = "<--client-id><vault><--jwks-file><my keys>\n", "<--client-id><vault>\n"
	pods := Method{Type: kubernetes}
	for _, c := range []struct {
		Method
		issuer, keys string
		want         string // "" if the script must ask for the file before it changes anything
	}{
		{pods, eks, "", discovered},
		{pods, eks, "my keys", pinned},
		{pods, internal, "my keys", pinned},
		{pods, internal, "", ""},
		{pods, internal + ".cluster.local", "", ""},
		{pods, "rke", "", ""},
		{Method{Type: jwt, Config: MethodConfig{BoundIssuer: eks, PublicKeys: []string{"unreadable"}}}, "", "", ""},
	} {
		d := newDraft()
		c.Path, c.Roles = "a", []*Role{{Name: "a", Config: RoleConfig{Audience: "vault",
			ServiceAccounts: []string{"shop"}, Namespaces: []string{"shop"}}}}
		d.Methods = []*Method{&c.Method}
		cmd := exec.Command("sh", "-c", `lockstep() { [ $2 != get ] && printf '<%s>' "$@" && echo; }`+"\n"+d.Script())
		cmd.Env = append(cmd.Environ(), "ISSUER_A="+c.issuer)
		if c.keys != "" {
			cmd.Env = append(cmd.Env, "JWKS_A="+c.keys)
		}
		out, err := cmd.CombinedOutput()
		asks := err != nil && strings.Contains(string(out), "JWKS_A") && !strings.Contains(string(out), "<")
		if c.want == "" && !asks || c.want != "" && (err != nil || !strings.Contains(string(out), c.want)) {
			t.Errorf("%q with %q: %v: %s", c.issuer, c.keys, err, out)
		}
	}
}

func TestMethodsAreRemarkedOnOnlyForDifferences(t *testing.T) {
	der, _ := x509.MarshalPKIXPublicKey(make(ed25519.PublicKey, ed25519.PublicKeySize))
	keys := []string{string(pem.EncodeToMemory(&pem.Block{Type: "PUBLIC KEY", Bytes: der}))}
	for _, c := range []struct {
		Method
		want string
	}{
		{Method{Type: cert}, ""},
		{Method{Type: cert, MayRevoke: true}, "Revoked"},
		{Method{Type: cert, Roles: []*Role{{Config: RoleConfig{OCSP: true}}}}, "Revoked"},
		{Method{Type: kubernetes}, ""},
		{Method{Type: kubernetes, Roles: []*Role{{}}}, "pod is gone"},
		{Method{Type: jwt, Config: MethodConfig{Algorithms: []string{"EdDSA"}, PublicKeys: keys}}, ""},
		{Method{Type: jwt, Config: MethodConfig{Algorithms: []string{"RS256"}, PublicKeys: keys}}, "supported_algs"},
		{Method{Type: jwt, Config: MethodConfig{Algorithms: []string{"EdDSA"}}}, "supported_algs"},
		{Method{Type: jwt, Roles: []*Role{{Config: RoleConfig{Audience: "a", GroupsClaim: "g"}}}}, "groups_claim"},
	} {
		d := newDraft()
		d.Methods = []*Method{&c.Method}
		d.Script()
		if got := strings.Join(d.Remarks(), " "); !strings.Contains(got, c.want) || c.want == "" && got != "" {
			t.Errorf("%+v: %s", c, got)
		}
	}
}
