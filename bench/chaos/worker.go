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
	workerVariable = "LOCKSTEP_CHAOS_WORKER" // its scratch directory
	realVariable   = "LOCKSTEP_CHAOS_REAL"   // the program to run instead of simulating
	traceFile      = "trace"                 // a file, which outlasts a panic
	standstill     = 3 * time.Minute         // of real time, for a schedule that takes a second
	lifetime       = 100                     // schedules of one process: goroutines that Raft leaves behind keep their clusters in memory
)

// worker is a player that simulates in a process of its own, so that a node's panic or deadlock is one more finding and not the end of the
// night. The process has one thread: that is faster, and runs differ less.
type worker struct {
	binary string
	env    []string

	cmd       *exec.Cmd // nil: it does not run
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
	cmd.Env = slices.Concat(os.Environ(), []string{workerVariable + "=" + w.scratch, "TMPDIR=" + w.scratch, "GOTRACEBACK=all", "GOMAXPROCS=1", "GOGC=400",
		"GODEBUG=randseednop=0,madvdontneed=0,tlsmlkem=0"}, w.env) // seeds count; freed pages stay; handshakes are cheaper
	w.stderr.Reset()
	cmd.Stderr = &w.stderr
	platform.Apart(cmd) // from Ctrl-C
	in, inErr := cmd.StdinPipe()
	out, outErr := cmd.StdoutPipe()
	if err := errors.Join(inErr, outErr, cmd.Start()); err != nil {
		return err
	}
	w.cmd, w.schedules, w.outcomes = cmd, json.NewEncoder(in), json.NewDecoder(out)
	return nil
}

func (w *worker) play(ctx context.Context, s chaos.Schedule) (o outcome, err error) {
	if w.played++; w.played%lifetime == 0 {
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

// work is the worker's process. It poses as a test, since only tests get simulated time.
func work() {
	schedules, outcomes := json.NewDecoder(os.Stdin), json.NewEncoder(os.Stdout)
	os.Stdout, _ = os.OpenFile(os.DevNull, os.O_WRONLY, 0) // for what package testing prints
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
	trace, err := os.Create(filepath.Join(os.Getenv(workerVariable), traceFile))
	if err != nil {
		panic(err)
	}
	defer trace.Close()
	if os.Getenv(realVariable) != "" {
		return playReal(s, trace)
	}
	defer time.AfterFunc(standstill, func() { panic("simulated time stands still: a goroutine spins, or waits for a mutex") }).Stop()
	//lint:ignore SA1019 Raft draws its timeouts from the global source.
	rand.Seed(int64(s.Seed))
	return simulated.Run(t, s, trace)
}
