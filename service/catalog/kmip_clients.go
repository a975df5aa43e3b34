package catalog

import (
	"encoding/hex"
	"slices"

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

// CertificatesOnlyIn returns the short fingerprints of a KMIP client's certificates that its other form lacks.
func CertificatesOnlyIn(one, other *kms.Identity) (all []string) {
	if one.KMIP == nil {
		return nil
	}
	for _, c := range one.KMIP.Certificates {
		if other.KMIP == nil || !slices.ContainsFunc(other.KMIP.Certificates, c.Is) {
			all = append(all, hex.EncodeToString(c.SHA256[:6]))
		}
	}
	return all
}
