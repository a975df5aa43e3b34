package gate

import (
	"context"
	"log/slog"
	"reflect"
	"time"

	"github.com/lockstep-kms/lockstep/auth"
	"github.com/lockstep-kms/lockstep/auth/policy"
	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/internal/secret"
	"github.com/lockstep-kms/lockstep/internal/trace"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/catalog"
)

// Request is one call while it is served. It belongs to the goroutine of Do.
//
// The exported fields are all that an operation sees of the call. Operations only read them, except that the check of
// an operation may set Key. Everything else is the gate's bookkeeping, which operations change through methods.
type Request struct {
	Ctx       context.Context // Ctx is the context passed to Do. It identifies the request in log lines.
	Call      *Call
	Op        *kms.Operation
	Principal *auth.Principal
	Scope     kms.Scope     // the caller's account and the call's region
	View      *catalog.View // View changes only between decisions.
	Key       kms.KeyRef    // the key that the request is about
	DryRun    bool          // the caller only asks whether the request would succeed

	// These dependencies are the ones in Config. Methods return those that few operations need.
	Partition string
	Node      NodeState
	Cluster   Cluster
	Logger    *slog.Logger

	gate    *Gate
	handler *Handler
	traceID trace.ID
	started time.Time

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

// parsed is what the operation's check has read from the message.
type parsed struct {
	checked   bool     // whether validation has run
	malformed error    // validation error from the check or the door
	tokens    []string // grant tokens, already checked for syntax
}

// decision has the state that a decision is based on, and what allowed it. When the view changes, the request is
// decided again.
type decision struct {
	hold       catalog.Hold
	held       bool
	confirmed  bool  // The view includes everything that was committed when the request arrived.
	confirmErr error // error from the failed attempt to confirm the view
	leased     bool  // The response relies on the lease, not on a confirmed view.

	work          policy.Work     // remaining budget for policy evaluation
	loopWorkSpent policy.Work     // budget spent on earlier items; see NextItem
	releaseTurn   func()          // releases the CPU turn; see TakeTurn
	viewOutdated  bool            // A newer view appeared while the request waited for its turn.
	query         auth.Query      // query of the latest decision on a key
	facts         Facts           // facts of the latest decision
	effect        policy.Effect   // effect of the latest decision
	keptBuf       [2]cachedValues // initial storage for the values that Facts caches

	sawContext bool // A policy or a grant has read the encryption context.

	// Guarding makes the request collect the records that authorize it, so that its transaction can guard them.
	guarding bool
	reads    []auth.Decision  // policy decisions that authorized the change
	granted  []fsm.Guard      // guards on the grants and accounts that authorized the change
	scanned  []fsm.ScopeGuard // guards on the scopes that were scanned to authorize the change
}

// outcome is the result of the call.
type outcome struct {
	epoch, index uint64 // state position reported in the response
	applied      bool   // whether a change was applied
	shortMemory  bool   // The change is remembered only for fsm.ShortMemory.
	answer       any    // response passed to finish; wiped if it is not sent

	generated       secret.Bytes    // material of the key being created
	used            [2]*catalog.Key // keys to record as used if the call succeeds
	usedKeys        int
	pendingDeletion *catalog.Key // key that was refused because it is pending deletion

	onceCache map[reflect.Type]any // values cached by Once
	redeemed  *redeemedShares      // shares redeemed by KeyShares
}

// Once calls find and caches a successful result for the rest of the request, so that repeated decisions see the same
// value. The type T is the cache key.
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

// Release releases the request's hold on the catalog. The catalog cannot be sealed while a request holds it. Release
// may be called more than once.
func (r *Request) Release() {
	r.endTurn()
	if r.held {
		r.held = false
		r.hold.Release()
	}
}

// CheckSealed returns CodeSealed once the node was sealed without waiting for this request. Call it after a long wait.
func (r *Request) CheckSealed() error { return r.hold.Err() }

// CheckSealing returns CodeSealed once sealing has begun. From then on the view no longer changes.
func (r *Request) CheckSealing() error { return r.hold.Sealing() }

// SetWebIdentity makes a web identity the caller, after the operation has verified its token. The audit record then
// belongs to the principal's account.
func (r *Request) SetWebIdentity(p *auth.Principal) { r.Principal, r.Scope.Account = p, p.Account }
