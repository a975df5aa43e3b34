package migratecmd

import (
	"context"
	"encoding/json"
	"maps"
	"net/url"
	"slices"
	"strings"

	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/cli"
	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/migratecmd/vaultdraft"
)

// readPolicies adds Vault's policies to the draft. What the token may not read is left out, with a remark.
func (r *vaultRun) readPolicies(ctx context.Context) {
	r.describeMounts(ctx)
	r.checkIdentities(ctx)
	s := r.server.at("sys")
	names, err := s.listNames(ctx, "policies/acl")
	if err != nil {
		r.remark("The policies could not be listed: %s", cli.OneLine(err))
	}
	for _, name := range names {
		if name == "root" { // It has no text.
			continue
		}
		var data struct{ Policy string }
		if err := s.get(ctx, "policies/acl/"+escapePath(name), &data); err != nil {
			r.unmatched("The policy %s could not be read: %s", name, cli.OneLine(err))
			r.report.AddUnreadablePolicy(name, err)
			continue
		}
		r.report.AddPolicy(name, data.Policy)
	}
}

// readAuthMethods adds Vault's auth methods and their roles to the draft.
func (r *vaultRun) readAuthMethods(ctx context.Context) {
	hasAll := true
	missed := func(format string, args ...any) {
		hasAll = false
		r.remark(format, args...)
	}
	var methods map[string]vaultMountEntry
	if err := r.server.at("sys").get(ctx, "auth", &methods); err != nil {
		missed("The auth methods could not be listed: %s", cli.OneLine(err))
	}
	for _, path := range slices.Sorted(maps.Keys(methods)) {
		m := &vaultdraft.Method{Path: strings.Trim(path, "/"), Type: methods[path].Type,
			Accessor: methods[path].Accessor}
		if m.Type == "token" || m.Type == "ns_token" {
			continue
		}
		r.report.Methods = append(r.report.Methods, m)
		if err := r.readRoles(ctx, r.server.at("auth/"+m.Path), m); err != nil {
			missed("Not all roles of auth/%s could be read: %s", m.Path, cli.OneLine(err))
		}
		r.readLogins(ctx, m)
	}
	r.compareRoles(ctx, hasAll)
}

// getSettings reads settings, and remarks on those that the draft does not know.
func (s *vaultServer) getSettings(ctx context.Context, path string, into any, remarks *[]string) error {
	var response json.RawMessage
	if err := s.get(ctx, path, &response); err != nil {
		return err
	}
	return vaultdraft.Decode(response, into, remarks)
}

func (r *vaultRun) readRoles(ctx context.Context, s *vaultServer, m *vaultdraft.Method) error {
	folder := vaultdraft.RoleFolder(m.Type)
	if folder == "" {
		return nil
	}
	// Without a configuration, the script asks for the issuer.
	if !m.HasSecretIDs() {
		if err := s.getSettings(ctx, "config", &m.Config, &m.Review); err != nil && !isAbsent(err) {
			r.unmatched("auth/%s/config could not be read: %s", m.Path, cli.OneLine(err))
		}
	}
	names, failure := s.listNames(ctx, folder)
	for _, name := range names {
		role := &vaultdraft.Role{Name: name}
		if err := s.getSettings(ctx, folder+"/"+url.PathEscape(name), &role.Config, &role.Review); err != nil {
			failure = err
			continue
		}
		m.Roles = append(m.Roles, role)
	}
	return failure
}
