package gate

import (
	"cmp"
	"fmt"
	"math"

	"github.com/lockstep-kms/lockstep/internal/limits"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/catalog"
)

// Limits bounds what one account may store. A field that is zero has its default.
type Limits struct {
	MaxKeys        uint64 // number of keys, and likewise of secrets
	MaxVersions    uint64 // number of versions of all secrets; the default is MaxKeys, if that is set
	MaxKeyBytes    int64  // bytes of keys, with their versions, policies, aliases and grants
	MaxSecretBytes int64  // bytes of secrets
	MaxSecretValue int    // bytes of one secret's value

	// ExemptOldKeys leaves what predates level 4 out of MaxKeyBytes. It comes with the default of that limit, which
	// release 3 did not have, so that an upgrade fills no account.
	ExemptOldKeys bool
}

const (
	// DefaultMaxKeys is the default of Limits.MaxKeys.
	DefaultMaxKeys     = 100_000
	defaultMaxVersions = 10 * DefaultMaxKeys
	// DefaultMaxSecretBytes has room for the most secrets that an account may have by default, at 2 KiB each.
	DefaultMaxSecretBytes = 256 << 20

	// The default of Limits.MaxKeyBytes has room for as many keys as an account may have, of any spec, each with an
	// alias and a short policy.
	defaultBytesPerKey = 5 << 10
	minDefaultKeyBytes = 512 << 20
)

// WithDefaults returns the limits that apply.
func (l Limits) WithDefaults() Limits {
	l.MaxVersions = cmp.Or(l.MaxVersions, l.MaxKeys, defaultMaxVersions)
	l.MaxKeys = cmp.Or(l.MaxKeys, DefaultMaxKeys)
	if l.MaxKeyBytes == 0 {
		l.MaxKeyBytes = max(minDefaultKeyBytes, int64(min(l.MaxKeys, 1<<40))*defaultBytesPerKey)
		l.ExemptOldKeys = true
	}
	l.MaxSecretBytes = cmp.Or(l.MaxSecretBytes, DefaultMaxSecretBytes)
	l.MaxSecretValue = cmp.Or(l.MaxSecretValue, kms.DefaultMaxSecretValue)
	return l
}

// Max returns the value of a limit on this node.
func (l Limits) Max(of *limits.Limit) int64 {
	if of == limits.SecretValues {
		return int64(min(l.MaxVersions, math.MaxInt64))
	}
	switch of.Setting {
	case limits.Keys.Setting:
		return int64(min(l.MaxKeys, math.MaxInt64))
	case limits.KeyBytes.Setting:
		return l.MaxKeyBytes
	case limits.SecretBytes.Setting:
		return l.MaxSecretBytes
	}
	return int64(of.Max)
}

// CountedKeyBytes returns the bytes of an account that count toward MaxKeyBytes.
func (l Limits) CountedKeyBytes(v *catalog.View, account string) int64 {
	size := v.KeyBytes(account)
	if l.ExemptOldKeys {
		return size.All - size.Old - size.OldText
	}
	return size.All
}

// RaiseAbove completes the advice to raise MaxKeyBytes. It returns "" if the account has no exempt bytes.
// Setting the limit ends the exemption, so a value that is merely above the default could leave less room.
func (l Limits) RaiseAbove(v *catalog.View, account string) string {
	exempt := v.KeyBytes(account).All - l.CountedKeyBytes(v, account)
	if exempt == 0 {
		return ""
	}
	return fmt.Sprintf(" above %d, because an explicit limit also counts data stored before cluster level 4",
		l.MaxKeyBytes+exempt)
}

// Limits returns this node's limits.
func (r *Request) Limits() Limits { return r.gate.Limits }
