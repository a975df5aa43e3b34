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
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lockstep-kms/lockstep/integration/chaos/auditcheck"
	"github.com/lockstep-kms/lockstep/integration/chaos/check"
	"github.com/lockstep-kms/lockstep/kms"
)

// Result is the outcome of running a schedule.
type Result struct {
	Violations []check.Violation
	Counts     map[string]int // event counts, keyed by "GROUP NAME"
	Length     time.Duration  // how long the run took, in simulated time if the world is simulated
	AuditLogs  Files          // set if a rule was broken
}

// run is the execution of one schedule. One goroutine performs the steps. Between steps, it also does what the nodes'
// warnings advise an operator to do. The users, the holders of the key shares and the operator's calls run in their own
// goroutines.
type run struct {
	world     World
	schedule  Schedule
	actions   map[string]action
	startTime time.Time
	trace     io.Writer
	rng       *rand.Rand
	certDir   string // directory with the certificates
	settings  map[string]string
	http      *http.Client
	nodes     []*node // indexed by machine

	watchers, operator taskGroup
	users              users
	ceremony           chan struct{} // holds a token while a ceremony is running
	pendingActions     atomic.Int32  // number of operator actions in progress

	// Only the goroutine that performs the schedule's steps uses the fields below.
	nodesByNumber []*node // the nodes, indexed by Step.Node minus 1
	// lostNodes holds the nodes that have lost their data or their vote since the cluster last fully recovered. After a
	// disaster it holds all nodes.
	lostNodes map[*node]bool
	links     map[[2]int]Link
	abandoned abandonedStates
	ownedKeys []*ownedKey
	sites     siteState
	reversion *reversion // nil unless a majority was reverted
	audit     auditcheck.Run

	skippedTime  time.Duration // calendar time that was skipped instead of simulated
	timeAllDown  time.Duration // time that passed with all nodes down
	clockOffset  time.Duration // offset of all wall clocks from the correct time
	rootReplaced bool          // The root's access key was, or may have been, replaced.
	paused       bool          // Users and operators are paused.

	mu      sync.Mutex
	history check.History           // guarded by mu
	counts  map[string]int          // guarded by mu
	shares  [][]kms.SensitiveString // guarded by mu: every set of shares that was handed out
	backups []*savedBackup          // guarded by mu
	level   uint32                  // guarded by mu: the highest level that any node has reported

	records   records         // guarded by mu
	openCalls []time.Duration // guarded by mu: when each call in progress at the REST door began
}

// Run executes a schedule and checks the resulting history. If trace is not nil, it receives a line for every event.
func Run(w World, s Schedule, trace io.Writer) Result {
	r := &run{world: w, schedule: s, actions: s.actions(), startTime: time.Now(), trace: trace, rng: newRand(s.Seed, 2),
		ceremony:  make(chan struct{}, 1),
		lostNodes: map[*node]bool{}, links: map[[2]int]Link{}, counts: map[string]int{}}
	r.history.Trails, r.history.KeysCreated = map[string]check.Trail{}, map[string]time.Duration{}
	r.users.run = r
	play := r.play
	if s.Consensus {
		play = r.playConsensus
	}
	err := play()
	length := r.now() - r.timeAllDown
	if err = errors.Join(err, r.end()); err != nil {
		r.history.StuckReason = err.Error()
	}
	if r.reversion != nil && !r.reversion.overtaken {
		r.history.DivergenceWarnings = nil // Only the digests can tell two histories of one term apart.
	}
	r.checkAuditLogs()
	violations := r.history.Check()
	if r.records.lost != "" {
		violations = slices.Insert(violations, 0, check.Violation{Rule: check.Durable, Evidence: r.records.lost})
	}
	result := Result{Violations: violations, Counts: r.counts, Length: length}
	if len(violations) > 0 && !s.Consensus {
		result.AuditLogs = r.audit.Files()
	}
	return result
}

func (r *run) play() error {
	if err := r.install(); err != nil {
		return fmt.Errorf("setting the cluster up: %w", err)
	}
	r.users.start()
	if err := r.runSteps(); err != nil {
		return err
	}
	for _, n := range r.nodes {
		if n.runsOldRelease { // The final check uses calls of this release.
			if err := r.setRelease(n, false); err != nil {
				return err
			}
		}
	}
	if err := r.healAll(); err != nil {
		return err
	}
	r.users.stop()
	if err := r.retryUntilOK("the last look", r.users.finalCheck); err != nil {
		return err
	}
	if err := r.retryUntilOK("inspecting the targets", r.users.inspectTargets); err != nil {
		return err
	}
	if err := r.salvage(); err != nil {
		return err
	}
	if err := r.retryUntilOK("discarding the old keyring", r.checkDiscarded); err != nil {
		return err
	}
	return errors.Join(r.retryUntilOK("doctor", r.checkDoctor), r.signAuditLogs())
}

func (r *run) runSteps() error {
	for _, step := range r.schedule.Steps {
		if err := errors.Join(r.runFor(step.After), r.runStep(step)); err != nil {
			return err
		}
	}
	return r.runFor(500 * time.Millisecond)
}

// errSkip is returned by an action that was not performed. Either the action does not apply in the current situation,
// or it would cause more failures than the cluster promises to survive.
var errSkip = errors.New("skipped")

func (r *run) runStep(s Step) error {
	n := r.nodesByNumber[max(s.Node, 1)-1]
	r.tracef("step: %v (%s)", s, n.name)
	err := errSkip
	if n.member.Load() {
		if strings.HasPrefix(s.Action, "restore") { // It undoes changes on purpose.
			r.sites.resources = nil
			r.sites.retiring = nil
		}
		begin := r.now()
		err = r.actions[s.Action](r, n, s.Amount)
		r.reviewDuties(s.Action, n, begin)
	}
	switch {
	case errors.Is(err, errSkip), errors.Is(err, errors.ErrUnsupported):
		r.tracef("step: skipped")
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
	r.endDuties(r.now(), anyDuty)
	r.users.stop()
	r.operator.stop()
	r.watchers.stop()
	err := r.repair()
	if slices.ContainsFunc(r.history.Answers, func(a check.Answer) bool {
		return a.MaybeUnauthenticated &&
			r.now()-a.End < 2*time.Second
	}) {
		time.Sleep(2 * time.Second) // Wait for the summary record that counts unauthenticated refusals.
	}
	for _, n := range r.nodes {
		err = errors.Join(err, n.End(Kill))
	}
	for _, n := range r.nodes {
		err = errors.Join(err, r.awaitDown(n), r.archiveAuditLog(n))
		r.noteEnding(n)
		r.history.Trails[n.name] = n.trail
		if line := n.Panic(); line != "" {
			r.history.InternalError = n.name + " logs: " + line
		}
	}
	if r.http != nil {
		r.http.CloseIdleConnections()
	}
	return errors.Join(err, os.RemoveAll(r.certDir))
}

const (
	pollInterval    = 200 * time.Millisecond // time between two checks of the nodes
	recoveryTimeout = 2 * time.Minute        // how long to wait for a cluster that has no faults left
)

// runFor waits for d. In the meantime it starts the nodes that should be running, and follows the advice in their
// warnings.
func (r *run) runFor(d time.Duration) error {
	for end := time.Now().Add(d); time.Now().Before(end); {
		time.Sleep(min(pollInterval, time.Until(end)))
		if err := r.superviseNodes(); err != nil {
			return err
		}
	}
	return nil
}

// retryUntilOK calls f repeatedly until it succeeds or recoveryTimeout has passed.
func (r *run) retryUntilOK(what string, f func(context.Context) error) error {
	for end := time.Now().Add(recoveryTimeout); ; {
		err := f(context.Background())
		if err == nil {
			return nil
		}
		if time.Now().After(end) {
			return fmt.Errorf("%s: not within %v: %w%s", what, recoveryTimeout, err, r.describe())
		}
		if err := r.runFor(pollInterval); err != nil {
			return err
		}
	}
}

func (r *run) now() time.Duration { return time.Since(r.startTime) }

func (r *run) tracef(format string, args ...any) {
	if r.trace != nil {
		fmt.Fprintf(r.trace, "%8.4f %s\n", r.now().Seconds(), fmt.Sprintf(format, args...))
	}
}

// withLock calls f with mu held.
func (r *run) withLock(f func(h *check.History)) {
	r.mu.Lock()
	defer r.mu.Unlock()
	f(&r.history)
}

func (r *run) count(what string) { r.withLock(func(*check.History) { r.counts[what]++ }) }

// newRand returns one of the random streams of a seed. Each goroutine has its own stream, so that its choices do not
// depend on the scheduler.
func newRand(seed, stream uint64) *rand.Rand { return rand.New(rand.NewPCG(seed, stream)) }

func forkRand(rng *rand.Rand) *rand.Rand { return newRand(rng.Uint64(), 0) }

// taskGroup is a group of goroutines that are stopped together. It can be reused after stop.
type taskGroup struct {
	sync.WaitGroup
	ctx    context.Context
	cancel context.CancelFunc
}

func (c *taskGroup) do(f func(context.Context)) {
	if c.ctx == nil {
		c.ctx, c.cancel = context.WithCancel(context.Background())
	}
	ctx := c.ctx
	c.Go(func() { f(ctx) })
}

func (c *taskGroup) stop() {
	if c.ctx != nil {
		c.cancel()
		c.Wait()
		c.ctx = nil
	}
}
