package kms

import (
	"errors"
	"fmt"
	"slices"
)

// Secret is a named series of values. Unlike key material, the values are returned to callers. Each value is stored in
// its own record.
type Secret struct {
	Schema  uint8  `cbor:"0,keyasint"` // always 1
	Scope   Scope  `cbor:"1,keyasint"`
	Name    string `cbor:"2,keyasint"` // MOUNT/PATH
	Created int64  `cbor:"3,keyasint"` // Unix milliseconds
	Updated int64  `cbor:"4,keyasint"`
	// Versions is in ascending order. Old destroyed versions are omitted, but the newest version is always present.
	Versions []SecretVersion `cbor:"5,keyasint,omitempty"`

	// MaxVersions is the number of versions that a write keeps; older versions are destroyed. Zero means no limit.
	MaxVersions int               `cbor:"6,keyasint,omitempty"`
	CASRequired bool              `cbor:"7,keyasint,omitempty"`
	Metadata    map[string]string `cbor:"8,keyasint,omitempty"`

	// Gaps holds the numbers that were skipped, in ascending order. Any other number that Versions omits was destroyed.
	Gaps []Gap `cbor:"9,keyasint,omitempty"`
	// NameFreed is the time at which an earlier secret of this name was destroyed, or 0 if none is known.
	NameFreed int64 `cbor:"10,keyasint,omitempty"`
	// Ended is the time at which a merged history destroyed the whole secret. No merge adds an older value unasked.
	Ended int64 `cbor:"11,keyasint,omitempty"`

	// Source identifies the system that the secret follows, if an import has named one.
	Source string `cbor:"12,keyasint,omitempty"`
	// SettingsImported says that the settings and the metadata are the source's, and nobody has changed them here.
	SettingsImported bool `cbor:"13,keyasint,omitempty"`
}

// Gap is a range of version numbers that a secret has never had.
type Gap struct {
	First int `cbor:"1,keyasint"`
	Last  int `cbor:"2,keyasint"`
}

// MaxGaps is the number of gaps that a secret remembers.
const MaxGaps = 64

// Skip notes the gap, if any, between the secret's newest version and the number of its next.
func (s *Secret) Skip(next int) {
	if first := s.Current().Version + 1; first < next {
		s.Gaps = append(s.Gaps, Gap{first, next - 1})
		s.Gaps = s.Gaps[max(0, len(s.Gaps)-MaxGaps):]
	}
}

// Had reports whether the secret has, or once had, a version with the number n.
func (s *Secret) Had(n int) bool {
	return n > 0 && n <= s.Current().Version &&
		!slices.ContainsFunc(s.Gaps, func(g Gap) bool { return g.First <= n && n <= g.Last })
}

// Destroyer says what destroyed a version of a secret. It is 0 if that is unknown.
type Destroyer uint8

// A version is destroyed by a request that names it, which is a revocation, or by a write under max_versions.
const (
	ByRequest Destroyer = iota + 1
	ByLimit
)

// SecretVersion describes one value of a secret.
type SecretVersion struct {
	Version   int    `cbor:"1,keyasint"` // 1, 2, 3, ..., apart from Secret.Gaps
	KeyID     string `cbor:"2,keyasint"` // the encrypting key, which is in the secret's scope
	Created   int64  `cbor:"3,keyasint"`
	Deleted   int64  `cbor:"4,keyasint,omitempty"` // time of the soft delete; 0 if not deleted
	Destroyed bool   `cbor:"5,keyasint,omitempty"` // the value's record has been removed
	Imported  bool   `cbor:"6,keyasint,omitempty"` // the version and its times come from another system

	// Epoch names the history that wrote the value. It is 0 before a cluster's first restore, recovery or failover.
	Epoch uint64 `cbor:"7,keyasint,omitempty"`
	// MergedFrom is set if a merge added the version to a secret that had others. It is the value's original number.
	MergedFrom  int       `cbor:"8,keyasint,omitempty"`
	DestroyedBy Destroyer `cbor:"9,keyasint,omitempty"`
	// Undeleted is the value that Deleted had when it was last undone, so that no merge repeats that deletion.
	Undeleted int64 `cbor:"10,keyasint,omitempty"`
	// DeletedAtSource says that only an import has hidden the version, so that a later one may bring it back.
	DeletedAtSource bool `cbor:"11,keyasint,omitempty"`
	// UndeletedHere says that somebody has undeleted this imported version, so that no import hides it again.
	UndeletedHere bool `cbor:"12,keyasint,omitempty"`
	// UndoOnly marks a deleted or destroyed version that a former KV version 1 mount kept for undo.
	UndoOnly bool `cbor:"13,keyasint,omitempty"`
}

// SecretValue is the record that holds the encrypted value of one version of a secret. The encryption context ties the
// ciphertext to the secret's name and the version.
type SecretValue struct {
	Schema     uint8  `cbor:"0,keyasint"` // always 1
	Version    int    `cbor:"1,keyasint"`
	Ciphertext []byte `cbor:"2,keyasint,omitempty"` // empty in the marker that a deleted record leaves
}

// Current returns the newest version, or the zero SecretVersion if the secret has no version yet.
func (s *Secret) Current() SecretVersion {
	if len(s.Versions) == 0 {
		return SecretVersion{}
	}
	return s.Versions[len(s.Versions)-1]
}

// HasValue reports whether the newest version can be read. In KV version 1, only such a secret exists.
func (s *Secret) HasValue() bool {
	v := s.Current()
	return v.Version != 0 && v.Deleted == 0 && !v.Destroyed
}

// IsUndoOnly reports whether the secret is a deleted entry of a former KV version 1 mount, with no readable version.
func (s *Secret) IsUndoOnly() bool {
	return s.Current().UndoOnly &&
		!slices.ContainsFunc(s.Versions, func(v SecretVersion) bool { return v.Deleted == 0 && !v.Destroyed })
}

// Version returns version number n, or nil if there is no such version.
func (s *Secret) Version(n int) *SecretVersion {
	if i := slices.IndexFunc(s.Versions, func(v SecretVersion) bool { return v.Version == n }); i >= 0 {
		return &s.Versions[i]
	}
	return nil
}

// ErrCheckAndSet is the cause reported when a write is rejected because it expected a different current version. Vault
// clients recognize this error by its text.
var ErrCheckAndSet = errors.New("check-and-set parameter did not match the current version")

// ErrCheckAndSetRequired is like ErrCheckAndSet, for a write that lacks the parameter.
var ErrCheckAndSetRequired = errors.New("check-and-set parameter required for this call")

// The size in bytes of a secret's value is limited by a setting, which has this minimum and this maximum. The minimum
// was the default up to release 5. The maximum is what Vault's integrated storage takes.
const (
	DefaultMaxSecretValue = 32 << 10
	MaxSecretValue        = 1 << 20
)

// SecretGone is the cause of the CodeNotFound error for a deleted or destroyed version. It carries the version's
// metadata, which Vault clients expect in the response.
type SecretGone struct{ SecretVersionEntry }

// Error implements error.
func (g *SecretGone) Error() string {
	return fmt.Sprintf("version %d is deleted or destroyed", g.Version)
}

// secretOp declares an operation on secrets. Members serve GetSecret without asking the leader, so they could return an
// old value. Every change therefore counts as a revocation and waits for all members.
func secretOp[Request, Answer any](name string, o Operation) *Operation {
	o.Name, o.Action, o.Source, o.Resource, o.Revokes = name, "kv:"+name, sourceLockstep, ResourceSecret, o.Mutates
	return op[Request, Answer](o)
}

// The operations on secrets.
var (
	OpGetSecret = secretOp[GetSecretRequest, GetSecretAnswer]("GetSecret",
		Operation{Crypto: true, Used: true})
	OpPutSecret = secretOp[PutSecretRequest, PutSecretAnswer]("PutSecret",
		Operation{Mutates: true, Used: true})
	OpDescribeSecret         = secretOp[SecretRequest, SecretAnswer]("DescribeSecret", Operation{})
	OpListSecrets            = secretOp[ListSecretsRequest, ListSecretsAnswer]("ListSecrets", Operation{})
	OpUpdateSecret           = secretOp[UpdateSecretRequest, Empty]("UpdateSecret", Operation{Mutates: true})
	OpDeleteSecretVersions   = secretOp[SecretVersionsRequest, Empty]("DeleteSecretVersions", Operation{Mutates: true})
	OpUndeleteSecretVersions = secretOp[SecretVersionsRequest, Empty]("UndeleteSecretVersions",
		Operation{Mutates: true})
	OpDestroySecretVersions = secretOp[SecretVersionsRequest, Empty]("DestroySecretVersions", Operation{Mutates: true})
	OpDestroySecret         = secretOp[SecretRequest, Empty]("DestroySecret", Operation{Mutates: true})
	OpImportSecret          = secretOp[ImportSecretRequest, ImportSecretAnswer]("ImportSecret",
		Operation{Mutates: true, Used: true})
)
