package catalog

import (
	"github.com/lockstep-kms/lockstep/auth"
	"github.com/lockstep-kms/lockstep/kms"
)

// KMIPClient implements auth.Directory.
func (v *View) KMIPClient(account, name string) (*auth.Principal, bool) {
	if t, _ := v.tenants.Get(account); t != nil && t.account != nil && !t.account.Disabled {
		who, ok := t.iam.identities.Get(kms.IdentityKey(kms.TypeUser, name))
		if ok && who.KMIP != nil && !who.Disabled {
			p := &auth.Principal{KMIP: who.KMIP}
			v.describe(p, t, who)
			p.Complete(nil)
			v.readPrincipal(p)
			return p, true
		}
	}
	v.readNoPrincipal()
	return nil, false
}
