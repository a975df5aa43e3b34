package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"math/rand"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/integration/chaos"
	"github.com/lockstep-kms/lockstep/integration/chaos/check"
	"github.com/lockstep-kms/lockstep/integration/chaos/simulated"
	"github.com/lockstep-kms/lockstep/internal/platform"
)

const (
	workerEnvVar     = "LOCKSTEP_CHAOS_WORKER" // set in a worker process, to its scratch directory
	realBinaryEnvVar = "LOCKSTEP_CHAOS_REAL"   // path of the lockstep binary to run; unset to simulate
	traceFile        = "trace"                 // file that holds the trace, so that it outlives a worker's panic
	stallTimeout     = 3 * time.Minute         // real-time limit for a schedule, which normally takes a second
	// A worker process is restarted after this many schedules, because Raft leaks goroutines, and they keep their
	// clusters in memory.
	schedulesPerProcess = 100
)

// worker is a player that runs simulations in a separate process, so that a node's panic or deadlock is reported as a
// finding instead of ending the whole run. The process uses one thread, which is faster and makes runs more repeatable.
type worker struct {
	binary string
	env    []string

	cmd       *exec.Cmd // nil if the process is not running
	played    int
	scratch   string
	schedules *json.Encoder
	outcomes  *json.Decoder
	stderr    bytes.Buffer
}

func (w *worker) start() (err error) {
	if w.scratch, err = simulated.Scratch(); err != nil {
		return err
	}
	cmd := exec.Command(w.binary)
	cmd.Env = slices.Concat(os.Environ(),
		[]string{workerEnvVar + "=" + w.scratch, "TMPDIR=" + w.scratch, "GOTRACEBACK=all", "GOMAXPROCS=1", "GOGC=400",
			// randseednop=0 makes rand.Seed work. The other two save time: they keep freed pages mapped, and turn off
			// the post-quantum key exchange in TLS.
			"GODEBUG=randseednop=0,madvdontneed=0,tlsmlkem=0"}, w.env)
	w.stderr.Reset()
	cmd.Stderr = &w.stderr
	platform.DetachChild(cmd) // Shield the worker from Ctrl-C.
	in, inErr := cmd.StdinPipe()
	out, outErr := cmd.StdoutPipe()
	if err := errors.Join(inErr, outErr, cmd.Start()); err != nil {
		return err
	}
	w.cmd, w.schedules, w.outcomes = cmd, json.NewEncoder(in), json.NewDecoder(out)
	return nil
}

func (w *worker) play(ctx context.Context, s chaos.Schedule) (o outcome, err error) {
	if w.played++; w.played%schedulesPerProcess == 0 {
		w.close()
	}
	if w.cmd == nil {
		if err := w.start(); err != nil {
			return o, err
		}
	}
	process := w.cmd.Process
	spared := context.AfterFunc(ctx, func() { process.Kill() })
	err = errors.Join(w.schedules.Encode(s), w.outcomes.Decode(&o.Result))
	if err != nil || len(o.Violations) > 0 {
		trace, _ := os.ReadFile(filepath.Join(w.scratch, traceFile))
		o.Trace = string(trace)
	}
	if spared() && err == nil {
		return o, nil
	}
	w.close()
	if ctx.Err() == nil && (w.stderr.Len() == 0 || strings.Contains(w.stderr.String(), "no space left on device")) {
		return o, errors.New("a worker was killed, or has no room for its files: is this machine short of memory?")
	}
	o.Trace += w.stderr.String()
	first, _, _ := strings.Cut(w.stderr.String(), "\n")
	o.Violations = []check.Violation{{Rule: check.Recovers, Evidence: "the process ended: " + first}}
	return o, ctx.Err()
}

func (w *worker) close() {
	if w.cmd != nil {
		w.cmd.Process.Kill()
		w.cmd.Wait()
		w.cmd = nil
	}
	os.RemoveAll(w.scratch)
}

// workerMain is the main function of a worker process. It runs as a test, because only tests can use simulated time.
func workerMain() {
	schedules, outcomes := json.NewDecoder(os.Stdin), json.NewEncoder(os.Stdout)
	os.Stdout, _ = os.OpenFile(os.DevNull, os.O_WRONLY, 0) // Discard the output of package testing.
	all := func(_, _ string) (bool, error) { return true, nil }
	testing.Main(all, []testing.InternalTest{{Name: "schedules", F: func(t *testing.T) {
		for {
			var s chaos.Schedule
			if schedules.Decode(&s) != nil || outcomes.Encode(playHere(t, s)) != nil {
				return
			}
		}
	}}}, nil, nil)
}

func playHere(t *testing.T, s chaos.Schedule) chaos.Result {
	trace, err := os.Create(filepath.Join(os.Getenv(workerEnvVar), traceFile))
	if err != nil {
		panic(err)
	}
	defer trace.Close()
	if os.Getenv(realBinaryEnvVar) != "" {
		return playReal(s, trace)
	}
	defer time.AfterFunc(stallTimeout, func() {
		panic("simulated time stands still: a goroutine spins, or waits for a mutex")
	}).Stop()
	//lint:ignore SA1019 Raft draws its timeouts from the global source.
	rand.Seed(int64(s.Seed))
	return simulated.Run(t, s, trace)
}
