// Package check verifies what users and operators observed of a cluster against the cluster's guarantees. It is a pure
// function of that history, and knows nothing of how the cluster works or whether it was simulated.
package check

import (
	"fmt"
	"time"
)

// History holds everything that was observed in one run. Times are measured from the start of the run, on a single
// clock shared by all observers.
type History struct {
	Ops                []Op
	Decryptions        []Decryption
	Answers            []Answer
	Trails             map[string]Trail // by node
	States             []State
	DivergenceWarnings []string // messages from nodes that found that their states differ

	Deletions        []Deletion      // requests about key deletions, in order
	WaitEnds         []time.Duration // the end of each period in which the cluster ran idle for days
	Disasters        []Disaster
	FinalDecryptions []Decryption // results of decrypting again at the end, after the attempts to get lost keys back
	// FinalValues holds the values that the secret of each folder has at the end.
	FinalValues map[string][]string
	KeyVersions []KeyVersion
	CountedUses []CountedUse
	Approvals   Approvals

	ObjectCalls  []ObjectCall      // in the order of their ends
	FinalObjects map[string]string // the name of each KMIP object that clients see at the end, by id

	Sites       map[string]string        // the site of each node
	KeysCreated map[string]time.Duration // when each key was acknowledged, except the keys that the run began with
	Failovers   []Failover               // in order
	Duties      []Duty
	Probes      []Attempt // decryptions of a ciphertext whose key every node has
	Outages     []Attempt // calls of users that a cluster with sites could not serve
	// InterruptedRestores lists when restores were interrupted without taking effect.
	InterruptedRestores []time.Duration
	AfterRejoins        []RevokedRight
	Resources           []Resource
	Retirements         []Retirement
	NoReminder          string // a change that was missing while the status did not say so, or ""
	WrongTakeover       string // a failover that took place although it had to be refused, or ""

	UpgradedAt   time.Duration // when the last member first ran the new release
	LevelTakenAt time.Duration // when a node first reported the new format level; 0 if none did

	UnrecordedChange string // an applied change that a search of the audit logs does not show correctly, or ""
	WrongVerdict     string // a result of the audit verifier that is not true, or ""

	Misreport string // a ceremony whose response contradicts what happened, or ""

	InternalError string // a response or log line that reports an internal error, such as a panic, or ""
	StuckReason   string // why the cluster did not recover after all faults had ended, or ""
}

// Op is one operation on one object, including all its retries. Every object has a value, which is "" while the object
// does not exist.
type Op struct {
	Object     string
	Verb       Verb
	Value      string
	Outcome    Outcome
	Begin, End time.Duration
	Node       string // the node that got the last attempt
	WaitAll    bool   // whether the response confirmed that every node honors the change
	Final      bool   // whether this is a read made after all faults had ended
	Repeated   bool   // whether an attempt before the last had an unknown outcome

	Folder FolderCall // set if the object is a folder

	// stray is set if an attempt that was never committed may be in a log that a failover left behind. A merge cannot
	// tell it from an acknowledged change, and adds it too.
	stray bool
}

func (o Op) String() string {
	text := fmt.Sprintf("%.4f to %.4f at %s: %s %s %q: %s", o.Begin.Seconds(), o.End.Seconds(), o.Node, o.Verb, o.Object, o.Value, o.Outcome)
	if o.Folder.Action != "" {
		text += fmt.Sprintf(", %+v", o.Folder)
	}
	if o.WaitAll {
		text += ", wait=all"
	}
	return text
}

// Verb is what an operation does.
type Verb string

// The verbs.
const (
	Read   Verb = "read"   // observed Value
	Write  Verb = "write"  // sets Value
	Create Verb = "create" // sets Value, but is refused if the object exists
	Change Verb = "change" // sets Value, but is refused if the object does not exist
	Add    Verb = "add"    // increments a count, where "" means 0
	Edit   Verb = "edit"   // changes a folder
	// Use is a cryptographic operation. Its object is a permission, whose value must be Granted. A node may still allow
	// the operation for up to the revocation bound after the permission was revoked.
	Use     Verb = "use"
	Backup  Verb = "backup"  // backs up all objects under the name Value
	Restore Verb = "restore" // restores the backup named Value
	Merge   Verb = "merge"   // merges in a backup, which may bring back Adds that a restore has undone
)

// The values of an object that stands for a permission.
const (
	Granted = "granted"
	Revoked = ""
)

// Bound is the object whose value is the revocation bound, a duration.
const Bound = "revocation bound"

// Outcome is the result of an operation as the caller saw it.
type Outcome string

// The outcomes.
const (
	Done    Outcome = "done"
	Refused Outcome = "refused" // refused because of the object's value
	Failed  Outcome = "failed"  // did not take effect and never will
	Unknown Outcome = "unknown" // may take effect at any later time
)

// Decryption is the result of asking a node to decrypt a ciphertext that the cluster had returned, or to verify
// such a signature.
type Decryption struct {
	EncryptedAt, At    time.Duration
	EncryptedBy, Node  string
	Key                string
	KeyPredatesBackups bool   // whether the key version is older than every backup
	WrongResult        string // the result received instead of the plaintext; "" if decryption succeeded
}

// Answer records a call to which a node responded.
type Answer struct {
	Node, RequestID string
	Begin, End      time.Duration
	// MaybeUnauthenticated is true if the caller may have been unauthenticated. Such a call needs no audit record of
	// its own. It is enough that a summary record counts the call.
	MaybeUnauthenticated bool
	OutcomeUnknown       bool // The response was outcome_unknown, which is also what an intent alone says.
	Succeeded            bool
}

// Trail summarizes a node's audit files at the end of the run.
type Trail struct {
	Recorded             map[string]bool // request ids
	Intended             map[string]bool // request ids of intents
	LostIntents          []string        // request ids of the intents that a power cut removed from all files
	UnauthenticatedCount int             // number of unauthenticated calls counted in summary records
	// Crashes holds, in order, a time just after each crash of the node. The summary records for the last calls before
	// a crash may be missing.
	Crashes         []time.Duration
	MayBeLostBefore time.Duration // time of the last power cut under 'durability: write'; earlier records may be lost
}

// State is the digest that a node had at an index.
type State struct {
	Node         string
	Epoch, Index uint64
	Digest       [32]byte
}
