package merge

import (
	"encoding/hex"
	"slices"

	"github.com/lockstep-kms/lockstep/auth"
	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/catalog"
	"github.com/lockstep-kms/lockstep/service/gate"
)

// A rule finds the revocations in the records of one kind.
type rule struct {
	plan      func(*comparison) error
	onlyThere bool // a record can revoke although the cluster has none to compare it with
}

// rules has an entry for every kind of record that the table in package catalog does not excuse.
var rules = map[fsm.Kind]rule{
	fsm.KindAccount:       {plan: comparing(compareAccount)},
	fsm.KindIdentity:      {plan: comparing(compareIdentity)},
	fsm.KindCredential:    {plan: comparing(compareAccessKey)},
	fsm.KindManagedPolicy: {plan: comparing(compareManagedPolicy)},
	fsm.KindProvider:      {plan: comparing(compareProvider)},
	fsm.KindAuthMount:     {plan: comparing(compareAuthMount)},
	fsm.KindRevocations:   {plan: comparing(compareRevokedSessions), onlyThere: true},
	fsm.KindSecretID:      {plan: comparing(compareSecretID)},
	fsm.KindStoredToken:   {plan: comparing(compareStoredToken)},
	fsm.KindKey:           {plan: comparing(compareKey)},
	fsm.KindGrant:         {plan: comparing(compareGrant)},
	fsm.KindAlias:         {plan: comparing(compareAlias)},
	fsm.KindKeyStore:      {plan: comparing(compareKeyStore)},
	fsm.KindMount:         {plan: comparing(compareMount)},
	fsm.KindObject:        {plan: comparing(compareObject)},
	fsm.KindSetting:       {plan: comparing(compareSetting), onlyThere: true},
	fsm.KindSealConfig:    {plan: compareSealConfig},
	fsm.KindNode:          {plan: compareNode, onlyThere: true},
}

// revocationSteps returns a step for each record in which the backup may have a revocation. The steps for the caller's
// own permissions are returned apart. They run last, so that the caller can repeat a merge that was interrupted.
func (m *merger) revocationSteps(now *catalog.View) (others, callers []step) {
	if now.Epoch() == m.backup.Epoch() {
		return nil, nil
	}
	for _, kind := range fsm.Kinds() {
		for _, ref := range m.candidates(now.State(), kind) {
			s := func(r *gate.Request) (*plan, error) { return m.planRevocations(r, ref) }
			if m.isCallers(ref) {
				callers = append(callers, s)
			} else {
				others = append(others, s)
			}
		}
	}
	return others, callers
}

// candidates returns the records of a kind that the backup's history may have changed or deleted.
func (m *merger) candidates(now *fsm.View, kind fsm.Kind) (all []fsm.Ref) {
	if rules[kind].plan == nil {
		return nil
	}
	from := now
	if rules[kind].onlyThere {
		from = m.backup.State()
	}
	forgetful := m.parting.mayHaveForgotten(kind)
	from.Ascend(kind, "", func(id fsm.ID, _ fsm.Record) bool {
		ref := fsm.Ref{Kind: kind, ID: id}
		revision, _ := m.backup.State().Revision(kind, id)
		if kind.Clear() || revision == 0 && forgetful || m.parting.changedThere(now, ref) {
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

// comparison is the work on one record. A rule edits the cluster's body through repeat, and only ever to allow less.
type comparison struct {
	*merger
	r   *gate.Request
	p   *plan
	ref fsm.Ref

	what, name string // the object, as the report calls it
	contested  bool   // the cluster has changed the record too, so a difference may be a right that it has given
	onlyThere  bool   // see rule
	remove     bool   // the record is to be deleted, not written
}

func (m *merger) compare(r *gate.Request, p *plan, ref fsm.Ref) *comparison {
	c := &comparison{merger: m, r: r, p: p, ref: ref, what: ref.Kind.String(), name: hex.EncodeToString([]byte(ref.ID))}
	c.contested = m.parting.changedHere(c.state(), ref)
	return c
}

func (m *merger) planRevocations(r *gate.Request, ref fsm.Ref) (*plan, error) {
	c := m.compare(r, &plan{Change: gate.Change{Event: "revocation.repeated"}}, ref)
	c.onlyThere = rules[ref.Kind].onlyThere
	err := rules[ref.Kind].plan(c)
	if err == nil || kms.CodeOf(err) == kms.CodeSealed {
		return c.p, err
	}
	c.p = &plan{}
	c.missing("was changed there, but a record does not open, here or there")
	return c.p, nil
}

// comparing makes a rule's plan from a function that compares two bodies. theirs is nil if the backup has none.
func comparing[T any](compare func(c *comparison, ours, theirs *T) error) func(*comparison) error {
	return func(c *comparison) error {
		ours, err := openLive[T](c.r.View, c.ref)
		if err != nil || ours == nil && !c.onlyThere {
			return err
		}
		if ours == nil {
			ours = new(T)
		}
		defer catalog.WipeBody(ours)
		theirs, err := openLive[T](c.backup, c.ref)
		if err != nil {
			return err
		}
		if theirs != nil {
			defer catalog.WipeBody(theirs)
		} else if !isDeleted(c.backup, c.ref) && c.madeHere(ours) {
			return nil
		}
		if err := compare(c, ours, theirs); err != nil || len(c.p.repeated) == 0 {
			return err
		}
		if c.remove {
			return c.p.Delete(c.r, c.ref, ours)
		}
		record, _ := c.state().Get(c.ref.Kind, c.ref.ID)
		return c.p.Put(c.r, c.ref, ours, record.Scopes...)
	}
}

// madeHere reports whether the cluster's object was created after the histories parted.
func (c *comparison) madeHere(body any) bool {
	if created := gate.FieldOf[int64](body, "Created"); created != 0 {
		return created > c.parting.at
	}
	record, _ := c.state().Get(c.ref.Kind, c.ref.ID)
	return !c.parting.there.Includes(c.ref.ID, record)
}

func (c *comparison) state() *fsm.View {
	return c.r.View.Peek("the records whose revisions are compared are also opened").State()
}

// about names the object for the report, and its owner for the audit trail.
func (c *comparison) about(what, name string, owner kms.Scope) {
	c.what = what
	c.name = name
	c.p.owner = owner
}

// missing names a revocation that the merge does not repeat.
func (c *comparison) missing(there string) { c.p.noteMissing(c.what, c.name, "%s", there) }

// repeat reports whether the caller is to repeat a revocation, and notes it as repeated or as missing. The texts say
// what happened there, what happens here, and how to undo that.
func (c *comparison) repeat(there, here, undo string) bool {
	if !c.rejoining {
		c.missing(there)
		return false
	}
	if c.isCallers(c.ref) {
		here += ", WHICH AFFECTS YOUR OWN ACCESS"
	}
	c.p.noteRepeated(c.what, c.name, "%s, and %s. To undo: %s", there, here, undo)
	return true
}

// repeatUncontested is repeat for a difference that may as well be a right that the cluster has given since.
func (c *comparison) repeatUncontested(there, here, undo string) bool {
	if c.contested {
		c.missing(there + bothChanged)
		return false
	}
	return c.repeat(there, here, undo)
}

const (
	bothChanged  = "; both sides changed it, so review it"
	couldWiden   = "; the same here could also give access, so review it"
	deletedThere = "was deleted there"
)
