package catalog

import (
	"errors"
	"log/slog"
	"maps"
	"slices"

	"github.com/lockstep-kms/lockstep/auth"
	"github.com/lockstep-kms/lockstep/auth/policy"
	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/internal/limits"
	"github.com/lockstep-kms/lockstep/internal/ordered"
	"github.com/lockstep-kms/lockstep/kms"
)

// builder holds the working trees: the mutable B-trees of decrypted records, from which publish makes immutable Views.
// Only one goroutine may use it.
type builder struct {
	session      *session
	partition    string
	log          *slog.Logger
	previousView *View     // previous view, whose decrypted material is reused; nil on the first load
	published    *fsm.View // the state of the last View
	changes      *changeTable
	keptHandles  map[*handles]struct{} // the keys' caches of decrypted material reused from previousView

	accounts       map[string]*account
	credentials    ordered.Map[*Credential]
	tenants        ordered.Map[*tenant] // last published copy of each account, by account ID
	settings       ordered.Map[*Setting]
	secrets        ordered.Map[secretEntry]
	mounts         ordered.Map[*mountEntry]
	stores         ordered.Map[*storeEntry]
	objects        ordered.Map[*kms.Object] // by objectKeys
	unreadable     ordered.Map[struct{}]
	due            ordered.Set[dueItem]
	waiting        ordered.Set[dueItem]
	crowded        ordered.Set[limits.Use]
	uses           map[fsm.Ref][]limits.Use // the entries of crowded, by record
	grantCounts    map[regionalKey]int
	classes        map[keyClass]*keyClass
	kinds          map[countedKind]int // number of keys of each kind
	publishedKinds map[countedKind]int // the copy of kinds shared by views; nil once kinds has changed
	keyBytes       int64               // see View.AllKeyBytes
	cutoff         cutoff              // with which the sizes were counted
	grants         map[fsm.ID]*Grant   // by record ID
	dirty          map[string]*account // accounts that have changed since the last View

	// policies holds the revisions of the policy records that were read together with their keys in the current batch.
	// It is nil during a load.
	policies map[fsm.ID]uint64
}

// account is the builder's mutable copy of one account's entries.
type account struct {
	tenant
	id           string               // account ID; all entries of the account share this string
	dirtyRegions map[*region]struct{} // regions that have changed since the last View
	published    map[*region]*region  // the last published copy of each region
	iamDirty     bool                 // the account's identities need to be published
	publishedIAM *iamEntries          // the last published copy of the identities
}

func newBuilder(s *session, partition string, log *slog.Logger, inherit *View) *builder {
	return &builder{
		session: s, partition: partition, log: log, previousView: inherit, keptHandles: map[*handles]struct{}{},
		changes:     new(changeTable),
		accounts:    map[string]*account{},
		credentials: ordered.NewMap[*Credential](treeDegree),
		tenants:     ordered.NewMap[*tenant](treeDegree),
		settings:    ordered.NewMap[*Setting](treeDegree),
		secrets:     ordered.NewMap[secretEntry](treeDegree),
		mounts:      ordered.NewMap[*mountEntry](treeDegree),
		stores:      ordered.NewMap[*storeEntry](treeDegree),
		objects:     ordered.NewMap[*kms.Object](treeDegree),
		unreadable:  ordered.NewMap[struct{}](treeDegree),
		due:         ordered.New(dueLess, treeDegree),
		waiting:     ordered.New(dueLess, treeDegree),
		crowded:     ordered.New(fullerFirst, treeDegree),
		uses:        map[fsm.Ref][]limits.Use{},
		grantCounts: map[regionalKey]int{},
		classes:     map[keyClass]*keyClass{},
		kinds:       map[countedKind]int{},
		grants:      map[fsm.ID]*Grant{},
		dirty:       map[string]*account{},
	}
}

// load reads every record of the state into the working trees.
func (b *builder) load(state *fsm.View) error {
	b.session.follow(state)
	b.followCutoff(state)
	return b.ingest(state, allRecords(state))
}

// update reads the changed records from the current state into the working trees. It skips a policy that was already
// read together with its key in the same batch.
func (b *builder) update(state *fsm.View, changes []fsm.Change) error {
	b.session.follow(state)
	b.followCutoff(state)
	b.noteChanges(state, changes)
	var refs []fsm.Ref
	for _, c := range changes {
		for _, r := range c.Refs {
			if r.Kind == fsm.KindMaterial {
				b.session.dropMaterial(state, r.ID)
			}
			if KindOf(r.Kind).isIndexed() {
				refs = append(refs, r)
			}
		}
	}
	slices.SortStableFunc(refs, func(x, y fsm.Ref) int {
		return KindOf(x.Kind).row - KindOf(y.Kind).row
	})
	policies := slices.IndexFunc(refs, func(r fsm.Ref) bool { return r.Kind == fsm.KindPolicy })
	if policies < 0 {
		return b.ingest(state, b.selectedRecords(state, refs))
	}
	b.policies = map[fsm.ID]uint64{}
	defer func() { b.policies = nil }()
	if err := b.ingest(state, b.selectedRecords(state, refs[:policies])); err != nil {
		return err
	}
	return b.ingest(state, b.selectedRecords(state, slices.DeleteFunc(refs[policies:], func(r fsm.Ref) bool {
		revision, read := b.policies[r.ID]
		now, live := state.Revision(r.Kind, r.ID)
		return read && live && revision == now
	})))
}

func logUnreadable(log *slog.Logger, ref fsm.Ref, err error) {
	log.Error("a record cannot be decrypted or decoded: its object is unavailable on this node",
		"record", ref.String(), "error", err)
}

// put applies the result of reading one record to the working trees.
func (b *builder) put(f *loadedRecord) {
	b.measureRecord(f)
	switch {
	case errors.Is(f.err, ErrNotFound), f.err != nil && f.record.Deleted:
		KindOf(f.ref.Kind).drop(b, f.ref.ID)
		b.setReadable(f.ref, true)
		return
	case f.err != nil:
		logUnreadable(b.log, f.ref, f.err)
		KindOf(f.ref.Kind).drop(b, f.ref.ID)
		if f.ref.Kind != fsm.KindPolicy {
			// For an unreadable policy, setKey marks the policy's key as unreadable instead.
			b.setReadable(f.ref, false)
		}
		return
	}
	b.setReadable(f.ref, true)
	KindOf(f.ref.Kind).put(b, f)
}

// account returns the builder's mutable copy of an account, and marks it as changed for the next View.
func (b *builder) account(id string) *account {
	a := b.accounts[id]
	if a == nil {
		a = &account{
			tenant: tenant{iam: newIAMEntries(),
				policy: newDocument(policy.KeyPolicy, auth.DefaultKeyPolicy(b.partition, id))},
			id:           id,
			dirtyRegions: map[*region]struct{}{}, published: map[*region]*region{}, iamDirty: true,
		}
		b.accounts[id] = a
	}
	b.dirty[id] = a
	return a
}

// region returns the builder's mutable copy of an account's region, and marks it as changed for the next View.
func (a *account) region(name string) *region {
	r := a.tenant.region(name)
	if r == nil {
		r = newRegion(kms.Scope{Account: a.id, Region: name})
		a.regions = append(a.regions, r)
	}
	a.dirtyRegions[r] = struct{}{}
	return r
}

func (b *builder) putAccount(f *loadedRecord, body *kms.Account) {
	a := b.account(body.ID)
	a.account = nil
	if !f.record.Deleted {
		body.ID = a.id
		a.account = &Account{Account: *body, Record: f.ref.ID, Revision: f.record.Revision}
	}
}

// editIAM returns the builder's mutable copy of the account's IAM entries, and marks it as changed for the next
// View.
func (a *account) editIAM() *iamEntries {
	a.iamDirty = true
	return a.iam
}

func (b *builder) putKey(f *loadedRecord, body *kms.Key) {
	a := b.account(body.Scope.Account)
	r := a.region(body.Scope.Region)
	raw, err := kms.KeyIDBytes(body.ID)
	if err != nil {
		return // The ID was validated when the record was decoded.
	}
	if f.record.Deleted {
		b.dropKey(r, raw)
		return
	}
	p := &packedKey{record: f.ref.ID, revision: f.record.Revision}
	if !body.DefaultPolicy {
		p.policy = new(f.policy)
		a.shareDefaultPolicy(p.policy)
		if b.policies != nil && p.policy.Document != nil {
			b.policies[p.policy.Record] = p.policy.Revision
		}
	}
	b.setKey(r, raw, body, p)
}

// setKey adds or replaces a key. The caller has filled in p's record, revision and policy; setKey fills in the rest.
func (b *builder) setKey(r *region, raw [16]byte, body *kms.Key, p *packedKey) {
	item := keyPivot(raw)
	item.packed = p
	if old, ok := r.keys.Set(item); ok {
		b.unindexKey(r, old)
		p.handles = old.packed.handles
	} else {
		p.handles = b.handlesOf(r.scope, raw)
	}
	p.class = b.classOf(body)
	p.pack(body, raw)
	b.charge(r, b.cutoff.key(body, p.policySize()))
	if at := body.Due(); at > 0 {
		b.due.Set(dueItem{at, item})
	}
	if slices.ContainsFunc(body.Materials, kms.Material.Waits) {
		b.waiting.Set(dueItem{0, item})
	}
	b.count(body, 1)
	b.setReadable(fsm.Ref{Kind: fsm.KindKey, ID: p.record}, p.policy == nil || p.policy.Document != nil)
}

// setPolicy replaces the policy of a key that has its own policy record.
func (b *builder) setPolicy(r *region, k *Key, p Policy) {
	b.setKey(r, k.Raw, &k.Key, &packedKey{record: k.Record, revision: k.Revision, policy: &p})
}

// count adjusts the number of keys of k's kind.
func (b *builder) count(k *kms.Key, change int) {
	kind := countedKind{KeyKind: KeyKind{k.Spec, k.State}}
	if followsStore(k) {
		kind.store = storeIndexKey(k.Scope, k.External.Store)
	}
	if b.kinds[kind] += change; change < 0 && b.kinds[kind] == 0 {
		delete(b.kinds, kind)
	}
	b.publishedKinds = nil
}

// dropKey removes a deleted key and drops its decrypted material.
func (b *builder) dropKey(r *region, raw [16]byte) {
	if old, ok := r.keys.Delete(keyPivot(raw)); ok {
		b.unindexKey(r, old)
		b.session.dropHandles(old.packed.handles)
	}
}

// unindexKey removes a key from the other indexes. It is called after the key has been removed from its region's tree.
func (b *builder) unindexKey(r *region, old keyItem) {
	k := old.key()
	b.charge(r, b.cutoff.key(&k.Key, old.packed.policySize()).negated())
	if at := k.Due(); at > 0 {
		b.due.Delete(dueItem{at, old})
	}
	b.waiting.Delete(dueItem{0, old})
	b.count(&k.Key, -1)
}

// handlesOf returns the decrypted material that a key had before a full reload, or an empty set of handles.
func (b *builder) handlesOf(s kms.Scope, raw [16]byte) *handles {
	if b.previousView != nil {
		if from := b.previousView.region(s); from != nil {
			if old, ok := from.keys.Get(keyPivot(raw)); ok {
				b.keptHandles[old.packed.handles] = struct{}{}
				return old.packed.handles
			}
		}
	}
	return &handles{session: b.session}
}

// shareDefaultPolicy makes p use the account's default policy document if both have the same text, so that the text is
// stored only once.
func (a *account) shareDefaultPolicy(p *Policy) {
	if p.Document != nil && p.Document.Text == a.policy.Text {
		p.Document = a.policy
	}
}

// setReadable updates the set of records that cannot be decrypted. A key counts as unreadable if its policy is
// unreadable.
func (b *builder) setReadable(ref fsm.Ref, readable bool) {
	if !readable {
		b.unreadable.Set(refKey(ref), struct{}{})
	} else if b.unreadable.Len() > 0 {
		b.unreadable.Delete(refKey(ref))
	}
}

// putPolicy updates the policy of a key that is already in the catalog. A key that is added later reads its policy at
// that point.
func (b *builder) putPolicy(f *loadedRecord, body *kms.Policy) {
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
		p.Revision, p.Document = f.record.Revision, KeyDocument(body)
		a.shareDefaultPolicy(&p)
	}
	b.setPolicy(r, old.key(), p)
}

// putGrant adds a grant, replacing any grant previously read from the same record.
func (b *builder) putGrant(f *loadedRecord, body *kms.Grant) {
	b.dropGrant(f.ref.ID)
	if f.record.Deleted {
		return
	}
	raw, _ := kms.KeyIDBytes(body.KeyID) // checkGrant has validated the ID.
	r := b.account(body.Scope.Account).region(body.Scope.Region)
	if r.grants == nil {
		r.grants = newGrants()
	}
	g := &Grant{Grant: *body, KeyRaw: raw, Record: f.ref.ID, Revision: f.record.Revision}
	g.Scope = r.scope
	g.size = textSize(f.record.Body)
	b.charge(r, b.cutoff.grant(g))
	r.grants.set(g)
	b.countGrant(r, g, 1)
	b.grants[g.Record] = g
}

// dropGrant removes the grant that was read from the given record.
func (b *builder) dropGrant(record fsm.ID) {
	g := b.grants[record]
	if g == nil {
		return
	}
	delete(b.grants, record)
	r := b.account(g.Scope.Account).region(g.Scope.Region)
	r.grants.delete(g)
	b.countGrant(r, g, -1)
	b.charge(r, b.cutoff.grant(g).negated())
}

func (b *builder) dropAlias(r *region, a *Alias) {
	r.byTarget.Delete(targetPivot(a.Target, a.Name))
	r.aliases.Delete(a.Name)
	b.countAlias(r, a, -1)
	b.charge(r, b.cutoff.alias(&a.Alias).negated())
}

func (b *builder) putAlias(f *loadedRecord, body *kms.Alias) {
	a := b.account(body.Scope.Account)
	r := a.region(body.Scope.Region)
	if old, ok := r.aliases.Get(body.Name); ok {
		b.dropAlias(r, old)
	}
	if f.record.Deleted {
		return
	}
	target, err := kms.KeyIDBytes(body.KeyID)
	if err != nil {
		logUnreadable(b.log, f.ref, err)
		b.setReadable(f.ref, false)
		return
	}
	body.Scope = r.scope
	alias := &Alias{Alias: *body, Target: target, Record: f.ref.ID, Revision: f.record.Revision}
	r.aliases.Set(body.Name, alias)
	b.charge(r, b.cutoff.alias(body))
	item := targetPivot(target, body.Name)
	item.alias = alias
	r.byTarget.Set(item)
	b.countAlias(r, alias, 1)
}

// publish returns an immutable snapshot of the working trees.
func (b *builder) publish(state *fsm.View) *View {
	for id, a := range b.dirty {
		if a.iamDirty {
			a.publishedIAM, a.iamDirty = a.iam.copy(), false
		}
		t := &tenant{account: a.account, regions: make([]*region, len(a.regions)), iam: a.publishedIAM,
			policy: a.policy}
		for i, r := range a.regions {
			if _, changed := a.dirtyRegions[r]; changed {
				a.published[r] = r.copy()
			}
			t.regions[i] = a.published[r]
		}
		clear(a.dirtyRegions)
		b.tenants.Set(id, t)
	}
	clear(b.dirty)
	b.published = state
	if b.publishedKinds == nil {
		b.publishedKinds = maps.Clone(b.kinds)
	}
	v := &View{snapshot: &snapshot{
		session: b.session, state: state, term: b.session.barrier.Term(), changes: b.changes,
		tenants:     b.tenants.Copy(),
		credentials: b.credentials.Copy(),
		settings:    b.settings.Copy(),
		secrets:     b.secrets.Copy(),
		mounts:      b.mounts.Copy(),
		stores:      b.stores.Copy(),
		objects:     b.objects.Copy(),
		unreadable:  b.unreadable.Copy(),
		due:         b.due.Copy(),
		waiting:     b.waiting.Copy(),
		crowded:     b.crowded.Copy(),
		kinds:       b.publishedKinds,
		keyBytes:    b.keyBytes,
	}}
	v.revocationBound = revocationBound.In(v)
	return v
}
