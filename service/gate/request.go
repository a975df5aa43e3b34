package gate

import (
	"context"
	"log/slog"
	"reflect"
	"time"

	"github.com/lockstep-kms/lockstep/auth"
	"github.com/lockstep-kms/lockstep/auth/policy"
	"github.com/lockstep-kms/lockstep/internal/secret"
	"github.com/lockstep-kms/lockstep/internal/trace"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/catalog"
)

// Request holds the state of one call while the gate serves it. Only the goroutine that runs Gate.Do may use it.
//
// The handlers of operations see only the exported fields. They must not modify them, except that they may set Key. The
// unexported fields are the gate's own bookkeeping, which handlers change through methods.
type Request struct {
	Ctx       context.Context // Ctx is the context passed to Do. It identifies the request in log lines.
	Call      *Call
	Op        *kms.Operation
	Principal *auth.Principal
	Scope     kms.Scope     // the caller's account and the call's region
	View      *catalog.View // snapshot of the state; during one run of the handler, only StartItem changes it
	Key       kms.KeyRef    // the key that the request is about
	DryRun    bool          // the caller only asks whether the request would succeed

	// These fields are copied from Config. Less common dependencies are available through methods.
	Partition string
	Node      NodeState
	Cluster   Cluster
	Logger    *slog.Logger

	gate    *Gate
	handler *Handler
	route   *Route // set if the dialect has resolved the call to another operation
	skipped []int  // see ReportSkipped
	warning string // see Warn
	traceID trace.ID
	started time.Time
	delayed time.Duration // by backOff, which is deliberate and so is no latency

	parsed
	decision
	recorded
	outcome
}

// newRequest returns a request that has no operation, caller or view yet.
func (s *Gate) newRequest(ctx context.Context, c *Call) *Request {
	return &Request{
		Ctx: ctx, Call: c, gate: s, started: s.Now(),
		Partition: s.Partition, Node: s.Node, Cluster: s.Cluster, Logger: s.Logger,
	}
}

// parsed holds the results of validating the request message.
type parsed struct {
	checked   bool     // whether validation has run
	malformed error    // validation error from the check or the door
	tokens    []string // grant tokens, already checked for syntax
}

// decision holds the state of authorizing and running the request on one view of the catalog. If the gate switches to a
// newer view, it runs the request again.
type decision struct {
	pin        catalog.Pin // keeps the catalog from being wiped while the request reads it
	isPinned   bool        // whether pin has been acquired and not yet released
	confirmed  bool        // The view includes everything that was committed when the request arrived.
	confirmErr error       // error from the failed attempt to confirm the view
	leased     bool        // The request is served under the lease, without asking the leader.
	validUntil int64       // see ValidUntil

	workLeft      policy.Work // remaining budget for policy evaluation
	loopWorkSpent policy.Work // budget spent on earlier items; see NextItem
	turn          heldTurn
	viewOutdated  bool            // A newer view appeared while the request waited for its turn.
	waited        bool            // The request has waited long since the last Recheck.
	restarts      int             // how often Recheck has found the view outdated
	query         auth.Query      // query of the latest decision on a key
	facts         Facts           // facts of the latest decision
	effect        policy.Effect   // effect of the latest decision
	cacheBuf      [2]cachedValues // initial storage for the values that Facts caches

	item         any // message of the current item of a batch; see StartItem
	itemsCharged int // index of the last item that was counted against the caller's quota

	proxyWait   time.Duration // time spent in CallProxy
	calledProxy bool

	sawContext bool // A policy or a grant has read the encryption context.

	changing    bool       // Each attempt reads through a view that records.
	answerAfter func() any // see Change
}

// outcome is the result of the call.
type outcome struct {
	epoch, index uint64 // version of the state that the response reports
	applied      bool   // whether a change was applied
	shortMemory  bool   // The cluster keeps the transaction's id only for fsm.ShortMemory.
	answer       any    // response passed to finish; wiped if it is not sent

	generatedMaterial secret.Bytes    // material of the key being created
	generatedPublic   []byte          // see GeneratePair
	used              [2]*catalog.Key // keys to record as used if the call succeeds
	usedKeyCount      int
	pendingDeletion   *catalog.Key // key that was refused because it is pending deletion

	onceCache map[reflect.Type]any // values cached by Once
	redeemed  *redeemedShares      // shares redeemed by KeyShares
}

// Once calls find and caches a successful result for the rest of the request. If the gate runs the handler again, Once
// returns the cached value. The type T is the cache key.
func Once[T any](r *Request, find func() (T, error)) (T, error) {
	key := reflect.TypeFor[T]()
	if before, ok := r.onceCache[key]; ok {
		return before.(T), nil
	}
	now, err := find()
	if err == nil {
		if r.onceCache == nil {
			r.onceCache = map[reflect.Type]any{}
		}
		r.onceCache[key] = now
	}
	return now, err
}

// Release ends the request's use of the catalog. Sealing the node waits up to a few seconds for all requests to do so.
// Release may be called more than once.
func (r *Request) Release() {
	r.EndTurn()
	if r.isPinned {
		r.isPinned = false
		r.pin.Unpin()
	}
}

// CheckSealing returns CodeSealed once sealing has begun. From then on the view no longer changes.
func (r *Request) CheckSealing() error { return r.pin.Sealing() }

// sealing returns a channel that is closed when sealing begins to wait for this request, or nil if it never will.
func (r *Request) sealing() <-chan struct{} {
	if !r.isPinned {
		return nil
	}
	return r.pin.Done()
}

// SetWebIdentity makes a web identity the caller, after the operation has verified its token. The audit record then
// belongs to the principal's account.
func (r *Request) SetWebIdentity(p *auth.Principal) {
	r.Principal, r.Scope.Account = p, p.Account
	r.Call.Authenticated = true
}
