package fsm

import (
	"encoding/hex"
	"slices"
	"strconv"
)

// Kind is the type of a record. A kind's number must never change, because it appears in every command, snapshot and
// digest, and in the associated data of every encrypted body.
type Kind uint8

// These are the kinds of records. A few kinds are stored unencrypted (see Kind.Clear), and all others are encrypted. A
// new kind must be added to the table in package fsm/level.
const (
	KindSealConfig    Kind = 1
	KindNode          Kind = 2
	KindAccount       Kind = 3
	KindIdentity      Kind = 4
	KindCredential    Kind = 5
	KindKey           Kind = 6
	KindMaterial      Kind = 7
	KindAlias         Kind = 8
	KindPolicy        Kind = 9
	KindGrant         Kind = 10
	KindSetting       Kind = 11
	KindUsage         Kind = 12
	KindManagedPolicy Kind = 13
	KindProvider      Kind = 14
	KindAuditAnchor   Kind = 15
	KindLevel         Kind = 16 // see level.go
	KindRekey         Kind = 17
	KindStaged        Kind = 18 // see restore.go
	KindRestore       Kind = 19 // see restore.go
	KindOldestTerm    Kind = 20 // see terms.go
	KindSecret        Kind = 21
	KindSecretValue   Kind = 22
	KindMount         Kind = 23
	KindAuthMount     Kind = 24
	KindRevocations   Kind = 25
	KindKeyStore      Kind = 26
	KindSecretID      Kind = 27
	KindStoredToken   Kind = 28
	KindObject        Kind = 29
	KindAncestor      Kind = 30 // see ancestors.go
	KindOpenItem      Kind = 31
	KindSuspension    Kind = 32
	KindApprovers     Kind = 33
	KindApproval      Kind = 34
)

// ApproversID is the id of the only KindApprovers record, which exists while approvals are on.
const ApproversID ID = "on"

// numKinds is one more than the highest kind, so that arrays can be indexed by kind.
const numKinds = len(kindNames)

// numKindsRelease1 is the value that numKinds had in the first release. See tables.appendFloors.
const numKindsRelease1 = int(KindSetting) + 1

var kindNames = [...]string{
	KindSealConfig: "seal config", KindNode: "node", KindAccount: "account", KindIdentity: "identity",
	KindCredential: "credential", KindKey: "key", KindMaterial: "material", KindAlias: "alias",
	KindPolicy: "policy", KindGrant: "grant", KindSetting: "setting",
	KindUsage: "usage", KindManagedPolicy: "managed policy", KindProvider: "identity provider",
	KindAuditAnchor: "audit anchor", KindLevel: "level", KindRekey: "rekey", KindStaged: "staged part", KindRestore: "restore",
	KindOldestTerm: "oldest keyring term", KindSecret: "secret", KindSecretValue: "secret value",
	KindMount:     "mount",
	KindAuthMount: "auth mount", KindRevocations: "list of revoked sessions",
	KindKeyStore: "key store", KindSecretID: "secret id", KindStoredToken: "stored token",
	KindObject: "KMIP object", KindAncestor: "ancestor", KindOpenItem: "open item", KindSuspension: "suspension",
	KindApprovers: "list of approvers", KindApproval: "approval request",
}

// String returns the kind's name, for messages.
func (k Kind) String() string {
	if k.valid() {
		return kindNames[k]
	}
	return "kind " + strconv.Itoa(int(k))
}

func (k Kind) valid() bool { return k > 0 && int(k) < numKinds }

// level returns the level that added the kind.
func (k Kind) level() uint32 {
	switch {
	case k <= KindAuditAnchor:
		return FirstLevel
	case k <= KindSecretValue:
		return 2
	case k <= KindKeyStore:
		return 3
	case k <= KindObject:
		return 4
	}
	return 5
}

// Clear reports whether records of this kind are stored unencrypted.
func (k Kind) Clear() bool {
	switch k {
	case KindSealConfig, KindNode, KindLevel, KindStaged, KindRestore, KindOldestTerm, KindAncestor, KindApprovers:
		return true
	}
	return false
}

// Irreplaceable reports whether records of this kind hold key material or a value, which nobody could make again.
func (k Kind) Irreplaceable() bool {
	return k == KindMaterial || k == KindSecretValue || k == KindObject
}

// ID names a record within its kind: 1 to MaxID raw bytes, opaque to this package.
type ID string

// ScopeID names a scope, which is a set of live records. A scope has a revision and a count of its records.
type ScopeID [16]byte

// String returns the scope id in hexadecimal.
func (s ScopeID) String() string { return hex.EncodeToString(s[:]) }

// TxnID names a transaction, for safe retries. It is never zero.
type TxnID [16]byte

// String returns the transaction id in hexadecimal.
func (t TxnID) String() string { return hex.EncodeToString(t[:]) }

// Ref identifies a record by kind and id.
type Ref struct {
	Kind Kind
	ID   ID
}

// String returns the kind and the id, in hexadecimal.
func (r Ref) String() string { return r.Kind.String() + " " + hex.EncodeToString([]byte(r.ID)) }

// Record is a record as returned by a View. It is a copy that the caller owns.
type Record struct {
	Revision uint64 // chosen by the writer; increases with every write to this id
	Term     uint32 // number of the keyring's key that encrypted Body; 0 for clear text
	Deleted  bool   // the record is a tombstone
	Stamp    int64  // log time of the last write, in ms
	Body     []byte
	Scopes   []ScopeID // see Write.Scopes
}

// Guard makes a transaction fail if a record has changed since the proposer read it.
type Guard struct {
	Kind     Kind
	ID       ID
	Revision uint64 // expected revision of the live record; 0 expects no live record
}

// ScopeGuard makes a transaction fail unless a scope has the expected revision, or stays below a number of records.
type ScopeGuard struct {
	Scope    ScopeID
	Exact    bool
	Revision uint64 // if Exact, the expected revision of the scope; 0 expects an empty scope
	Below    uint64 // if not Exact, the scope must have fewer records than this
}

// Write stores one record. It sets the revision of each of the record's old and new scopes to the index of the command.
type Write struct {
	Kind     Kind
	ID       ID
	Revision uint64 // must exceed the record's old revision (even a tombstone's) and View.Floor(Kind)
	Term     uint32 // 0 if and only if the kind is stored in clear text
	Delete   bool   // replace the record with a tombstone that holds Body
	Body     []byte // 1 to MaxBody bytes, or to MaxValueBody for a secret's value
	// Scopes are the scopes of a live record. A tombstone is in none. From StorageLevel it may name its owner here.
	Scopes []ScopeID
}

// Txn is a transaction. If all guards hold, all writes are applied. Otherwise none are.
type Txn struct {
	ID      TxnID
	Request [32]byte // keyed hash of the request, which distinguishes a retry from a different request with the same id
	Event   string   // unencrypted name of the event, 1 to MaxEvent bytes of [a-z._]

	// Based is the time, in ms, at which the proposing node built this transaction: the later of View.LogTime() and the
	// node's clock. If this time is too old, the transaction is refused as Stale: the state may already have applied
	// and forgotten it. The transaction is also refused if the time is more than BasedAhead in the future. A retry
	// after an unknown outcome keeps the original time.
	Based int64

	Long        bool // remember the transaction for LongMemory, not ShortMemory
	Guards      []Guard
	ScopeGuards []ScopeGuard
	Writes      []Write
}

// These are durations of log time, in milliseconds. The state remembers the id of an applied transaction in order to
// recognize retries. It stops accepting the transaction some time before it forgets the id. That margin is BasedAhead,
// so a transaction is not applied twice even if the clock of the proposing node is ahead by up to BasedAhead.
const (
	ShortMemory = 120_000 // how long a transaction id is remembered
	LongMemory  = 630_000 // how long a transaction id is remembered if Txn.Long is set
	BasedAhead  = 30_000  // how far ahead of log time Txn.Based may be

	// TombstoneAge is the age, in log time, at which DropTombstones drops a tombstone.
	TombstoneAge = 7 * 24 * 3600 * 1000
)

// These are the limits on the contents of a command.
const (
	MaxCommand     = 256 << 10 // bytes of one command
	MaxTxns        = 1024      // transactions of one command
	MaxID          = 64        // bytes of an ID
	MaxEvent       = 64        // bytes of an event name
	MaxBody        = 128 << 10 // bytes of a record body
	MaxScopes      = 8         // scopes of one record
	MaxGuards      = 256       // guards of one transaction
	MaxScopeGuards = 64        // scope guards of one transaction
	MaxWrites      = 256       // writes of one transaction
)

// From level 3, a secret's value may be larger than other bodies. A transaction that writes one may then exceed
// MaxCommand, and is the only one in its command. It has room for two values, since a merge writes the current value
// again after one from a backup.
const (
	MaxValueBody    = 1<<20 + 4<<10
	MaxValueCommand = MaxCommand + 2*MaxValueBody
)

// maxBody returns the largest body of a record of this kind.
func (k Kind) maxBody() int {
	if k == KindSecretValue {
		return MaxValueBody
	}
	return MaxBody
}

// maxCommand returns the largest size of a command with these transactions.
func maxCommand(txns ...Txn) int {
	if len(txns) == 1 && slices.ContainsFunc(txns[0].Writes, func(w Write) bool { return w.Kind == KindSecretValue }) {
		return MaxValueCommand
	}
	return MaxCommand
}

// Status is the result of applying a transaction.
type Status uint8

// These are the possible results of a transaction. Only Applied changes the state.
const (
	Applied  Status = iota + 1 // all writes were applied
	Repeated                   // the same id and request were already applied, at Outcome.Index
	Conflict                   // a guard failed; the caller should decide again on a fresh view
	Mismatch                   // the id was already used for a different request
	Full                       // no more transactions can be remembered for retries
	// Stale means that a written revision is too low (see Write.Revision), or that Txn.Based is out of range. Handle it
	// like Conflict.
	Stale
	Invalid // the transaction is malformed; Apply never returns this status, but stops the node instead
)

var statusNames = [...]string{
	Applied: "applied", Repeated: "repeated", Conflict: "conflict", Mismatch: "mismatch",
	Full: "full", Stale: "stale", Invalid: "invalid",
}

// String returns the status in one word.
func (s Status) String() string {
	if int(s) < len(statusNames) && s > 0 {
		return statusNames[s]
	}
	return "status " + strconv.Itoa(int(s))
}

// Outcome is the result of one transaction.
type Outcome struct {
	Status Status
	Index  uint64 // index at which the transaction was applied (first applied, for Repeated) or refused
	Detail string // reason for a refusal, for messages; contains no record body and no readable name
	Refs   []Ref  // records that were written (by the first application, for Repeated)
}

// Checkpoint is the result of a checkpoint command.
type Checkpoint struct {
	Index  uint64
	Digest [32]byte
}

// Dropped is the result of a command that drops tombstones.
type Dropped struct {
	Count int  // number of tombstones dropped
	More  bool // More tombstones are old enough, so the caller should propose the command again.
}

// Change describes one applied transaction in the change feed.
type Change struct {
	Index uint64
	Stamp int64 // log time, in ms
	Event string
	Refs  []Ref // records written; read them from the batch's View
}
