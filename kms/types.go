package kms

import "time"

// KeyState is the state of a key in its lifecycle.
type KeyState string

// Origin is the source of a key's material.
type Origin string

// The key states of https://docs.aws.amazon.com/kms/latest/developerguide/key-state.html.
const (
	StateCreating               KeyState = "Creating"
	StateEnabled                KeyState = "Enabled"
	StateDisabled               KeyState = "Disabled"
	StatePendingDeletion        KeyState = "PendingDeletion"
	StatePendingImport          KeyState = "PendingImport"
	StatePendingReplicaDeletion KeyState = "PendingReplicaDeletion"
	StateUnavailable            KeyState = "Unavailable"
	StateUpdating               KeyState = "Updating"
)

// KeyStates lists every state.
var KeyStates = []KeyState{StateCreating, StateEnabled, StateDisabled, StatePendingDeletion, StatePendingImport,
	StatePendingReplicaDeletion, StateUnavailable, StateUpdating}

// The origins. AWS_CLOUDHSM is recognized but not supported.
const (
	OriginAWSKMS           Origin = "AWS_KMS"
	OriginExternal         Origin = "EXTERNAL"
	OriginCloudHSM         Origin = "AWS_CLOUDHSM"
	OriginExternalKeyStore Origin = "EXTERNAL_KEY_STORE"
)

// Origins lists every origin of AWS KMS.
var Origins = []Origin{OriginAWSKMS, OriginExternal, OriginCloudHSM, OriginExternalKeyStore}

// Scope is an account and a region. Names and IDs are unique within a scope.
type Scope struct {
	Account string `cbor:"1,keyasint"` // 12 digits
	Region  string `cbor:"2,keyasint"`
}

// Material describes one version of a key's material. The material itself is stored in a separate record, which the
// related keys of a multi-Region key share.
type Material struct {
	// ascending in order of creation, with a gap after a lost history; written in the ciphertext header
	Version uint32 `cbor:"1,keyasint"`
	ID      string `cbor:"2,keyasint"` // 64 hex digits, the AWS KeyMaterialId
	// Unix milliseconds; for imported material, the time of the latest import
	Created  int64        `cbor:"3,keyasint"`
	Rotated  int64        `cbor:"4,keyasint,omitempty"` // when the key was rotated to it; 0 for the first version
	Rotation RotationType `cbor:"5,keyasint,omitempty"` // "" for the first version
	// Missing means that imported material has since been deleted or has expired, so its record no longer exists.
	Missing     bool       `cbor:"6,keyasint,omitempty"`
	Expires     int64      `cbor:"7,keyasint,omitempty"` // when imported material expires; 0 means never
	Description string     `cbor:"8,keyasint,omitempty"` // description supplied with imported material
	Vault       *VaultForm `cbor:"9,keyasint,omitempty"` // nil unless the material was migrated from Vault
	// WaitingSince is the time at which the version was stored, for as long as it waits for other sites; see Waits.
	WaitingSince int64 `cbor:"10,keyasint,omitempty"`
	// Epoch is like SecretVersion.Epoch. The next rotation clears it.
	Epoch uint64 `cbor:"11,keyasint,omitempty"`
}

// RotationType is the kind of rotation, automatic or on demand, that made a version of key material current.
type RotationType string

// The types of rotation.
const (
	RotationAutomatic RotationType = "AUTOMATIC"
	RotationOnDemand  RotationType = "ON_DEMAND"
)

// RotationTypes lists every type of rotation.
var RotationTypes = []RotationType{RotationAutomatic, RotationOnDemand}

// Rotation is a key's automatic rotation schedule.
type Rotation struct {
	Period int32 `cbor:"1,keyasint"` // days
	Next   int64 `cbor:"2,keyasint"` // Unix milliseconds
	// Seconds is set for a schedule that only Vault's API can make. Period then holds it rounded up to days.
	Seconds int64 `cbor:"3,keyasint,omitempty"`
}

// Interval returns the time between two rotations, or 0 if r is nil.
func (r *Rotation) Interval() time.Duration {
	switch {
	case r == nil:
		return 0
	case r.Seconds != 0:
		return time.Duration(r.Seconds) * time.Second
	}
	return time.Duration(r.Period) * 24 * time.Hour
}

// MultiRegion links the keys in several regions that share an ID and key material. All of these keys hold the same
// MultiRegion value.
type MultiRegion struct {
	Primary string   `cbor:"1,keyasint"` // region of the primary key
	Regions []string `cbor:"2,keyasint"` // all regions, including the primary, sorted
}

// KeyManager is the manager of a key: CUSTOMER, or AWS if the key was created for one of the account's managed aliases.
type KeyManager string

// The managers of keys.
const (
	ManagerCustomer KeyManager = "CUSTOMER"
	ManagerAWS      KeyManager = "AWS"
)

// Key is the metadata of one KMS key. It holds no material.
type Key struct {
	Schema      uint8             `cbor:"0,keyasint"` // always 1
	Scope       Scope             `cbor:"1,keyasint"`
	ID          string            `cbor:"2,keyasint"` // lower-case UUID, or mrk- and 32 hex digits
	State       KeyState          `cbor:"3,keyasint"`
	Spec        KeySpec           `cbor:"4,keyasint"`
	Usage       KeyUsage          `cbor:"5,keyasint"`
	Origin      Origin            `cbor:"6,keyasint"`
	Description string            `cbor:"7,keyasint,omitempty"`
	Tags        map[string]string `cbor:"8,keyasint,omitempty"`
	Created     int64             `cbor:"9,keyasint"`            // Unix milliseconds
	Materials   []Material        `cbor:"10,keyasint,omitempty"` // by ascending Version; empty before the first import

	// the key uses the account's default policy and has no policy record
	DefaultPolicy bool      `cbor:"11,keyasint,omitempty"`
	Managed       string    `cbor:"12,keyasint,omitempty"` // alias/aws/NAME for a managed key; "" for a customer key
	Rotation      *Rotation `cbor:"13,keyasint,omitempty"` // nil if automatic rotation is off
	OnDemand      uint8     `cbor:"14,keyasint,omitempty"` // rotations that count toward the AWS API's quota
	// Deletion is the time of the scheduled deletion in Unix milliseconds. It is 0 if no deletion is pending or if the
	// deletion is waiting for replica keys.
	Deletion    int64        `cbor:"15,keyasint,omitempty"`
	Window      int32        `cbor:"16,keyasint,omitempty"` // waiting period before deletion, in days
	MultiRegion *MultiRegion `cbor:"17,keyasint,omitempty"`
	// imported material that the next on-demand rotation makes current
	Announced  *Material `cbor:"18,keyasint,omitempty"`
	Destroying bool      `cbor:"19,keyasint,omitempty"` // the waiting period is over, and destruction has begun

	MinDecryption int `cbor:"24,keyasint,omitempty"` // lowest version that may decrypt, through any API
	MinEncryption int `cbor:"25,keyasint,omitempty"` // lowest version that a caller may select for encryption

	// Merged holds material that was merged in from a backup whose history differs from the cluster's. It is used only
	// to decrypt, and its version numbers may duplicate those of other material.
	Merged []Material `cbor:"30,keyasint,omitempty"`

	Transit *Transit `cbor:"31,keyasint,omitempty"` // nil if the other fields tell Vault's clients enough
	Pinned  uint32   `cbor:"32,keyasint,omitempty"` // set if PinnedVersion is not the key's oldest version

	External *ExternalKey `cbor:"33,keyasint,omitempty"` // set if the origin is EXTERNAL_KEY_STORE

	Note *DeletionNote `cbor:"34,keyasint,omitempty"` // set only while a deletion is scheduled
}

// Manager reports whether the key is customer managed or AWS managed.
func (k *Key) Manager() KeyManager {
	if k.Managed != "" {
		return ManagerAWS
	}
	return ManagerCustomer
}

// Current returns the material used for encryption: the newest version that does not wait, or else the first. It
// returns the zero Material before the first import.
func (k *Key) Current() Material {
	if len(k.Materials) == 0 {
		return Material{}
	}
	i := len(k.Materials) - 1
	for i > 0 && k.Materials[i].WaitingSince != 0 {
		i--
	}
	return k.Materials[i]
}

// MaterialVersion returns the material with the given version. It returns false if the version is unknown or marked
// Missing.
func (k *Key) MaterialVersion(version uint32) (Material, bool) {
	for i := len(k.Materials) - 1; i >= 0; i-- {
		if m := k.Materials[i]; m.Version == version {
			return m, !m.Missing
		}
	}
	if m := k.Announced; m != nil && m.Version == version {
		return *m, !m.Missing
	}
	return Material{}, false
}

// NextVersion returns the lowest version number that the key's next material can have.
func (k *Key) NextVersion() uint32 {
	next := k.Newest().Version + 1
	if k.Announced != nil {
		next = max(next, k.Announced.Version+1)
	}
	for _, m := range k.Merged {
		next = max(next, m.Version+1)
	}
	return next
}

// Primary reports whether k is the primary key of a multi-Region key.
func (k *Key) Primary() bool { return k.MultiRegion != nil && k.MultiRegion.Primary == k.Scope.Region }

// Replica reports whether k is a replica key of a multi-Region key.
func (k *Key) Replica() bool { return k.MultiRegion != nil && k.MultiRegion.Primary != k.Scope.Region }

// Due returns the time in Unix milliseconds at which the scheduler must next act on the key: to destroy it, rotate it
// or delete expired material. It returns 0 if nothing is scheduled.
func (k *Key) Due() int64 {
	due, _ := k.DueEvent()
	return due
}

// DueEvent is like Due, but also returns the event that is due, one of ScheduledEvents. The event is "" if nothing is
// scheduled.
func (k *Key) DueEvent() (due int64, event string) {
	sooner := func(at int64, what string) {
		if at > 0 && (due == 0 || at < due) {
			due, event = at, what
		}
	}
	sooner(k.Deletion, EventDeleteKey)
	if k.Rotation != nil && k.State == StateEnabled { // A key in any other state is rotated once it is enabled again.
		sooner(k.Rotation.Next, EventRotateKey)
	}
	for i := range k.Materials {
		if !k.Materials[i].Missing {
			sooner(k.Materials[i].Expires, EventDeleteExpiredKeyMaterial)
		}
	}
	if k.Announced != nil && !k.Announced.Missing {
		sooner(k.Announced.Expires, EventDeleteExpiredKeyMaterial)
	}
	for _, m := range k.Merged {
		sooner(m.Expires, EventDeleteExpiredKeyMaterial)
	}
	return due, event
}

// Alias is an additional name for a key in the same account and region. It can be pointed at another key.
type Alias struct {
	Schema  uint8  `cbor:"0,keyasint"` // always 1
	Scope   Scope  `cbor:"1,keyasint"`
	Name    string `cbor:"2,keyasint"` // with the prefix "alias/"
	KeyID   string `cbor:"3,keyasint"`
	Created int64  `cbor:"4,keyasint"` // Unix milliseconds
	Updated int64  `cbor:"5,keyasint"`
}

// Account is a tenant. The operator account is created when the cluster is initialized.
type Account struct {
	Schema   uint8  `cbor:"0,keyasint"` // always 1
	ID       string `cbor:"1,keyasint"` // 12 digits
	Name     string `cbor:"2,keyasint,omitempty"`
	Operator bool   `cbor:"3,keyasint,omitempty"` // may be granted lockstep:* actions
	Disabled bool   `cbor:"4,keyasint,omitempty"` // a suspension, in the form that releases before 5 can read
	Created  int64  `cbor:"5,keyasint"`
	Alias    string `cbor:"6,keyasint,omitempty"` // display name for the account's users and tools; need not be unique

	Suspended bool `cbor:"7,keyasint,omitempty"`
}

// Stopped reports whether the account is suspended, in either form. Its identities and keys then cannot be used.
func (a *Account) Stopped() bool { return a.Disabled || a.Suspended }

// GrantOperation is an operation that a grant allows.
type GrantOperation string

// GrantOperations lists the operations that a grant can allow, spelled as in AWS KMS.
var GrantOperations = []GrantOperation{
	"Decrypt", "Encrypt", "GenerateDataKey", "GenerateDataKeyWithoutPlaintext", "ReEncryptFrom", "ReEncryptTo", "Sign", "Verify",
	"GetPublicKey", "CreateGrant", "RetireGrant", "DescribeKey", "GenerateDataKeyPair", "GenerateDataKeyPairWithoutPlaintext",
	"GenerateMac", "VerifyMac", "DeriveSharedSecret", "Encapsulate", "Decapsulate",
}

// GrantConstraints restrict a grant to certain encryption contexts. At most one of the two constraints is set.
type GrantConstraints struct {
	EncryptionContextEquals map[string]string `json:"encryption_context_equals,omitempty" cbor:"1,keyasint,omitempty"`
	EncryptionContextSubset map[string]string `json:"encryption_context_subset,omitempty" cbor:"2,keyasint,omitempty"`
}

// Grant lets a principal use a key, in addition to the access that the key policy gives.
type Grant struct {
	Schema            uint8             `cbor:"0,keyasint"` // always 1
	Scope             Scope             `cbor:"1,keyasint"` // the key's scope
	KeyID             string            `cbor:"2,keyasint"`
	ID                string            `cbor:"3,keyasint"` // 64 hex digits
	Name              string            `cbor:"4,keyasint,omitempty"`
	GranteePrincipal  string            `cbor:"5,keyasint"` // ARN
	RetiringPrincipal string            `cbor:"6,keyasint,omitempty"`
	Operations        []GrantOperation  `cbor:"7,keyasint"` // sorted, without duplicates
	Constraints       *GrantConstraints `cbor:"8,keyasint,omitempty"`
	Issuer            string            `cbor:"9,keyasint"`  // ARN of the grant's creator
	IssuingAccount    string            `cbor:"10,keyasint"` // ARN of the account under which the grant was created
	Created           int64             `cbor:"11,keyasint"` // Unix milliseconds
	// Bindings are those of the grantee and the retiring principal; see Policy.Bindings.
	Bindings map[string]string `cbor:"12,keyasint,omitempty"`
}

// KeyUse is the last successful use of a key by one operation, or by one caller.
type KeyUse struct {
	Operation string `cbor:"1,keyasint"`
	At        int64  `cbor:"2,keyasint"` // Unix milliseconds
	EventID   string `cbor:"3,keyasint,omitempty"`
	RequestID string `cbor:"4,keyasint,omitempty"`
	Principal string `cbor:"5,keyasint,omitempty"` // ARN
}

// Usage records the recent uses of a key: the last use by each operation and by each of the most recent callers.
type Usage struct {
	Schema     uint8      `cbor:"0,keyasint"` // always 1
	Scope      Scope      `cbor:"1,keyasint"`
	KeyID      string     `cbor:"2,keyasint"`
	Operations []KeyUse   `cbor:"3,keyasint,omitempty"` // sorted by operation name
	Callers    []KeyUse   `cbor:"4,keyasint,omitempty"` // latest first, at most MaxCallers
	Days       []UseCount `cbor:"5,keyasint,omitempty"` // daily use counts, latest first
}

// MaxCallers is the maximum number of callers kept in a key's Usage.
const MaxCallers = 16

// Policy is a key's JSON policy document, exactly as it was submitted.
type Policy struct {
	Schema   uint8  `cbor:"0,keyasint"` // always 1
	Scope    Scope  `cbor:"1,keyasint"`
	KeyID    string `cbor:"2,keyasint"`
	Document string `cbor:"3,keyasint"`
	// Bindings says which holder of its name each ARN of a user, role or session in an Allow means.
	Bindings map[string]string `cbor:"4,keyasint,omitempty"`
}

// Setting is one replicated setting of the cluster.
type Setting struct {
	Schema uint8  `cbor:"0,keyasint"` // always 1
	Name   string `cbor:"1,keyasint"`
	Value  string `cbor:"2,keyasint"`
	// Longest is set only for revocation_bound. When the setting was last changed, leases under earlier values could
	// still be running. Longest is the longest of those values.
	Longest string `cbor:"3,keyasint,omitempty"`
	Changed int64  `cbor:"4,keyasint,omitempty"` // time of the last change, in Unix milliseconds
}

// Time converts Unix milliseconds to a UTC time.
func Time(ms int64) time.Time { return time.UnixMilli(ms).UTC() }

// When is like Time, but returns nil for 0. It is used for optional time fields in responses.
func When(ms int64) *time.Time {
	if ms == 0 {
		return nil
	}
	t := Time(ms)
	return &t
}
