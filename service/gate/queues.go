package gate

import (
	"runtime"
	"time"

	"github.com/lockstep-kms/lockstep/internal/fairqueue"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/keystore"
)

// queue is a kind of work that requests do in turns.
type queue struct {
	turns     *fairqueue.Set
	perCaller int           // jobs that one caller may have in one queue of turns
	patience  time.Duration // longest wait for a turn
	full      error         // for a caller with too many jobs, or by default one that has waited in vain
	expired   error         // if set, for a request that has waited in vain
}

// queues holds every queue in which requests wait. docs/reference/limits.md lists their limits.
type queues struct {
	// cores has a queue for each account's long computations. Go runs goroutines in the order in which they became
	// ready, so without it a request would wait behind all that a busy caller sent earlier.
	cores queue
	// keygen has a queue for each account's RSA keys. One occupies a core for seconds, so they get only half the cores.
	keygen queue
	// records has a queue for each record on which changes have conflicted, so that they run one at a time.
	records queue
	// proxies has a queue for each external key store.
	proxies queue
	// signIns has a queue for each account, because each console sign-in opens connections to the identity provider.
	// The callers are anonymous, so their addresses take turns.
	signIns queue
	// searches has a queue for each account's audit searches, which cost disk reads and memory on every node.
	searches queue
}

func newQueues(stores *keystore.Client) queues {
	const unlimited = fairqueue.Unlimited
	cores := runtime.GOMAXPROCS(0)
	return queues{
		cores: queue{turns: fairqueue.New(unlimited, cores), perCaller: unlimited, patience: longestWait,
			full: kms.Busy("The node is busy: the request waited too long for a CPU core. Try again later, or use " +
				"another node.")},
		keygen: queue{turns: fairqueue.New(keygenCores(), unlimited), patience: longestWait,
			full: kms.Busy("Too many RSA keys are being generated on this node; try again later.").
				RetryIn(5 * time.Second)},
		records: queue{turns: fairqueue.New(unlimited, 1), perCaller: 1024, patience: 10 * time.Second,
			full: kms.Busy("Too many changes to the same records are queued; try again later.").RetryIn(time.Second),
			expired: kms.Errorf(kms.CodeUnavailable,
				"The request timed out waiting for earlier changes; nothing was changed.").RetryIn(time.Second)},
		proxies: queue{turns: fairqueue.New(unlimited, stores.CallsPerStore()), perCaller: unlimited,
			patience: maxProxyWait, full: keystore.ErrBusy()},
		signIns: queue{turns: fairqueue.New(64, 8), perCaller: 128, patience: 30 * time.Second,
			full: kms.Busy("The node is handling too many sign-ins; try again later.").RetryIn(time.Second)},
		searches: queue{turns: NewSearchTurns(), perCaller: MaxSearches, patience: 30 * time.Second,
			full: ErrTooManySearches()},
	}
}

// AwaitSignIn waits for a turn to call an account's identity provider, and then calls Recheck. EndTurn ends the turn.
func (r *Request) AwaitSignIn(account string) error { return r.enqueue(r.gate.signIns, account) }

// AwaitSearch waits for a turn to search the audit log, and then calls Recheck. The turn lasts until the handler ends.
func (r *Request) AwaitSearch() error { return r.enqueue(r.gate.searches, r.Scope.Account) }

// MaxSearches is how many searches of the audit log one caller may have running or waiting.
const MaxSearches = 64

// NewSearchTurns returns turns for as many searches of the audit log as a node may run at a time.
func NewSearchTurns() *fairqueue.Set {
	return fairqueue.New(max(2, runtime.GOMAXPROCS(0)), fairqueue.Unlimited)
}

// ErrTooManySearches returns the error for a search of the audit log that gets no turn.
func ErrTooManySearches() error {
	return kms.Busy("Too many audit log searches are in progress; try again later.").RetryIn(time.Second)
}
