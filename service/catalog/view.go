package catalog

import (
	"errors"
	"iter"
	"sync/atomic"
	"time"

	"github.com/lockstep-kms/lockstep/auth"
	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/internal/limits"
	"github.com/lockstep-kms/lockstep/internal/ordered"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/catalog/compact"
)

// ErrNotFound says that a view holds no such object.
var ErrNotFound = errors.New("catalog: no such object")

// View is the decrypted state as of one Raft command. It is immutable and safe for concurrent readers. Catalog.Seal
// wipes its key material and secrets, so requests must read it through a Pin.
//
// Every method that reads the state must record that read; see Recording.
type View struct {
	*snapshot
	reads *readSet // nil unless the view records
}

// snapshot holds the contents that all views of one state share.
type snapshot struct {
	session         *session
	state           *fsm.View
	term            uint32 // the state's active keyring term; the barrier may already have the next
	changes         *changeTable
	tenants         ordered.Map[*tenant]
	credentials     ordered.Map[*Credential]
	settings        ordered.Map[*Setting]
	mounts          ordered.Map[*mountEntry]
	stores          ordered.Map[*storeEntry]
	objects         ordered.Map[*kms.Object] // by objectKeys
	secrets         ordered.Map[secretEntry] // record IDs, by secretIndexKey
	unreadable      ordered.Map[struct{}]    // live records that cannot be decrypted, by refKey
	due             ordered.Set[dueItem]     // keys on which the scheduler must act
	waiting         ordered.Set[dueItem]     // keys with versions that wait for sites, all at time 0
	crowded         ordered.Set[limits.Use]  // see Crowded
	kinds           map[countedKind]int      // number of keys of each kind
	keyBytes        int64                    // see AllKeyBytes
	revocationBound time.Duration

	// recentKeys caches the keys that were looked up in this view, indexed by a hash of their ID and region. A repeated
	// lookup therefore takes constant time regardless of the number of keys.
	recentKeys [256]atomic.Pointer[Key]
}

var _ auth.Directory = (*View)(nil)

// Index returns the Raft index of the last command that the view holds.
func (v *View) Index() uint64 { return v.state.Index() }

// State returns the encrypted records from which the view was built.
func (v *View) State() *fsm.View {
	v.ReadUnguarded("the encrypted records")
	return v.state
}

// Epoch returns a number that increases whenever the cluster is restored from a backup or recovered. Log indexes are
// comparable only between views with the same epoch.
func (v *View) Epoch() uint64 { return v.state.Epoch() }

// RestoreEpoch is like Epoch, but a failover does not change it. See fsm.View.
func (v *View) RestoreEpoch() uint64 { return v.state.RestoreEpoch() }

// Held reports whether rotations and deletions are paused after a restore. They resume when an operator runs 'lockstep
// operator snapshot release'.
func (v *View) Held() bool {
	v.read(fsm.KindRestore, fsm.SwitchID)
	v.read(fsm.KindRestore, fsm.ReleasedID)
	return v.state.Held()
}

// LogTime returns the cluster's time, in Unix ms, as of the last command that the view holds.
func (v *View) LogTime() int64 { return v.state.LogTime() }

// Clock returns the record of the time that the cluster has seen pass.
func (v *View) Clock() fsm.Clock {
	v.read(fsm.KindNode, fsm.ClockID)
	return v.state.Clock()
}

// Partition returns the partition in the cluster's ARNs.
func (v *View) Partition() string { return v.session.partition }

// IDs returns the helper that computes record IDs.
func (v *View) IDs() IDs { return NewIDs(v.session.barrier) }

// Members returns the number of live records in a scope, which is a group of records such as the grants of one key.
func (v *View) Members(scope fsm.ScopeID) uint64 {
	v.readScope(func(IDs) fsm.ScopeID { return scope })
	_, members := v.state.Scope(scope)
	return members
}

// HasFewer reports whether a scope has fewer live records than limit. Unlike with Members, concurrent changes conflict
// only if they use up the room.
func (v *View) HasFewer(scope fsm.ScopeID, limit uint64) bool {
	if _, members := v.state.Scope(scope); members >= limit {
		v.reads.addScope(v.unchanged(scope))
		return false
	}
	v.reads.addScope(fsm.ScopeGuard{Scope: scope, Below: limit})
	return true
}

// Txn returns the remembered outcome of a transaction, if there is one. See fsm.View.
func (v *View) Txn(id fsm.TxnID, request [32]byte) (fsm.Outcome, bool) {
	return v.state.Txn(id, request)
}

// Unreadable returns the number of live records that cannot be decrypted. Key material is not counted before its first
// use.
func (v *View) Unreadable() int {
	v.ReadUnguarded("all unreadable records")
	return v.unreadable.Len()
}

// KeyKind is a combination of key spec and state. The catalog counts keys by kind.
type KeyKind struct {
	Spec  kms.KeySpec
	State kms.KeyState
}

// countedKind keeps the keys of each key store apart, because they are unavailable while it is not connected.
type countedKind struct {
	KeyKind
	store string // the storeIndexKey, or "" if no store decides the keys' state
}

// KeyKinds returns the number of keys of each spec and state, across all accounts and regions.
func (v *View) KeyKinds() map[KeyKind]int {
	v.ReadUnguarded("all keys")
	counts := map[KeyKind]int{}
	for kind, count := range v.kinds {
		if kind.store != "" && !v.isConnected(kind.store) {
			kind.State = kms.StateUnavailable
		}
		counts[kind.KeyKind] += count
	}
	return counts
}

// Account returns an account. The error is ErrNotFound, or CodeUnavailable if its record cannot be decrypted.
func (v *View) Account(id string) (*Account, error) {
	if t, ok := v.tenants.Get(id); ok && t.account != nil {
		v.read(fsm.KindAccount, t.account.Record)
		return t.account, nil
	}
	return nil, v.missingError(func() fsm.Ref { return v.IDs().Account(id) })
}

// Accounts returns up to limit accounts with an ID greater than the parameter after, in ascending order.
func (v *View) Accounts(after string, limit int) []*Account {
	v.ReadUnguarded("all accounts")
	page := make([]*Account, 0, min(limit, v.tenants.Len()))
	v.tenants.Ascend(after, func(id string, t *tenant) bool {
		if id != after && t.account != nil {
			page = append(page, t.account)
		}
		return len(page) < limit
	})
	return page
}

// Key returns the key with the given raw ID. The error is ErrNotFound, or CodeUnavailable if the record of the key or
// of its policy cannot be decrypted.
func (v *View) Key(s kms.Scope, raw [16]byte) (*Key, error) {
	recent := &v.recentKeys[recentSlot(s, raw)]
	if k := recent.Load(); k != nil && k.Raw == raw && k.Scope == s {
		v.readKey(k)
		return k, nil
	}
	if r := v.region(s); r != nil {
		if item, ok := r.keys.Get(keyPivot(raw)); ok {
			k := item.cachedKey()
			v.readKey(k)
			if k.Policy.Document == nil {
				return nil, errUnavailable()
			}
			recent.Store(k)
			return k, nil
		}
	}
	return nil, v.missingError(
		func() fsm.Ref { return v.IDs().Key(s, kms.KeyIDFromBytes(raw)) },
		func() fsm.Ref { return v.IDs().Key(s, kms.MultiRegionIDFromBytes(raw)) })
}

// readKey records that a key was read with its policy.
func (v *View) readKey(k *Key) {
	if v.reads != nil {
		v.read(fsm.KindKey, k.Record)
		v.read(fsm.KindPolicy, k.Policy.Record)
	}
}

// DefaultPolicy returns the default key policy of an account, or nil if the account does not exist.
func (v *View) DefaultPolicy(account string) *Document {
	if t, ok := v.tenants.Get(account); ok {
		return t.policy
	}
	return nil
}

// KeyAnywhere searches all accounts for the key with the given region and raw ID. It returns nil if there is no such
// key.
func (v *View) KeyAnywhere(region string, raw [16]byte) *Key {
	all := v.Peek("a key's id is random, so only one account can have it")
	for account := range v.tenants.Scan {
		if k, err := all.Key(kms.Scope{Account: account, Region: region}, raw); err == nil {
			v.readKey(k)
			return k
		}
	}
	v.ReadUnguarded("all keys")
	return nil
}

// recentSlot returns a key's index in View.recentKeys. Key IDs are random, but related multi-Region keys share an ID,
// so the region is mixed in.
func recentSlot(s kms.Scope, raw [16]byte) uint8 {
	place := raw[15] ^ raw[0]
	if n := len(s.Region); n > 0 {
		place += s.Region[0] + s.Region[n-1]<<4
	}
	return place
}

// Keys returns up to limit keys of the scope with an ID greater than the parameter after, in ascending order. Pass the
// zero ID to start at the beginning.
func (v *View) Keys(s kms.Scope, after [16]byte, limit int) []*Key {
	v.readScope(func(ids IDs) fsm.ScopeID { return ids.KeysOf(s.Account) })
	r := v.region(s)
	if r == nil {
		return nil
	}
	page := make([]*Key, 0, min(limit, r.keys.Len()))
	pivot := keyPivot(after)
	r.keys.Ascend(pivot, func(item keyItem) bool {
		if keyLess(pivot, item) {
			page = append(page, item.key())
		}
		return len(page) < limit
	})
	return page
}

// Alias returns the alias with the given name, which includes the "alias/" prefix. The error is ErrNotFound, or
// CodeUnavailable if its record cannot be decrypted.
func (v *View) Alias(s kms.Scope, name string) (*Alias, error) {
	if r := v.region(s); r != nil {
		if a, ok := r.aliases.Get(name); ok {
			v.read(fsm.KindAlias, a.Record)
			return a, nil
		}
	}
	return nil, v.missingError(func() fsm.Ref { return v.IDs().Alias(s, name) })
}

// Aliases returns up to limit aliases of the scope with a name greater than the parameter after, in ascending order.
func (v *View) Aliases(s kms.Scope, after string, limit int) []*Alias {
	v.ReadUnguarded("a range of aliases")
	r := v.region(s)
	if r == nil {
		return nil
	}
	page := make([]*Alias, 0, min(limit, r.aliases.Len()))
	r.aliases.Ascend(after, func(name string, a *Alias) bool {
		if name != after {
			page = append(page, a)
		}
		return len(page) < limit
	})
	return page
}

// AliasNames yields, in ascending order, the names of a scope's aliases that sort later than after. The sequence holds
// only the index of aliases, so it stays valid after the view is released.
func (v *View) AliasNames(s kms.Scope, after string) iter.Seq[string] {
	v.ReadUnguarded("a range of aliases")
	r := v.region(s)
	if r == nil {
		return func(func(string) bool) {}
	}
	index := r.aliases
	return func(yield func(string) bool) {
		index.Ascend(after, func(name string, _ *Alias) bool { return name == after || yield(name) })
	}
}

// AliasesOf is like Aliases, but returns only the aliases of the target key.
func (v *View) AliasesOf(s kms.Scope, target [16]byte, after string, limit int) []*Alias {
	v.readScopeOfKey(s, target, IDs.AliasesOf)
	r := v.region(s)
	if r == nil {
		return nil
	}
	var page []*Alias
	pivot := targetPivot(target, after)
	r.byTarget.Ascend(pivot, func(item targetItem) bool {
		if keyLess(pivot.keyItem, item.keyItem) {
			return false
		}
		if item.name != after {
			page = append(page, item.alias)
		}
		return len(page) < limit
	})
	return page
}

func (v *View) region(s kms.Scope) *region {
	if t, ok := v.tenants.Get(s.Account); ok {
		return t.region(s.Region)
	}
	return nil
}

// missingError records that an object is not in the view, and returns the error: CodeUnavailable if its record cannot
// be decrypted, and ErrNotFound otherwise. It calls refs only if the view records or has unreadable records.
func (v *View) missingError(refs ...func() fsm.Ref) error {
	if v.reads == nil && v.unreadable.Len() == 0 {
		return ErrNotFound
	}
	for _, derive := range refs {
		ref := derive()
		v.read(ref.Kind, ref.ID)
		if _, damaged := v.unreadable.Get(refKey(ref)); damaged {
			return errUnavailable()
		}
	}
	return ErrNotFound
}

func refKey(r fsm.Ref) string { return string(rune(r.Kind)) + string(r.ID) }

// Open decrypts a record or a tombstone and returns its body, a pointer to the record type for ref's kind. The caller
// may modify the body. The error is ErrNotFound, or CodeUnavailable if the record cannot be decrypted.
func (v *View) Open(ref fsm.Ref) (body any, err error) {
	v.read(ref.Kind, ref.ID)
	r, ok := v.state.GetAny(ref.Kind, ref.ID)
	if !ok || r.Bare() {
		return nil, ErrNotFound
	}
	if body, err = recordCodec.open(v.session.barrier, ref, r); err != nil {
		return nil, unavailable(err)
	}
	return body, nil
}

// Has reports whether ref names a live record.
func (v *View) Has(ref fsm.Ref) bool {
	v.read(ref.Kind, ref.ID)
	_, live := v.state.Revision(ref.Kind, ref.ID)
	return live
}

// get returns a live record in its encrypted form.
func (v *View) get(ref fsm.Ref) (fsm.Record, bool) {
	v.read(ref.Kind, ref.ID)
	return v.state.Get(ref.Kind, ref.ID)
}

// Put returns a write that stores body, encrypted for a revision higher than any that this view knows. The body must be
// a pointer to the record type for ref's kind.
func (v *View) Put(ref fsm.Ref, body any, scopes ...fsm.ScopeID) (fsm.Write, error) {
	if o, ok := body.(*kms.Object); ok {
		return v.encryptObject(ref, o)
	}
	return v.encrypt(ref, body, v.withMountScopes(scopes, body))
}

func (v *View) encrypt(ref fsm.Ref, body any, scopes []fsm.ScopeID) (fsm.Write, error) {
	revision := v.state.NextRevision(ref.Kind, ref.ID)
	if k, isKey := body.(*kms.Key); isKey {
		if plain, fits := compact.Encode(k); fits {
			return encryptRecord(v.session.barrier, ref, revision, plain, scopes)
		}
	}
	return Write(v.session.barrier, ref, revision, body, scopes...)
}

// Delete returns a write that replaces a record with a tombstone. The tombstone holds the last body, so that the
// catalog can tell which object was deleted and a retried request can get its response.
func (v *View) Delete(ref fsm.Ref, body any) (fsm.Write, error) {
	w, err := v.encrypt(ref, body, nil)
	w.Delete = true
	return w, err
}

func errUnavailable() error {
	return kms.Errorf(kms.CodeUnavailable, "A record of this object cannot be read on this node.")
}

// unavailable converts a decryption failure to the CodeUnavailable error that callers see. A CodeSealed error from the
// barrier is returned unchanged.
func unavailable(err error) error {
	var e *kms.Error
	if errors.As(err, &e) && e.Code == kms.CodeSealed {
		return err
	}
	u := kms.AsError(errUnavailable())
	u.Reason = "unreadable_record"
	return u.WithCause(err)
}
