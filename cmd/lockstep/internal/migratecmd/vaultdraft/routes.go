package vaultdraft

import (
	"slices"
	"strings"
)

// routeTable lists paths below a mount, by the capabilities that Vault asks for on them. Both are separated by spaces.
type routeTable []struct{ capabilities, paths string }

// engine says how the paths of one kind of mount are served here.
type engine struct {
	// actions may be wide, because the door performs only those that a request's path and capability stand for.
	actions []string
	guarded routeTable // served if the policies allow it
	open    routeTable // served to every token
	missing routeTable // not served
}

// Every Vault has these engines, at sys/tools and auth/token.
const (
	tools      Engine = "tools"
	tokenStore Engine = "token"
)

var engines = map[Engine]engine{
	appRoles: appRoleEngine,
	KV: {
		actions: []string{"kv:*", "vault:UpdateMount"},
		guarded: routeTable{{"create read update patch delete", "data/* metadata/*"}, {"list", "metadata/*"},
			{"read", "subkeys/*"}, {"update", "delete/* undelete/* destroy/* config"}},
		open:    routeTable{{"read", "config"}},
		missing: routeTable{{"list", "detailed-metadata detailed-metadata/*"}},
	},
	KVVersion1: {actions: []string{"kv:*"}, guarded: routeTable{{"create read update delete list", "*"}}},
	Transit: {
		actions: []string{"kms:*"},
		guarded: routeTable{{"create update", "encrypt/+"}, {"read update delete", "keys/+"}, {"list", "keys/"},
			{"update", "decrypt/+ rewrap/+ datakey/plaintext/+ datakey/wrapped/+ keys/+/rotate keys/+/config"},
			{"update", "sign/+ sign/+/+ verify/+ verify/+/+ hmac/+ hmac/+/+ random random/+ random/+/+"},
			{"read", "export/public-key/+ export/public-key/+/+"}},
		open: routeTable{{"update", "hash hash/+"}},
		missing: routeTable{{"read update", "config/keys cache-config"}, {"delete", "keys/+/soft-delete"},
			{"read", "export/encryption-key/* export/signing-key/* export/hmac-key/* export/certificate-chain/*"},
			{"read", "byok-export/* backup/+ wrapping_key"},
			{"update", "restore restore/+ derive-key/+ keys/+/trim keys/+/import keys/+/import_version"},
			{"update", "keys/+/csr keys/+/set-certificate keys/+/soft-delete-restore"}},
	},
	tokenStore: {
		actions: []string{"vault:LookupToken", "vault:RenewToken", "vault:RevokeToken"},
		guarded: routeTable{{"read update", "lookup"},
			{"update", "renew revoke lookup-accessor renew-accessor revoke-accessor"}},
		missing: routeTable{{"list", "accessors accessors/ roles roles/"}, {"create read update delete", "roles/+"},
			{"update", "create/+ create-orphan revoke-orphan tidy"}},
	},
	tools: {actions: []string{"kms:GenerateRandom"}, guarded: routeTable{{"update", "random random/+ random/+/+"}},
		open: routeTable{{"update", "hash hash/+"}}},
}

// unremarkable lists what Vault's policy "default" gives to every token, and what needs no right here. A remark on
// these would be on every role.
var unremarkable = routeTable{
	{"read", "auth/token/lookup-self sys/mounts sys/mounts/* sys/internal/ui/* sys/health sys/seal-status"},
	{"list", "sys/mounts sys/mounts/*"},
	{"read", "identity/entity/id/+ identity/entity/name/+"},
	{"create read update", "auth/token/lookup-self auth/token/renew-self auth/token/revoke-self auth/token/create"},
	{"update", "sys/capabilities-self sys/renew sys/leases/renew sys/leases/lookup sys/control-group/request"},
	{"update", "sys/wrapping/wrap sys/wrapping/lookup sys/wrapping/unwrap"},
	{"read update", "identity/oidc/provider/+/authorize"},
	{"create read update delete list", "cubbyhole/*"},
}.below(nil)

// unguarded lists what every token may do here outside of the mounts, even if a policy of Vault's denies it.
var unguarded = routeTable{{"read", "auth/token/lookup-self sys/mounts sys/mounts/*"},
	{"update", "auth/token/renew-self auth/token/revoke-self auth/token/create sys/capabilities-self"}}.below(nil)

// route is a capability on some paths.
type route struct {
	capability string
	pattern
}

type routes []route

func (t routeTable) below(mount []segment) (all routes) {
	for _, row := range t {
		for path := range strings.FieldsSeq(row.paths) {
			p := parsePattern(path)
			p.segments = slices.Concat(mount, p.segments)
			for capability := range strings.FieldsSeq(row.capabilities) {
				all = append(all, route{capability, p})
			}
		}
	}
	return all
}

func (all routes) overlap(capability string, p pattern) bool {
	return slices.ContainsFunc(all, func(r route) bool { return r.capability == capability && r.overlaps(p) })
}

// area is a mount with its routes.
type area struct {
	Mount
	region                 string
	whole                  pattern
	guarded, open, missing routes
	nested                 []nestedMount
}

// nestedMount is a KV mount inside another. The outer mount serves its secrets too, by paths that avoid its rules.
type nestedMount struct {
	path       string
	outerPaths pattern
}

func (d *Draft) nestedIn(outer Mount) (all []nestedMount) {
	for _, m := range d.Mounts {
		inner, isInside := strings.CutPrefix(m.Path, outer.Path+"/")
		if isInside && outer.Engine == KV && m.Engine != Transit {
			anything := []segment{{"", true}}
			segments := slices.Concat(exactly(outer.Path).segments, anything, exactly(inner).segments, anything)
			all = append(all, nestedMount{m.Path, pattern{segments, true}})
		}
	}
	return all
}

// nestedAt returns the mounts inside a that some of the paths lead to.
func (a area) nestedAt(paths pattern) []nestedMount {
	return slices.DeleteFunc(slices.Clone(a.nested), func(m nestedMount) bool { return !m.outerPaths.overlaps(paths) })
}

func (d *Draft) areas() (all []area) {
	mounts := append(slices.Concat(d.Mounts, d.appRoleMounts()), Mount{Path: "sys/tools", Engine: tools},
		Mount{Path: "auth/token", Engine: tokenStore})
	for _, m := range mounts {
		e, at := engines[m.Engine], exactly(m.Path).segments
		a := area{m, d.Region, pattern{append(at, segment{"", true}), true},
			e.guarded.below(at), e.open.below(at), e.missing.below(at), d.nestedIn(m)}
		if m.NoUpsert {
			a.guarded = slices.DeleteFunc(a.guarded, func(r route) bool { return r.capability == "create" })
		}
		all = append(all, a)
	}
	return all
}

func (a area) isVersion1Here() bool { return a.Engine == KVVersion1 && !a.IsVersion2Here }

// here returns the paths at which the cluster serves the part of p that is in the mount.
func (a area) here(capability string, p pattern) pattern {
	if p = p.and(a.whole); a.IsVersion2Here {
		folder := segment{text: "data"}
		if capability == "list" {
			folder.text = "metadata"
		}
		p.segments = slices.Insert(p.segments, len(a.whole.segments)-1, folder)
	}
	return p
}
