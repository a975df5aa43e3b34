package catalog

import "github.com/lockstep-kms/lockstep/fsm"

// dropRecord removes the entry of a record that can no longer be read, so that requests do not rely on outdated data.
// Entries are indexed by names that are in the record's unreadable body, so dropRecord has to search all entries for
// the record's id. The search is slow, but only damaged records and lost tombstones cause it.
func (b *builder) dropRecord(ref fsm.Ref) {
	if ref.Kind == fsm.KindSetting {
		b.dropSetting(ref)
		return
	}
	if ref.Kind == fsm.KindSecret {
		b.dropSecret(ref.ID)
		return
	}
	if ref.Kind == fsm.KindMount {
		b.dropMount(ref.ID)
		return
	}
	if ref.Kind == fsm.KindKeyStore {
		b.dropStore(ref.ID)
		return
	}
	if ref.Kind == fsm.KindGrant {
		b.dropGrant(ref.ID)
		return
	}
	for id, a := range b.accounts {
		if a.dropRecord(b, ref) {
			b.dirty[id] = a
			return
		}
	}
}

func (b *builder) dropSetting(ref fsm.Ref) {
	var name string
	b.settings.Scan(func(n string, s *Setting) bool {
		if s.Record == ref.ID {
			name = n
		}
		return name == ""
	})
	b.settings.Delete(name)
}

// dropRecord removes the record's entry from the account, and reports whether the account had such an entry.
func (a *account) dropRecord(b *builder, ref fsm.Ref) bool {
	switch ref.Kind {
	case fsm.KindAccount:
		if a.account != nil && a.account.Record == ref.ID {
			a.account = nil
			return true
		}
	case fsm.KindIdentity, fsm.KindCredential, fsm.KindManagedPolicy, fsm.KindProvider:
		if a.dropIAMEntry(b, ref) {
			a.iamDirty = true
			return true
		}
	default:
		for _, r := range a.regions {
			if r.dropRecord(b, ref) {
				a.dirtyRegions[r] = struct{}{}
				return true
			}
		}
	}
	return false
}

func (r *region) dropRecord(b *builder, ref fsm.Ref) bool {
	switch ref.Kind {
	case fsm.KindKey:
		k := r.findKey(func(p *packedKey) bool { return p.record == ref.ID })
		if k != nil {
			b.dropKey(r, k.Raw)
		}
		return k != nil
	case fsm.KindPolicy:
		k := r.findKey(func(p *packedKey) bool { return p.policy != nil && p.policy.Record == ref.ID })
		if k == nil {
			return false
		}
		b.setPolicy(r, k, Policy{Record: ref.ID})
		return true
	case fsm.KindAlias:
		var alias *Alias
		r.aliases.Scan(func(_ string, a *Alias) bool {
			if a.Record == ref.ID {
				alias = a
			}
			return alias == nil
		})
		if alias != nil {
			b.dropAlias(r, alias)
		}
		return alias != nil
	}
	return false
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
