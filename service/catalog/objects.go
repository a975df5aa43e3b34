package catalog

import (
	"errors"
	"fmt"
	"iter"
	"slices"
	"strings"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/internal/secret"
	"github.com/lockstep-kms/lockstep/kms"
)

// The catalog keeps KMIP objects without their values, which are decrypted on demand. One tree holds each object under
// several keys, which begin with these letters.
const (
	byRecord  = "r"
	byAge     = "a"
	byName    = "n"
	byErasure = "e"
)

// ObjectPlace returns an object's position in the listing of its account.
func ObjectPlace(o *kms.Object) string { return fmt.Sprintf("%s %012x%s", o.Scope, o.Created, o.ID) }

func namePrefix(account, name string) string { return byName + account + name + afterFolder }

func objectKeys(record fsm.ID, o *kms.Object) []string {
	keys := []string{byRecord + string(record), byAge + o.Account + ObjectPlace(o)}
	if o.Erasure() != 0 {
		return append(keys, fmt.Sprintf("%s%012x%s", byErasure, o.Destroyed, record))
	}
	if o.Destroyed == 0 && o.Attributes.HasUniqueName() {
		return append(keys, namePrefix(o.Account, o.Attributes.Name)+ObjectPlace(o))
	}
	return keys
}

func (b *builder) putObject(f *loadedRecord, o *kms.Object) {
	secret.Wipe(o.Value)
	o.Value = nil
	b.dropObject(f.ref.ID)
	if !f.record.Deleted {
		for _, key := range objectKeys(f.ref.ID, o) {
			b.objects.Set(key, o)
		}
	}
}

func (b *builder) dropObject(record fsm.ID) {
	if old, ok := b.objects.Get(byRecord + string(record)); ok {
		for _, key := range objectKeys(record, old) {
			b.objects.Delete(key)
		}
	}
}

// Object returns a copy of a KMIP object, whose value the caller wipes. The error is ErrNotFound, or CodeUnavailable if
// the record cannot be decrypted.
func (v *View) Object(account, id string) (*kms.Object, error) {
	ref := v.IDs().Object(account, id)
	if !v.Has(ref) {
		return nil, ErrNotFound
	}
	body, err := v.Open(ref)
	if err != nil {
		return nil, err
	}
	return body.(*kms.Object), nil
}

// Objects yields an account's objects whose ObjectPlace is later than after. An empty scope means all. The objects lack
// their values and must not be changed. If one cannot be decrypted, Objects fails rather than omit it.
func (v *View) Objects(account, scope, after string) (iter.Seq[*kms.Object], error) {
	v.readScope(func(ids IDs) fsm.ScopeID { return ids.ObjectsOf(account) })
	prefix, set := byAge+account, IDs.ObjectsOf
	if scope != "" {
		prefix += scope + " "
		set = func(ids IDs, account string) fsm.ScopeID { return ids.ObjectsIn(account, scope) }
	}
	if v.hasUnreadable(fsm.KindObject, account, set) {
		return nil, errUnavailable()
	}
	return v.objectsUnder(prefix, byAge+account+after+"\x00"), nil
}

// NamedObject returns the object that holds a unique name, in the form that Objects yields. The errors are Object's.
func (v *View) NamedObject(account, scope, name string) (*kms.Object, error) {
	if v.Members(v.IDs().ObjectsNamed(account, scope, name)) == 0 {
		return nil, ErrNotFound
	}
	for o := range v.objectsUnder(namePrefix(account, name)+scope+" ", "") {
		return o, nil
	}
	return nil, errUnavailable()
}

// DestroyedObjects yields the objects of all accounts that wait for their erasure, earliest first.
func (v *View) DestroyedObjects() iter.Seq[*kms.Object] {
	v.ReadUnguarded("all destroyed objects")
	return v.objectsUnder(byErasure, "")
}

func (v *View) objectsUnder(prefix, from string) iter.Seq[*kms.Object] {
	return func(yield func(*kms.Object) bool) {
		v.objects.Ascend(max(prefix, from), func(key string, o *kms.Object) bool {
			return strings.HasPrefix(key, prefix) && yield(o)
		})
	}
}

// CheckObjectName returns CodeAlreadyExists if another object holds the name that o is to have.
func (v *View) CheckObjectName(o *kms.Object) error {
	if o.Destroyed != 0 || !o.Attributes.HasUniqueName() {
		return nil
	}
	holder, err := v.NamedObject(o.Account, o.Scope, o.Attributes.Name)
	switch {
	case errors.Is(err, ErrNotFound):
		return nil
	case err != nil && v.holdsName(o): // Its own record does not open.
		return nil
	case err != nil || holder.ID == o.ID:
		return err
	}
	return kms.Errorf(kms.CodeAlreadyExists, "The object %s already has the name %s.", holder.ID,
		kms.Printable(o.Attributes.Name))
}

func (v *View) holdsName(o *kms.Object) bool {
	record, _ := v.get(v.IDs().Object(o.Account, o.ID))
	return slices.Contains(record.Scopes, v.IDs().ObjectsNamed(o.Account, o.Scope, o.Attributes.Name))
}

// ObjectSize returns an upper bound on the bytes of an object's record.
func ObjectSize(o *kms.Object) int {
	size := recordSize + len(o.Value) + len(o.Attributes.Name) + len(o.Revocation.Message) +
		len(o.ImportedID) + len(o.Replaces)
	for _, a := range o.Attributes.Others {
		size += tagSize + len(a.Name) + len(a.Value)
	}
	return size
}

// encryptObject derives the scopes from the object, so that no writer can let the two disagree. It refuses the form
// that Objects yields, which would overwrite the value.
func (v *View) encryptObject(ref fsm.Ref, o *kms.Object) (fsm.Write, error) {
	if len(o.Value) == 0 {
		return fsm.Write{}, errors.New("catalog: an object would be stored without its value")
	}
	return v.encrypt(ref, o, v.IDs().ScopesOfObject(o))
}
