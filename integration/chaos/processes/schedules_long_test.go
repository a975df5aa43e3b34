//go:build linux && long

package processes

import (
	"io"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/lockstep-kms/lockstep/integration/chaos"
	"github.com/lockstep-kms/lockstep/integration/testcluster"
	"github.com/lockstep-kms/lockstep/internal/testutil/launch"
)

func TestSchedules(t *testing.T) {
	trial, err := New(Programs{}, 1, io.Discard) // If the test must be skipped, skip it before building anything.
	must(t, err)
	must(t, trial.Close())
	testcluster.LastRelease(t) // skips the test if the git history is missing
	programs, err := Build(t.TempDir())
	must(t, err)
	var all sync.WaitGroup // t.Parallel would run only one schedule per core, but the schedules mostly wait.
	var byBoto atomic.Int64
	for _, action := range []string{"upgrade", "empty", "restore"} {
		seed := uint64(6)
		for !slices.ContainsFunc(chaos.Random(seed).Steps, func(s chaos.Step) bool { return s.Action == action }) {
			seed++
		}
		all.Go(func() {
			var trace chaos.Trace
			result, err := Run(programs, chaos.Random(seed), &trace)
			if err != nil || len(result.Violations) > 0 {
				t.Errorf("%s\nseed %d: %v %v", &trace, seed, result.Violations, err)
			}
			byBoto.Add(int64(result.Counts["call done-at-AWS-door"]))
		})
	}
	if all.Wait(); byBoto.Load() == 0 {
		t.Error("no call of boto3 succeeded")
	}
}

// The schedules run one after the other, because a switchover must lose no call, and needs the processor for that.
func TestSites(t *testing.T) {
	trial, err := New(Programs{}, 1, io.Discard)
	must(t, err)
	must(t, trial.Close())
	dir := t.TempDir()
	must(t, launch.Build(t.Context(), dir, "cmd/lockstep"))
	programs := Programs{Current: dir + "/lockstep"}
	for name, events := range map[string][]string{
		"both-write":     {"site tried-within-bound", "site failed-over", "site fenced", "site switched-over"},
		"cut-past-bound": {"site tried-within-bound", "site tried-past-bound", "slip failover-out-of-order"},
		"one-of-three":   {"site outlived-by-majority"},
	} {
		t.Run(name, func(t *testing.T) {
			text, err := os.ReadFile("../simulated/testdata/sites-" + name + ".txt")
			must(t, err)
			s, err := chaos.Parse(string(text))
			must(t, err)
			var trace chaos.Trace
			result, err := Run(programs, s, &trace)
			missing := slices.DeleteFunc(events, func(event string) bool { return result.Counts[event] > 0 })
			if err != nil || len(result.Violations)+len(missing) > 0 {
				t.Errorf("%s\n%v %v; did not happen: %q", &trace, result.Violations, err, missing)
			}
		})
	}
}
