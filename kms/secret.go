package kms

import (
	"errors"
	"fmt"
	"slices"
)

// Secret is a named series of values that callers get back, unlike the material of a key. Each value is a record of its own.
type Secret struct {
	Schema   uint8           `cbor:"0,keyasint"` // 1
	Scope    Scope           `cbor:"1,keyasint"`
	Name     string          `cbor:"2,keyasint"` // MOUNT/PATH
	Created  int64           `cbor:"3,keyasint"` // Unix milliseconds
	Updated  int64           `cbor:"4,keyasint"`
	Versions []SecretVersion `cbor:"5,keyasint,omitempty"` // ascending; old destroyed ones are left out, the newest never is

	MaxVersions int               `cbor:"6,keyasint,omitempty"` // a write destroys all but so many; 0: none
	CASRequired bool              `cbor:"7,keyasint,omitempty"`
	Metadata    map[string]string `cbor:"8,keyasint,omitempty"`
}

// SecretVersion describes one value of a secret.
type SecretVersion struct {
	Version   int    `cbor:"1,keyasint"` // 1, 2, 3, ...
	KeyID     string `cbor:"2,keyasint"` // of the key that it is encrypted under, in the secret's scope
	Created   int64  `cbor:"3,keyasint"`
	Deleted   int64  `cbor:"4,keyasint,omitempty"` // when it was hidden; 0: it is not
	Destroyed bool   `cbor:"5,keyasint,omitempty"` // its record is gone
}

// SecretValue is the record of one version. The encryption context ties the ciphertext to the secret's name and the version.
type SecretValue struct {
	Schema     uint8  `cbor:"0,keyasint"` // 1
	Version    int    `cbor:"1,keyasint"`
	Ciphertext []byte `cbor:"2,keyasint,omitempty"` // a tombstone has none
}

// Current returns the newest version; before the first one the zero SecretVersion.
func (s *Secret) Current() SecretVersion {
	if len(s.Versions) == 0 {
		return SecretVersion{}
	}
	return s.Versions[len(s.Versions)-1]
}

// Version returns a version by its number, or nil.
func (s *Secret) Version(n int) *SecretVersion {
	if i := slices.IndexFunc(s.Versions, func(v SecretVersion) bool { return v.Version == n }); i >= 0 {
		return &s.Versions[i]
	}
	return nil
}

// ErrCheckAndSet is the cause of the refusal of a write that expected another current version. Vault's clients know that by its words.
var ErrCheckAndSet = errors.New("check-and-set parameter did not match the current version")

// SecretGone is the cause of the CodeNotFound of a version that was deleted or destroyed. Vault's clients expect its description.
type SecretGone struct{ SecretVersionEntry }

// Error implements error.
func (g *SecretGone) Error() string {
	return fmt.Sprintf("version %d is deleted or destroyed", g.Version)
}

// onSecret declares an operation on secrets. Every change waits for the members, since they answer GetSecret without asking the leader.
func onSecret[Request, Answer any](name string, o Operation) *Operation {
	o.Name, o.Action, o.Source, o.Resource, o.Revokes = name, "kv:"+name, sourceLockstep, ResourceSecret, o.Mutates
	return op[Request, Answer](o)
}

// The operations on secrets.
var (
	OpGetSecret              = onSecret[GetSecretRequest, GetSecretAnswer]("GetSecret", Operation{Crypto: true, Used: true})
	OpPutSecret              = onSecret[PutSecretRequest, PutSecretAnswer]("PutSecret", Operation{Mutates: true, Used: true})
	OpDescribeSecret         = onSecret[SecretRequest, SecretAnswer]("DescribeSecret", Operation{})
	OpListSecrets            = onSecret[ListSecretsRequest, ListSecretsAnswer]("ListSecrets", Operation{})
	OpUpdateSecret           = onSecret[UpdateSecretRequest, Empty]("UpdateSecret", Operation{Mutates: true})
	OpDeleteSecretVersions   = onSecret[SecretVersionsRequest, Empty]("DeleteSecretVersions", Operation{Mutates: true})
	OpUndeleteSecretVersions = onSecret[SecretVersionsRequest, Empty]("UndeleteSecretVersions", Operation{Mutates: true})
	OpDestroySecretVersions  = onSecret[SecretVersionsRequest, Empty]("DestroySecretVersions", Operation{Mutates: true})
	OpDestroySecret          = onSecret[SecretRequest, Empty]("DestroySecret", Operation{Mutates: true})
)

var secretOperations = []*Operation{OpGetSecret, OpPutSecret, OpDescribeSecret, OpListSecrets, OpUpdateSecret,
	OpDeleteSecretVersions, OpUndeleteSecretVersions, OpDestroySecretVersions, OpDestroySecret}
