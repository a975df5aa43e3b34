package catalog

import (
	"cmp"
	"math"
	"slices"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/internal/limits"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
)

// Kind is a row of the table in kinds.go: all that the catalog, a restore, a merge and the limits do with one kind of
// record.
type Kind struct {
	ID fsm.Kind
	// Unreported says why a restore does not report differences in this kind. It is "" if Lost and Revived do.
	Unreported string
	Merge      Merge
	Limit      Limit

	// Lost describes the data that a restore takes from the present body, and Revived the access that it gives back
	// with the backup's. The second argument is nil if that state has no such record. How is "" if there is nothing to
	// say.
	Lost    func(is, was any) ceremony.Difference
	Revived func(was, is any) ceremony.Difference
	// Warn, if it is set, describes the other changes that a restore undoes. Either argument may be nil.
	Warn func(is, was any) ceremony.Difference

	// The fields below come from a body.
	newBody     func() any
	check       func(any) error
	put         func(*builder, *loadedRecord)
	drop        func(*builder, fsm.ID)
	foundByName bool

	row int
}

// Merge says what a merge does with the records of a kind.
type Merge struct {
	Adds string // when a plain merge adds a record that the cluster lacks
	// Uncompared says why the kind is not compared. If it is "", each difference is applied or is an open item.
	Uncompared string
}

// Limit says what keeps the records of a kind from filling a node. It has one of the first three fields.
type Limit struct {
	CountedIn *kms.Operation // an operation that writes the kind, and adds to the account's bytes
	Cap       *limits.Limit  // the limit on the number of such records
	Few       string         // why no tenant can add such records at will

	FewTombstones string // why the state machine need not cap the kind's tombstones
}

// body has the columns of the table that depend on the type of an encrypted record. All are optional.
type body[T any] struct {
	check func(*T) error // rejects a decoded body on which other code could not rely

	put         func(*builder, *loadedRecord, *T) // keeps the record decrypted; without it, it is read on demand
	drop        func(*builder, fsm.ID)            // undoes put for a record that cannot be read
	foundByName bool                              // there can be too many for drop, so put gets the earlier body

	name    func(*T) (what, name string) // for the report of a restore
	lost    func(is, was *T) string
	revived func(was, is *T) string
	warn    func(is, was *T) string
}

// encrypted completes the row of a kind whose records have a body of type T.
func encrypted[T any](k Kind, of body[T]) *Kind {
	k.newBody = func() any { return new(T) }
	k.check = func(body any) error {
		if of.check == nil {
			return nil
		}
		return of.check(body.(*T))
	}
	if of.put != nil {
		k.put = func(b *builder, f *loadedRecord) { of.put(b, f, f.body.(*T)) }
	}
	k.drop = of.drop
	k.foundByName = of.foundByName
	if of.name != nil && (of.lost != nil || of.revived != nil) {
		k.Lost = of.describe(of.lost)
		k.Revived = of.describe(of.revived)
	}
	if of.warn != nil {
		k.Warn = of.warning
	}
	return &k
}

func (of body[T]) warning(present, inBackup any) (d ceremony.Difference) {
	is, _ := present.(*T)
	was, _ := inBackup.(*T)
	d.What, d.Name = of.name(cmp.Or(is, was))
	d.How = of.warn(is, was)
	return d
}

func (of body[T]) describe(how func(one, other *T) string) func(one, other any) ceremony.Difference {
	return func(one, other any) (d ceremony.Difference) {
		d.What, d.Name = of.name(one.(*T))
		if other, _ := other.(*T); how != nil {
			d.How = how(one.(*T), other)
		}
		return d
	}
}

// NewBody returns an empty body of an encrypted kind.
func (k *Kind) NewBody() any { return k.newBody() }

func (k *Kind) isIndexed() bool { return k.put != nil }

var kindsByID [math.MaxUint8 + 1]Kind

func init() {
	for i, k := range kinds {
		k.row = i
		kindsByID[k.ID] = *k
	}
}

// KindOf returns a kind's row, which is empty if this release does not know the kind. The caller must not change it.
func KindOf(id fsm.Kind) *Kind { return &kindsByID[id] }

// Reported returns all kinds whose differences a restore reports, beginning with the given ones.
func Reported(first []fsm.Kind) (all []*Kind) {
	for _, id := range first {
		all = append(all, KindOf(id))
	}
	for _, k := range kinds {
		if k.Unreported == "" && !slices.Contains(first, k.ID) {
			all = append(all, k)
		}
	}
	return all
}
