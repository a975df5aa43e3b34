package migratecmd

import (
	"context"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/cli"
	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/migratecmd/vaultdraft"
	"github.com/lockstep-kms/lockstep/internal/listing"
	"github.com/lockstep-kms/lockstep/internal/text"
	"github.com/lockstep-kms/lockstep/kms"
)

// readLogins reads what decides on a method's logins besides its roles: lifetimes, revocation lists and role ids.
func (r *vaultRun) readLogins(ctx context.Context, m *vaultdraft.Method) {
	if len(m.Roles) == 0 {
		return
	}
	if err := r.server.at("sys/mounts/auth/"+m.Path).getSettings(ctx, "tune", &m.Tuning, &m.Review); err != nil {
		r.remark("Tokens of auth/%s may have a different lifetime in Lockstep, because the mount's tuning could "+
			"not be read: %s", m.Path,
			cli.OneLine(err))
	}
	if m.HasCertificates() {
		lists, err := r.server.at("auth/"+m.Path).listNames(ctx, "crls")
		m.MayRevoke = err != nil || len(lists) > 0
		r.report.addWarning("Logins at auth/%s need client_certificates: true on the nodes.", m.Path)
	}
	if !m.HasSecretIDs() {
		return
	}
	for _, role := range m.Roles {
		// The draft leaves out a role without an id, and says so.
		_ = r.server.at("auth/"+m.Path).get(ctx, "role/"+url.PathEscape(role.Name)+"/role-id", &role.Config)
	}
}

// compareRoles names the logins that work on only one side. hasAll says that all of Vault's roles were read.
func (r *vaultRun) compareRoles(ctx context.Context, hasAll bool) {
	drafted, err := r.draftedRoles(ctx)
	if err != nil {
		r.report.addGap("Could not check for roles that were removed from Vault: %s", cli.OneLine(err))
	}
	for _, m := range r.report.Methods {
		for _, role := range m.Roles {
			description := r.report.Description(m, role)
			origin, _, _ := strings.Cut(description, "#")
			var names []string // A role's name in a draft depends on the roles of other mounts.
			for _, then := range slices.Sorted(maps.Keys(drafted)) {
				if strings.HasPrefix(then, origin+"#") {
					names = append(names, drafted[then]...)
					r.nameOutdated(drafted[then], then, description)
					delete(drafted, then)
				}
			}
			if !m.HasSecretIDs() {
				continue
			}
			if names == nil {
				names = []string{r.report.NameHere(m, role)}
			}
			for _, name := range names {
				if err := r.compareSecretIDs(ctx, m, role, name); err != nil {
					r.report.addGap("The secret IDs of the role %s are not migrated, and could not be compared: %s",
						name,
						cli.OneLine(err))
				}
			}
		}
	}
	if gone := slices.Concat(slices.Collect(maps.Values(drafted))...); hasAll && len(gone) > 0 {
		slices.Sort(gone)
		r.report.addDifference("These roles from a --draft script no longer exist in Vault, but still work in "+
			"Lockstep: %s.",
			strings.Join(gone, ", "))
	}
}

// nameOutdated names roles whose description shows that they were drafted from another state of Vault.
func (r *vaultRun) nameOutdated(names []string, then, now string) {
	if then == now {
		return
	}
	for _, name := range names {
		r.report.addDifference("The Vault role or its policies have changed since the role %s was drafted, or can no "+
			"longer be read. Update the role to match a new draft, then confirm the update: 'lockstep role update "+
			"%[1]s --description %q'.", name, now)
	}
}

// draftedRoles returns the names of the roles that drafts of this Vault have made, by their descriptions.
func (r *vaultRun) draftedRoles(ctx context.Context) (map[string][]string, error) {
	if r.source == "" {
		return nil, nil
	}
	names, q := map[string][]string{}, &kms.ListRequest{}
	next := func(a *kms.ListRolesAnswer) string { return a.NextMarker }
	call := func() (*kms.ListRolesAnswer, error) { return r.cluster.ListRoles(ctx, q) }
	for page, err := range listing.Pages(&q.Marker, next, call) {
		if err != nil {
			return nil, err
		}
		for _, role := range page.Roles {
			if strings.HasPrefix(role.Description, r.report.DescriptionPrefix()) {
				names[role.Description] = append(names[role.Description], role.Name)
			}
		}
	}
	return names, nil
}

// compareSecretIDs compares the number and the ages of a role's secret ids, since both sides keep only keyed hashes.
func (r *vaultRun) compareSecretIDs(ctx context.Context, m *vaultdraft.Method, role *vaultdraft.Role,
	name string) error {
	s, path := r.server.at("auth/"+m.Path), "role/"+url.PathEscape(role.Name)+"/secret-id"
	accessors, err := s.listSecretIDs(ctx, path)
	if err != nil {
		return err
	}
	here, err := r.secretIDTimes(ctx, name)
	if err != nil {
		return err
	}
	if len(here) < len(accessors) {
		add := r.report.addWarning // Registering them comes after the draft, so only --verify fails for them.
		if r.verify {
			add = r.report.addDifference
		}
		add("The role %s has %s in Vault and %d in Lockstep. Vault does not export secret IDs, so run the draft and "+
			"then import each one: 'lockstep role secret-id import %[1]s FILE'.",
			name, text.Count(len(accessors), "secret ID"), len(here))
	}
	if len(here) == 0 {
		return nil
	}
	var there []time.Time
	for _, accessor := range accessors {
		var data struct {
			Created     time.Time `json:"creation_time"`
			Blocks      []string  `json:"cidr_list"`
			TokenBlocks []string  `json:"token_bound_cidrs"`
			TTL         int       `json:"secret_id_ttl"`
			Uses        int       `json:"secret_id_num_uses"`
		}
		in := map[string]any{"secret_id_accessor": accessor}
		if err := s.call(ctx, http.MethodPut, path+"-accessor/lookup", in, &data); err != nil {
			return err
		}
		there = append(there, data.Created)
		if c := role.Config; len(data.Blocks)+len(data.TokenBlocks) > 0 || data.TTL != c.SecretIDTTL ||
			data.Uses != c.SecretIDUses {
			r.unmatched("The secret ID %s of the role %s has its own limits or addresses, which are not migrated.",
				accessor, name)
		}
	}
	if n := countOnlyHere(there, here); n > 0 {
		r.report.addDifference("The role %s has %s in Lockstep that Vault has destroyed or never had. This is "+
			"inferred from the number and ages of the secret IDs. See 'lockstep role secret-id list "+
			"%[1]s'.", name, text.Count(n, "secret ID"))
	}
	return nil
}

// countOnlyHere returns how many secret ids cannot be Vault's, given that each is registered after Vault has made it.
func countOnlyHere(there, here []time.Time) (n int) {
	slices.SortFunc(there, time.Time.Compare)
	slices.SortFunc(here, time.Time.Compare)
	for _, registered := range here {
		if len(there) > 0 && there[0].UnixMilli() <= registered.UnixMilli() {
			there = there[1:]
		} else {
			n++
		}
	}
	return n
}

func (r *vaultRun) secretIDTimes(ctx context.Context, role string) (all []time.Time, _ error) {
	q := &kms.ListSecretIDsRequest{Name: role}
	next := func(a *kms.ListSecretIDsAnswer) string { return a.NextMarker }
	call := func() (*kms.ListSecretIDsAnswer, error) { return r.cluster.ListSecretIDs(ctx, q) }
	for page, err := range listing.Pages(&q.Marker, next, call) {
		if kms.CodeOf(err) == kms.CodeNotFound {
			break
		}
		if err != nil {
			return nil, err
		}
		for _, id := range page.SecretIDs {
			all = append(all, id.CreatedAt)
		}
	}
	return all, nil
}

// verifySuspensions reports the secret ids and subjects that cannot log in at a method because they are suspended.
func (r *vaultRun) verifySuspensions(ctx context.Context, m *vaultdraft.Method, here vaultdraft.Installed) error {
	issuers, q := map[string]bool{"auth/" + m.Path: true}, &kms.ListRequest{}
	for _, p := range here.Providers {
		issuers[p.ARN] = p.URL == here.Mount.Issuer
	}
	for _, a := range here.Anchors {
		issuers[a.ARN] = m.HasCertificates()
	}
	next := func(a *kms.ListSuspensionsAnswer) string { return a.NextMarker }
	call := func() (*kms.ListSuspensionsAnswer, error) { return r.cluster.ListSuspensions(ctx, q) }
	for page, err := range listing.Pages(&q.Marker, next, call) {
		if err != nil {
			return err
		}
		for _, i := range page.Identities {
			if issuers[i.Issuer] {
				r.unmatched("auth/%s: %s of %s is suspended in Lockstep.", m.Path, i.Name, i.Issuer)
			}
		}
	}
	return nil
}
