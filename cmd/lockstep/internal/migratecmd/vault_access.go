package migratecmd

import (
	"context"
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
			r.report.addNote("The policy %s could not be read: %s", name, cli.OneLine(err))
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
		if hasAll = false; r.verify {
			r.report.addGap(format, args...)
		} else {
			r.remark(format, args...)
		}
	}
	var methods map[string]vaultMountEntry
	if err := r.server.at("sys").get(ctx, "auth", &methods); err != nil {
		missed("The auth methods could not be listed: %s", cli.OneLine(err))
	}
	for _, path := range slices.Sorted(maps.Keys(methods)) {
		m := &vaultdraft.Method{Path: strings.Trim(path, "/"), Type: methods[path].Type}
		if m.Type == "token" || m.Type == "ns_token" {
			continue
		}
		r.report.Methods = append(r.report.Methods, m)
		if err := readRoles(ctx, r.server.at("auth/"+m.Path), m); err != nil {
			missed("Not all roles of auth/%s could be read: %s", m.Path, cli.OneLine(err))
		}
		r.readLogins(ctx, m)
	}
	r.compareRoles(ctx, hasAll)
}

func readRoles(ctx context.Context, s *vaultServer, m *vaultdraft.Method) error {
	folder := vaultdraft.RoleFolder(m.Type)
	if folder == "" {
		return nil
	}
	// The configuration may be missing or hidden. The script then asks for the issuer.
	_ = s.get(ctx, "config", &m.Config)
	names, failure := s.listNames(ctx, folder)
	for _, name := range names {
		role := &vaultdraft.Role{Name: name}
		if err := s.get(ctx, folder+"/"+url.PathEscape(name), &role.Config); err != nil {
			failure = err
			continue
		}
		m.Roles = append(m.Roles, role)
	}
	return failure
}
