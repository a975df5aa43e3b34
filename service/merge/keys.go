package merge

import (
	"cmp"
	"maps"
	"slices"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/catalog"
	"github.com/lockstep-kms/lockstep/service/gate"
)

// maxAliases is how many aliases come back with one key, in all its regions, so that they fit into its transaction.
const maxAliases = 100

// keyName names the keys that share material: one key, or the related keys of a multi-Region key.
type keyName struct{ account, id string }

// keySteps returns a step for each key in which the backup differs, and the accounts of those keys.
func (m *merger) keySteps(now *catalog.View) (steps []step, accounts []string) {
	regions, owners := map[keyName][]string{}, map[string]bool{}
	each(m.from, fsm.KindKey, now, func(k *kms.Key) {
		if !m.named.all() && !m.named.keys[m.keyARN(k)] {
			return
		}
		name := keyName{k.Scope.Account, k.ID}
		if regions[name] == nil {
			steps = append(steps, func(r *gate.Request) (*plan, error) { return m.planKey(r, name, regions[name]) })
		}
		regions[name], owners[name.account] = append(regions[name], k.Scope.Region), true
	})
	return steps, slices.Sorted(maps.Keys(owners))
}

// keysOf opens the keys of a name that a view has in some regions, and those that are related to them.
func keysOf(v *catalog.View, name keyName, regions []string) (all []*kms.Key, err error) {
	regions = slices.Clone(regions)
	for i := 0; i < len(regions); i++ {
		if slices.Index(regions, regions[i]) < i {
			continue
		}
		k, err := live[kms.Key](v, v.IDs().Key(kms.Scope{Account: name.account, Region: regions[i]}, name.id))
		if err != nil {
			return nil, err
		}
		if k != nil {
			all = append(all, k)
		}
		if k != nil && k.MultiRegion != nil {
			regions = append(regions, k.MultiRegion.Regions...)
		}
	}
	return all, nil
}

// planKey merges a key that the backup has in some regions. Related keys are planned together, as they are changed.
func (m *merger) planKey(r *gate.Request, name keyName, regions []string) (*plan, error) {
	p, ids := &plan{Change: gate.Change{Event: "key.merged"}}, r.View.IDs()
	theirs, err := keysOf(m.from, name, regions)
	if err != nil {
		return m.unreadable(p, "key", name.id, err)
	}
	everywhere := regions
	if kms.IsMultiRegionID(name.id) {
		everywhere = slices.Concat(regions, r.Regions())
	}
	ours, err := keysOf(r.View, name, everywhere)
	if err != nil {
		return m.unreadable(p, "key", name.id, err)
	}
	offer, err := m.offerOf(r, p, theirs)
	if err != nil {
		return nil, err
	}
	defer offer.wipe()
	for _, k := range ours {
		p.Guard(r.View.Guard(ids.Key(k.Scope, k.ID)))
		at := slices.IndexFunc(theirs, func(other *kms.Key) bool { return other.Scope == k.Scope })
		if at >= 0 && k.Deletion > 0 && theirs[at].Deletion == 0 {
			p.leave("key", m.keyARN(k), "is pending deletion here but not in the backup: cancel that to keep it")
		}
		if err := m.extend(r, p, k, offer.in(theirs[max(at, 0)])); err != nil {
			return nil, err
		}
	}
	group := slices.Clone(ours)
	for _, k := range theirs {
		ref := ids.Key(k.Scope, k.ID)
		if r.View.Has(ref) || !slices.Contains(regions, k.Scope.Region) || !m.mayReturn(r.View, p, k, ours, offer) {
			continue
		}
		p.Guard(catalog.Absent(ref))
		if err := m.bringBack(r, p, k, ours, offer); err != nil {
			return nil, err
		}
		group = append(group, k)
	}
	if len(group) > len(ours) && group[0].MultiRegion != nil {
		relate(group)
		p.keys = group
	}
	return p, m.writeKeys(r, p, offer)
}

// unreadable leaves an object out of the merge because a record of it does not open. Other errors end the merge.
func (m *merger) unreadable(p *plan, what, name string, err error) (*plan, error) {
	if kms.CodeOf(err) == kms.CodeSealed {
		return nil, err
	}
	p.leave(what, name, "has a record that does not open, here or in the backup")
	return p, nil
}

// mayReturn reports whether a key that the cluster lacks comes back, and otherwise says why not.
func (m *merger) mayReturn(now *catalog.View, p *plan, k *kms.Key, ours []*kms.Key, offer *offer) bool {
	arn := m.keyARN(k)
	switch why := m.destroyedKey(now, k); {
	case why != "" && !m.named.keys[arn]:
		p.leave("key", arn, "%s; name it (--key) to bring it back", why)
	case slices.ContainsFunc(ours, func(o *kms.Key) bool { return o.Primary() && o.State == kms.StatePendingDeletion }):
		p.leave("key", arn, "needs its primary key: cancel that key's deletion, and merge again")
	case k.Origin != kms.OriginExternal && !slices.ContainsFunc(k.Materials, offer.has):
		p.leave("key", arn, "has no material in this backup")
	default:
		return true
	}
	return false
}

// bringBack turns a key of the backup into one that the cluster takes, and plans the writes of its policy and aliases.
func (m *merger) bringBack(r *gate.Request, p *plan, k *kms.Key, ours []*kms.Key, offer *offer) error {
	if len(ours) > 0 { // Related keys have the same materials.
		own := *k
		k.Materials, k.Merged, k.Announced = slices.Clone(ours[0].Materials), slices.Clone(ours[0].Merged), nil
		if ours[0].Announced != nil {
			k.Announced = new(*ours[0].Announced)
		}
		offer.keepImports(k, &own)
		k.MinDecryption, k.MinEncryption, k.Rotation = ours[0].MinDecryption, ours[0].MinEncryption, nil
	} else {
		offer.trim(k)
	}
	k.Deletion, k.Window, k.Destroying = 0, 0, false
	if k.State = k.AfterCancel(); k.Managed != "" {
		k.State = kms.StateEnabled // Nobody could enable a managed key.
	}
	p.keys = append(p.keys, k)
	p.add("key", m.keyARN(k), "comes back, %s", k.State)

	if policy := r.View.IDs().Policy(k.Scope, k.ID); !k.DefaultPolicy {
		if err := m.copyRecord(r, p, policy); kms.CodeOf(err) == kms.CodeSealed {
			return err
		} else if err != nil {
			k.DefaultPolicy = true
			p.leave("policy of key", m.keyARN(k), "does not open: the key has the default policy")
		}
	}
	raw, _ := kms.KeyIDBytes(k.ID) // The catalog has checked the id.
	if len(m.from.Grants(k.Scope, raw, "", 1)) > 0 {
		p.leave("grants of key", m.keyARN(k), "may have been revoked since: create those that are needed again")
	}
	for _, a := range m.from.AliasesOf(k.Scope, raw, "", gate.MaxAliasesOfKey) {
		ref := r.View.IDs().Alias(a.Scope, a.Name)
		switch {
		case r.View.Has(ref):
			p.leave("alias", a.Name, "names another key now, and no longer %s", k.ID)
		case len(p.Writes) >= maxAliases:
			p.leave("alias", a.Name, "is one of very many of key %s: create it again", k.ID)
		default:
			p.add("alias", a.Name, "names %s again", k.ID)
			if err := m.copyRecord(r, p, ref); err != nil {
				return err
			}
		}
	}
	return nil
}

// relate makes the keys one multi-Region key. The primary key of the first one stays so if it is among them.
func relate(group []*kms.Key) {
	together := &kms.MultiRegion{}
	for _, k := range group {
		together.Regions = append(together.Regions, k.Scope.Region)
		if k.Scope.Region == group[0].MultiRegion.Primary {
			together.Primary = k.Scope.Region
		}
	}
	slices.Sort(together.Regions)
	together.Primary = cmp.Or(together.Primary, together.Regions[0])
	for _, k := range group {
		k.MultiRegion = together
	}
}

// writeKeys plans the writes of the plan's keys and of the material that they lack. If there is too much material for
// one transaction, the plan writes a part of it and nothing else.
func (m *merger) writeKeys(r *gate.Request, p *plan, offer *offer) error {
	materials := &gate.Change{Event: p.Event, Guards: p.Guards}
	more, err := offer.write(r, materials, p.keys)
	if err != nil {
		return err
	}
	if more && !m.previewing() {
		*p = plan{Change: *materials, partial: true}
		return nil
	}
	p.Writes = append(p.Writes, materials.Writes...)
	for _, k := range p.keys {
		ids := r.View.IDs()
		if err := p.Put(r, ids.Key(k.Scope, k.ID), k, ids.KeysOf(k.Scope.Account)); err != nil {
			return err
		}
	}
	return nil
}
