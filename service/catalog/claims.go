package catalog

import (
	"github.com/lockstep-kms/lockstep/auth"
	"github.com/lockstep-kms/lockstep/kms"
)

// Claimed returns the identity that a claim names, or nil if it does not exist. It also reports whether a suspension is
// in force for that identity, for its account, or for an identity from which the claimed session is derived.
func (v *View) Claimed(c auth.Claim) (who *Identity, suspended bool) {
	if s := c.Session; s != nil {
		c = auth.Claim{AccessKeyID: s.OfKey, Account: s.Account, Role: s.Role}
		for _, l := range v.SessionLinks(s) {
			record, _ := v.Suspension(linkRef(l))
			suspended = suspended || record.Since != 0
		}
	}

	name := kms.IdentityKey(kms.TypeRole, c.Role)
	if c.User != "" {
		name = kms.IdentityKey(kms.TypeUser, c.User)
	}
	if key, ok := v.credentials.Get(c.AccessKeyID); ok {
		c.Account, name = key.Account, key.Holder
	}
	t, _ := v.tenants.Get(c.Account)
	if t == nil || t.account == nil {
		return nil, false
	}
	who, ok := t.iam.identities.Get(name)
	if !ok {
		return nil, false
	}
	return who, suspended || t.account.Stopped() || v.isSuspended(who)
}
