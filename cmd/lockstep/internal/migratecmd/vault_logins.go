package migratecmd

import (
	"context"
	"net/url"

	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/cli"
	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/migratecmd/vaultdraft"
	"github.com/lockstep-kms/lockstep/internal/listing"
	"github.com/lockstep-kms/lockstep/internal/text"
	"github.com/lockstep-kms/lockstep/kms"
)

// readLogins reads what decides on a method's logins besides its roles: the mount's lifetimes, and the role ids.
func (r *vaultRun) readLogins(ctx context.Context, m *vaultdraft.Method) {
	if len(m.Roles) == 0 {
		return
	}
	if err := r.server.at("sys/mounts/auth/"+m.Path).get(ctx, "tune", &m.Tuning); err != nil {
		r.remark("Tokens of auth/%s may last longer or shorter here, since its tuning could not be read: %s", m.Path,
			cli.OneLine(err))
	}
	if !m.HasSecretIDs() {
		return
	}
	for _, role := range m.Roles {
		// The draft leaves out a role without an id, and says so.
		_ = r.server.at("auth/"+m.Path).get(ctx, "role/"+url.PathEscape(role.Name)+"/role-id", &role.Config)
	}
}

// compareSecretIDs names the roles that have fewer secret ids here than in Vault. Both sides keep only keyed hashes, so
// nothing but their number can be compared. Registering them comes after the draft, so only --verify fails for them.
func (r *vaultRun) compareSecretIDs(ctx context.Context) {
	for _, m := range r.report.Methods {
		if !m.HasSecretIDs() {
			continue
		}
		for _, role := range m.Roles {
			name := r.report.NameHere(m, role)
			there, err := r.server.at("auth/"+m.Path).listNames(ctx, "role/"+url.PathEscape(role.Name)+"/secret-id")
			here := 0
			if err == nil && len(there) > 0 {
				here, err = r.countSecretIDs(ctx, name)
			}
			if err != nil {
				r.report.addGap("The secret ids of the role %s are not moved, and could not be counted: %s", name,
					cli.OneLine(err))
			} else if here < len(there) {
				r.report.addGap("The role %s has %s in Vault, which hands out none, and %d here. Once the draft "+
					"has run, register each: 'lockstep role secret-id import %[1]s FILE'.", name,
					text.Count(len(there), "secret id"), here)
			}
		}
	}
}

func (r *vaultRun) countSecretIDs(ctx context.Context, role string) (count int, err error) {
	q := &kms.ListSecretIDsRequest{Name: role}
	next := func(a *kms.ListSecretIDsAnswer) string { return a.NextMarker }
	call := func() (*kms.ListSecretIDsAnswer, error) { return r.cluster.ListSecretIDs(ctx, q) }
	for page, err := range listing.Pages(&q.Marker, next, call) {
		if kms.CodeOf(err) == kms.CodeNotFound {
			break
		}
		if err != nil {
			return 0, err
		}
		count += len(page.SecretIDs)
	}
	return count, nil
}
