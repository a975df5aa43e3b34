package vaultrules

import (
	"slices"
	"strconv"
	"strings"

	"github.com/lockstep-kms/lockstep/auth/policy"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/catalog"
)

// Route is a request of the Vault API that may need a permission on a key or a secret.
type Route struct {
	PolicyView
	Below bool // The request's path begins with Path, and is longer.
}

// routeTable lists the paths below a mount at which requests need the actions. A final star stands for more segments.
// Access reviews take the tables to be complete, which TestReviewsAgreeWithEveryRoute checks with real requests.
type routeTable []struct{ actions, capabilities, paths string }

var (
	transitRoutes = routeTable{
		{"kms:Encrypt", "update", "encrypt/NAME"},
		{"kms:Decrypt", "update", "decrypt/NAME"},
		{"kms:ReEncryptFrom kms:ReEncryptTo", "update", "rewrap/NAME"},
		{"kms:GenerateDataKey", "update", "datakey/plaintext/NAME"},
		{"kms:GenerateDataKeyWithoutPlaintext", "update", "datakey/wrapped/NAME"},
		{"kms:Sign", "update", "sign/NAME sign/NAME/*"},
		{"kms:Verify kms:VerifyMac", "update", "verify/NAME verify/NAME/*"},
		{"kms:GenerateMac", "update", "hmac/NAME hmac/NAME/*"},
		{"kms:DescribeKey kms:GetPublicKey", "read update", "keys/NAME"},
		{"kms:DescribeKey kms:GetPublicKey", "update", "keys/NAME/config keys/NAME/rotate"},
		{"kms:GetPublicKey", "read", "export/public-key/NAME export/public-key/NAME/*"},
		{"kms:RotateKeyOnDemand", "update", "keys/NAME/rotate"},
		{"kms:EnableKey kms:DisableKey kms:TagResource", "update", "keys/NAME/config"},
		{"kms:EnableKeyRotation kms:DisableKeyRotation", "update", "keys/NAME/config"},
		{"kms:ScheduleKeyDeletion kms:DeleteAlias", "delete", "keys/NAME"},
	}
	// In these tables, the actions on keys concern the secret's key.
	version2Routes = routeTable{
		{"kv:GetSecret kms:Decrypt", "read", "data/NAME subkeys/NAME"},
		{"kv:PutSecret kms:Encrypt", "create update patch", "data/NAME"},
		{"kms:Decrypt", "patch", "data/NAME"},
		{"kv:DescribeSecret", "read", "metadata/NAME"},
		{"kv:ListSecrets", "list", "metadata/NAME"},
		{"kv:UpdateSecret kv:DestroySecretVersions", "create update patch", "metadata/NAME"}, // with max_versions
		{"kv:DestroySecret", "delete", "metadata/NAME"},
		{"kv:DeleteSecretVersions", "delete", "data/NAME"},
		{"kv:DeleteSecretVersions", "update", "delete/NAME"},
		{"kv:UndeleteSecretVersions", "update", "undelete/NAME"},
		{"kv:DestroySecretVersions", "update", "destroy/NAME config"}, // The mount has max_versions too.
	}
	version1Routes = routeTable{
		{"kv:GetSecret kms:Decrypt", "read", "NAME"},
		{"kv:PutSecret kms:Encrypt", "create update", "NAME"},
		{"kv:ListSecrets", "list", "NAME"},
		{"kv:DeleteSecretVersions", "delete", "NAME"},
	}
	// The mount around a version 1 mount can be asked for overwritten values, which takes this permission.
	earlierValueRoutes = routeTable{{"kv:UndeleteSecretVersions", "read", "data/NAME subkeys/NAME"}}
)

// routes returns the requests that need an action on a name in a mount, or on all names that begin with it.
func (t routeTable) routes(action, mount, name string, isPrefix, isVersion1 bool) (all []Route) {
	for _, row := range t {
		if !slices.Contains(strings.Fields(row.actions), action) {
			continue
		}
		for pattern := range strings.FieldsSeq(row.paths) {
			pattern, isOpen := strings.CutSuffix(pattern, "*")
			path := mount + "/" + strings.Replace(pattern, "NAME", name, 1)
			for capability := range strings.FieldsSeq(row.capabilities) {
				view := PolicyView{Path: path, Capability: capability, KVVersion1: isVersion1}
				all = append(all, Route{view, isOpen})
				if isPrefix && strings.HasSuffix(pattern, "NAME") {
					all = append(all, Route{view, true})
				}
			}
		}
	}
	return all
}

// KeyRoutes returns the transit requests that need an action on the key that has the aliases.
func KeyRoutes(action string, aliases []string) (all []Route) {
	for _, alias := range aliases {
		if kms.ValidateAliasName(alias) == nil { // The API refuses the names of managed keys.
			mount, name := kms.SplitMountedAlias(alias)
			all = append(all, transitRoutes.routes(action, mount, name, false, false)...)
		}
	}
	return all
}

// maxMounts bounds the mounts whose paths are told apart for one folder.
const maxMounts = 16

// SecretRoutes returns the requests that need an action on a secret, or on the secrets whose names begin with name. It
// may return too much, but never too little.
func SecretRoutes(v *catalog.View, account, action, name string, isPrefix bool) (all []Route) {
	first, _, hasMount := strings.Cut(name, "/")
	if hasMount && kms.IsReservedMount(first) {
		return nil
	}

	mounts, hasVersion1 := []string{first}, !hasMount
	for m := range v.StoredMounts(account) {
		overlaps := strings.HasPrefix(name, m.Path+"/") || (isPrefix && strings.HasPrefix(m.Path, name))
		if overlaps && m.Path != first {
			mounts = append(mounts, m.Path)
		}
		hasVersion1 = hasVersion1 || (overlaps && m.Version1)
	}

	isVague := !hasMount || len(mounts) > maxMounts
	if isVague {
		mounts = mounts[:1]
	}
	for _, mount := range mounts {
		rest, isInside := strings.CutPrefix(name, mount+"/")
		if !isInside {
			rest = ""
		}
		all = append(all, version2Routes.routes(action, mount, rest, isPrefix, false)...)
		if hasVersion1 {
			all = append(all, version1Routes.routes(action, mount, rest, isPrefix, true)...)
			all = append(all, earlierValueRoutes.routes(action, mount, rest, isPrefix, false)...)
		}
	}
	for i := 0; isVague && i < len(all); i++ {
		all[i].Path, all[i].Below = first, true
	}
	return all
}

// Value returns the value of a condition key in the route's requests. If isPrefix is set, they have longer values.
func (r Route) Value(key string) (value string, isPrefix bool) {
	switch key {
	case keyCapability:
		return r.Capability, false
	case keyKVVersion1:
		return strconv.FormatBool(r.KVVersion1), false
	case keyPath:
		return r.Path, r.Below
	}

	value = policy.NumberSegments(r.Path)
	if r.Below {
		value = value[:strings.LastIndexByte(value, '/')]
	}
	return value, r.Below
}
