package catalog

import (
	"cmp"
	"encoding/binary"
	"sync/atomic"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/internal/ordered"
	"github.com/lockstep-kms/lockstep/kms"
)

// Catalog entries are immutable and shared between views. Each entry carries the id of its record, so that a view can
// record a read without deriving the id again.

// Key is a key with its policy.
type Key struct {
	kms.Key
	ARN      string
	Raw      [16]byte // the key id in binary form, as stored in ciphertexts
	Record   fsm.ID
	Revision uint64
	Policy   Policy

	handles *handles // shared by all entries of this key
}

// Policy is a key's policy document. Every key has a policy, so a nil Document means that the policy's record could not
// be read. The account's default policy has no record, and its Record and Revision are zero.
type Policy struct {
	Document *Document
	Record   fsm.ID
	Revision uint64
}

// Alias is the catalog entry for a key alias.
type Alias struct {
	kms.Alias
	Target   [16]byte // KeyID in binary form, by which the trees are ordered
	Record   fsm.ID
	Revision uint64
}

// Grant is the catalog entry for a grant.
type Grant struct {
	kms.Grant
	KeyRaw   [16]byte // KeyID in binary form, by which the trees are ordered
	Record   fsm.ID
	Revision uint64

	size int64 // the grant's part of View.KeyBytes
}

// Account is the catalog entry for an account.
type Account struct {
	kms.Account
	Record   fsm.ID
	Revision uint64
}

// Setting is the catalog entry for a setting that has been written at least once.
type Setting struct {
	kms.Setting
	Record   fsm.ID
	Revision uint64
}

// handles holds the state that all entries of one key share: the decrypted materials and this node's usage data. The
// list of materials is never modified in place. Its head pointer is written under the session's mutex and read without
// a lock.
type handles struct {
	first   atomic.Pointer[handle]
	use     atomic.Pointer[useTracker] // set once, at the first use
	session *session                   // immutable
}

// treeDegree limits B-tree nodes to 31 items, as in the state machine's record tree. Small nodes reduce the amount of
// data that a commit copies.
const treeDegree = 16

// keyItem is an item in the tree of keys. Binary key ids sort in the same order as their lower-case UUID strings.
type keyItem struct {
	hi, lo uint64
	packed *packedKey
}

func (i keyItem) raw() (raw [16]byte) {
	binary.BigEndian.PutUint64(raw[:8], i.hi)
	binary.BigEndian.PutUint64(raw[8:], i.lo)
	return raw
}

// keyPivot returns the item with which to search a tree for the key id raw.
func keyPivot(raw [16]byte) keyItem {
	return keyItem{hi: binary.BigEndian.Uint64(raw[:8]), lo: binary.BigEndian.Uint64(raw[8:])}
}

func keyLess(a, b keyItem) bool { return a.hi < b.hi || a.hi == b.hi && a.lo < b.lo }

// targetItem is an item in the tree that orders aliases by their target key.
type targetItem struct {
	keyItem // the target key's id; packed is nil
	name    string
	alias   *Alias
}

func targetPivot(target [16]byte, name string) targetItem {
	return targetItem{keyItem: keyPivot(target), name: name}
}

func targetLess(a, b targetItem) bool {
	if keyLess(a.keyItem, b.keyItem) || keyLess(b.keyItem, a.keyItem) {
		return keyLess(a.keyItem, b.keyItem)
	}
	return a.name < b.name
}

// dueItem is a key together with the time at which the scheduler must next process it.
type dueItem struct {
	at int64
	keyItem
}

func dueLess(a, b dueItem) bool {
	if a.at != b.at {
		return a.at < b.at
	}
	x, y := a.packed.class.scope, b.packed.class.scope
	return cmp.Or(cmp.Compare(x.Account, y.Account), cmp.Compare(x.Region, y.Region), cmp.Compare(a.hi, b.hi), cmp.Compare(a.lo, b.lo)) < 0
}

// grantItem is an item in one of the grant trees, which are ordered by combinations of principal, key id and grant id.
type grantItem struct {
	principal string // "" in the tree of all grants
	keyItem          // the key's id; packed is nil
	id        string
	grant     *Grant
}

func grantPivot(principal string, key [16]byte, id string) grantItem {
	return grantItem{principal: principal, keyItem: keyPivot(key), id: id}
}

func grantLess(a, b grantItem) bool {
	switch {
	case keyLess(a.keyItem, b.keyItem) || keyLess(b.keyItem, a.keyItem):
		return keyLess(a.keyItem, b.keyItem)
	case a.principal != b.principal:
		return a.principal < b.principal
	}
	return a.id < b.id
}

// retirableLess orders grants by principal, then by key id and grant id.
func retirableLess(a, b grantItem) bool {
	if a.principal != b.principal {
		return a.principal < b.principal
	}
	return grantLess(a, b)
}

// grants indexes the grants of a region. It is not allocated until the region has a grant.
type grants struct {
	all       ordered.Set[grantItem] // by key and id
	byGrantee ordered.Set[grantItem] // by key, grantee and id
	retirable ordered.Set[grantItem] // by retiring principal, key and id
}

func newGrants() *grants {
	return &grants{
		all:       ordered.New(grantLess, treeDegree),
		byGrantee: ordered.New(grantLess, treeDegree),
		retirable: ordered.New(retirableLess, treeDegree),
	}
}

func (g *grants) copy() *grants {
	if g == nil {
		return nil
	}
	return &grants{all: g.all.Copy(), byGrantee: g.byGrantee.Copy(), retirable: g.retirable.Copy()}
}

func (g *grants) set(one *Grant) {
	item := grantPivot("", one.KeyRaw, one.ID)
	item.grant = one
	g.all.Set(item)
	item.principal = one.GranteePrincipal
	g.byGrantee.Set(item)
	if item.principal = one.RetiringPrincipal; item.principal != "" {
		g.retirable.Set(item)
	}
}

func (g *grants) delete(one *Grant) {
	item := grantPivot("", one.KeyRaw, one.ID)
	g.all.Delete(item)
	item.principal = one.GranteePrincipal
	g.byGrantee.Delete(item)
	item.principal = one.RetiringPrincipal
	g.retirable.Delete(item)
}

// region holds the keys, aliases and grants of one account in one region.
type region struct {
	scope    kms.Scope
	keys     ordered.Set[keyItem]
	aliases  ordered.Map[*Alias]
	byTarget ordered.Set[targetItem]
	grants   *grants // nil until the first grant is added
	keyBytes Size    // see View.KeyBytes
}

func newRegion(s kms.Scope) *region {
	return &region{
		scope:    s,
		keys:     ordered.New(keyLess, treeDegree),
		aliases:  ordered.NewMap[*Alias](treeDegree),
		byTarget: ordered.New(targetLess, treeDegree),
	}
}

func (r *region) copy() *region {
	return &region{scope: r.scope, keys: r.keys.Copy(), aliases: r.aliases.Copy(), byTarget: r.byTarget.Copy(),
		grants: r.grants.copy(), keyBytes: r.keyBytes}
}

// tenant holds all entries of one account. A published tenant is immutable. The working copy belongs to the goroutine
// that follows the state machine.
type tenant struct {
	account *Account // nil if the record is missing or cannot be decrypted
	regions []*region
	iam     *iamEntries
	policy  *Document // the account's default key policy
}

func (t *tenant) region(name string) *region {
	for _, r := range t.regions {
		if r.scope.Region == name {
			return r
		}
	}
	return nil
}
