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
	Ctx       context.Context // the context of Do; log lines name the request by it
	Call      *Call
	Op        *kms.Operation
	Principal *auth.Principal
	Scope     kms.Scope     // the caller's account and the call's region
	View      *catalog.View // changes between decisions only
	Key       kms.KeyRef    // that the request is about
	DryRun    bool          // the caller only asks whether the request would succeed

	// These dependencies are the ones in Config. Methods return those that few operations need.
	Partition string
	Node      NodeState
	Cluster   Cluster
	Logger    *slog.Logger

	gate    *Gate
	handler *Handler
	traced  trace.ID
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
	checked   bool     // check has run
	malformed error    // what check, or the door, found wrong
	tokens    []string // grant tokens; their form was checked
}

// decision has the state that a decision is based on, and what allowed it. When the view changes, the request is decided again.
type decision struct {
	hold        catalog.Hold
	held        bool
	confirmed   bool  // the view has everything that was committed when the request arrived
	unconfirmed error // why the view could not be confirmed, see OfItem
	leased      bool  // the answer relies on the lease, not on a confirmed view

	work      policy.Work   // how much work decisions may still take
	looped    policy.Work   // how much earlier ones took, see Another
	turn      func()        // gives back the turn, see TakeTurn
	overtaken bool          // the view is no longer the latest after the wait for the turn
	query     auth.Query    // of the latest decision on a key
	facts     Facts         // of the latest decision
	effect    policy.Effect // of the latest decision
	room      [2]keptValues // memory for Facts.kept, as long as they fit

	sawContext bool // a policy or a grant has asked for the encryption context

	guarding bool             // keep the records that authorize the request: its transaction guards them
	reads    []auth.Decision  // of a change: the decisions that authorized it
	granted  []fsm.Guard      // of a change: the grants and accounts that authorized it
	scanned  []fsm.ScopeGuard // of a change: the scopes that its authorization looked through
}

// outcome is the result of the call.
type outcome struct {
	epoch, index uint64 // for the answer
	applied      bool   // a change is done
	brief        bool   // the change is remembered for fsm.ShortMemory only
	answer       any    // given to leave; wiped if it is not sent

	generated       secret.Bytes    // material of the key that is being made
	used            [2]*catalog.Key // keys that were used if the call succeeds
	usedKeys        int
	pendingDeletion *catalog.Key // a key that was refused because it is to be deleted

	foundOut map[reflect.Type]any // see Once
	redeemed *redeemed            // see KeyShares
}

// Once calls find once for the request, however often the request is decided, and returns the same value each time. The type T
// identifies the value.
func Once[T any](r *Request, find func() (T, error)) (T, error) {
	key := reflect.TypeFor[T]()
	if before, ok := r.foundOut[key]; ok {
		return before.(T), nil
	}
	now, err := find()
	if err == nil {
		if r.foundOut == nil {
			r.foundOut = map[reflect.Type]any{}
		}
		r.foundOut[key] = now
	}
	return now, err
}

// Release lets go of the catalog, which cannot be sealed while a request holds it. It may be called more than once.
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
