package gate

import (
	"cmp"

	"github.com/lockstep-kms/lockstep/kms"
)

// Limits bounds what one account may store. A field that is zero has its default.
type Limits struct {
	MaxKeys        uint64 // number of keys, and likewise of secrets and of their versions
	MaxKeyBytes    int64  // bytes of keys, with their versions, policies, aliases and grants
	MaxSecretBytes int64  // bytes of secrets
	MaxSecretValue int    // bytes of one secret's value
}

const (
	// DefaultMaxKeys is the default of Limits.MaxKeys.
	DefaultMaxKeys = 100_000
	// DefaultMaxSecretBytes has room for the most secrets that an account may have by default, at 2 KiB each.
	DefaultMaxSecretBytes = 256 << 20

	// The default of Limits.MaxKeyBytes has room for as many keys as an account may have, of any spec, each with an
	// alias and a short policy.
	defaultBytesPerKey = 5 << 10
	minDefaultKeyBytes = 512 << 20
)

// WithDefaults returns the limits that apply.
func (l Limits) WithDefaults() Limits {
	l.MaxKeys = cmp.Or(l.MaxKeys, DefaultMaxKeys)
	l.MaxKeyBytes = cmp.Or(l.MaxKeyBytes, max(minDefaultKeyBytes, int64(min(l.MaxKeys, 1<<40))*defaultBytesPerKey))
	l.MaxSecretBytes = cmp.Or(l.MaxSecretBytes, DefaultMaxSecretBytes)
	l.MaxSecretValue = cmp.Or(l.MaxSecretValue, kms.DefaultMaxSecretValue)
	return l
}

// Limits returns this node's limits.
func (r *Request) Limits() Limits { return r.gate.Limits }
