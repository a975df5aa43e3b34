package catalog

import (
	"iter"
	"strings"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/kms"
)

// The catalog keeps only the names of secrets, for listings. Their records are decrypted on demand.

type secretEntry struct {
	record   fsm.ID
	hasValue bool
}

// secretIndexKey returns a secret's key in the cluster-wide index of secrets.
func secretIndexKey(s kms.Scope, name string) string { return s.Account + " " + s.Region + " " + name }

func (b *builder) putSecret(f *loadedRecord, body *kms.Secret) {
	if place := secretIndexKey(body.Scope, body.Name); f.record.Deleted {
		b.secrets.Delete(place)
	} else {
		b.secrets.Set(place, secretEntry{f.ref.ID, body.HasValue()})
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

// Secret returns a copy of a secret that the caller may modify. The error is ErrNotFound, or CodeUnavailable if the
// record cannot be decrypted.
func (v *View) Secret(s kms.Scope, name string) (*kms.Secret, error) {
	if recent := v.recentSecret(s, name); recent != nil {
		return CloneSecret(recent.secret), nil
	}
	ref := v.IDs().Secret(s, name)
	if !v.Has(ref) {
		return nil, ErrNotFound
	}
	body, err := v.Open(ref)
	if err != nil {
		return nil, err
	}
	v.keepSecret(body.(*kms.Secret))
	return body.(*kms.Secret), nil
}

// SecretValue returns the ciphertext of an existing version of a secret. It returns CodeUnavailable if the record
// cannot be read. The caller must not change the ciphertext.
func (v *View) SecretValue(s *kms.Secret, version int) ([]byte, error) {
	recent := v.recentSecret(s.Scope, s.Name)
	if ciphertext := recent.ciphertext(version); ciphertext != nil {
		return ciphertext, nil
	}
	if v.reads != nil {
		v.read(fsm.KindSecret, v.IDs().Secret(s.Scope, s.Name).ID)
	}
	values := v.Peek("every change of a value also writes its secret's record")
	body, err := values.Open(v.IDs().SecretValue(s.Scope, s.Name, version))
	if err != nil {
		return nil, unavailable(err)
	}
	recent.keepValue(body.(*kms.SecretValue))
	return body.(*kms.SecretValue).Ciphertext, nil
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
	return v.secretNames(s, prefix, after, folders, false)
}

// NamesWithValues lists a folder like SecretNames, but only counts secrets whose newest version can be read.
func (v *View) NamesWithValues(s kms.Scope, folder, after string) (iter.Seq[string], error) {
	return v.secretNames(s, folder, after, true, true)
}

func (v *View) secretNames(s kms.Scope, prefix, after string, folders, withValue bool) (iter.Seq[string], error) {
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
				if withValue && !entry.hasValue {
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
