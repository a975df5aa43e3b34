package merge

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/lockstep-kms/lockstep/fsm"
	parsed "github.com/lockstep-kms/lockstep/internal/phrase"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
	"github.com/lockstep-kms/lockstep/service/catalog"
	"github.com/lockstep-kms/lockstep/service/gate"
	"github.com/lockstep-kms/lockstep/service/keys"
)

// One transaction writes at most this many material records, and stops adding them once it has this many bytes of
// material. It must have room for the key's records too.
const (
	maxMaterialsPerTxn     = 100
	maxMaterialBytesPerTxn = 16 << 10
)

// backupMaterial holds the material that the backup has for one key, across all of the key's regions.
type backupMaterial struct {
	// key is the backup's key in one region. The region matters because imported material is deleted and expires
	// separately in each region.
	key     *kms.Key
	records map[string]*catalog.Material // decrypted, unexpired material, by material ID
	ids     catalog.IDs
	now     int64 // log time in ms
}

// loadBackupMaterial decrypts the material of the given keys from the backup. The caller must wipe the result.
func (m *merger) loadBackupMaterial(r *gate.Request, p *plan, keys []*kms.Key) (*backupMaterial, error) {
	o := &backupMaterial{key: keys[0], records: map[string]*catalog.Material{}, ids: r.View.IDs()}
	var all []kms.Material
	for _, k := range keys {
		all = append(all, k.AllMaterials()...)
	}
	o.now = r.LogNow()
	for _, one := range all {
		if one.Missing || o.records[one.ID] != nil {
			continue
		}
		record, err := openLive[catalog.Material](m.backup, o.ids.Material(one.ID))
		switch {
		case kms.CodeOf(err) == kms.CodeSealed:
			o.wipe()
			return nil, err
		case err != nil:
			p.noteStranded("key", m.keyARN(o.key), "has a version %d that cannot be decrypted "+
				"in the backup", one.Version)
		case record == nil:
		case one.Expires > 0 && one.Expires <= r.LogNow():
			record.Wipe()
			p.noteSkipped("key", m.keyARN(o.key), "has a version %d that has expired: import it again", one.Version)
		default:
			o.records[one.ID] = record
		}
	}
	return o, nil
}

func (o *backupMaterial) wipe() {
	for _, record := range o.records {
		record.Wipe()
	}
}

// forKey returns a copy of o for one region. k is the backup's key in that region. The copy shares o's material
// records.
func (o *backupMaterial) forKey(k *kms.Key) *backupMaterial {
	return &backupMaterial{key: k, records: o.records, ids: o.ids, now: o.now}
}

// canSupply reports whether the backup can supply the material m. Missing and expired material does not count.
func (o *backupMaterial) canSupply(m kms.Material) bool {
	return o.records[m.ID] != nil && !m.Missing && (m.Expires == 0 || m.Expires > o.now)
}

// restrictImports updates k, a replica key that is being restored. It marks imported material as missing unless the
// backup has that material for k's region. The parameter had is the same key as the backup stores it.
func (o *backupMaterial) restrictImports(k, had *kms.Key) {
	if k.Origin != kms.OriginExternal {
		return
	}
	own := had.AllMaterials()
	keep := func(m *kms.Material) {
		at := slices.IndexFunc(own, func(other kms.Material) bool { return other.ID == m.ID })
		if m.Missing, m.Expires = at < 0 || !o.canSupply(own[at]), 0; !m.Missing {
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

// asMerged converts an element of Key.Materials to the form that Key.Merged stores.
func (o *backupMaterial) asMerged(m kms.Material) kms.Material {
	m.WaitingSince = 0 // Merged material never encrypts.
	if o.key.Origin == kms.OriginExternal {
		m.ID = keys.MergedID(o.ids, m.ID, m.Version)
	}
	return m
}

// trimUnavailable deals with material of the restored key k that the backup cannot supply. Imported material is marked
// as missing, and any other material is removed from k.
func (o *backupMaterial) trimUnavailable(k *kms.Key) {
	for _, list := range []*[]kms.Material{&k.Materials, &k.Merged} {
		for i := range *list {
			if m := &(*list)[i]; !o.canSupply(*m) {
				m.Missing, m.Expires = true, 0
			}
		}
		if k.Origin != kms.OriginExternal { // Only imported material can be missing.
			*list = slices.DeleteFunc(*list, func(m kms.Material) bool { return m.Missing })
		}
	}
	if k.Announced != nil && !o.canSupply(*k.Announced) {
		k.Announced.Missing, k.Announced.Expires = true, 0
	}
}

// restartWaiting lets the versions of the restored key k that waited in the backup wait for this cluster's sites.
func restartWaiting(r *gate.Request, k *kms.Key) {
	for i := range k.Materials {
		if m := &k.Materials[i]; i == 0 {
			m.WaitingSince = 0
		} else if m.Waits() {
			m.WaitingSince = keys.StartWaiting(r)
		}
	}
}

// find returns k's entry for a material from the backup, or nil. The material must be in the form that asMerged
// returns.
func (o *backupMaterial) find(k *kms.Key, merged kms.Material) *kms.Material {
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

// isRotatedFrom reports whether the backup's key equals k plus further rotations, so that k can adopt the newer
// versions unchanged.
func (o *backupMaterial) isRotatedFrom(k *kms.Key) bool {
	theirs, n := o.key.Materials, len(k.Materials)
	same := func(a, b kms.Material) bool { return a.Version == b.Version && a.ID == b.ID }
	return len(theirs) > n && k.Announced == nil && slices.EqualFunc(k.Materials, theirs[:n], same) &&
		!slices.ContainsFunc(theirs[n:], func(m kms.Material) bool {
			return n > 0 && !o.canSupply(m) || o.find(k, o.asMerged(m)) != nil
		})
}

// addMaterial finds the material that only the backup has, and adds it to the cluster's key k. It records the changes
// in p.
func (m *merger) addMaterial(r *gate.Request, p *plan, k *kms.Key, o *backupMaterial) error {
	if k.Destroying {
		p.noteSkipped("key", m.keyARN(k), "is being destroyed; to recover it afterwards, merge it with --key")
		return nil
	}
	arn, added := m.keyARN(k), len(p.added)
	if o.isRotatedFrom(k) {
		var versions []string
		since, when := keys.StartWaiting(r), ""
		if len(k.Materials) == 0 {
			k.Pinned, since = o.key.Pinned, 0
			when = " once you enable it"
		} else if since != 0 {
			when = " once every site has it"
		}
		k.Transit = cmp.Or(k.Transit, o.key.Transit)
		for _, one := range o.key.Materials[len(k.Materials):] {
			if one.Missing = !o.canSupply(one); one.Missing {
				one.Expires = 0
			} else {
				versions = append(versions, strconv.Itoa(int(one.Version)))
			}
			one.WaitingSince = since
			k.Materials = append(k.Materials, one)
		}
		if len(versions) > 0 {
			p.noteAdded("key", arn, "gets version %s and encrypts with the newest%s",
				strings.Join(versions, ", "), when)
		}
	}
	for i, theirs := range slices.Concat(o.key.Materials, o.key.Merged) {
		record, merged := o.records[theirs.ID], theirs
		if i < len(o.key.Materials) {
			merged = o.asMerged(theirs)
		}
		switch ours := o.find(k, merged); {
		case ours == nil && k.ImportsRotations() && k.Spec == kms.SymmetricDefault &&
			(!o.canSupply(theirs) || lacksImport(k, theirs.ID)):
			// Without this entry, the key would not recognize the material when its owner imports it.
			merged.Missing = true
			merged.Expires = 0
			k.Merged = append(k.Merged, merged)
			p.noteAdded("key", arn, "decrypts with the backup's version %d once that is imported again", theirs.Version)
		case !o.canSupply(theirs):
		case ours != nil && !ours.Missing:
			if addsHMACKey(r, ours.ID, record) {
				o.records[ours.ID] = record
				p.noteAdded("key", arn, "gets the Vault HMAC key of version %d", theirs.Version)
			}
		case ours != nil && !m.selected.keys[arn]:
			note := p.noteSkipped
			if theirs.Created > ours.Created { // Nobody here has deleted this later import.
				note = p.noteStranded
			}
			note("key", arn, "lacks its imported version %d, perhaps on purpose; "+
				"to recover that version, merge the key with --key",
				theirs.Version)
		case ours != nil:
			ours.Missing, ours.Expires, o.records[ours.ID] = false, theirs.Expires, record
			p.added = append(p.added, ceremony.Difference{What: "key", Name: arn, Code: ceremony.DifferenceDisabled,
				How: fmt.Sprintf("regains its %s %d", parsed.DeletedVersion, theirs.Version)})
		case k.Spec != kms.SymmetricDefault && k.ImportsRotations():
			p.noteStranded("key", arn, "has other imported material in the backup: import that material into a new key")
		default:
			merged.Missing, o.records[merged.ID] = false, record
			k.Merged = append(k.Merged, merged)
			use := "decrypts"
			if k.Usage != kms.EncryptDecrypt {
				use = "verifies"
			}
			unless := ""
			if int(theirs.Version) < k.MinDecryption {
				unless = ", once its min_decryption_version allows that"
			}
			p.noteAdded("key", arn, "also %s with the backup's version %d%s", use, theirs.Version, unless)
		}
	}
	m.setAsideLostImports(r, p, k, o)
	if len(p.added) > added {
		markForeign(r, k)
		if k.State == kms.StatePendingImport {
			k.State = k.AfterCancel() // The key has its material again; like any restored key, it starts out disabled.
		}
		p.keys = append(p.keys, k)
	}
	return nil
}

// setAsideLostImports moves the later versions of a named key to k.Merged if their material is still missing. There
// they no longer keep the key pending import, their numbers stay taken, and they decrypt once they are imported again.
// Otherwise, whoever rotates to material of their own and deletes it would close every older ciphertext permanently.
func (m *merger) setAsideLostImports(r *gate.Request, p *plan, k *kms.Key, o *backupMaterial) {
	missing := func(one kms.Material) bool { return one.Missing }
	if k.State != kms.StatePendingImport || slices.IndexFunc(k.Materials, missing) < 1 || !k.ImportsRotations() {
		return
	}
	arn := m.keyARN(k)
	if !m.selected.keys[arn] {
		lost := func(one kms.Material) bool { return one.Missing && !o.key.Holds(one.ID) }
		if !m.rejoining && slices.ContainsFunc(k.Materials, lost) {
			p.noteSkipped("key", arn, "is pending import of material that the backup lacks too; "+
				"to use the key's other versions, merge it with --key")
		}
		return
	}
	all := k.Materials
	k.Materials = slices.DeleteFunc(slices.Clone(all), missing)
	current := int(k.Current().Version)
	for _, one := range all {
		if !one.Missing {
			continue
		}
		if merged := o.asMerged(one); o.find(k, merged) == nil {
			k.Merged = append(k.Merged, merged)
		}
		p.noteAdded("key", arn, "works without its missing version %d once you enable it, and encrypts with version %d",
			one.Version, current)
	}
	if max(k.MinDecryption, k.MinEncryption) > current { // The key must decrypt what it encrypts.
		k.MinDecryption = min(k.MinDecryption, current)
		k.MinEncryption = min(k.MinEncryption, current)
		p.noteAdded("key", arn, "has its minimum versions lowered to at most %d", current)
	}
}

// lacksImport reports whether one of k's own versions had the imported material, which has expired or was deleted.
func lacksImport(k *kms.Key, id string) bool {
	return slices.ContainsFunc(k.Materials, func(m kms.Material) bool { return m.ID == id && m.Missing })
}

// markForeign makes the next rotation of a merged key skip numbers, although the key is younger than the cluster's
// epoch. The other history may have rotated it further than this backup shows.
func markForeign(r *gate.Request, k *kms.Key) {
	if n := r.View.Numbering(); n.Epoch != 0 && k.Created > n.Since && len(k.Materials) > 0 && k.Newest().Epoch == 0 {
		k.Materials[len(k.Materials)-1].Epoch = fsm.FirstEpoch
	}
}

// materialsOf returns the view from which to read the cluster's material records.
func materialsOf(r *gate.Request) *catalog.View {
	return r.View.Peek("the key's record stands for its materials, which can be too many to guard")
}

// addsHMACKey reports whether a record from the backup has an HMAC key from Vault that the cluster's record of the same
// material lacks.
func addsHMACKey(r *gate.Request, id string, theirs *catalog.Material) bool {
	if len(theirs.HMAC) == 0 {
		return false
	}
	ours, _ := openLive[catalog.Material](materialsOf(r), r.View.IDs().Material(id))
	if ours == nil {
		return false
	}
	defer ours.Wipe()
	return len(ours.HMAC) == 0
}

// write plans to store the keys' material records that the cluster lacks. The result more is true if some of them did
// not fit into this transaction.
func (o *backupMaterial) write(r *gate.Request, c *gate.Change, keys []*kms.Key) (more bool, err error) {
	written, size := map[string]bool{}, 0
	for _, k := range keys {
		for _, m := range k.AllMaterials() {
			ref, record := o.ids.Material(m.ID), o.records[m.ID]
			if m.Missing || written[m.ID] || !o.canSupply(m) ||
				materialsOf(r).Has(ref) && !addsHMACKey(r, m.ID, record) {
				continue
			}
			if len(written) == maxMaterialsPerTxn || size >= maxMaterialBytesPerTxn {
				return true, nil
			}
			written[m.ID], size = true, size+len(record.Plain)+len(record.HMAC)
			if err := c.Put(r, ref, record); err != nil {
				return false, err
			}
		}
	}
	return false, nil
}
