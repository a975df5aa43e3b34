package catalog

import (
	"errors"
	"log/slog"
	"maps"
	"slices"
	"time"

	"github.com/tidwall/btree"

	"github.com/lockstep-kms/lockstep/auth"
	"github.com/lockstep-kms/lockstep/auth/policy"
	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/kms"
)

// indexed are the kinds that the catalog keeps opened, in an order in which each needs only those
// before it. Policies are read with their keys, material and usage when somebody asks; of material it only
// matters here that what was opened is no more.
var indexed = [...]fsm.Kind{
	fsm.KindAccount, fsm.KindIdentity, fsm.KindCredential, fsm.KindManagedPolicy, fsm.KindProvider,
	fsm.KindKey, fsm.KindAlias, fsm.KindGrant, fsm.KindSetting, fsm.KindSecret, fsm.KindPolicy,
}

// builder holds the working trees. It belongs to one goroutine.
type builder struct {
	session   *session
	partition string
	log       *slog.Logger
	inherit   *View                 // keys keep the opened materials they had here; nil at the first load
	kept      map[*handles]struct{} // those that keys kept

	accounts    map[string]*account
	credentials *btree.Map[string, *Credential]
	tenants     *btree.Map[string, *tenant] // as published
	settings    *btree.Map[string, *Setting]
	secrets     *btree.Map[string, fsm.ID]
	unreadable  *btree.Map[string, struct{}]
	due         *btree.BTreeG[dueItem]
	classes     map[keyClass]*keyClass
	kinds       map[KeyKind]int     // how many keys there are of each
	published   map[KeyKind]int     // a copy of kinds that views have, nil when it is no longer the same
	grants      map[fsm.ID]*Grant   // by record
	dirty       map[string]*account // accounts to publish

	// policies are those that the keys of the current batch were read with; nil during a load.
	policies map[fsm.ID]uint64
}

// account is the working state of one account.
type account struct {
	tenant
	id        string               // the one string of it that all its entries share
	touched   map[*region]struct{} // regions to publish
	published map[*region]*region  // what was published of each last
	changed   bool                 // people have to be published
	last      *people              // what was published of them last
}

func newBuilder(s *session, partition string, log *slog.Logger, inherit *View) *builder {
	return &builder{
		session: s, partition: partition, log: log, inherit: inherit, kept: map[*handles]struct{}{},
		accounts:    map[string]*account{},
		credentials: btree.NewMap[string, *Credential](treeDegree),
		tenants:     btree.NewMap[string, *tenant](treeDegree),
		settings:    btree.NewMap[string, *Setting](treeDegree),
		secrets:     btree.NewMap[string, fsm.ID](treeDegree),
		unreadable:  btree.NewMap[string, struct{}](treeDegree),
		due:         btree.NewBTreeGOptions(dueLess, treeOptions),
		classes:     map[keyClass]*keyClass{},
		kinds:       map[KeyKind]int{},
		grants:      map[fsm.ID]*Grant{},
		dirty:       map[string]*account{},
	}
}

// load takes every record of the state.
func (b *builder) load(state *fsm.View) error {
	b.session.follow(state)
	return b.take(state, everything(state))
}

// update takes the records that changed, as the state has them now. A policy that was read with its
// key, which came in the same batch, is not read again.
func (b *builder) update(state *fsm.View, changes []fsm.Change) error {
	b.session.follow(state)
	var refs []fsm.Ref
	for _, c := range changes {
		for _, r := range c.Refs {
			if r.Kind == fsm.KindMaterial {
				b.session.dropMaterial(state, r.ID)
			}
			if slices.Contains(indexed[:], r.Kind) {
				refs = append(refs, r)
			}
		}
	}
	slices.SortStableFunc(refs, func(x, y fsm.Ref) int {
		return slices.Index(indexed[:], x.Kind) - slices.Index(indexed[:], y.Kind)
	})
	policies := slices.IndexFunc(refs, func(r fsm.Ref) bool { return r.Kind == fsm.KindPolicy })
	if policies < 0 {
		return b.take(state, only(state, refs))
	}
	b.policies = map[fsm.ID]uint64{}
	defer func() { b.policies = nil }()
	if err := b.take(state, only(state, refs[:policies])); err != nil {
		return err
	}
	return b.take(state, only(state, slices.DeleteFunc(refs[policies:], func(r fsm.Ref) bool {
		revision, read := b.policies[r.ID]
		now, live := state.Revision(r.Kind, r.ID)
		return read && live && revision == now
	})))
}

func (b *builder) alarm(ref fsm.Ref, err error) {
	b.log.Error("a record does not open: its object is unavailable on this node", "record", ref.String(), "error", err)
}

// put puts what was read into the trees.
func (b *builder) put(f *found) {
	switch {
	case errors.Is(f.err, ErrNotFound), f.err != nil && f.record.Deleted:
		b.dropRecord(f.ref)
		b.noteReadable(f.ref, true)
		return
	case f.err != nil:
		b.alarm(f.ref, f.err)
		b.dropRecord(f.ref)
		if f.ref.Kind != fsm.KindPolicy { // counted with its key
			b.noteReadable(f.ref, false)
		}
		return
	}
	b.noteReadable(f.ref, true)
	switch body := f.body.(type) {
	case *kms.Account:
		b.putAccount(f, body)
	case *kms.Identity:
		b.putIdentity(f, body)
	case *kms.Credential:
		b.putCredential(f, body)
	case *kms.ManagedPolicy:
		b.putManagedPolicy(f, body)
	case *kms.Provider:
		b.putProvider(f, body)
	case *kms.Key:
		b.putKey(f, body)
	case *kms.Alias:
		b.putAlias(f, body)
	case *kms.Grant:
		b.putGrant(f, body)
	case *kms.Policy:
		b.putPolicy(f, body)
	case *kms.Setting:
		b.putSetting(f, body)
	case *kms.Secret:
		b.putSecret(f, body)
	}
}

// account returns the working state of an account and marks it to be published.
func (b *builder) account(id string) *account {
	a := b.accounts[id]
	if a == nil {
		a = &account{
			tenant:  tenant{people: newPeople(), policy: newDocument(policy.KeyPolicy, auth.DefaultKeyPolicy(b.partition, id))},
			id:      id,
			touched: map[*region]struct{}{}, published: map[*region]*region{}, changed: true,
		}
		b.accounts[id] = a
	}
	b.dirty[id] = a
	return a
}

// region returns the working state of an account's region and marks it to be published.
func (a *account) region(name string) *region {
	r := a.tenant.region(name)
	if r == nil {
		r = newRegion(kms.Scope{Account: a.id, Region: name})
		a.regions = append(a.regions, r)
	}
	a.touched[r] = struct{}{}
	return r
}

func (b *builder) putAccount(f *found, body *kms.Account) {
	a := b.account(body.ID)
	a.account = nil
	if !f.record.Deleted {
		body.ID = a.id
		a.account = &Account{Account: *body, Record: f.ref.ID, Revision: f.record.Revision}
	}
}

// peopleChanged returns the working people of an account and marks them to be published.
func (a *account) peopleChanged() *people {
	a.changed = true
	return a.people
}

func (b *builder) putKey(f *found, body *kms.Key) {
	a := b.account(body.Scope.Account)
	r := a.region(body.Scope.Region)
	raw, err := kms.KeyIDBytes(body.ID)
	if err != nil {
		return // checked when it was decoded
	}
	if f.record.Deleted {
		b.dropKey(r, raw)
		return
	}
	p := &packedKey{record: f.ref.ID, revision: f.record.Revision}
	if !body.DefaultPolicy {
		p.policy = new(f.policy)
		a.share(p.policy)
		if b.policies != nil && p.policy.Document != nil {
			b.policies[p.policy.Record] = p.policy.Revision
		}
	}
	b.setKey(r, raw, body, p)
}

// setKey puts a key in place of the one that is there. p has its record and its policy so far.
func (b *builder) setKey(r *region, raw [16]byte, body *kms.Key, p *packedKey) {
	item := keyPivot(raw)
	item.packed = p
	if old, ok := r.keys.Set(item); ok {
		b.forget(old)
		p.handles = old.packed.handles
	} else {
		p.handles = b.handlesOf(r.scope, raw)
	}
	p.class = b.classOf(body)
	p.pack(body, raw)
	if at := body.Due(); at > 0 {
		b.due.Set(dueItem{at, item})
	}
	b.count(p.class.KeyKind, 1)
	b.noteReadable(fsm.Ref{Kind: fsm.KindKey, ID: p.record}, p.policy == nil || p.policy.Document != nil)
}

// setPolicy replaces the policy of a key that has one of its own.
func (b *builder) setPolicy(r *region, k *Key, p Policy) {
	b.setKey(r, k.Raw, &k.Key, &packedKey{record: k.Record, revision: k.Revision, policy: &p})
}

// count notes that there are more or fewer keys of a kind.
func (b *builder) count(kind KeyKind, change int) {
	if b.kinds[kind] += change; change < 0 && b.kinds[kind] == 0 {
		delete(b.kinds, kind)
	}
	b.published = nil
}

// dropKey takes out a key that is gone, and what was opened of it.
func (b *builder) dropKey(r *region, raw [16]byte) {
	if old, ok := r.keys.Delete(keyPivot(raw)); ok {
		b.forget(old)
		b.session.dropHandles(old.packed.handles)
	}
}

// forget takes a key that has left its tree out of the schedule and the counts.
func (b *builder) forget(old keyItem) {
	if at := old.key().Due(); at > 0 {
		b.due.Delete(dueItem{at, old})
	}
	b.count(old.packed.class.KeyKind, -1)
}

// handlesOf returns the opened materials that a key had before everything was read anew, or a place for them.
func (b *builder) handlesOf(s kms.Scope, raw [16]byte) *handles {
	if b.inherit != nil {
		if from := b.inherit.region(s); from != nil {
			if old, ok := from.keys.Get(keyPivot(raw)); ok {
				b.kept[old.packed.handles] = struct{}{}
				return old.packed.handles
			}
		}
	}
	return &handles{session: b.session}
}

// share makes the default policies of an account one string.
func (a *account) share(p *Policy) {
	if p.Document != nil && p.Document.Text == a.policy.Text {
		p.Document = a.policy
	}
}

// noteReadable keeps count of the records that do not open. A key whose policy does not open is among them.
func (b *builder) noteReadable(ref fsm.Ref, is bool) {
	if !is {
		b.unreadable.Set(refKey(ref), struct{}{})
	} else if b.unreadable.Len() > 0 {
		b.unreadable.Delete(refKey(ref))
	}
}

// putPolicy changes the policy of a key that is there; one that is not reads it when it comes.
func (b *builder) putPolicy(f *found, body *kms.Policy) {
	a := b.account(body.Scope.Account)
	r := a.region(body.Scope.Region)
	raw, err := kms.KeyIDBytes(body.KeyID)
	if err != nil {
		return
	}
	old, ok := r.keys.Get(keyPivot(raw))
	if !ok || old.packed.policy == nil {
		return
	}
	p := Policy{Record: f.ref.ID}
	if !f.record.Deleted {
		p.Revision, p.Document = f.record.Revision, newDocument(policy.KeyPolicy, body.Document)
		a.share(&p)
	}
	b.setPolicy(r, old.key(), p)
}

// putGrant puts a grant in place of the one that its record was before.
func (b *builder) putGrant(f *found, body *kms.Grant) {
	b.dropGrant(f.ref.ID)
	raw, err := kms.KeyIDBytes(body.KeyID)
	if f.record.Deleted || err != nil {
		return // checked when it was decoded
	}
	r := b.account(body.Scope.Account).region(body.Scope.Region)
	if r.grants == nil {
		r.grants = newGrants()
	}
	g := &Grant{Grant: *body, KeyRaw: raw, Record: f.ref.ID, Revision: f.record.Revision}
	g.Scope = r.scope
	r.grants.set(g)
	b.grants[g.Record] = g
}

// dropGrant takes out the grant of a record.
func (b *builder) dropGrant(record fsm.ID) {
	g := b.grants[record]
	if g == nil {
		return
	}
	delete(b.grants, record)
	b.account(g.Scope.Account).region(g.Scope.Region).grants.delete(g)
}

func (b *builder) putAlias(f *found, body *kms.Alias) {
	a := b.account(body.Scope.Account)
	r := a.region(body.Scope.Region)
	if old, ok := r.aliases.Get(body.Name); ok {
		r.byTarget.Delete(targetPivot(old.Target, old.Name))
		r.aliases.Delete(body.Name)
	}
	if f.record.Deleted {
		return
	}
	target, err := kms.KeyIDBytes(body.KeyID)
	if err != nil {
		b.alarm(f.ref, err)
		b.noteReadable(f.ref, false)
		return
	}
	body.Scope = r.scope
	alias := &Alias{Alias: *body, Target: target, Record: f.ref.ID, Revision: f.record.Revision}
	r.aliases.Set(body.Name, alias)
	item := targetPivot(target, body.Name)
	item.alias = alias
	r.byTarget.Set(item)
}

func (b *builder) putSetting(f *found, body *kms.Setting) {
	if f.record.Deleted {
		b.settings.Delete(body.Name)
		return
	}
	b.settings.Set(body.Name, &Setting{Setting: *body, Record: f.ref.ID, Revision: f.record.Revision})
}

// publish returns the trees as they are as an immutable view.
func (b *builder) publish(state *fsm.View) *View {
	for id, a := range b.dirty {
		if a.changed {
			a.last, a.changed = a.people.copy(), false
		}
		t := &tenant{account: a.account, regions: make([]*region, len(a.regions)), people: a.last, policy: a.policy}
		for i, r := range a.regions {
			if _, changed := a.touched[r]; changed {
				a.published[r] = r.copy()
			}
			t.regions[i] = a.published[r]
		}
		clear(a.touched)
		b.tenants.Set(id, t)
	}
	clear(b.dirty)
	if b.published == nil {
		b.published = maps.Clone(b.kinds)
	}
	return &View{
		session: b.session, state: state,
		tenants:     b.tenants.Copy(),
		credentials: b.credentials.Copy(),
		settings:    b.settings.Copy(),
		secrets:     b.secrets.Copy(),
		unreadable:  b.unreadable.Copy(),
		due:         b.due.Copy(),
		kinds:       b.published,
		bound:       b.bound(),
	}
}

// bound returns the revocation bound. A value that cannot be read is the shortest: it is never
// longer than what somebody set.
func (b *builder) bound() time.Duration {
	s, ok := b.settings.Get(kms.SettingRevocationBound)
	if !ok && !b.isUnreadable(func() fsm.Ref { return NewIDs(b.session.barrier).Setting(kms.SettingRevocationBound) }) {
		return kms.DefaultRevocationBound
	}
	if !ok {
		return kms.MinRevocationBound
	}
	d, err := kms.ParseRevocationBound(s.Value)
	if err != nil {
		return kms.MinRevocationBound
	}
	return d
}

// isUnreadable asks for the id of a record only when some record is unreadable.
func (b *builder) isUnreadable(ref func() fsm.Ref) bool {
	if b.unreadable.Len() == 0 {
		return false
	}
	_, damaged := b.unreadable.Get(refKey(ref()))
	return damaged
}
