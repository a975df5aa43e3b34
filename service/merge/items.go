package merge

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"path"
	"strconv"
	"strings"

	"github.com/lockstep-kms/lockstep/auth"
	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/internal/secret"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
	"github.com/lockstep-kms/lockstep/service/catalog"
	"github.com/lockstep-kms/lockstep/service/gate"
)

// The limits on the text and the body of an open item, and on the items of one transaction.
const (
	maxItemText        = 40 << 10
	maxItemBody        = 64 << 10
	maxItemsPerTxn     = 16
	maxItemBytesPerTxn = 16 << 10
)

const dismissAdvice = ". Dismiss this item once you have dealt with it"

// remind opens an item that can only be dismissed.
func (p *plan) remind(s subject, how string) {
	p.addItem(s, how+dismissAdvice)
}

func (p *plan) addItem(s subject, how string) *kms.OpenItem {
	if len(how) > maxItemText {
		how = strings.ToValidUTF8(how[:maxItemText], "") + "..."
	}
	item := &kms.OpenItem{Schema: 1, Scope: s.owner, What: s.what, Name: s.name, How: how}
	p.items = append(p.items, item)
	return item
}

// open opens the item for a difference.
func (d *difference) open() {
	if d.mayBeUndoneBeside(d.ref) {
		d.acceptable = false
		d.advice = cmp.Or(d.advice, "Another returning node may have undone this change. Repeat it if it is needed")
	}
	if d.isSuperseded() {
		d.acceptable = false
		d.advice = "A directory with a longer log was merged before, so this change may have been undone there"
	}
	body := d.theirs
	if d.acceptable && d.field != nil {
		body = catalog.KindOf(d.ref.Kind).NewBody()
		d.field.assign(body, d.theirs, d.key)
	}
	var encoded []byte
	var needs []kms.RecordOrigin
	if d.acceptable {
		var err error
		encoded, err = catalog.Marshal(body, maxItemBody)
		needs = d.needs(body)
		// An operator must be able to read all that an item allows.
		d.acceptable = d.acceptable && d.check(err) && len(encoded) <= maxItemBody && len(d.explain()) <= maxItemText
	}
	item := d.p.addItem(d.subject, d.explain())
	item.Record = &kms.RecordOrigin{Kind: uint8(d.ref.Kind), ID: []byte(d.ref.ID), Origin: origin(d.ours)}
	item.Field = d.path()
	item.Here = fingerprint(d.r, d.guardAt(d.ours, item.Field))
	item.There = fingerprint(d.r, d.value(d.theirs))
	if !d.acceptable {
		secret.Wipe(encoded)
		return
	}
	item.Body = encoded
	item.Needs = needs
	for _, scope := range d.theirScopes() {
		item.Scopes = append(item.Scopes, scope)
	}
}

// needs returns the records of the other history on which a body depends. If one of them was deleted or replaced here,
// the item can no longer be accepted.
func (d *difference) needs(body any) (all []kms.RecordOrigin) {
	ids, account := d.backup.IDs(), d.owner.Account
	need := func(ref fsm.Ref) {
		other, err := openAny(d.backup, ref)
		defer catalog.WipeBody(other)
		if !d.check(err) || other == nil || ref == d.ref {
			return
		}
		s := rules[ref.Kind].about(d.r.Partition, other)
		all = append(all, kms.RecordOrigin{Kind: uint8(ref.Kind), ID: []byte(ref.ID), Origin: origin(other),
			Name: s.what + " " + s.name})
		ours, _ := d.current(d.r, ref)
		defer catalog.WipeBody(ours)
		if origin(ours) != origin(other) && (ours != nil || d.parting.changedHere(ref)) {
			d.acceptable = false
			d.advice = "It depends on the " + s.what + " " + s.name + ", which was deleted or replaced here"
		}
	}
	need(ids.Account(account))
	switch body := body.(type) {
	case *kms.Identity:
		for _, arn := range append([]string{body.Boundary}, body.Attached...) {
			if strings.Contains(arn, "::"+account+":") {
				need(ids.ManagedPolicy(account, path.Base(arn)))
			}
		}
		for _, name := range body.Groups {
			need(ids.Identity(account, kms.IdentityKey(kms.TypeGroup, name)))
		}
	case *kms.Credential:
		need(ids.Identity(account, body.Holder))
	case *kms.SecretID:
		need(ids.Identity(account, kms.IdentityKey(kms.TypeRole, body.Role)))
	case *kms.StoredToken:
		if s, err := auth.DecodeSession(body.Session); err == nil {
			need(ids.Identity(account, kms.IdentityKey(kms.TypeRole, s.Role)))
		}
	case *kms.Policy:
		need(ids.Key(d.owner, path.Base(d.name)))
	case *kms.Alias, *kms.Grant:
		need(ids.Key(d.owner, gate.FieldOf[string](body, "KeyID")))
	}
	return all
}

// origin distinguishes a resource from earlier and later ones of the same name.
func origin(body any) string {
	if body == nil {
		return ""
	}
	return fmt.Sprintf("%s@%d", gate.FieldOf[string](body, "ID"), gate.FieldOf[int64](body, "Created"))
}

// fingerprint returns a keyed hash of a value, or "" for nil.
func fingerprint(r *gate.Request, value any) string {
	if value == nil {
		return ""
	}
	encoded, _ := catalog.Marshal(value, 4<<10) // It is a part of a decoded record.
	defer secret.Wipe(encoded)
	sum := sha256.Sum256(encoded)
	sum = r.View.IDs().Hash("open item value", string(sum[:]))
	return hex.EncodeToString(sum[:16])
}

// itemRef returns the same record for an item in every merge of one history, so that a closed item stays closed.
func (m *merger) itemRef(item *kms.OpenItem) fsm.Ref {
	parts := []string{strconv.FormatUint(m.backup.Epoch(), 10), item.What, item.Name, item.How}
	if item.Record != nil {
		parts = []string{parts[0], string(item.Record.ID), item.Field, item.There}
	}
	sum := m.backup.IDs().Hash("open item", parts...)
	return fsm.Ref{Kind: fsm.KindOpenItem, ID: fsm.ID(hex.EncodeToString(sum[:8]))}
}

// appliedRef returns the item that would have given a field the value that it has here.
func (d *difference) appliedRef() fsm.Ref {
	return d.itemRef(&kms.OpenItem{Record: &kms.RecordOrigin{ID: []byte(d.ref.ID)}, Field: d.path(),
		There: fingerprint(d.r, d.value(d.ours))})
}

// noteApplied leaves the same tombstone for an applied change as accepting an item does.
func (d *difference) noteApplied() {
	if d.recording && len(d.p.Writes) < fsm.MaxWrites/2 {
		d.check(d.p.Delete(d.r, d.appliedRef(), &kms.OpenItem{Schema: 1}))
	}
}

// mayBeFromThere reports whether a merge of an earlier directory may have set the field's value here.
func (d *difference) mayBeFromThere() bool {
	if p, ok := d.ours.(*kms.Policy); ok {
		if k, _ := openLive[kms.Key](d.backup, d.backup.IDs().Key(p.Scope, p.KeyID)); k != nil && d.madeHere(k) {
			return true // The policy came with its key.
		}
	}
	ref := d.appliedRef()
	_, closed := d.parting.start.GetAny(ref.Kind, ref.ID)
	return closed || d.mayHaveLostTombstones()
}

func (c *comparison) mayHaveLostTombstones() bool {
	return c.r.LogNow()-c.r.View.Numbering().Since > fsm.TombstoneAge
}

func entryOf(id fsm.ID, item *kms.OpenItem) ceremony.OpenItem {
	return ceremony.OpenItem{ID: string(id), Account: item.Scope.Account, What: item.What, Name: item.Name,
		How: item.How, Acceptable: id != "" && len(item.Body) > 0}
}

// storeItems lists a plan's items, and adds the writes of those that are new.
func (m *merger) storeItems(r *gate.Request, p *plan) error {
	defer func() {
		for _, item := range p.items {
			catalog.WipeBody(item)
		}
	}()
	if !m.selected.selectsAll() {
		return nil
	}
	view := r.View.Peek("an open item is guarded if it is written")
	size := 0
	for _, item := range p.items {
		ref := m.itemRef(item)
		m.found.Store(ref, true)
		stored, _ := openLive[kms.OpenItem](view, ref) // One that does not open is replaced.
		if stored != nil {
			catalog.WipeBody(stored)
		}
		switch {
		case isDeleted(view, ref):
		case stored != nil && (stored.Here == item.Here || !m.recording || m.isSuperseded()):
			p.open = append(p.open, entryOf(ref.ID, stored))
		case !m.recording:
			item.How = strings.TrimSuffix(item.How, dismissAdvice)
			p.open = append(p.open, entryOf("", item))
		// An item without a record is about this plan's change, so a later plan would not find it.
		case !m.previewing() && item.Record != nil && (len(p.recorded) >= maxItemsPerTxn || size > maxItemBytesPerTxn):
			p.partial = true
		default:
			item.Created = r.LogNow()
			item.Index = m.backup.Index()
			if err := p.Put(r, ref, item); err != nil {
				return err
			}
			size += len(item.How) + len(item.Body)
			p.open = append(p.open, entryOf(ref.ID, item))
			p.recorded = append(p.recorded, itemEvent(r, eventRecordItem, ref, item))
		}
	}
	return nil
}

// isOutdated reports whether an item is from an earlier state of the merged history, and no longer holds. For example,
// that history may since have deleted the access key that the item offers.
func (m *merger) isOutdated(ref fsm.Ref, item *kms.OpenItem) bool {
	_, found := m.found.Load(ref)
	if found || item.Record == nil || item.Index >= m.backup.Index() || m.itemRef(item) != ref {
		return false
	}
	// The item may be from a fork. But once a tombstone is dropped, even a lagging sibling seems to have a later write.
	record := refOf(*item.Record)
	forgotten := !m.backup.Has(record) && m.parting.mayHaveForgotten(record.Kind)
	return len(m.beside.Ahead) == 0 && (forgotten || !m.mayBeUndoneBeside(record))
}
