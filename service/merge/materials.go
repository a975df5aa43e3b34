package merge

import (
	"encoding/hex"
	"slices"
	"strconv"
	"strings"

	"github.com/lockstep-kms/lockstep/fsm/level"
	"github.com/lockstep-kms/lockstep/internal/secret"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/catalog"
	"github.com/lockstep-kms/lockstep/service/gate"
)

// maxMaterials is how many material records one transaction writes.
const maxMaterials = 100

// offer is the material that the backup has of one key, in any of its regions.
type offer struct {
	key     *kms.Key                     // in one region: imported material is missing and expires region by region
	records map[string]*catalog.Material // the material that opens and has not expired, by its id
	ids     catalog.IDs
	now     int64 // in ms
}

// offerOf opens the material of the backup's keys. The caller wipes it.
func (m *merger) offerOf(r *gate.Request, p *plan, keys []*kms.Key) (*offer, error) {
	o := &offer{key: keys[0], records: map[string]*catalog.Material{}, ids: r.View.IDs()}
	var all []kms.Material
	for _, k := range keys {
		all = append(all, k.AllMaterials()...)
	}
	o.now = r.LogNow()
	for _, one := range all {
		if one.Missing || o.records[one.ID] != nil {
			continue
		}
		record, err := live[catalog.Material](m.from, o.ids.Material(one.ID))
		switch {
		case kms.CodeOf(err) == kms.CodeSealed:
			o.wipe()
			return nil, err
		case err != nil:
			p.leave("key", m.keyARN(o.key), "has a version %d that does not open in the backup", one.Version)
		case record == nil:
		case one.Expires > 0 && one.Expires <= r.LogNow():
			secret.Wipe(record.Plain)
			p.leave("key", m.keyARN(o.key), "has a version %d that has expired: import it again", one.Version)
		default:
			o.records[one.ID] = record
		}
	}
	return o, nil
}

func (o *offer) wipe() {
	for _, record := range o.records {
		secret.Wipe(record.Plain)
	}
}

// in returns the offer as the backup's key of one region has it.
func (o *offer) in(k *kms.Key) *offer {
	return &offer{key: k, records: o.records, ids: o.ids, now: o.now}
}

func (o *offer) has(m kms.Material) bool {
	return o.records[m.ID] != nil && !m.Missing && (m.Expires == 0 || m.Expires > o.now)
}

// keepImports leaves a replica that comes back with only the imported material that it had itself in the backup.
func (o *offer) keepImports(k, had *kms.Key) {
	if k.Origin != kms.OriginExternal {
		return
	}
	own := had.AllMaterials()
	keep := func(m *kms.Material) {
		at := slices.IndexFunc(own, func(other kms.Material) bool { return other.ID == m.ID })
		if m.Missing, m.Expires = at < 0 || !o.has(own[at]), 0; !m.Missing {
			m.Expires = own[at].Expires
		}
	}
	for _, list := range [][]kms.Material{k.Materials, k.Merged} {
		for i := range list {
			keep(&list[i])
		}
	}
	if k.Announced != nil {
		keep(k.Announced)
	}
}

// asMerged returns one of a key's own materials as Key.Merged lists it. Imported material gets another id there: its
// own is a fingerprint, and the same material may be imported again as another version.
func (o *offer) asMerged(m kms.Material) kms.Material {
	if o.key.Origin == kms.OriginExternal {
		id := o.ids.Hash("merged material", m.ID, strconv.Itoa(int(m.Version)))
		m.ID = hex.EncodeToString(id[:])
	}
	return m
}

// trim takes what the backup cannot supply out of a key that comes back.
func (o *offer) trim(k *kms.Key) {
	for _, list := range []*[]kms.Material{&k.Materials, &k.Merged} {
		for i := range *list {
			if m := &(*list)[i]; !o.has(*m) {
				m.Missing, m.Expires = true, 0
			}
		}
		if k.Origin != kms.OriginExternal { // Only imported material can be missing.
			*list = slices.DeleteFunc(*list, func(m kms.Material) bool { return m.Missing })
		}
	}
	if k.Announced != nil && !o.has(*k.Announced) {
		k.Announced.Missing, k.Announced.Expires = true, 0
	}
}

// find returns the entry of k for a material of the backup, given as Key.Merged would list it, or nil.
func (o *offer) find(k *kms.Key, merged kms.Material) *kms.Material {
	for i := range k.Materials {
		if m := &k.Materials[i]; m.Version == merged.Version && o.asMerged(*m).ID == merged.ID {
			return m
		}
	}
	if i := slices.IndexFunc(k.Merged, func(m kms.Material) bool { return m.ID == merged.ID }); i >= 0 {
		return &k.Merged[i]
	}
	return nil
}

// continues reports whether the backup's key is k after further rotations, so that k can take them over as they are.
func (o *offer) continues(k *kms.Key) bool {
	theirs, n := o.key.Materials, len(k.Materials)
	same := func(a, b kms.Material) bool { return a.Version == b.Version && a.ID == b.ID }
	return len(theirs) > n && k.Announced == nil && slices.EqualFunc(k.Materials, theirs[:n], same) &&
		!slices.ContainsFunc(theirs[n:], func(m kms.Material) bool {
			return n > 0 && !o.has(m) || o.find(k, o.asMerged(m)) != nil
		})
}

// extend gives a key of the cluster the material that it has in the backup alone.
func (m *merger) extend(r *gate.Request, p *plan, k *kms.Key, o *offer) error {
	if k.Destroying {
		p.leave("key", m.keyARN(k), "is being destroyed; afterwards name it (--key) to bring it back")
		return nil
	}
	arn, added := m.keyARN(k), len(p.added)
	if o.continues(k) {
		var versions []string
		for _, one := range o.key.Materials[len(k.Materials):] {
			if one.Missing = !o.has(one); one.Missing {
				one.Expires = 0
			} else {
				versions = append(versions, strconv.Itoa(int(one.Version)))
			}
			k.Materials = append(k.Materials, one)
		}
		if len(versions) > 0 {
			p.add("key", arn, "gets version %s and encrypts with the newest", strings.Join(versions, ", "))
		}
	}
	for i, theirs := range slices.Concat(o.key.Materials, o.key.Merged) {
		record, merged := o.records[theirs.ID], theirs
		if i < len(o.key.Materials) {
			merged = o.asMerged(theirs)
		}
		switch ours := o.find(k, merged); {
		case !o.has(theirs), ours != nil && !ours.Missing:
		case ours != nil && !m.named.keys[arn]:
			p.leave("key", arn, "lacks its imported version %d, perhaps on purpose; name it (--key) to bring that back",
				theirs.Version)
		case ours != nil:
			ours.Missing, ours.Expires, o.records[ours.ID] = false, theirs.Expires, record
			p.add("key", arn, "gets its deleted version %d back", theirs.Version)
		case k.Spec != kms.SymmetricDefault:
			p.leave("key", arn, "has other imported material in the backup: import that into a new key")
		default:
			if err := r.View.Allow(level.MergedMaterial); err != nil {
				return err
			}
			merged.Missing, o.records[merged.ID] = false, record
			k.Merged = append(k.Merged, merged)
			p.add("key", arn, "also decrypts with the backup's version %d", theirs.Version)
		}
	}
	if len(p.added) > added {
		if k.State == kms.StatePendingImport {
			k.State = k.AfterCancel() // With its material it comes back, and so is disabled.
		}
		p.keys = append(p.keys, k)
	}
	return nil
}

// write plans the records of the material that the keys hold and the cluster lacks, and reports whether more is left.
func (o *offer) write(r *gate.Request, c *gate.Change, keys []*kms.Key) (more bool, err error) {
	written := map[string]bool{}
	for _, k := range keys {
		for _, m := range k.AllMaterials() {
			ref := o.ids.Material(m.ID)
			if m.Missing || written[m.ID] || !o.has(m) || r.View.Has(ref) {
				continue
			}
			if len(written) == maxMaterials {
				return true, nil
			}
			written[m.ID] = true
			if err := c.Put(r, ref, o.records[m.ID]); err != nil {
				return false, err
			}
		}
	}
	return false, nil
}
