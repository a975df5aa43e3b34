package migratecmd

import (
	"context"
	"errors"
	"maps"
	"net/http"
	"slices"
	"strings"

	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/cli"
)

// unmoved lists the folders whose entries affect access and have no draft, with the consequence.
var unmoved = map[string]string{
	"sys/namespaces":                 "This namespace was not compared. Migrate and verify it with VAULT_NAMESPACE.",
	"auth/token/roles":               "Token roles are not migrated.",
	"identity/mfa/login-enforcement": "Lockstep logins do not require a second factor.",
	"identity/oidc/client":           "The cluster is not an OIDC provider.",
	"identity/oidc/role":             "The cluster issues no identity tokens.",
	"sys/policies/egp":               "Sentinel policies do not apply in Lockstep.",
	"sys/policies/rgp":               "Sentinel policies do not apply in Lockstep.",
	"sys/workflows/manage":           "Workflows are not migrated.",
}

// takeInventory reports what affects access in Vault besides policies, roles, entities and groups.
func (r *vaultRun) takeInventory(ctx context.Context) {
	folders := maps.Clone(unmoved)
	for _, m := range r.report.Methods {
		if m.Type == "jwt" || m.Type == "oidc" {
			folders["auth/"+m.Path+"/cel/role"] = "CEL roles are not migrated."
		}
	}
	for _, folder := range slices.Sorted(maps.Keys(folders)) {
		names, err := r.server.at("").listNames(ctx, escapePath(folder))
		if err != nil && !isAbsent(err) {
			r.unmatched("%s could not be listed: %s", folder, cli.OneLine(err))
		}
		for _, name := range names {
			r.unmatched("%s/%s: %s", folder, name, folders[folder])
		}
	}
	if err := r.findFixedTokens(ctx); err != nil {
		r.unmatched("Vault tokens could not be read: %s", cli.OneLine(err))
	}
}

// isAbsent reports whether Vault itself says that a path is empty, or that its edition lacks the feature.
func isAbsent(err error) bool {
	e, ok := errors.AsType[*vaultError](err)
	return ok && e.status == http.StatusNotFound &&
		(e.isAbsence || strings.Contains(e.text, "unsupported path") || strings.Contains(e.text, "enterprise-only"))
}

// findFixedTokens reports the tokens that did not come from a login, since their holders cannot get new ones here.
func (r *vaultRun) findFixedTokens(ctx context.Context) error {
	s := r.server.at("auth/token")
	accessors, err := s.listNames(ctx, "accessors")
	var own struct{ Accessor string }
	_ = s.get(ctx, "lookup-self", &own) // On failure, this run's token is reported too.
	found := map[string]bool{}
	for _, accessor := range accessors {
		var token struct {
			Path     string
			Name     string `json:"display_name"`
			Policies []string
		}
		switch err := s.call(ctx, http.MethodPut, "lookup-accessor", map[string]any{"accessor": accessor}, &token); {
		case err != nil && !strings.Contains(err.Error(), "invalid accessor"): // It may have expired since.
			return err
		case accessor != own.Accessor && strings.Contains(token.Path, "auth/token/create") &&
			!slices.Contains(token.Policies, "root"):
			found[token.Name+" with the policies "+strings.Join(token.Policies, ", ")] = true
		}
	}
	for _, kind := range slices.Sorted(maps.Keys(found)) {
		r.unmatched("Vault has fixed tokens named %s. Give their holders access keys.", kind)
	}
	return err
}
