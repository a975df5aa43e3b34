package merge

import (
	"cmp"
	"encoding/hex"
	"maps"
	"reflect"
	"slices"

	"github.com/lockstep-kms/lockstep/auth"
	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/catalog"
	"github.com/lockstep-kms/lockstep/service/gate"
)

// eventCompared names the transactions of comparisons.
const eventCompared = "record.merged"

// addComparisons adds two steps for each record that the other history has changed. The first applies what is urgent,
// and the second reports what still differs once keys and secrets are merged. The caller's own permissions change last,
// so that the caller can repeat an interrupted merge.
func (m *merger) addComparisons(stages [][]step) {
	for _, kind := range fsm.Kinds() {
		for _, ref := range m.candidates(kind) {
			if m.isSeenAhead(ref) || m.beside.Covered && m.beside.Unread {
				continue
			}
			both := []int{revocationStage, remainderStage}
			if m.isCallers(ref) {
				both = []int{callerStage}
			}
			for _, stage := range both {
				stages[stage] = append(stages[stage], func(r *gate.Request) (*plan, error) {
					return m.planRecord(r, ref, stage != revocationStage)
				})
			}
		}
	}
}

// candidates returns the records of a kind that the other history may have created, changed or deleted.
func (m *merger) candidates(kind fsm.Kind) (all []fsm.Ref) {
	now, backup := m.parting.start, m.backup.State()
	if now.Epoch() == backup.Epoch() || catalog.KindOf(kind).Merge.Uncompared != "" {
		return nil
	}
	backup.Ascend(kind, "", func(id fsm.ID, _ fsm.Record) bool {
		if ref := (fsm.Ref{Kind: kind, ID: id}); kind.Clear() || m.parting.changedThere(ref) {
			all = append(all, ref)
		}
		return true
	})
	forgetful := m.parting.mayHaveForgotten(kind)
	now.Ascend(kind, "", func(id fsm.ID, _ fsm.Record) bool {
		ref := fsm.Ref{Kind: kind, ID: id}
		revision, live := backup.Revision(kind, id)
		if !live && (kind.Clear() || revision == 0 && forgetful || m.parting.changedThere(ref)) {
			all = append(all, ref)
		}
		return true
	})
	return all
}

func (m *merger) isCallers(ref fsm.Ref) bool {
	return m.request.Principal != nil && slices.ContainsFunc(m.request.Principal.Refs, func(own auth.Ref) bool {
		return fsm.Ref{Kind: fsm.Kind(own.Kind), ID: fsm.ID(own.ID)} == ref
	})
}

// comparison is the work on one record.
type comparison struct {
	*merger
	*rule
	subject
	r   *gate.Request
	p   *plan
	ref fsm.Ref

	// The bodies in the cluster, in the other history and in their common ancestor. Each is nil if there is none.
	ours, theirs, base any

	contested bool // the cluster has written the record too
	edits     bool // the merge may change the record
	final     bool // no later step changes the record, so what differs is reported
	justAdded bool // this merge has added the record
	remove    bool // the record is to be deleted, not written
	err       error
}

func (m *merger) compare(r *gate.Request, p *plan, ref fsm.Ref) *comparison {
	contested := m.parting.changedHere(ref)
	// After an earlier merge of the same changes, an operator may have undone them on purpose. Below level 5, that
	// merge may only have listed them.
	ancestors, _ := m.parting.start.Ancestors()
	edits := m.rejoining && !(contested && ancestors != 0 && m.mergedUpTo >= m.backup.Index())
	return &comparison{merger: m, rule: rules[ref.Kind], r: r, p: p, ref: ref, edits: edits, final: true,
		contested: contested,
		subject:   subject{what: ref.Kind.String(), name: hex.EncodeToString([]byte(ref.ID))}}
}

// describe names the comparison's subject after one of its bodies.
func (c *comparison) describe(body any) {
	if c.about != nil {
		c.subject = c.about(c.r.Partition, body)
	}
	c.p.owner = c.owner
}

// check ends the comparison with err, if there is one, and reports whether it can go on.
func (c *comparison) check(err error) bool {
	c.err = cmp.Or(c.err, err)
	return c.err == nil
}

func (m *merger) planRecord(r *gate.Request, ref fsm.Ref, final bool) (*plan, error) {
	c := m.compare(r, &plan{Change: gate.Change{Event: eventCompared}}, ref)
	c.final = final
	defer c.wipe()
	switch {
	case ref.Kind == fsm.KindApprovers:
		c.compareApprovers()
	case ref.Kind.Clear():
		c.compareClear()
	case c.load():
		c.compareBodies()
	}
	if c.err == nil || kms.CodeOf(c.err) == kms.CodeSealed {
		return c.p, c.err
	}
	c.p = &plan{Change: gate.Change{Event: eventCompared}}
	c.report(c.subject, "was changed there, but its record cannot be decrypted on at least one side")
	return c.p, nil
}

func (c *comparison) wipe() {
	for _, body := range []any{c.ours, c.theirs, c.base} {
		catalog.WipeBody(body)
	}
}

// load opens the three bodies, and reports whether there is anything to compare.
func (c *comparison) load() bool {
	var errOurs, errTheirs error
	c.ours, errOurs = c.current(c.r, c.ref)
	c.theirs, errTheirs = openAny(c.backup, c.ref)
	if some := cmp.Or(c.ours, c.theirs); some != nil {
		c.describe(some)
	}
	if !c.check(cmp.Or(errOurs, errTheirs)) || reflect.DeepEqual(c.ours, c.theirs) || c.sharesOnlyID() {
		return false
	}
	var known bool
	c.base, known = c.ancestor(c.r, c.ref)
	if _, had := c.parting.start.Revision(c.ref.Kind, c.ref.ID); !had && c.ours != nil && c.theirs != nil &&
		c.empty == nil && origin(c.ours) == origin(c.theirs) {
		// This merge has added the record, and may have left something out on purpose.
		catalog.WipeBody(c.base)
		c.base = c.ours
		c.edits = false
		c.justAdded = true
		return c.rejoining
	}
	if c.hasDefault() {
		c.ours = cmp.Or(c.ours, c.empty(c.r, c.subject))
		c.theirs = cmp.Or(c.theirs, c.empty(c.r, c.subject))
		if known && c.base == nil {
			c.base = c.empty(c.r, c.subject)
			if mount, ok := c.base.(*kms.Mount); ok {
				mount.Type = "" // Each side has chosen its own.
			}
		}
	}
	if o, ok := c.ours.(*kms.Object); ok && c.followsRestore(o, c.theirs) {
		catalog.WipeBody(c.base)
		c.base = new(*o)
		c.edits = true
	}
	return true
}

// hasDefault reports whether an absent record stands for the rule's empty body. A mount can also be created or deleted.
func (c *comparison) hasDefault() bool {
	if c.ref.Kind == fsm.KindMount {
		return c.theirs != nil && (c.ours != nil || !c.contested && c.theirs.(*kms.Mount).Enabled == 0)
	}
	return c.empty != nil
}

func (c *comparison) compareBodies() {
	switch {
	case c.ours == nil:
		c.compareAddition()
	case c.theirs == nil || c.namesakes != nil && c.namesakes(c.ours, c.theirs):
		c.compareDeletion()
	default:
		c.compareFields()
	}
	switch {
	case c.err != nil || len(c.p.added)+len(c.p.repeated) == 0:
	case c.remove:
		c.check(c.p.Delete(c.r, c.ref, c.ours))
	default:
		if ours, ok := c.ours.(*kms.Object); ok { // See followsRestore.
			ours.Changed = max(ours.Changed, gate.FieldOf[int64](c.theirs, "Changed"))
		}
		c.check(c.put(c.r, &c.p.Change, c.ref, c.ours, c.theirScopes()))
	}
}

func (c *comparison) theirScopes() []fsm.ScopeID {
	record, _ := c.backup.State().Get(c.ref.Kind, c.ref.ID)
	return record.Scopes
}

func (c *comparison) hasEnded(body any) bool { return c.ended != nil && c.ended(c.r, body) }

// compareAddition deals with a record that only the other history has.
func (c *comparison) compareAddition() {
	unchanged := c.base != nil && origin(c.base) == origin(c.theirs) &&
		reflect.DeepEqual(c.valueAt(c.base, ""), c.valueAt(c.theirs, "")) && !hasNewMaterial(c.base, c.theirs)
	revokes := c.ref.Kind == fsm.KindSuspension // Revocations come first.
	if !c.final && !revokes || unchanged || c.hasEnded(c.theirs) {
		return
	}
	d := &difference{comparison: c, text: "was created there"}
	// After a week, only the date shows that the cluster had the record.
	created := gate.FieldOf[int64](c.theirs, "Created")
	shared := created != 0 && created <= c.parting.at && c.ref.Kind != fsm.KindSecret || // An import keeps its date.
		c.base != nil && origin(c.base) == origin(c.theirs)
	if c.contested || shared {
		d.text = "was changed there, but deleted here"
		d.conflict = true
	}
	if c.mergedUpTo > 0 && c.mayHaveLostTombstones() && !d.conflict {
		d.text += ", and may have been deleted here after an earlier merge"
		d.conflict = true
	}
	d.settle(c.added)
}

// compareDeletion deals with a record that the other history lacks, or has replaced with another of that name.
func (c *comparison) compareDeletion() {
	d := &difference{comparison: c, text: "was deleted there, and still exists here", conflict: c.contested,
		advice: "Delete it here if it is no longer needed"}
	made := c.madeHere(c.ours)
	switch {
	case c.hasEnded(c.ours) && c.theirs == nil, made && c.theirs == nil && !c.mayBeTheirs():
	case made && c.theirs != nil:
		if c.base == nil || !reflect.DeepEqual(c.base, c.theirs) {
			d.text = "has the name of a different " + c.what + " there"
			d.advice = "Create that one under another name if it is needed"
			d.settle(nil)
		}
	case c.theirs != nil:
		d.text = "was deleted and created again there"
		d.advice = ""
		fallthrough
	default:
		d.unsure = made
		d.settle(c.deleted)
	}
}

// madeHere reports whether a resource of the cluster is one that the ancestor lacks.
func (c *comparison) madeHere(body any) bool {
	if s, ok := body.(*kms.Secret); ok && len(s.Versions) > 0 && s.Versions[0].Imported { // It has its source's date.
		return c.contested && c.base == nil
	}
	if created := gate.FieldOf[int64](body, "Created"); created != 0 {
		return created > c.parting.at
	}
	return c.contested && c.base == nil
}

// mayBeTheirs reports whether the other history may have deleted a resource that seems to be younger than the parting.
// The time of the parting is a lower bound, and an earlier merge may have added the resource.
func (c *comparison) mayBeTheirs() bool {
	byName := slices.Contains([]fsm.Kind{fsm.KindIdentity, fsm.KindManagedPolicy, fsm.KindProvider, fsm.KindAlias,
		fsm.KindSecret}, c.ref.Kind) || gate.FieldOf[string](c.ours, "ImportedID") != ""
	return isDeleted(c.backup, c.ref) &&
		(!byName || c.continuesMerged() || gate.FieldOf[int64](c.ours, "Created") < c.r.View.Numbering().Since)
}

func (c *comparison) compareFields() {
	for i := range c.fields {
		f := &c.fields[i]
		ours, theirs := f.valuesOf(c.ours), f.valuesOf(c.theirs)
		for _, key := range union(maps.Keys(ours), maps.Keys(theirs)) {
			if !reflect.DeepEqual(ours[key], theirs[key]) {
				c.compareField(&difference{comparison: c, field: f, key: key})
			}
		}
	}
}

// wasRewrittenThere reports whether the other history had a reason to write the record without changing it.
func (c *comparison) wasRewrittenThere() bool {
	k, isKey := c.theirs.(*kms.Key)
	return c.rekeyedThere() || isKey && c.parting.changedThere(c.backup.IDs().Policy(k.Scope, k.ID))
}

// compareField finds out which side has changed a field that differs, and settles it unless only the cluster has.
func (c *comparison) compareField(d *difference) {
	switch {
	case c.base == nil:
		d.unsure = true
	case !d.same(c.base, c.theirs):
		d.conflict = !d.same(c.base, c.ours)
	case c.contested && c.continuesMerged() && d.mayBeFromThere():
		d.unsure = true // The cluster's value may be from the earlier directory, and was then changed back there.
	case d.field.toggle && reflect.DeepEqual(c.base, c.theirs) && !c.wasRewrittenThere():
		d.conflict = true // The record was written for no other visible reason, so it was switched twice.
	default:
		return
	}
	// An identity dates its changes, which also shows a right that was given and taken away again.
	if ours, ok := c.ours.(*kms.Identity); ok && d.field.part != "" && c.r.View.Numbering().Epoch != 0 {
		changed := c.contested && (c.madeHere(ours) || d.field.changedAt(ours, d.key) >= c.parting.at)
		d.conflict = d.conflict || changed
		d.unsure = d.unsure && changed
		d.untouched = !changed && !c.continuesMerged()
	}
	d.settle(d.field.decide)
}
