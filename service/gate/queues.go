package gate

import (
	"runtime"
	"time"

	"github.com/lockstep-kms/lockstep/internal/fairqueue"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/keystore"
)

// queues holds the gate's own queues. docs/reference/limits.md lists their limits.
type queues struct {
	// cores has a queue for each account's long computations. Go runs goroutines in the order in which they became
	// ready, so without it a request would wait behind all that a busy caller sent earlier.
	cores Queue
	// keygen has a queue for each account's RSA keys. One occupies a core for seconds, so they get only half the cores.
	keygen Queue
	// records has a queue for each record on which changes have conflicted, so that they run one at a time.
	records Queue
	// proxies has a queue for each external key store.
	proxies Queue
}

func newQueues(stores *keystore.Client) queues {
	const unlimited = fairqueue.Unlimited
	cores := runtime.GOMAXPROCS(0)
	return queues{
		cores: Queue{Turns: fairqueue.New(unlimited, cores), PerCaller: unlimited, Patience: longestWait,
			Full: kms.Busy("The node is busy: it has reached its concurrent request limit. Try again later, or use " +
				"another node.")},
		keygen: Queue{Turns: fairqueue.New(keygenCores(), unlimited), Patience: longestWait,
			Full: kms.Busy("Too many RSA keys are being generated on this node; try again later.").
				RetryIn(5 * time.Second)},
		records: Queue{Turns: fairqueue.New(unlimited, 1), PerCaller: 1024, Patience: 10 * time.Second,
			Full: kms.Busy("Too many changes to the same records are queued; try again later.").RetryIn(time.Second),
			Expired: kms.Errorf(kms.CodeUnavailable,
				"The request timed out waiting for earlier changes; nothing was changed.").RetryIn(time.Second)},
		proxies: Queue{Turns: fairqueue.New(unlimited, stores.CallsPerStore()), PerCaller: unlimited,
			Patience: maxProxyWait, Full: keystore.ErrBusy()},
	}
}
