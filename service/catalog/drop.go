package catalog

import (
	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/internal/ordered"
)

// The functions in this file remove the entry of a record that can no longer be read, so that requests do not rely on
// outdated data. Entries are indexed by names that are in the unreadable body, so they search all entries for the
// record's id. The search is slow, but only damaged records and lost tombstones cause it.

func (b *builder) dropSetting(record fsm.ID) {
	dropFrom(b.settings, func(s *Setting) bool { return s.Record == record })
}

func (b *builder) dropAccount(record fsm.ID) {
	for id, a := range b.accounts {
		if a.account != nil && a.account.Record == record {
			b.account(id).account = nil
		}
	}
}

func (b *builder) dropIdentity(record fsm.ID) {
	b.searchIAM(func(e *iamEntries) bool {
		return dropFrom(e.identities, func(one *Identity) bool { return one.Record == record })
	})
}

func (b *builder) dropManagedPolicy(record fsm.ID) {
	b.searchIAM(func(e *iamEntries) bool {
		return dropFrom(e.policies, func(one *ManagedPolicy) bool { return one.Record == record })
	})
}

func (b *builder) dropProvider(record fsm.ID) {
	b.searchIAM(func(e *iamEntries) bool {
		return dropFrom(e.providers, func(one *Provider) bool { return one.Record == record })
	})
}

func (b *builder) dropCredential(record fsm.ID) {
	b.searchIAM(func(e *iamEntries) bool {
		return dropFrom(e.credentials, func(c *Credential) bool {
			if c.Record == record {
				b.credentials.Delete(c.AccessKeyID)
			}
			return c.Record == record
		})
	})
}

func (b *builder) dropKeyRecord(record fsm.ID) {
	b.searchRegions(func(r *region) bool {
		k := r.findKey(func(p *packedKey) bool { return p.record == record })
		if k != nil {
			b.dropKey(r, k.Raw)
		}
		return k != nil
	})
}

func (b *builder) dropPolicy(record fsm.ID) {
	b.searchRegions(func(r *region) bool {
		k := r.findKey(func(p *packedKey) bool { return p.policy != nil && p.policy.Record == record })
		if k != nil {
			b.setPolicy(r, k, Policy{Record: record})
		}
		return k != nil
	})
}

func (b *builder) dropAliasRecord(record fsm.ID) {
	b.searchRegions(func(r *region) bool {
		var alias *Alias
		r.aliases.Scan(func(_ string, a *Alias) bool {
			if a.Record == record {
				alias = a
			}
			return alias == nil
		})
		if alias != nil {
			b.dropAlias(r, alias)
		}
		return alias != nil
	})
}

// searchIAM calls drop for each account until it reports a change, and marks that account for the next View.
func (b *builder) searchIAM(drop func(*iamEntries) bool) {
	for id, a := range b.accounts {
		if drop(a.iam) {
			b.account(id).iamDirty = true
			return
		}
	}
}

// searchRegions is like searchIAM, for the regions of all accounts.
func (b *builder) searchRegions(drop func(*region) bool) {
	for id, a := range b.accounts {
		for _, r := range a.regions {
			if drop(r) {
				b.account(id).dirtyRegions[r] = struct{}{}
				return
			}
		}
	}
}

func (r *region) findKey(is func(*packedKey) bool) (found *Key) {
	r.keys.Scan(func(item keyItem) bool {
		if is(item.packed) {
			found = item.key()
		}
		return found == nil
	})
	return found
}

func dropFrom[V any](all ordered.Map[V], is func(V) bool) bool {
	var key string
	found := false
	all.Scan(func(k string, v V) bool {
		if is(v) {
			key, found = k, true
		}
		return !found
	})
	if found {
		all.Delete(key)
	}
	return found
}
