package gate

import (
	"time"

	"github.com/lockstep-kms/lockstep/auth"
	"github.com/lockstep-kms/lockstep/kms"
)

// WaitMode says how long the response to a change waits for the other members to apply the change.
type WaitMode uint8

// The wait modes.
const (
	// WaitDefault waits up to 2 s for every member if the change revokes permissions, and otherwise does not wait.
	WaitDefault WaitMode = iota
	WaitAll              // WaitAll waits until no member can act on the old state any more.
	WaitNone             // WaitNone does not wait.
)

// Call is one request as a door passes it to the gate. The service does not retain it.
type Call struct {
	Operation *kms.Operation
	Request   any // pointer to the operation's request type, or to an XKS request type
	Auth      auth.Request

	// Refused is set if the door could not read the request. Such a call is only audited and refused. Its caller is not
	// authenticated, and Request is ignored.
	Refused error

	// Malformed is set if the door could read the request but found it invalid. The caller gets this error after being
	// authenticated. Request may then be nil.
	Malformed error

	Region    string // "" means the first served region
	RequestID string
	Source    string // the caller's address
	UserAgent string
	Door      string // name of the door, such as "rest"
	TLS       bool

	// OrAlias is a fallback alias that is used if the alias in Request does not exist. It is needed because some paths
	// can be parsed in two ways.
	OrAlias string

	MaxPlaintext       int    // Encrypt's size limit in bytes for this door; default 4096, as at AWS
	IdempotencyKey     string // "" if the call will not be retried
	MinEpoch, MinIndex uint64 // oldest state that may serve the call; 0 means any
	Stale              bool   // lets a control read rely on the lease instead of confirming the view
	Wait               WaitMode
	// Timeout limits WaitAll. When it expires, the response names the members that are still awaited.
	Timeout time.Duration
}

// Result is the response to a call. If the call failed, only Epoch and Index are set.
type Result struct {
	Answer any // pointer to the operation's response type, or to an XKS response type
	// Epoch and Index identify the state on which the call was decided or, for a change, the state that the change
	// produced.
	Epoch, Index uint64

	// Awaiting names the members that may still act on the old state, if the change was made but WaitAll timed out. It
	// is empty but not nil if the node could not determine those members.
	Awaiting []string
}
