package vaultdraft

import (
	"encoding/json"
	"os/exec"
	"strings"
	"testing"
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
		`"token_strictly_bind_ip":true`:               "REVIEW: It is left out",
		`"bind_secret_id":false`:                      "REVIEW: It is left out",
		`"role_id":""`:                                "REVIEW: It is left out",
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

func TestClustersWithOneIssuerDoNotShareRoles(t *testing.T) {
	if _, err := exec.LookPath("sh"); err != nil {
		t.Skip(err)
	}
	d := newDraft()
	for _, name := range []string{"a", "b", "c"} {
		d.Methods = append(d.Methods, &Method{Path: name, Type: jwt, Config: MethodConfig{BoundIssuer: "rke"},
			Roles: []*Role{{Name: name, Config: RoleConfig{Audience: "vault"}}}})
	}
	cmd := exec.Command("sh", "-c", `lockstep() { echo "$@"; }; echo 1 >one; echo 2 >two
		JWKS_A=one JWKS_B=two JWKS_C=one
		`+d.Script())
	cmd.Dir = t.TempDir()
	out, err := cmd.CombinedOutput()
	if s := string(out); err == nil || strings.Contains(s, "role create b") || !strings.Contains(s, "role create c") {
		t.Errorf("%v: %s", err, out)
	}
}
