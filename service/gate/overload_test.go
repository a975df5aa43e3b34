package gate

import (
	"context"
	"fmt"
	"math/rand/v2"
	"reflect"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/keystore"
)

// workload is a typical use of one queue on two cores.
type workload struct {
	queue   func(*Gate) queue
	turns   int           // jobs that run at a time
	work    time.Duration // mean time of a job
	timeout time.Duration // of one attempt, as the REST page advises
}

var workloads = map[string]workload{
	"cores":    {func(g *Gate) queue { return g.cores }, 2, 100 * time.Millisecond, 2 * time.Second},
	"keygen":   {func(g *Gate) queue { return g.keygenFor(kms.RSA2048) }, 1, 150 * time.Millisecond, 2 * time.Second},
	"records":  {func(g *Gate) queue { return g.records }, 1, 50 * time.Millisecond, 5 * time.Second},
	"proxies":  {func(g *Gate) queue { return g.proxies }, 63, 500 * time.Millisecond, 2 * time.Second},
	"signIns":  {func(g *Gate) queue { return g.signIns }, 8, 400 * time.Millisecond, 5 * time.Second},
	"searches": {func(g *Gate) queue { return g.searches }, 2, 300 * time.Millisecond, 3 * time.Second},
}

const (
	burstTime  = 15 * time.Second
	retryTime  = 10 * time.Second // for how long the REST page advises to retry
	settleTime = 5 * time.Second
	calmTime   = 10 * time.Second
)

// trial sends calls to one queue, and counts what becomes of them.
type trial struct {
	workload
	gate    *Gate
	callers int
	calls   sync.WaitGroup

	started, delivered atomic.Int64
}

func newTrial(w workload, callers int) *trial {
	g := &Gate{Config: Config{Closing: context.Background()}, queues: newQueues(keystore.New(keystore.Config{}))}
	return &trial{workload: w, gate: g, callers: callers}
}

// serve does one job in its turn. The work goes on when the caller leaves.
func (tr *trial) serve(ctx context.Context, caller int, work time.Duration) bool {
	r := &Request{Ctx: ctx, Call: &Call{Source: fmt.Sprint(caller)}, gate: tr.gate}
	if r.hold(tr.queue(tr.gate), "account") != nil {
		return false
	}
	defer r.EndTurn()

	tr.started.Add(1)
	<-time.After(work)
	if ctx.Err() != nil {
		return false
	}

	tr.delivered.Add(1)
	return true
}

// call makes attempts by the rules of the REST page, and counts those that fail.
func (tr *trial) call(random *rand.Rand, failed *atomic.Int64) {
	caller, until := random.IntN(tr.callers), time.Now().Add(retryTime)
	for pause := 100 * time.Millisecond; time.Now().Before(until); pause *= 2 {
		ctx, cancel := context.WithTimeout(context.Background(), tr.timeout)
		work, served := tr.work/2+time.Duration(random.Int64N(int64(tr.work))), make(chan bool, 1)
		tr.calls.Go(func() { served <- tr.serve(ctx, caller, work) })

		ok := false
		select {
		case ok = <-served:
		case <-ctx.Done():
		}
		cancel()
		if ok {
			return
		}

		failed.Add(1)
		<-time.After(pause/2 + time.Duration(random.Int64N(int64(pause))))
	}
}

// offer starts calls at a multiple of the queue's capacity. It does not wait for them, but returns a counter of their
// failed attempts.
func (tr *trial) offer(load float64, period time.Duration, random *rand.Rand) *atomic.Int64 {
	failed := new(atomic.Int64)
	gap := float64(tr.work) / float64(tr.turns) / load
	for until := time.Now().Add(period); time.Now().Before(until); {
		<-time.After(1 + time.Duration(random.ExpFloat64()*gap))
		own := rand.New(rand.NewPCG(random.Uint64(), 0))
		tr.calls.Go(func() { tr.call(own, failed) })
	}

	return failed
}

func TestOverloadedQueuesDeliverMostWorkAndDrain(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(2))
	for field := range reflect.TypeFor[queues]().Fields() {
		w, ok := workloads[field.Name]
		if !ok {
			t.Fatalf("the queue %s needs a row in workloads", field.Name)
		}

		for _, load := range []float64{2, 10} {
			for _, callers := range []int{1, 1000} {
				t.Run(fmt.Sprintf("%s/%gx/%d callers", field.Name, load, callers), func(t *testing.T) {
					synctest.Test(t, func(t *testing.T) { checkOverload(t, newTrial(w, callers), load) })
				})
			}
		}
	}
}

func checkOverload(t *testing.T, tr *trial, load float64) {
	random := rand.New(rand.NewPCG(1, 2))
	tr.offer(load, burstTime, random)
	started, delivered := tr.started.Load(), tr.delivered.Load()
	t.Logf("callers received %d%% of %d jobs", 100*delivered/started, started)
	want := int64(80)
	if tr.callers > 1 { // Each caller loses a job before its order changes.
		want = 75
	}
	if 100*delivered < want*started {
		t.Errorf("callers received %d of %d jobs, want at least %d%%", delivered, started, want)
	}

	tr.offer(0.5, retryTime+tr.timeout+settleTime, random) // The calls of the burst go on retrying.
	failed := tr.offer(0.5, calmTime, random)
	tr.calls.Wait()
	if calls := int64(tr.turns) * int64(calmTime/tr.work) / 2; 100*failed.Load() > calls {
		t.Errorf("%d attempts of %d calls failed at half load after the burst, want at most 1%%", failed.Load(), calls)
	}
	if tr.queue(tr.gate).turns.Busy("account") {
		t.Error("the queue has not drained")
	}
}

// Always serving the newest job would leave most of these workers waiting until they are refused.
func TestPatientWorkersAreNotStarved(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(2))
	synctest.Test(t, func(t *testing.T) {
		tr, until := newTrial(workloads["keygen"], 1), time.Now().Add(3*longestWait)
		for range 100 {
			tr.calls.Go(func() {
				for time.Now().Before(until) {
					if !tr.serve(t.Context(), 0, tr.work) {
						t.Error("a request was refused")
						return
					}
				}
			})
		}

		tr.calls.Wait()
	})
}

// fullRoom is a door that has no memory for waiting requests.
type fullRoom struct{ Capacity }

func (fullRoom) MoveToWaitingRoom(...string) error { return kms.Busy("No memory.") }

func TestWaitingRoomRefusalNamesItsLimit(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(2))
	synctest.Test(t, func(t *testing.T) {
		g := newTrial(workload{}, 1).gate
		g.keygen.turns.Join("", "", 1)

		r := &Request{Ctx: t.Context(), Call: &Call{Capacity: fullRoom{}}, gate: g}
		got := kms.AsError(r.AwaitKeygen(kms.RSA2048))
		if got.Message != "No memory." || got.RetryAfter != 5*time.Second {
			t.Errorf("got %q and a retry in %s, want the door's message and the queue's 5s", got, got.RetryAfter)
		}
	})
}

// unwatched is a context that must not be waited for.
type unwatched struct {
	context.Context
	t *testing.T
}

func (c unwatched) Done() <-chan struct{} {
	c.t.Error("the request's context is watched")
	return nil
}

// On a busy node nearly every signature waits briefly. Deriving contexts for that costs a twelfth of its CPU time.
func TestShortWaitDerivesNoContext(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	synctest.Test(t, func(t *testing.T) {
		g := newTrial(workload{}, 1).gate
		time.AfterFunc(shortWait/2, g.cores.turns.Join("", "", 1).Leave)

		r := &Request{Ctx: unwatched{context.Background(), t}, Call: &Call{}, gate: g}
		if err := r.hold(g.cores, ""); err != nil {
			t.Errorf("got %v, want a turn", err)
		}
	})
}
