package main

import (
	"strings"
	"testing"

	"github.com/lockstep-kms/lockstep/kms"
)

func TestRoleFromIssuerAndSubject(t *testing.T) {
	const gitHub = "https://token.actions.githubusercontent.com"
	const from = " --issuer " + gitHub + " --subject "
	root := newRoot(t)
	root.gets(1, "role create ci"+from+"a", "oidc-provider create")
	root.does("oidc-provider create " + gitHub + " --client-id lockstep")
	root.gets(2, "role create ci --issuer "+gitHub, "subject")
	root.gets(2, "role create ci"+from+"a --subject=", "empty")
	root.gets(2, "role create ci --trust -"+from+"a", "not both")
	root.gets(1, "role create ci"+from+"repo:acme*", "The trust policy lets in")
	root.does("role create ci --claim-tag id=repository_id" + from + "repo:acme@11/*")
	root.gets(0, "role trust ci"+from+"repo:acme/a:${x},y --subject repo:acme/b:*", `"repo:acme/a:${$}{x},y"`)
	root.gets(1, "role trust ci"+from+"repo:*@11/*", "repo:OWNER@ID/REPO@ID:*")
	root.gets(0, "role trust ci --issuer "+gitHub+"/ --subject u1,u2", "repeat --subject")
	root.does("oidc-provider create https://id.example.com/ --client-id lockstep")
	root.gets(0, "role trust ci --issuer https://id.example.com --subject u1", "id.example.com/:sub")
	root.does("role update ci --description d")
	root.gets(0, "role get ci", "id=repository_id")
	if out := root.does("role update ci --claim-tag="); strings.Contains(out, "CLAIM TAGS") {
		t.Errorf("the claim tags remain:\n%s", out)
	}
}

func TestDoctorNamesFaultyPolicies(t *testing.T) {
	a := newApprovers(t)
	a.input = `{"Statement":{"Effect":"Allow","Principal":{"AWS":"111122223333"},"Action":"sts:AssumeRole"}}`
	a.does("role create ci --trust -")
	if _, out, _ := lockstep(t, a.env, "", "doctor"); strings.Contains(out, "role/ci") {
		t.Errorf("got %s, want no finding for the role", out)
	}

	a.world.EditRole(t, a.world.Catalog.View().Accounts("", 1)[0].ID, "ci", func(role *kms.Identity) {
		role.Trust = strings.Replace(role.Trust, "111122223333", "*", 1)
		role.Inline = map[string]string{"old": `{"Statement":{"Effect":"Allow","Action":"*","Resource":"*",` +
			`"Condition":{"DateLessThan":{"aws:EpochTime":1893456000000}}}}`}
	})

	for _, command := range []string{"doctor", "operator locked-keys"} {
		_, out, _ := lockstep(t, a.env, "", strings.Fields(command)...)
		for _, want := range []string{"role/ci", "lets in users and roles of every account", "Inline policy old"} {
			if !strings.Contains(strings.Join(strings.Fields(out), " "), want) {
				t.Errorf("%s: got %s, want %q", command, out, want)
			}
		}
	}

	a.rewrite.Store(strings.NewReplacer(`"faults"`, `"other"`)) // as a node of release 9 responds
	a.gets(0, "operator locked-keys", "not checked for faults")
}

func TestCommandsRefusePlainHTTPToAnotherMachine(t *testing.T) {
	root := newRoot(t)
	for _, command := range []string{"whoami", "status", "operator unseal"} {
		root.gets(2, command+" --addr http://kms.invalid:8200", "clear text: use https://")
	}
}

func TestLintFailsForWhatANodeRefuses(t *testing.T) {
	for kind, document := range map[string]string{
		"trust": `{"Statement":{"Effect":"Allow","Principal":"*","Action":"sts:AssumeRole"}}`,
		"identity": `{"Statement":{"Effect":"Allow","Action":"*","Resource":"*",` +
			`"Condition":{"DateLessThan":{"aws:CurrentTime":20991231}}}}`,
	} {
		status, out, _ := lockstep(t, nil, document, "policy", "lint", "--kind", kind, "-o", "json")
		if status != 1 || !strings.Contains(out, `"severity": "error"`) {
			t.Errorf("%s: got status %d and %s, want an error", kind, status, out)
		}
	}
}

func TestLintSuggestsTheKindOfATrustPolicy(t *testing.T) {
	const trust = `{"Statement":{"Effect":"Allow","Principal":{"AWS":"111122223333"},"Action":"sts:AssumeRole"}}`
	for _, kind := range []string{"key", "identity", "trust"} {
		_, out, _ := lockstep(t, nil, trust, "policy", "lint", "--kind", kind, "-")
		if strings.Contains(out, "--kind trust") == (kind == "trust") {
			t.Errorf("%s: %s", kind, out)
		}
	}
}
