package merge

import (
	"cmp"
	"fmt"
	"path"
	"reflect"
	"strings"

	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/catalog"
)

// difference is a change of the other history that the cluster lacks: that of a field, or a record's creation or
// deletion. It becomes an open item unless its rule makes both sides equal or calls ignore.
type difference struct {
	*comparison
	field *field // nil for the record as a whole
	key   string

	conflict  bool // the cluster has changed the same
	unsure    bool // no ancestor shows which side has changed it
	untouched bool // the cluster has changed only other parts of the record

	text, advice string // for the open item
	acceptable   bool
	irrelevant   bool
}

const (
	bothChanged  = "; both sides changed it, so review it"
	couldWiden   = "; repeating that here could also give access, so review it"
	deletedThere = "was deleted there"
)

func (d *difference) path() string {
	if d.field == nil {
		return ""
	}
	return d.field.path(d.key)
}

func (d *difference) value(body any) any { return d.valueAt(body, d.path()) }

func (d *difference) same(a, b any) bool { return reflect.DeepEqual(d.value(a), d.value(b)) }

func (d *difference) onlyThere() bool { return !d.conflict && !d.unsure }

func (d *difference) settle(decide func(*difference)) {
	before := d.value(d.ours)
	if decide != nil {
		decide(d)
	}
	changed := d.field != nil && !reflect.DeepEqual(before, d.value(d.ours))
	if changed {
		d.noteApplied()
	}
	switch {
	case d.irrelevant || d.err != nil || d.remove:
	case d.unsure && d.continuesMerged() && d.same(d.ours, d.theirs): // It replaces the earlier directory's value.
	case changed && !d.onlyThere() && d.same(d.ours, d.theirs):
		d.p.remind(d.subject, fmt.Sprintf("%s was %s here and is now %s, because the safer value wins a conflict. "+
			"Change it back if that is wrong", d.label(), d.show(before), d.show(d.value(d.ours))))
	case d.final && !d.same(d.ours, d.theirs):
		d.open()
	}
}

// ignore drops a difference that has no effect, or that is reported elsewhere.
func ignore(d *difference) { d.irrelevant = true }

// ask lets an operator accept a change that may give access. Any write of the record here may have given the same
// access and revoked it again, so it counts as a conflict.
func ask(d *difference) {
	d.acceptable = !d.contested && (d.field != nil || !d.conflict) || d.untouched
}

// warn names a change that may take access away as a missing revocation.
func warn(d *difference) { d.missing(d.compared()) }

// askAndWarn is ask for a change that may also take access away.
func askAndWarn(d *difference) {
	ask(d)
	d.missing(d.compared() + couldWiden)
}

// apply takes over a harmless change that only the other history has made.
func apply(d *difference) {
	if ask(d); d.onlyThere() && d.edits {
		protect(d)
	}
}

// mayProtect reports whether the merge may prevent a destruction. If the cluster has not changed the same, so may a
// merge that repeats no revocations, unless a rejoin is still to come.
func (d *difference) mayProtect(onlyThere bool) bool {
	return !d.isSuperseded() && (d.edits || onlyThere && !d.justAdded && (d.recording || d.undoesRestore()))
}

// protect takes over a change that destroys less, even in a conflict.
func protect(d *difference) {
	switch {
	case !d.mayProtect(d.onlyThere()), d.field == nil && d.isDeletedBeside(d.ref):
	case d.field == nil:
		d.ours = d.theirs
		d.p.noteAdded(d.what, d.name, "is added%s", d.summary())
	default:
		before := d.value(d.ours)
		d.field.assign(d.ours, d.theirs, d.key)
		if after := d.value(d.ours); !reflect.DeepEqual(before, after) {
			d.p.noteAdded(d.what, d.name, "%s changes from %s to %s", d.label(), d.show(before), d.show(after))
		}
	}
}

// missing names a revocation that the merge does not repeat.
func (c *comparison) missing(there string) {
	if c.final && !c.justAdded {
		c.p.noteMissing(c.what, c.name, "%s", there)
	}
}

// report names a revocation that belongs to no field, and opens an item for it.
func (c *comparison) report(s subject, there string) {
	if c.final {
		c.p.noteMissing(s.what, s.name, "%s", there)
		c.p.remind(s, there)
	}
}

// repeat reports whether the caller is to repeat a revocation, and notes it as repeated or as missing. The texts say
// what happened there, what happens here, and how to undo that.
func (c *comparison) repeat(there, here, undo string) bool {
	if !c.edits {
		c.missing(there)
		return false
	}
	if c.isCallers(c.ref) {
		here += ", WHICH AFFECTS YOUR OWN ACCESS"
	}
	c.p.noteUndoable(c.what, c.name, there+", and "+here, undo)
	return true
}

// revoke is repeat for a difference that could as well be a right that the cluster has given. It takes over the other
// history's value, or deletes the record.
func (d *difference) revoke(there, here, undo string) {
	switch {
	case d.unsure:
		d.missing(there + bothChanged)
	case !d.repeat(there, here, undo):
	case d.field == nil:
		d.remove = true
	default:
		d.field.assign(d.ours, d.theirs, d.key)
	}
}

// clear stands in for the deletion of a record: it revokes what the given fields allow.
func (d *difference) clear(fields ...field) {
	c := *d.comparison
	c.theirs = catalog.KindOf(d.ref.Kind).NewBody()
	for _, f := range fields {
		for _, key := range sortedKeys(f.valuesOf(d.ours)) {
			f.decide(&difference{comparison: &c, field: &f, key: key, unsure: d.unsure})
		}
	}
	d.check(c.err)
}

func (d *difference) label() string { return strings.TrimSpace(d.field.noun + " " + d.key) }

func (d *difference) show(value any) string {
	switch text, isPhrase := value.(phrase); {
	case d.field.secret:
		return "a hidden value"
	case value == nil || value == "":
		return "absent"
	case isPhrase:
		return string(text)
	}
	return asJSON(value)
}

// compared states the difference.
func (d *difference) compared() string {
	switch {
	case d.text != "":
		return d.text
	case d.field.secret:
		return d.label() + " differs there"
	}
	return fmt.Sprintf("%s is %s there, and %s here", d.label(), d.show(d.value(d.theirs)), d.show(d.value(d.ours)))
}

// explain returns the text of the open item.
func (d *difference) explain() string {
	text := d.compared()
	if d.what == "key" {
		text = d.aliasesOf(&kms.Key{Scope: d.owner, ID: path.Base(d.name)}) + text
	}
	if d.field == nil && d.theirs != nil {
		text += d.summary()
	}
	switch {
	case d.acceptable:
		return text
	case d.unsure:
		text += ". It is unknown which side changed it"
	case d.contested && d.ours != nil:
		text += ". The " + d.what + " was also changed here"
	}
	return text + ". " + cmp.Or(d.advice, "Repeat the change here if it is needed")
}

// summary lists the fields of the other history's record, so that an operator knows what accepting it would allow.
func (d *difference) summary() string {
	var parts []string
	for i := range d.fields {
		one := difference{comparison: d.comparison, field: &d.fields[i]}
		values := one.field.valuesOf(d.theirs)
		for _, one.key = range sortedKeys(values) {
			if v := values[one.key]; v != nil && !one.field.secret && !reflect.ValueOf(v).IsZero() {
				parts = append(parts, strings.TrimSuffix(one.label()+" "+one.show(v), " "+string(present)))
			}
		}
	}
	if len(parts) == 0 {
		return ""
	}
	return " (" + strings.Join(parts, ", ") + ")"
}
