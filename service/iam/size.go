package iam

import (
	"github.com/lockstep-kms/lockstep/internal/limits"
	"github.com/lockstep-kms/lockstep/kms"
)

// checkIdentitySize refuses a change that grows an identity beyond its limits. The rest of the record stays free, so
// that a full identity can still be suspended or have its sessions revoked.
func checkIdentitySize(old, next *kms.Identity) error {
	if l := limits.Outgrown(limits.IdentitySize(old), next); l != nil {
		return l.Errorf("%s can have at most %d inline policies, totalling %d KiB. Its inline policies, tags and "+
			"trust policy together can total at most %d KiB. Remove unused policies, or move permissions to a "+
			"managed policy.",
			next.Name, limits.InlinePolicies.Max, limits.InlineBytes.Max>>10, limits.IdentityBytes.Max>>10)
	}
	return nil
}
