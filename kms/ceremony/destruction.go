package ceremony

import "time"

// The messages that report the remaining copies of deleted keys.
type (
	// DestructionStatusRequest asks where copies of the material of deleted keys may remain.
	DestructionStatusRequest struct {
		// KeyID is the ID or ARN of a deleted key. If it is empty, the response covers the keys deleted in the last
		// seven days.
		KeyID string `json:"-" query:"key" is:"DeletedKey"`
	}

	// DestructionStatusAnswer lists deleted keys, latest first, and how far back each node's log, snapshots and backups
	// reach.
	DestructionStatusAnswer struct {
		Keys   []DeletedKey `json:"keys"`
		Others int          `json:"others,omitempty"` // the number of unlisted keys, which were deleted earlier
		Nodes  []NodeCopies `json:"nodes"`
		// the earlier versions of records that the cluster keeps for a rejoin; absent if it keeps none
		Ancestor *AncestorState `json:"ancestor,omitempty"`
	}

	// AncestorState describes the metadata from before a failover or recovery that is kept for a rejoin. It contains
	// no destroyed key material or secret value.
	AncestorState struct {
		Since   time.Time `json:"since"`   // when the cluster began to keep it
		Records int       `json:"records"` // the number of records
		// when it is removed; absent until every node has been merged or given up
		Until *time.Time `json:"until,omitempty"`
	}

	// DeletedKey describes a deleted key and the places where its encrypted material may remain.
	DeletedKey struct {
		ARN       string    `json:"arn"`
		DeletedAt time.Time `json:"deleted_at"`
		// whether a related multi-Region key in another region still uses the same material
		InUse bool `json:"in_use,omitempty"`
		// whether the nodes still have the keyring keys that encrypted the material
		Keyring KeyringState `json:"keyring"`
		// when the old keyring keys are removed, provided that no record still needs them
		KeyringUntil *time.Time `json:"keyring_until,omitempty"`
		// the copies that may remain, excluding those on nodes that did not respond
		Left []LeftCopy `json:"left"`
	}

	// LeftCopy is a node's log, snapshot or backup that dates from before a key was deleted, and so may still contain
	// the key's material.
	LeftCopy struct {
		Node string   `json:"node"`
		Copy CopyKind `json:"copy"`
		// when the backups are removed, provided that a newer backup exists; absent if unknown
		Until *time.Time `json:"until,omitempty"`
	}

	// NodeCopies reports the age of the oldest copies of the cluster's records that a node keeps.
	NodeCopies struct {
		Node      string     `json:"node"`
		Reason    string     `json:"reason,omitempty"` // why the node's copies are unknown; empty if they are known
		Log       *time.Time `json:"log,omitempty"`
		Snapshots *time.Time `json:"snapshots,omitempty"`
		// the time of the oldest scheduled backup in this node's backup store
		Backups *time.Time `json:"backups,omitempty"`

		// The backups that this node saved automatically before restores, oldest first.
		PreviousStates []PreviousState `json:"previous_states,omitempty"`
		// What this node had when a failover or recovery left it behind.
		FormerStates []FormerState `json:"former_states,omitempty"`
	}

	// PreviousState is a backup that a node saved before a restore replaced the cluster's state.
	PreviousState struct {
		File    string    `json:"file"`     // the path of the backup file on the node that saved it
		SavedAt time.Time `json:"saved_at"` // when the restore took place
		Until   time.Time `json:"until"`    // when the node removes the file, unless deletions are on hold at that time
	}
)

// KeyringState says whether the nodes still have the keyring keys that encrypted some data.
type KeyringState string

// The keyring states.
const (
	KeyringPresent  KeyringState = "present"  // the keys are in use until a rekey replaces them
	KeyringReplaced KeyringState = "replaced" // a rekey replaced the keys, and they will be removed automatically
	KeyringGone     KeyringState = "gone"
)

// CopyKind is a kind of storage in which a node keeps copies of records.
type CopyKind string

// The kinds of copies.
const (
	CopyLog       CopyKind = "log"
	CopySnapshots CopyKind = "snapshots"
	CopyBackups   CopyKind = "backups"

	CopyPreviousState CopyKind = "previous_state" // saved before a restore
	CopyFormerState   CopyKind = "former_state"   // set aside by a rejoin
)

// Copies reports the times of the oldest copies of records that a node keeps. Each time is in Unix milliseconds, or 0
// if the node has no such copy. Nodes send this message to each other.
type Copies struct {
	Node      string `cbor:"0,keyasint"`
	Trouble   bool   `cbor:"1,keyasint,omitempty"` // some copies cannot be read or have not been inspected yet
	Log       int64  `cbor:"2,keyasint,omitempty"`
	Snapshots int64  `cbor:"3,keyasint,omitempty"`
	Backups   int64  `cbor:"4,keyasint,omitempty"` // time of the oldest backup that will be removed automatically
	Keep      int64  `cbor:"5,keyasint,omitempty"` // how long the schedule keeps backups, in ms
	Kept      int64  `cbor:"6,keyasint,omitempty"` // time of the oldest backup that is not removed automatically

	Previous []PreviousState `cbor:"7,keyasint,omitempty"` // backups saved before restores, oldest first
	Former   []FormerState   `cbor:"8,keyasint,omitempty"`

	// when the last discarding of an old keyring began that this node has completed for its own files
	Erased int64 `cbor:"9,keyasint,omitempty"`
	// whether the node seems to lack the disk space for that
	LowOnSpace bool `cbor:"10,keyasint,omitempty"`
}
