package gate

import (
	"github.com/lockstep-kms/lockstep/internal/limits"
	"github.com/lockstep-kms/lockstep/service/catalog"
)

const (
	// Tags and key policies can revoke, but they can also be large. A full account may therefore enlarge them at will
	// only within a reserve, a quarter of its limit. Beyond that, a revocation may leave records of smallRecord bytes.
	reserveDivisor = 4
	smallRecord    = 4 << 10
)

// sizes returns the view from which the limit is judged.
func (r *Request) sizes() *catalog.View {
	return r.View.Peek("changes that are under way may exceed the limit of bytes")
}

// admit applies approvals and storage limits to a change. Every change passes through it, also those of background
// work. It refuses a change that adds to the keys of a full account, and names the owner of the change's tombstones.
func (r *Request) admit(c *Change) error {
	if err := r.requireApproval(c); err != nil {
		return err
	}
	r.View.NameOwner(c.Writes, r.Scope.Account)
	limit := r.gate.Limits.MaxKeyBytes
	if c.BeyondLimit || r.sizes().AllKeyBytes() < limit {
		return nil
	}
	for g := range r.View.Growths(c.Writes) {
		used := r.gate.Limits.CountedKeyBytes(r.sizes(), g.Account)
		if g.OldText && r.gate.Limits.ExemptOldKeys {
			used += r.sizes().KeyBytes(g.Account).OldText // Otherwise the exempt bytes could grow unchecked.
		}
		if r.Op == nil || !r.Op.Revokes {
			if err := r.checkKeyBytes(g.Account, used); err != nil {
				return err
			}
		} else if g.Record > smallRecord && used >= limit+limit/reserveDivisor {
			return limits.KeyBytes.Errorf("The account %s is far above limits.max_key_bytes_per_account, so no key "+
				"or key policy can grow beyond %d bytes. You can still revoke access: set a key policy that is no "+
				"larger than the current one, add a Deny to an identity policy, or disable the key.",
				g.Account, smallRecord)
		}
	}
	return nil
}

// CheckRoom returns an error if the account's keys have reached their limit of bytes. The gate checks every change by
// itself, so a handler needs CheckRoom only for a dry run, or to spare costly work.
func (r *Request) CheckRoom(account string) error {
	return r.checkKeyBytes(account, r.gate.Limits.CountedKeyBytes(r.sizes(), account))
}

func (r *Request) checkKeyBytes(account string, used int64) error {
	if used < r.gate.Limits.MaxKeyBytes {
		return nil
	}
	return limits.KeyBytes.Errorf("The keys of account %s, with their versions, policies, aliases and "+
		"grants, have reached the limit of %d bytes. Remove grants, aliases or tags that are no longer needed, or "+
		"have an operator raise limits.max_key_bytes_per_account%s.", account, r.gate.Limits.MaxKeyBytes,
		r.gate.Limits.RaiseAbove(r.sizes(), account))
}
