// Package check judges what users and operators saw of a cluster against its promises. It is a pure function of that history, and knows
// nothing of how the cluster works or whether it was simulated.
package check

import (
	"fmt"
	"time"
)

// History is everything that was seen in one run. Times count from its beginning, on the observers' one clock.
type History struct {
	Ops         []Op
	Decryptions []Decryption
	Answers     []Answer
	Trails      map[string]Trail // by node
	States      []State
	Disagreed   []string // what nodes said when they found that their states differ

	Deletions []Deletion      // what people asked for, in order
	Waits     []time.Duration // the calendar time after each stretch of days through which the cluster ran
	Disasters []Disaster
	Salvaged  []Decryption // verdicts at the very end, when all advice has been followed

	Upgraded   time.Duration // when the last member first ran the new release
	LevelTaken time.Duration // when a node first showed the new level; 0: none did

	Misreport string // a ceremony whose answer contradicts what took place, or ""

	Internal string // an answer or a log line in which a node blames itself, as after a panic, or ""
	Stuck    string // why the cluster did not come back after all faults had ended, or ""
}

// Op is one operation on one object, with all its retries. An object has a value, "" while it does not exist.
type Op struct {
	Object     string
	Verb       Verb
	Value      string
	Outcome    Outcome
	Begin, End time.Duration
	Node       string // that was asked last
	WaitAll    bool   // the answer said that every node honours the change
	Final      bool   // a read after all faults had ended
}

func (o Op) String() string {
	text := fmt.Sprintf("%.4f to %.4f at %s: %s %s %q: %s", o.Begin.Seconds(), o.End.Seconds(), o.Node, o.Verb, o.Object, o.Value, o.Outcome)
	if o.WaitAll {
		text += ", wait=all"
	}
	return text
}

// Verb is what an operation does.
type Verb string

// The verbs.
const (
	Read    Verb = "read"    // saw Value
	Write   Verb = "write"   // sets Value
	Create  Verb = "create"  // likewise, and is refused if the object exists
	Change  Verb = "change"  // likewise, and is refused if it does not
	Add     Verb = "add"     // counts one more; "" is 0
	Use     Verb = "use"     // cryptography that needs the object, a right, to be Granted; a node may be behind by the Bound
	Backup  Verb = "backup"  // of all objects; Value names it
	Restore Verb = "restore" // of the backup that Value names
	Merge   Verb = "merge"   // may bring back what was counted in another history, and changes nothing else
)

// The values of a right.
const (
	Granted = "granted"
	Revoked = ""
)

// Bound is the object whose value is the revocation bound, a duration.
const Bound = "revocation bound"

// Outcome is what the caller was told.
type Outcome string

// The outcomes.
const (
	Done    Outcome = "done"
	Refused Outcome = "refused" // because of the object's value
	Failed  Outcome = "failed"  // nothing happened, and nothing will
	Unknown Outcome = "unknown" // it may take effect at any later time
)

// Decryption is a node's verdict on a ciphertext that the cluster had returned.
type Decryption struct {
	Made, At time.Duration
	Node     string
	Key      string
	Lasting  bool   // its key version is older than every backup
	Wrong    string // what came in place of the plaintext, or ""
}

// Answer is one call that a node answered.
type Answer struct {
	Node, RequestID string
	Begin, End      time.Duration
	Stranger        bool // the caller may not have been authenticated: the trail may only count it
}

// Trail is what a node's audit files hold in the end.
type Trail struct {
	Recorded map[string]bool // request ids
	Counted  int             // calls of strangers that share a record
	Crashes  []time.Duration // by when the node had ended without notice, in order: its last counts may be lost
	Unsynced time.Duration   // when power last failed under 'durability: write': records from before may be lost
}

// State is the digest that a node had at an index.
type State struct {
	Node         string
	Epoch, Index uint64
	Digest       [32]byte
}
