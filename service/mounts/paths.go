package mounts

import (
	"slices"
	"strings"

	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/gate"
	"github.com/lockstep-kms/lockstep/service/secrets"
	"github.com/lockstep-kms/lockstep/service/validate"
)

func parsePath(r *gate.Request, member, path string) error {
	if err := validate.Named("MountPath").CheckText(member, path); err != nil {
		return err
	}
	if !secrets.IsPath(path) || strings.Count(path, "/") >= kms.MaxMountDepth {
		return kms.Errorf(kms.CodeValidation, "A mount path must be printable text with at most %d segments, such as "+
			"team/transit. A segment cannot be empty, '.' or '..'.", kms.MaxMountDepth)
	}
	r.Note(member, path)
	return nil
}

// Vault's API gives these segments a meaning after any first segment, and after transit. A mount with one of them in
// second place would take over the paths of keys or secrets that exist.
var (
	kvWords      = []string{"data", "metadata", "delete", "undelete", "destroy", "subkeys"}
	transitWords = []string{"keys", "encrypt", "decrypt", "rewrap", "datakey", "sign", "verify", "hmac", "hash",
		"random", "config", "export", "byok-export", "backup", "restore", "wrapping_key"}
)

// checkNewPath checks that a mount of the given type can be at path.
func checkNewPath(path, kind string) error {
	parts := strings.Split(path, "/")
	first, belowTransit := parts[0], parts[0] == kms.TransitMount
	switch {
	case kms.IsReservedMount(first) && !(belowTransit && kind == kms.MountTransit),
		path == "kv" && kind != kms.MountKV:
		return kms.Errorf(kms.CodeValidation, "%s/ is reserved: choose another path for a %s mount.", first, kind)
	case len(parts) > 1 &&
		(slices.Contains(kvWords, parts[1]) || belowTransit && slices.Contains(transitWords, parts[1])):
		return kms.Errorf(kms.CodeValidation, "%s/%s/ conflicts with an API route of the mount %s/: choose "+
			"another path.",
			first, parts[1], first)
	case len(parts) > 1 && parts[len(parts)-1] == "tune":
		return kms.Errorf(kms.CodeValidation,
			"A path that ends in /tune is reserved for mount settings: choose another path.")
	case kind == kms.MountTransit && !gate.IsAlphanumericOr(path, "/_-."):
		return kms.Errorf(kms.CodeValidation, "The path of a transit mount can contain only letters, digits, '/', "+
			"'_', '-' and '.', since it becomes part of aliases.")
	}
	return nil
}
