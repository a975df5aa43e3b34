// Package simulated runs chaos schedules on whole servers in one process, in the simulated time of testing/synctest.
// The servers are the real product code, from the API down to bbolt. The network, the clocks and the behavior of the
// disks are simulated.
package simulated

import (
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"runtime"
	"runtime/debug"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/integration/chaos"
	"github.com/lockstep-kms/lockstep/integration/chaos/auditcheck"
	"github.com/lockstep-kms/lockstep/integration/chaos/check"
	"github.com/lockstep-kms/lockstep/internal/testutil/simnet"
	"github.com/lockstep-kms/lockstep/server/cluster/rafttest"
)

// Run runs a schedule. It writes the events and the nodes' logs to trace.
func Run(t *testing.T, s chaos.Schedule, trace io.Writer) (result chaos.Result) {
	dir, err := os.MkdirTemp("", "lockstep-simulated-")
	if err != nil {
		t.Fatal(err)
	}
	defer os.RemoveAll(dir)
	bubble := ""
	defer func() {
		if p := recover(); p != nil { // synctest panics if goroutines are blocked forever.
			if stuck := stuckGoroutines(bubble); stuck != "" || result.Counts == nil {
				result.Violations = append(result.Violations, check.Violation{Rule: check.Recovers, Evidence: fmt.Sprint(p, stuck)})
			}
		}
	}()
	synctest.Test(t, func(*testing.T) {
		bubble = bubbleName.FindString(string(debug.Stack()))
		w := &world{net: simnet.New(s.Seed), startTime: time.Now(), trace: trace, bare: s.Consensus,
			applied: map[fsm.TxnID]bool{}}
		w.monitor = rafttest.NewMonitor(w.tracef)
		w.entriesPerAppend = []int{1, 3, 64, 64}[rand.New(rand.NewPCG(s.Seed, 99)).IntN(4)]
		if s.Sites != "" { // One entry for each round trip would not keep up with the users.
			w.entriesPerAppend = 64
		}
		for i := range s.Machines() {
			m := &machine{world: w, host: fmt.Sprint("127.0.1.", 1+i), dir: filepath.Join(dir, fmt.Sprint(i)),
				rng: rand.New(rand.NewPCG(s.Seed, uint64(100+i))), changed: make(chan struct{}),
				auditDisks: map[string]auditDisk{}}
			m.clock.Store(&clockReading{at: w.startTime, boot: time.Hour, wall: w.startTime})
			w.machines = append(w.machines, m)
		}
		result = chaos.Run(w, s, trace)
		var broken []check.Violation
		for _, v := range w.monitor.TakeViolations() {
			broken = append(broken, check.Violation{Rule: check.Rule(v.Invariant), Evidence: v.Evidence})
		}
		result.Violations = append(broken, result.Violations...)
		w.monitor.Count(func(event string, n int) { result.Counts["raft "+event] = n })
		// Let all pending timers fire. Simulated time stops when this function returns, and synctest would report a
		// goroutine that still waits for a timer as leaked.
		time.Sleep(10 * time.Minute)
	})
	return result
}

var bubbleName = regexp.MustCompile(`synctest bubble \d+\b.`)

// stuckGoroutines returns the stacks of the goroutines in the named synctest bubble. It leaves out goroutines that wait
// for a raft.Future, because the Raft library never completes some futures at shutdown.
func stuckGoroutines(bubble string) (stuck string) {
	all := make([]byte, 16<<20)
	for stack := range strings.SplitSeq(string(all[:runtime.Stack(all, true)]), "\n\n") {
		if strings.Contains(stack, bubble) && !strings.Contains(stack, "raft.(*deferError).Error") {
			stuck += "\n" + stack
		}
	}
	return stuck
}

// Scratch creates a directory to use as TMPDIR. The directory is in memory if the system allows, because a real fsync
// takes longer than a simulated second.
func Scratch() (string, error) {
	if dir, err := os.MkdirTemp("/dev/shm", "lockstep-"); err == nil {
		return dir, nil
	}
	return os.MkdirTemp("", "lockstep-")
}

// world implements chaos.World. Its addresses are only names, and it opens no sockets.
type world struct {
	net       *simnet.Network
	machines  []*machine
	startTime time.Time
	trace     io.Writer
	monitor   *rafttest.Monitor

	bare             bool // the machines run bare nodes
	entriesPerAppend int

	mu      sync.Mutex
	applied map[fsm.TxnID]bool  // guarded by mu
	changes []auditcheck.Change // guarded by mu
}

func (w *world) tracef(format string, args ...any) {
	fmt.Fprintf(w.trace, "%8.4f   %s\n", time.Since(w.startTime).Seconds(), fmt.Sprintf(format, args...))
}

// Messages implements chaos.Simulation.
func (w *world) Messages(f rafttest.Faults) { w.monitor.SetFaults(f) }

// Fork implements chaos.Simulation.
func (w *world) Fork(node string) { w.monitor.Fork(node) }

// EndInvariants implements chaos.Simulation.
func (w *world) EndInvariants() { w.monitor.End() }

// WriteTime implements chaos.Simulation.
func (w *world) WriteTime(machine int, d time.Duration) {
	m := w.machines[machine]
	m.change(func() { m.writeTime = d })
}

// BareNode implements chaos.Simulation.
func (w *world) BareNode(machine int) *chaos.BareNode { return w.machines[machine].bare.Load() }

func (w *world) Machine(i int) chaos.Machine { return w.machines[i] }

func (w *world) Link(from, to int, l chaos.Link) error {
	w.net.Set(w.machines[from].host, w.machines[to].host, simnet.Link(l))
	return nil
}

// Skip implements chaos.Simulation.
func (w *world) Skip(d time.Duration) {
	for _, m := range w.machines {
		c := &m.clock
		c.Store(&clockReading{at: time.Now(), boot: c.Boot() + d, wall: c.Wall().Add(d), ppm: c.Load().ppm})
	}
}

// Interrupt implements chaos.Simulation.
func (w *world) Interrupt(machine, nth int, command func() error) error {
	m := w.machines[machine]
	p := &process{machine: m, stop: func() {}, stopNow: func() {}, pendingEnding: chaos.TornWrite,
		eventsUntilDeath: nth,
		cache:            newCache(m.dir)}
	processes.Store(m.dir, p)
	defer p.exit(nil)
	return command()
}

func (w *world) Dial(ctx context.Context, addr string) (net.Conn, error) {
	return w.net.Dial(ctx, "127.0.2.1", addr)
}
