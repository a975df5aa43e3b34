package catalog

import (
	"hash/maphash"
	"maps"
	"slices"
	"sync/atomic"

	"github.com/lockstep-kms/lockstep/kms"
)

// maxRecentValue is the size of the largest ciphertext that a view keeps.
const maxRecentValue = 8 << 10

// recentSecrets spares repeated reads of a secret the opening of its two records. It belongs to one view, so it cannot
// be outdated. Values stay encrypted under their keys, and each read still authorizes and decrypts them.
type recentSecrets [256]atomic.Pointer[recentSecret]

type recentSecret struct {
	secret *kms.Secret
	value  atomic.Pointer[kms.SecretValue]
}

func (all *recentSecrets) slot(name string) *atomic.Pointer[recentSecret] {
	return &all[maphash.String(slotSeed, name)%uint64(len(all))]
}

// recentSecret returns nil for a view that records, whose reads must reach the records.
func (v *View) recentSecret(s kms.Scope, name string) *recentSecret {
	if all := v.recentSecrets.Load(); all != nil && v.reads == nil {
		if one := all.slot(name).Load(); one != nil && one.secret.Name == name && one.secret.Scope == s {
			return one
		}
	}
	return nil
}

func (v *View) keepSecret(s *kms.Secret) {
	if v.reads != nil {
		return
	}
	if v.recentSecrets.Load() == nil {
		v.recentSecrets.CompareAndSwap(nil, new(recentSecrets))
	}
	v.recentSecrets.Load().slot(s.Name).Store(&recentSecret{secret: CloneSecret(s)})
}

func (r *recentSecret) ciphertext(version int) []byte {
	if r != nil {
		if value := r.value.Load(); value != nil && value.Version == version {
			return value.Ciphertext
		}
	}
	return nil
}

func (r *recentSecret) keepValue(value *kms.SecretValue) {
	if r != nil && len(value.Ciphertext) <= maxRecentValue {
		r.value.Store(value)
	}
}

// CloneSecret returns a copy that shares no memory with s.
func CloneSecret(s *kms.Secret) *kms.Secret {
	clone := *s
	clone.Versions = slices.Clone(s.Versions)
	clone.Gaps = slices.Clone(s.Gaps)
	clone.Metadata = maps.Clone(s.Metadata)
	return &clone
}
