package ceremony

import "time"

// The messages about what is left of deleted keys.
type (
	// DestructionStatusRequest asks where material of deleted keys may be left.
	DestructionStatusRequest struct {
		KeyID string `json:"-" query:"key" is:"DeletedKey"` // key id or key ARN; "": those that were deleted in the last seven days
	}

	// DestructionStatusAnswer lists deleted keys, the latest first, and how old the copies are that the nodes keep.
	DestructionStatusAnswer struct {
		Keys   []DeletedKey `json:"keys"`
		Others int          `json:"others,omitempty"` // keys that were deleted before these
		Nodes  []NodeCopies `json:"nodes"`
	}

	// DeletedKey is a key that was deleted, and where sealed material of it may be left.
	DeletedKey struct {
		ARN          string       `json:"arn"`
		DeletedAt    time.Time    `json:"deleted_at"`
		InUse        bool         `json:"in_use,omitempty"`        // the same multi-Region key lives in another region, with the same material
		Keyring      KeyringState `json:"keyring"`                 // whether the nodes have the keys that its material was sealed under
		KeyringUntil *time.Time   `json:"keyring_until,omitempty"` // when those keys go, if no record is left by then
		Left         []LeftCopy   `json:"left"`                    // without the copies of nodes that did not answer
	}

	// LeftCopy is a copy that a node has kept since before a key was deleted.
	LeftCopy struct {
		Node  string     `json:"node"`
		Copy  CopyKind   `json:"copy"`
		Until *time.Time `json:"until,omitempty"` // when backups go, once there is a newer one; nil: not known
	}

	// NodeCopies says how old the oldest copies of the cluster's records are that a node keeps.
	NodeCopies struct {
		Node      string     `json:"node"`
		Reason    string     `json:"reason,omitempty"` // why the node's copies are not known; "": they are known
		Log       *time.Time `json:"log,omitempty"`
		Snapshots *time.Time `json:"snapshots,omitempty"`
		Backups   *time.Time `json:"backups,omitempty"` // scheduled backups, in the place that this node uses

		// The states that this node saved before restores, the oldest first.
		PreviousStates []PreviousState `json:"previous_states,omitempty"`
	}

	// PreviousState is a backup that a node saved before a restore replaced the cluster's state.
	PreviousState struct {
		File    string    `json:"file"`     // its path on that node
		SavedAt time.Time `json:"saved_at"` // when the restore took place
		Until   time.Time `json:"until"`    // when the node removes it, unless deletions are held then
	}
)

// KeyringState says whether nodes have the keys that something was sealed under.
type KeyringState string

// The states of such keys.
const (
	KeyringPresent  KeyringState = "present"  // until a rekey replaces them
	KeyringReplaced KeyringState = "replaced" // by a rekey; they go by themselves
	KeyringGone     KeyringState = "gone"
)

// CopyKind is where a node keeps copies of records.
type CopyKind string

// The kinds of copies.
const (
	CopyLog       CopyKind = "log"
	CopySnapshots CopyKind = "snapshots"
	CopyBackups   CopyKind = "backups"

	CopyPreviousState CopyKind = "previous_state" // saved before a restore
)

// Copies dates the oldest copies of records that a node keeps, in ms of log time, or 0 if it has none. Nodes exchange this message.
type Copies struct {
	Node      string `cbor:"0,keyasint"`
	Trouble   bool   `cbor:"1,keyasint,omitempty"` // some of them cannot be read, or were not looked at yet
	Log       int64  `cbor:"2,keyasint,omitempty"`
	Snapshots int64  `cbor:"3,keyasint,omitempty"`
	Backups   int64  `cbor:"4,keyasint,omitempty"` // that the schedule removes
	Keep      int64  `cbor:"5,keyasint,omitempty"` // how long it keeps them, ms
	Kept      int64  `cbor:"6,keyasint,omitempty"` // backups that it does not remove

	Previous []PreviousState `cbor:"7,keyasint,omitempty"` // the oldest first
}
