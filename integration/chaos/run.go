package chaos

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lockstep-kms/lockstep/integration/chaos/check"
	"github.com/lockstep-kms/lockstep/kms"
)

// Result is what came of a schedule.
type Result struct {
	Violations []check.Violation
	Counts     map[string]int // what happened how often, as "GROUP NAME"
	Length     time.Duration  // in the world's time
}

// run is one schedule being played. One goroutine, the director, takes the steps and follows the nodes' advice in between. Users,
// the holders of the key shares and the operator's calls have goroutines of their own.
type run struct {
	world    World
	schedule Schedule
	begun    time.Time
	trace    io.Writer
	rng      *rand.Rand
	certs    string // directory
	settings map[string]string
	http     *http.Client
	nodes    []*node // by machine

	watchers, operator crew
	users              users
	ceremony           chan struct{} // full during one
	orders             atomic.Int32  // that the operator is at

	// The director's own.
	seats []*node        // by the numbers in steps
	spent map[*node]bool // nodes that lost their data or their vote since the cluster was last seen whole; all, after a disaster
	links map[[2]int]Link
	past  past
	owned []*ownedKey

	skipped      time.Duration // days that have passed without being played
	slept        time.Duration // with all nodes down
	shift        time.Duration // of all wall clocks against the calendar
	rootReplaced bool          // the root's access key was, or may have been
	paused       bool          // users and operators are away

	mu      sync.Mutex
	history check.History           // guarded by mu
	counts  map[string]int          // guarded by mu
	shares  [][]kms.SensitiveString // guarded by mu: every set that was handed out
	backups []*savedBackup          // guarded by mu
	level   int                     // guarded by mu: the highest that a node has shown
}

// Run plays a schedule and judges it. trace, if not nil, gets a line for everything that happens.
func Run(w World, s Schedule, trace io.Writer) Result {
	r := &run{world: w, schedule: s, begun: time.Now(), trace: trace, rng: newRand(s.Seed, 2), ceremony: make(chan struct{}, 1),
		spent: map[*node]bool{}, links: map[[2]int]Link{}, counts: map[string]int{}}
	r.history.Trails = map[string]check.Trail{}
	r.users.run = r
	err := r.play()
	length := r.now() - r.slept
	if err = errors.Join(err, r.end()); err != nil {
		r.history.Stuck = err.Error()
	}
	return Result{Violations: r.history.Check(), Counts: r.counts, Length: length}
}

func (r *run) play() error {
	if err := r.install(); err != nil {
		return fmt.Errorf("setting the cluster up: %w", err)
	}
	r.users.start()
	for _, step := range r.schedule.Steps {
		if err := errors.Join(r.pass(step.After), r.take(step)); err != nil {
			return err
		}
	}
	if err := r.pass(500 * time.Millisecond); err != nil {
		return err
	}
	for _, n := range r.nodes {
		if n.old { // the last look uses calls of this release
			if err := r.setRelease(n, false); err != nil {
				return err
			}
		}
	}
	if err := r.mend(); err != nil {
		return err
	}
	r.users.stop()
	if err := r.until("the last look", r.users.lastLook); err != nil {
		return err
	}
	return r.salvage()
}

// errSkip is for a step that makes no sense now, or that would go beyond what the cluster promises to survive.
var errSkip = errors.New("skipped")

func (r *run) take(s Step) error {
	n := r.seats[max(s.Node, 1)-1]
	r.say("step: %v (%s)", s, n.name)
	err := errSkip
	if n.member.Load() {
		err = actions[s.Action](r, n, s.Amount)
	}
	switch {
	case errors.Is(err, errSkip), errors.Is(err, errors.ErrUnsupported):
		r.say("step: skipped")
		r.count("skipped " + s.Action)
	case err != nil:
		return fmt.Errorf("%s: %w", s.Action, err)
	default:
		r.count("step " + s.Action)
	}
	return nil
}

// end kills all nodes and reads their audit trails.
func (r *run) end() error {
	r.users.stop()
	r.operator.stop()
	r.watchers.stop()
	err := r.repair()
	if slices.ContainsFunc(r.history.Answers, func(a check.Answer) bool { return a.Stranger && r.now()-a.End < 2*time.Second }) {
		time.Sleep(2 * time.Second) // for the record that counts it
	}
	for _, n := range r.nodes {
		err = errors.Join(err, n.End(Kill))
	}
	for _, n := range r.nodes {
		err = errors.Join(err, r.awaitDown(n), r.readTrail(n))
		if line := n.Panic(); line != "" {
			r.history.Internal = n.name + " logs: " + line
		}
	}
	if r.http != nil {
		r.http.CloseIdleConnections()
	}
	return errors.Join(err, os.RemoveAll(r.certs))
}

const (
	look     = 200 * time.Millisecond // between two looks at the nodes
	patience = 2 * time.Minute        // with a cluster that has no fault left
)

// pass lets time pass, with the robot on duty.
func (r *run) pass(d time.Duration) error {
	for end := time.Now().Add(d); time.Now().Before(end); {
		time.Sleep(min(look, time.Until(end)))
		if err := r.tend(); err != nil {
			return err
		}
	}
	return nil
}

// until lets time pass until f succeeds.
func (r *run) until(what string, f func(context.Context) error) error {
	for end := time.Now().Add(patience); ; {
		err := f(context.Background())
		if err == nil {
			return nil
		}
		if time.Now().After(end) {
			return fmt.Errorf("%s: not within %v: %w%s", what, patience, err, r.describe())
		}
		if err := r.pass(look); err != nil {
			return err
		}
	}
}

func (r *run) now() time.Duration { return time.Since(r.begun) }

func (r *run) say(format string, args ...any) {
	if r.trace != nil {
		fmt.Fprintf(r.trace, "%8.4f %s\n", r.now().Seconds(), fmt.Sprintf(format, args...))
	}
}

// note changes what mu guards.
func (r *run) note(f func(h *check.History)) {
	r.mu.Lock()
	defer r.mu.Unlock()
	f(&r.history)
}

func (r *run) count(what string) { r.note(func(*check.History) { r.counts[what]++ }) }

// newRand returns one of the streams of a seed. Each goroutine has its own, so that its choices do not depend on the scheduler.
func newRand(seed, stream uint64) *rand.Rand { return rand.New(rand.NewPCG(seed, stream)) }

func fork(rng *rand.Rand) *rand.Rand { return newRand(rng.Uint64(), 0) }

// crew is goroutines that the director starts and stops together, any number of times.
type crew struct {
	sync.WaitGroup
	ctx    context.Context
	cancel context.CancelFunc
}

func (c *crew) do(f func(context.Context)) {
	if c.ctx == nil {
		c.ctx, c.cancel = context.WithCancel(context.Background())
	}
	ctx := c.ctx
	c.Go(func() { f(ctx) })
}

func (c *crew) stop() {
	if c.ctx != nil {
		c.cancel()
		c.Wait()
		c.ctx = nil
	}
}
