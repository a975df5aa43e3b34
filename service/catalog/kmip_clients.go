package catalog

import (
	"encoding/hex"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/lockstep-kms/lockstep/auth"
	"github.com/lockstep-kms/lockstep/kms"
)

// KMIPClient implements auth.Directory.
func (v *View) KMIPClient(account, name string, sum [32]byte) (*auth.Principal, bool) {
	var who *Identity
	t, _ := v.tenants.Get(account)
	if t != nil {
		who, _ = t.iam.identities.Get(kms.IdentityKey(kms.TypeUser, name))
	} else if account == "" {
		v.tenants.Ascend("", func(_ string, one *tenant) bool {
			if one.account != nil && one.account.Operator {
				t, who = one, one.iam.holderOf(sum)
			}
			return t == nil
		})
	}
	if who == nil || t.account == nil || !who.KMIP.Knows(sum) {
		v.readNoPrincipal()
		return nil, false
	}
	p := &auth.Principal{KMIP: who.KMIP}
	v.describe(p, t, who)
	p.Complete(nil)
	v.readPrincipal(p)
	return p, !t.account.Stopped() && !v.isSuspended(who)
}

// holderOf returns the client that has a certificate, or else one that had it. If a merge has left it with two clients,
// it belongs to neither, because a product that finds the wrong scope may replace its key.
func (p *iamEntries) holderOf(sum [32]byte) (who *Identity) {
	holders := 0
	p.identities.Ascend("", func(_ string, i *Identity) bool {
		if i.KMIP.Accepts(sum) {
			who, holders = i, holders+1
		} else if who == nil && i.KMIP.Knows(sum) {
			who = i
		}
		return true
	})
	if holders > 1 {
		return nil
	}
	return who
}

// CertificateEvent is a use or a refusal of a KMIP client's certificate.
type CertificateEvent struct {
	Account, Client string
	SHA256          [32]byte
	Refused         bool
}

// CertificateEvents holds the time of each event's last occurrence on this node. It is safe for concurrent use.
type CertificateEvents struct{ last sync.Map }

// CertificateEvents returns this node's events, which are not part of the state.
func (v *View) CertificateEvents() *CertificateEvents { return &v.session.certificates }

// Note records an event at a time in Unix milliseconds.
func (c *CertificateEvents) Note(e CertificateEvent, at int64) {
	last, ok := c.last.Load(e)
	if !ok {
		last, _ = c.last.LoadOrStore(e, new(atomic.Int64))
	}
	last.(*atomic.Int64).Store(at)
}

// All yields each event with its time.
func (c *CertificateEvents) All(yield func(CertificateEvent, int64) bool) {
	c.last.Range(func(e, at any) bool { return yield(e.(CertificateEvent), at.(*atomic.Int64).Load()) })
}

// Forget drops an event.
func (c *CertificateEvents) Forget(e CertificateEvent) { c.last.Delete(e) }

// StoredClientUses returns the stored uses and refusals of a KMIP client's certificates. If the record cannot be
// decrypted, they are unknown until the next use replaces it.
func (v *View) StoredClientUses(account, identityID string) []kms.KeyUse {
	if ref := v.IDs().ClientUsage(account, identityID); v.Has(ref) {
		if body, err := v.Open(ref); err == nil {
			return body.(*kms.Usage).Operations
		}
	}
	return nil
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
