package gate

import (
	"time"

	"github.com/lockstep-kms/lockstep/auth"
	"github.com/lockstep-kms/lockstep/kms"
)

// WaitMode says how long the answer to a change waits for the members.
type WaitMode uint8

// The wait modes.
const (
	WaitDefault WaitMode = iota // for every member, at most 2 s, when the change takes rights away; else not at all
	WaitAll                     // until no member can honour the old state any more
	WaitNone                    // not at all
)

// Call is one request as a door hands it over. The service does not keep it.
type Call struct {
	Operation *kms.Operation
	Request   any // a pointer to the operation's request type, or to one of XKS
	Auth      auth.Request

	// Refused says why the door cannot read the request. Such a call is only recorded and refused: its caller is not authenticated,
	// and Request is ignored.
	Refused error

	// Malformed says what is wrong with a request that the door can read. The caller gets it once it is authenticated. Request may
	// then be nil.
	Malformed error

	Region    string // "" for the first served one
	RequestID string
	Source    string // the caller's address
	UserAgent string
	Door      string // "rest", ...
	TLS       bool

	// OrAlias is the alias that the request means if the one in Request does not exist: some paths can be read in two ways.
	OrAlias string

	MaxPlaintext       int    // bytes that Encrypt takes from this door, default 4096 as at AWS
	IdempotencyKey     string // "": the call is not retried
	MinEpoch, MinIndex uint64 // the answer must come from this state or a later one; 0: any
	Stale              bool   // a control read may rely on the lease, and need not be confirmed
	Wait               WaitMode
	Timeout            time.Duration // with WaitAll: answer after this long with who is awaited
}

// Result is the answer to a call. With an error only Epoch and Index are set.
type Result struct {
	Answer       any    // a pointer to the operation's answer type, or to one of XKS
	Epoch, Index uint64 // of the state that the decision was made on; for a change, of the change

	// Awaiting names the members that may still honour the old state, if the change was made but WaitAll timed out. It is empty, and
	// not nil, if the node could not find out who they are.
	Awaiting []string
}
