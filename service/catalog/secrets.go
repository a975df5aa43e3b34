package catalog

import (
	"iter"
	"maps"
	"slices"
	"strings"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/kms"
)

// The catalog keeps only the names of secrets, for listings. Their records are decrypted on demand.

type secretEntry struct {
	record    fsm.ID
	hasValue  bool
	undoOnly  bool
	undeleted bool // whether the newest version was ever undeleted
	// hasHistory is set if an overwritten or deleted version is not marked UndoOnly.
	hasHistory bool
}

func newSecretEntry(record fsm.ID, s *kms.Secret) secretEntry {
	e := secretEntry{record: record, hasValue: s.HasValue(), undoOnly: s.IsUndoOnly()}
	e.undeleted = s.Current().Undeleted != 0
	for i, v := range s.Versions {
		isNewest := i == len(s.Versions)-1
		if !v.UndoOnly && (isNewest && !e.hasValue || !isNewest && !v.Destroyed) {
			e.hasHistory = true
		}
	}
	return e
}

func isLive(e secretEntry) bool { return !e.undoOnly }

// secretIndexKey returns a secret's key in the cluster-wide index of secrets.
func secretIndexKey(s kms.Scope, name string) string { return s.Account + " " + s.Region + " " + name }

func (b *builder) putSecret(f *loadedRecord, body *kms.Secret) {
	if place := secretIndexKey(body.Scope, body.Name); f.record.Deleted {
		b.secrets.Delete(place)
	} else {
		b.secrets.Set(place, newSecretEntry(f.ref.ID, body))
	}
}

func (b *builder) dropSecret(record fsm.ID) {
	for place, s := range b.secrets.Copy().Scan {
		if s.record == record {
			b.secrets.Delete(place)
			return
		}
	}
}

// valueKey identifies a version of a secret.
type valueKey struct {
	scope   kms.Scope
	name    string
	version int
}

// Secret returns a copy of a secret that the caller may modify. The error is ErrNotFound, or CodeUnavailable if the
// record cannot be decrypted.
func (v *View) Secret(s kms.Scope, name string) (*kms.Secret, error) {
	if v.reads != nil {
		return v.openSecret(s, name)
	}
	shared, err := v.session.caches.secrets.get(v, secretIndexKey(s, name), func(v *View) (*kms.Secret, int, error) {
		opened, err := v.openSecret(s, name)
		if err != nil {
			return nil, 0, err
		}
		return opened, secretBytes(opened), nil
	})
	if err != nil {
		return nil, err
	}
	return CloneSecret(shared), nil
}

// CloneSecret returns a copy that shares no memory with s.
func CloneSecret(s *kms.Secret) *kms.Secret {
	clone := *s
	clone.Versions = slices.Clone(s.Versions)
	clone.Gaps = slices.Clone(s.Gaps)
	clone.Metadata = maps.Clone(s.Metadata)
	return &clone
}

// WasSecretDestroyed reports whether a secret has left a tombstone, which lasts about a week.
func (v *View) WasSecretDestroyed(s kms.Scope, name string) bool {
	ref := v.IDs().Secret(s, name)
	revision, _ := v.state.Revision(ref.Kind, ref.ID)
	return !v.Has(ref) && revision > 0
}

func (v *View) openSecret(s kms.Scope, name string) (*kms.Secret, error) {
	ref := v.IDs().Secret(s, name)
	if !v.Has(ref) {
		return nil, ErrNotFound
	}
	body, err := v.Open(ref)
	if err != nil {
		return nil, err
	}
	return body.(*kms.Secret), nil
}

// SecretValue returns the ciphertext of an existing version of a secret. It returns CodeUnavailable if the record
// cannot be read. The caller must not change the ciphertext.
func (v *View) SecretValue(s *kms.Secret, version int) ([]byte, error) {
	return v.SecretValueIf(s, version, func(int) error { return nil })
}

// SecretValueIf is like SecretValue, but passes the size of a record to admit before it decrypts the record.
func (v *View) SecretValueIf(s *kms.Secret, version int, admit func(size int) error) ([]byte, error) {
	if v.reads != nil {
		v.read(fsm.KindSecret, v.IDs().Secret(s.Scope, s.Name).ID)
	}
	values := v.Peek("every change of a value also writes its secret's record")
	return v.session.caches.values.get(values, valueKey{s.Scope, s.Name, version}, func(v *View) ([]byte, int, error) {
		ref := v.IDs().SecretValue(s.Scope, s.Name, version)
		record, _ := v.state.GetAny(ref.Kind, ref.ID)
		if err := admit(len(record.Body)); err != nil {
			return nil, 0, err
		}
		body, err := v.Open(ref)
		if err != nil {
			return nil, 0, unavailable(err)
		}
		ciphertext := body.(*kms.SecretValue).Ciphertext
		return ciphertext, len(s.Name) + cap(ciphertext), nil
	})
}

// afterFolder, appended to a folder's name, sorts after all of the folder's contents. It never occurs in UTF-8.
const afterFolder = "\xff"

// SecretNames yields, in ascending order, the names of a scope's secrets that begin with prefix and sort later than
// after. If folders is true, a name with a slash after the prefix is truncated after that slash, and each such folder
// is yielded once. The sequence holds only the index of names, so it stays valid after the view is released.
//
// SecretNames returns CodeUnavailable if any secret of the account cannot be decrypted. Omitting the secret would be
// unsafe, because a client such as a database would conclude that its key does not exist.
func (v *View) SecretNames(s kms.Scope, prefix, after string, folders bool) (iter.Seq[string], error) {
	return v.secretNames(s, prefix, after, folders, func(secretEntry) bool { return true })
}

// LiveNames lists a folder like SecretNames, but omits the secrets that are kept only for undo.
func (v *View) LiveNames(s kms.Scope, folder, after string) (iter.Seq[string], error) {
	return v.secretNames(s, folder, after, true, isLive)
}

// SecretsWithHistory returns the secrets below path that have an overwritten or deleted version that is not UndoOnly.
func (v *View) SecretsWithHistory(s kms.Scope, path string) ([]string, error) {
	v.readFolder(s, path)
	names, err := v.Peek("the folder's scope is read instead").secretNames(s, path+"/", "", false,
		func(e secretEntry) bool { return e.hasHistory })
	if err != nil {
		return nil, err
	}
	return slices.Collect(names), nil
}

// NamesWithValues lists a folder like SecretNames, but only counts secrets whose newest version can be read.
func (v *View) NamesWithValues(s kms.Scope, folder, after string) (iter.Seq[string], error) {
	return v.secretNames(s, folder, after, true, func(e secretEntry) bool { return e.hasValue })
}

func (v *View) secretNames(s kms.Scope, prefix, after string, folders bool, counts func(secretEntry) bool) (
	iter.Seq[string], error) {
	v.readScope(func(ids IDs) fsm.ScopeID { return ids.SecretsOf(s.Account) })
	if v.hasUnreadable(fsm.KindSecret, s.Account, IDs.SecretsOf) {
		return nil, errUnavailable()
	}
	index, scope := v.secrets, secretIndexKey(s, "")
	return func(yield func(string) bool) {
		from := after + "\x00"
		if strings.HasSuffix(after, "/") {
			from = after + afterFolder
		}
		for more := true; more; {
			more = false
			index.Ascend(scope+max(prefix, from), func(place string, entry secretEntry) bool {
				name, inScope := strings.CutPrefix(place, scope)
				if !inScope || !strings.HasPrefix(name, prefix) {
					return false
				}
				if !counts(entry) {
					return true
				}
				slash := strings.IndexByte(name[len(prefix):], '/')
				if !folders || slash < 0 {
					return yield(name)
				}
				folder := name[:len(prefix)+slash+1]
				from, more = folder+afterFolder, folder <= after || yield(folder)
				return false
			})
		}
	}, nil
}

// SecretBytes returns the size of the stored records of an account's secrets in all regions: their names, metadata and
// the values of all versions. KMIP objects count as secrets.
func (v *View) SecretBytes(account string) int64 {
	v.readScope(func(ids IDs) fsm.ScopeID { return ids.SecretsOf(account) })
	return v.state.SecretBytes(v.IDs().SecretsOf(account)) + v.state.SecretBytes(v.IDs().SecretValuesOf(account)) +
		v.state.SecretBytes(v.IDs().ObjectsOf(account))
}

// BytesOfSecret returns how much of SecretBytes a secret uses. It decrypts no value.
func (v *View) BytesOfSecret(s *kms.Secret) int {
	ref := v.IDs().Secret(s.Scope, s.Name)
	v.read(ref.Kind, ref.ID) // Every change of a value also writes this record.
	record, _ := v.state.GetAny(ref.Kind, ref.ID)
	size := len(record.Body)

	for _, version := range s.Versions {
		if !version.Destroyed {
			ref = v.IDs().SecretValue(s.Scope, s.Name, version.Version)
			record, _ = v.state.GetAny(ref.Kind, ref.ID)
			size += len(record.Body)
		}
	}
	return size
}

// SecretsFit reports whether SecretBytes is at most limit. The state machine counts records and not bytes, so a change
// that relies on the room lets only as many writes come first as would fit at the size largestWrite.
func (v *View) SecretsFit(account string, limit, largestWrite int64) bool {
	left := limit - v.Peek("writes of different secrets must not conflict over the quota").SecretBytes(account)
	values := v.IDs().SecretValuesOf(account)
	_, stored := v.state.Scope(values)
	return left >= 0 && v.HasFewer(values, stored+1+uint64(left/largestWrite))
}

// DeletedAt returns the time, in ms, of a record's tombstone, or 0 if it has none.
func (v *View) DeletedAt(ref fsm.Ref) int64 {
	if v.Has(ref) {
		return 0
	}
	tombstone, _ := v.state.GetAny(ref.Kind, ref.ID)
	return tombstone.Stamp
}
