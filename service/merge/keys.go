package merge

import (
	"cmp"
	"maps"
	"slices"

	"github.com/lockstep-kms/lockstep/fsm"
	parsed "github.com/lockstep-kms/lockstep/internal/phrase"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
	"github.com/lockstep-kms/lockstep/service/catalog"
	"github.com/lockstep-kms/lockstep/service/gate"
)

// maxAliases limits how many aliases are restored with one key, across all its regions. The aliases must fit into the
// key's transaction.
const maxAliases = 100

// The grants that come back with a key fill its transaction up to these limits, which leave room for its material.
const (
	maxWritesWithGrants = 120
	maxBytesWithGrants  = 96 << 10
)

// keyName identifies the keys that share material: a single key, or all related keys of a multi-Region key.
type keyName struct{ account, id string }

// keySteps returns a step for each key that differs between the backup and the cluster, and the accounts that own those
// keys.
func (m *merger) keySteps(now *catalog.View) (steps []step, accounts []string) {
	regions, owners := map[keyName][]string{}, map[string]bool{}
	if !m.selected.selectsAll() {
		now = nil // A named key may need setAsideLostImports even if the backup has the same record.
	}
	forEachRecord(m.backup, fsm.KindKey, now, func(k *kms.Key) {
		if !m.selected.selectsAll() && !m.selected.keys[m.keyARN(k)] || m.isKeyAhead(k) {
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

// keysOf returns the decrypted records of the named key in the given regions of v. For a multi-Region key, it also
// returns the related keys in all other regions.
func keysOf(v *catalog.View, name keyName, regions []string) (all []*kms.Key, err error) {
	regions = slices.Clone(regions)
	for i := 0; i < len(regions); i++ {
		if slices.Index(regions, regions[i]) < i {
			continue
		}
		k, err := openLive[kms.Key](v, v.IDs().Key(kms.Scope{Account: name.account, Region: regions[i]}, name.id))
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

// planKey plans the merge of a key that the backup holds in the given regions. Related multi-Region keys are planned
// together, because they are always changed together. In the code, "theirs" are the backup's keys and "ours" are the
// cluster's.
func (m *merger) planKey(r *gate.Request, name keyName, regions []string) (*plan, error) {
	p, ids := &plan{Change: gate.Change{Event: "key.merged"}}, r.View.IDs()
	theirs, err := keysOf(m.backup, name, regions)
	if err != nil {
		return m.skipUnreadable(p, "key", name.id, err)
	}
	everywhere := regions
	if kms.IsMultiRegionID(name.id) {
		everywhere = slices.Concat(regions, r.Regions())
	}
	ours, err := keysOf(r.View, name, everywhere)
	if err != nil {
		return m.skipUnreadable(p, "key", name.id, err)
	}
	for i, k := range ours {
		if m.previewing() {
			if ours[i], err = current[kms.Key](m, r, ids.Key(k.Scope, k.ID)); err != nil {
				return nil, err
			}
		}
	}
	offer, err := m.loadBackupMaterial(r, p, theirs)
	if err != nil {
		return nil, err
	}
	defer offer.wipe()
	for _, k := range ours {
		at := slices.IndexFunc(theirs, func(other *kms.Key) bool { return other.Scope == k.Scope })
		if at >= 0 && k.Deletion > 0 && theirs[at].Deletion == 0 {
			p.skipped = append(p.skipped, ceremony.Difference{What: "key", Name: m.keyARN(k),
				How:  parsed.PendingDeletion + " but not in the backup: cancel the deletion to keep the key",
				Code: ceremony.DifferencePendingDeletion})
		}
		hadMaterial := len(k.Materials) > 0
		if err := m.addMaterial(r, p, k, offer.forKey(theirs[max(at, 0)])); err != nil {
			return nil, err
		}
		m.compareMinVersions(r, p, k, theirs[max(at, 0)], hadMaterial)
	}
	group := slices.Clone(ours)
	for _, k := range theirs {
		ref := ids.Key(k.Scope, k.ID)
		if r.View.Has(ref) || !slices.Contains(regions, k.Scope.Region) || !m.canRestoreKey(r.View, p, k, ours, offer) {
			continue
		}
		offered := *k
		if err := m.restoreKey(r, p, k, ours, offer); err != nil {
			return nil, err
		}
		if len(ours) > 0 { // A new replica begins with the minimums of the related keys here.
			m.compareMinVersions(r, p, k, &offered, true)
		}
		group = append(group, k)
	}
	if len(group) > len(ours) && group[0].MultiRegion != nil {
		linkRegions(group)
		p.keys = group
	}
	return p, m.writeKeys(r, p, offer)
}

// skipUnreadable leaves an object out of the merge because one of its records cannot be decrypted. If err means that
// the node is sealed, skipUnreadable returns err instead, which ends the merge.
func (m *merger) skipUnreadable(p *plan, what, name string, err error) (*plan, error) {
	if kms.CodeOf(err) == kms.CodeSealed {
		return nil, err
	}
	p.noteStranded(what, name, "has a record that cannot be decrypted, in the cluster or in the backup")
	return p, nil
}

// canRestoreKey reports whether a key that the cluster lacks can be restored. If not, it records the reason in p.
func (m *merger) canRestoreKey(now *catalog.View, p *plan, k *kms.Key, ours []*kms.Key, offer *backupMaterial) bool {
	arn := m.keyARN(k)
	judged := *k
	if m.rejoining && k.Created > m.parting.at {
		judged.Deletion = 0 // The deletion was never scheduled here, so its date says nothing.
	}
	note := p.noteStranded
	if k.Destroying || isDeleted(now, now.IDs().Key(k.Scope, k.ID)) {
		note = p.noteSkipped
	}
	why := cmp.Or(m.whyKeyDestroyed(now, &judged), m.whyKeyDestroyedBeside(now, k))
	if why == "" && len(ours) == 0 && k.MultiRegion != nil {
		for _, region := range k.MultiRegion.Regions {
			if isDeleted(now, now.IDs().Key(kms.Scope{Account: k.Scope.Account, Region: region}, k.ID)) {
				why = "has the material of a key that was destroyed on purpose"
			}
		}
	}
	switch {
	case why != "" && !m.selected.keys[arn]:
		note("key", arn, "%s; to recover it, merge it with --key", why)
	case slices.ContainsFunc(ours, func(o *kms.Key) bool { return o.Primary() && o.State == kms.StatePendingDeletion }):
		note("key", arn, "needs its primary key: cancel that key's deletion, and merge again")
	case k.Origin != kms.OriginExternal && !slices.ContainsFunc(k.Materials, offer.canSupply):
		p.noteSkipped("key", arn, "has no material in this backup")
	default:
		return true
	}
	return false
}

// restoreKey adapts a key from the backup so that the cluster can store it, and plans the writes of its policy and
// aliases.
func (m *merger) restoreKey(r *gate.Request, p *plan, k *kms.Key, ours []*kms.Key, offer *backupMaterial) error {
	if len(ours) > 0 { // The regions of a multi-Region key share their material, so copy the cluster's list.
		own := *k
		k.Materials, k.Merged, k.Announced = slices.Clone(ours[0].Materials), slices.Clone(ours[0].Merged), nil
		if ours[0].Announced != nil {
			k.Announced = new(*ours[0].Announced)
		}
		offer.restrictImports(k, &own)
		k.MinDecryption, k.MinEncryption, k.Rotation = ours[0].MinDecryption, ours[0].MinEncryption, nil
	} else {
		offer.trimUnavailable(k)
		restartWaiting(r, k)
		markForeign(r, k)
	}
	k.Deletion, k.Window, k.Destroying, k.Note = 0, 0, false, nil
	// A replica's own policy gives access to the ciphertexts of the related keys here.
	usable := m.rejoining && k.State == kms.StateEnabled && len(ours) == 0 && !m.isClosedBeside(k)
	if policy := r.View.IDs().Policy(k.Scope, k.ID); !k.DefaultPolicy {
		if err := m.copyRecord(r, p, policy); kms.CodeOf(err) == kms.CodeSealed {
			return err
		} else if err != nil {
			k.DefaultPolicy = true
			usable = false
			p.noteSkipped("policy of key", m.keyARN(k), "cannot be decrypted, so the key gets the default policy")
		} else {
			m.noteIfLocked(r, p, k)
		}
	}
	raw, _ := kms.KeyIDBytes(k.ID) // The catalog has checked the id.
	listed := len(p.added)
	skipped := len(p.skipped)
	if err := m.restoreAliases(r, p, k, raw); err != nil {
		return err
	}
	// Without one of its aliases, the key would escape a Deny that goes by that name.
	if usable && len(p.skipped) > skipped {
		usable = !m.compare(r, p, r.View.IDs().Key(k.Scope, k.ID)).refusesBy("kms:ResourceAliases")
	}
	k.State = k.AfterCancel()
	// Callers cannot enable a managed key (alias/aws/...) themselves.
	if k.Managed != "" || usable && k.State == kms.StateDisabled {
		k.State = kms.StateEnabled
	}
	p.keys = append(p.keys, k)
	restored := ceremony.Difference{What: "key", Name: m.keyARN(k), How: "is restored, " + string(k.State)}
	if k.State == kms.StateDisabled {
		restored.Code = ceremony.DifferenceDisabled
	}
	p.added = slices.Insert(p.added, listed, restored)
	if err := m.restoreKeyStore(r, p, k); err != nil {
		return err
	}
	// The key's uses after the backup are unknown. Its idle days count from the time of this empty record.
	unused := &kms.Usage{Schema: 1, Scope: k.Scope, KeyID: k.ID}
	if err := p.Put(r, r.View.IDs().Usage(k.Scope, k.ID), unused); err != nil {
		return err
	}
	return m.restoreGrants(r, p, k, raw)
}

// restoreGrants plans the writes of a restored key's grants. Only the last state of a history shows which are valid.
func (m *merger) restoreGrants(r *gate.Request, p *plan, k *kms.Key, raw [16]byte) error {
	size := 0
	for _, w := range p.Writes {
		size += len(w.Body)
	}
	for i, g := range m.backup.Grants(k.Scope, raw, "", maxWritesWithGrants+1) {
		if !m.rejoining {
			p.noteSkipped("grants of key", m.keyARN(k),
				"may have been revoked after the backup: recreate the grants that you need")
			break
		}
		if len(p.Writes) >= maxWritesWithGrants || size >= maxBytesWithGrants {
			p.noteSkipped("grants of key", m.keyARN(k), "are too many to merge: only %d are recovered, so "+
				"recreate the others", i)
			break
		}
		ref := fsm.Ref{Kind: fsm.KindGrant, ID: g.Record}
		if m.mayBeUndoneBeside(ref) {
			continue // It becomes an open item.
		}
		if err := m.copyRecord(r, p, ref); err != nil {
			return err
		}
		size += len(p.Writes[len(p.Writes)-1].Body)
	}
	return nil
}

func (m *merger) restoreAliases(r *gate.Request, p *plan, k *kms.Key, raw [16]byte) error {
	for _, a := range m.backup.AliasesOf(k.Scope, raw, "", gate.MaxAliasesOfKey) {
		ref := r.View.IDs().Alias(a.Scope, a.Name)
		switch {
		case r.View.Peek("an alias that is skipped is only reported").Has(ref):
			p.noteAliasClash(a.Name, k)
		case (m.rejoining || m.isSecondary()) && m.parting.changedHere(ref):
			p.noteSkipped("alias", a.Name, "was deleted here, so it is not recreated for key %s", k.ID)
		case m.isDeletedBeside(ref):
			p.noteSkipped("alias", a.Name, "may have been deleted on another returning node, so it is not recreated "+
				"for key %s", k.ID)
		case len(p.Writes) >= maxAliases:
			p.noteSkipped("alias", a.Name, "is skipped because key %s has too many aliases to merge: "+
				"create it again", k.ID)
		default:
			p.noteAdded("alias", a.Name, "names %s again", k.ID)
			if err := m.copyRecord(r, p, ref); err != nil {
				return err
			}
		}
	}
	return nil
}

// linkRegions joins the keys into one multi-Region key. It keeps the primary region that the first key names, provided
// that the group has a key in that region.
func linkRegions(group []*kms.Key) {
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

// writeKeys plans the writes of p.keys, and of any of their material that the cluster lacks. If the material does not
// fit into one transaction, p writes only some of the material and is marked as partial.
func (m *merger) writeKeys(r *gate.Request, p *plan, offer *backupMaterial) error {
	materials := &gate.Change{Event: p.Event}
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
		if err := p.Put(r, ids.Key(k.Scope, k.ID), k, ids.ScopesOfKey(k)...); err != nil {
			return err
		}
	}
	return nil
}
