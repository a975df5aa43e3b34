package catalog

import (
	"iter"
	"slices"
	"strings"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/kms"
)

// Of secrets the catalog keeps the names, for listings. Their records are opened when somebody asks.

// secretPlace is where a secret stands among all of the cluster.
func secretPlace(s kms.Scope, name string) string { return s.Account + " " + s.Region + " " + name }

func (b *builder) putSecret(f *found, body *kms.Secret) {
	if place := secretPlace(body.Scope, body.Name); f.record.Deleted {
		b.secrets.Delete(place)
	} else {
		b.secrets.Set(place, f.ref.ID)
	}
}

func (b *builder) dropSecret(record fsm.ID) {
	for place, id := range b.secrets.Copy().Scan {
		if id == record {
			b.secrets.Delete(place)
			return
		}
	}
}

// Secret returns a secret, the caller's own. Errors: ErrNotFound, or CodeUnavailable when its record does not open.
func (v *View) Secret(s kms.Scope, name string) (*kms.Secret, error) {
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

// SecretValue returns the ciphertext of a version that a secret has. The error is CodeUnavailable.
func (v *View) SecretValue(s *kms.Secret, version int) ([]byte, error) {
	body, err := v.Open(v.IDs().SecretValue(s.Scope, s.Name, version))
	if err != nil {
		return nil, unavailable(err)
	}
	return body.(*kms.SecretValue).Ciphertext, nil
}

// SecretNames yields the names of a scope's secrets that begin with prefix and are above after, ascending. With folders, names that go on
// with a slash after the prefix are cut behind it and yielded once.
//
// The error is CodeUnavailable when a secret of the account does not open: a database would take its absence to mean that it has no such key.
func (v *View) SecretNames(s kms.Scope, prefix, after string, folders bool) (iter.Seq[string], error) {
	for key := range v.unreadable.Scan {
		if id, is := strings.CutPrefix(key, refKey(fsm.Ref{Kind: fsm.KindSecret})); is {
			if r, _ := v.state.Get(fsm.KindSecret, fsm.ID(id)); slices.Contains(r.Scopes, v.IDs().SecretsOf(s.Account)) {
				return nil, errUnavailable()
			}
		}
	}
	return func(yield func(string) bool) {
		for name := after; ; {
			from := name + "\x00"
			if strings.HasSuffix(name, "/") {
				from = name + "\xff" // past the folder: UTF-8 has no such byte
			}
			rest, found := "", false
			v.secrets.Ascend(secretPlace(s, max(prefix, from)), func(place string, _ fsm.ID) bool {
				rest, found = strings.CutPrefix(place, secretPlace(s, prefix))
				return false
			})
			if slash := strings.IndexByte(rest, '/'); folders && slash >= 0 {
				rest = rest[:slash+1]
			}
			if name = prefix + rest; !found || !yield(name) {
				return
			}
		}
	}, nil
}
