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
	// WaitDefault waits up to 2 s for the members in contact, but only if the change revokes permissions.
	WaitDefault WaitMode = iota
	WaitAll              // WaitAll waits until no member can act on the old state any more.
	WaitNone             // WaitNone does not wait.
	WaitPresent          // WaitPresent waits as WaitDefault does for a change that revokes permissions.
)

// AWSDoor is the Call.Door of the AWS KMS API, which keeps the limits of AWS.
const AWSDoor = "awskms"

// Call is one request as a door passes it to the gate. The gate keeps no reference to the Call after Do returns.
type Call struct {
	Operation *kms.Operation
	Request   any // pointer to the operation's request type, or to an XKS request type
	Auth      auth.Request

	// Refused is set if the door could not read the request. The gate then only audits the call and returns this error.
	// It does not authenticate the caller, and it ignores Request.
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

	// Dialect holds the additional rules of the API. It is nil if the API has none.
	Dialect Dialect

	// FallbackAlias is a second alias name that the request may mean. It is used if the alias in Request does not
	// exist. A REST path that ends in alias/a, for example, can name either alias/alias/a or alias/a.
	FallbackAlias string

	MaxPlaintext       int    // Encrypt's size limit in bytes for this door; default 4096, as at AWS
	DefaultPlaintext   int    // replaces that default
	IdempotencyKey     string // "" if the call will not be retried
	MinEpoch, MinIndex uint64 // oldest replicated state that may serve the call; 0 means any
	AllowStale         bool   // lets a read use this node's state without checking with the leader
	Wait               WaitMode
	// Timeout limits the wait under WaitAll. When it expires, Result.Awaiting names the members that are still behind.
	Timeout time.Duration

	// NoCreate keeps the call from creating anything on first use, such as a managed key. The call fails instead.
	NoCreate bool

	// Capacity is nil if the call did not come through a door.
	Capacity Capacity

	// AuditBytes is set by Do to the size of the call's audit records.
	AuditBytes int
	// Authenticated is set by Do if the caller has presented valid credentials.
	Authenticated bool
}

// Capacity is what a request holds of the node's slots and memory.
type Capacity interface {
	// Reserve reserves memory for stored data, which can be far larger than the request that reads it.
	Reserve(bytes int) error
	// MoveToWaitingRoom frees the request's slot, or returns why it may not go on waiting; see Request.Wait.
	MoveToWaitingRoom(shares ...string) error
}

// Result is the response to a call. If the call failed, only Epoch and Index are set.
type Result struct {
	Answer any // pointer to the operation's response type, or to an XKS response type
	// Epoch and Index identify a version of the replicated state. For a change, it is the version that the change
	// produced. For any other call, it is the version that the call read.
	Epoch, Index uint64

	// Awaiting names the members that may still act on the old state, if the change was made but WaitAll timed out. It
	// is empty but not nil if the node could not determine those members.
	Awaiting []string
	// AwaitingSites describes the sites of those members. After a revocation without WaitAll, it describes the sites
	// that are out of contact and may still serve.
	AwaitingSites []kms.AwaitedSite
	// Unconfirmed names the members that a wait other than WaitAll skipped or gave up on, and that may still serve.
	Unconfirmed []string
	// SkippedVersions lists the versions that a change named but that do not exist.
	SkippedVersions []int
	// Warning tells a caller that the request may not have done what was meant.
	Warning string
}

// ReportSkipped sets Result.SkippedVersions.
func (r *Request) ReportSkipped(versions []int) { r.skipped = versions }

// Warn sets Result.Warning.
func (r *Request) Warn(text string) { r.warning = text }
