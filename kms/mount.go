package kms

import (
	"slices"
	"strings"
)

// The types of mounts.
const (
	MountKV      = "kv"
	MountTransit = "transit"
)

// TransitMount is the path of the transit mount that is always there. Its keys are those of all ordinary aliases.
const TransitMount = "transit"

// MaxMountDepth is the largest number of segments in the path of a mount.
const MaxMountDepth = 8

// Mount is the record of a path at which Vault's clients find transit keys or secrets, in all regions of an account. It
// holds only settings: keys and secrets belong to a mount by their names.
type Mount struct {
	Schema  uint8  `cbor:"0,keyasint"` // always 1
	Account string `cbor:"1,keyasint"`
	Path    string `cbor:"2,keyasint"` // without a slash at either end
	Type    string `cbor:"3,keyasint"`
	// Enabled is the time, in Unix ms, at which the mount was created. It is 0 if the record only holds the settings of
	// a mount that is there without that.
	Enabled     int64             `cbor:"4,keyasint,omitempty"`
	Description string            `cbor:"5,keyasint,omitempty"`
	MaxVersions int               `cbor:"6,keyasint,omitempty"`
	CASRequired bool              `cbor:"7,keyasint,omitempty"`
	DropOldest  bool              `cbor:"8,keyasint,omitempty"`
	Tuning      map[string]string `cbor:"9,keyasint,omitempty"`
	// Version1 says that Vault's API serves the secrets as KV version 1. Only an enabled mount has it.
	Version1 bool `cbor:"10,keyasint,omitempty"`
	// Version1Since is the time at which the mount went from version 2 to 1, or 0 if it never did or that is unknown.
	Version1Since int64 `cbor:"11,keyasint,omitempty"`
}

// SettingRequireMounts names the setting that refuses the first secret of a mount that is not enabled.
const SettingRequireMounts = "require_mounts"

func formRequireMounts(value string) (string, error) {
	if value != "true" && value != "false" {
		return "", Errorf(CodeValidation, "The setting %s must be true or false.", SettingRequireMounts)
	}
	return value, nil
}

// IsReservedMount reports whether the first segment of a path means something other than secrets to Vault's clients.
func IsReservedMount(segment string) bool {
	return slices.Contains([]string{"sys", "auth", TransitMount, "identity", "cubbyhole"}, strings.ToLower(segment))
}

// MountedAliasPrefix begins the aliases of the keys of every transit mount except TransitMount. No other alias has a
// colon.
const MountedAliasPrefix = AliasPrefix + "transit:"

// MountedAlias returns the alias of a key in a transit mount.
func MountedAlias(mount, name string) string {
	if mount == TransitMount {
		return TransitAlias(name)
	}
	return MountedAliasPrefix + mount + ":" + strings.ReplaceAll(name, ".", "/")
}

// SplitMountedAlias is the inverse of MountedAlias.
func SplitMountedAlias(alias string) (mount, name string) {
	mount, name = TransitMount, strings.TrimPrefix(alias, AliasPrefix)
	if rest, mounted := strings.CutPrefix(alias, MountedAliasPrefix); mounted {
		mount, name, _ = strings.Cut(rest, ":")
	}
	return mount, strings.ReplaceAll(name, "/", ".")
}

// mountOp declares an operation on mounts. A change waits for all members, because they route requests by their own
// state.
func mountOp[Request, Answer any](name string, o Operation) *Operation {
	o.Name, o.Action, o.Source, o.Resource, o.Revokes = name, "vault:"+name, sourceLockstep, ResourceMount, o.Mutates
	return op[Request, Answer](o)
}

// The operations on mounts.
var (
	OpCreateMount = mountOp[CreateMountRequest, MountAnswer]("CreateMount",
		Operation{Mutates: true, Created: true})
	OpUpdateMount   = mountOp[UpdateMountRequest, MountAnswer]("UpdateMount", Operation{Mutates: true})
	OpDeleteMount   = mountOp[MountRequest, Empty]("DeleteMount", Operation{Mutates: true})
	OpDescribeMount = mountOp[MountRequest, MountAnswer]("DescribeMount", Operation{})
	OpListMounts    = mountOp[ListMountsRequest, ListMountsAnswer]("ListMounts", Operation{})
)
