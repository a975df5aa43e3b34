package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/lockstep-kms/lockstep/integration/chaos"
	"github.com/lockstep-kms/lockstep/integration/chaos/check"
	"github.com/lockstep-kms/lockstep/integration/chaos/plant"
)

const (
	plantLimit       = 3000 // schedules after which a search gives up
	controlSchedules = 3    // schedules that must pass with no bug enabled before a search

	// The order of goroutines varies, so one run can miss a bug. A schedule that exposes its bug in one run of ten
	// misses it replayLimit times in a row with a probability below 1e-9.
	replayLimit = 200
	testLimit   = 50 // the same limit for a directed test

	// A search keeps a schedule that exposes the bug keepHits more times before it misses keepMisses times.
	keepHits   = 4
	keepMisses = 8
)

// plantedBugSearch tests the checks themselves. It enables planted bugs one at a time, and runs the kept schedule or
// the directed test of each. For a bug that has neither, it searches for a schedule to keep.
type plantedBugSearch struct {
	options
	newPlayer func(bug string) player // "" enables no bug
	// runTest runs a directed test, and returns its output if it fails.
	runTest func(ctx context.Context, test plant.Test, bug string) (string, error)
	kept    keptSchedules
}

// detection records the violation that exposed a planted bug, and the number of runs up to it. For a directed test,
// the Rule is the test's name. The Rule is empty if nothing exposed the bug.
type detection struct {
	check.Violation
	runs int
	note string // the result of a search
}

func runPlanted(ctx context.Context, o options) error {
	if o.real || o.repeat != "" || o.ledger != "" || o.timeLimit != 0 {
		return errors.New("-plant does not go with -real, -repeat, -ledger or -for")
	}
	var bugs []plant.Bug
	var names []string
	asked := strings.Split(o.plant, ",")
	for _, bug := range plant.Bugs {
		names = append(names, bug.Name)
		wanted := (bug.Sites || !o.sites) && (bug.Consensus || !o.consensus) && (bug.Hostile || !o.hostile)
		if o.plant == "all" && wanted || slices.Contains(asked, bug.Name) {
			bugs = append(bugs, bug)
		}
	}
	for _, name := range asked {
		if len(bugs) == 0 || o.plant != "all" && !slices.Contains(names, name) {
			return fmt.Errorf("there is no bug %q; -plant takes 'all' or any of:\n  %s", name,
				strings.Join(names, "\n  "))
		}
	}
	dir, err := os.MkdirTemp("", "lockstep-plant-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	fmt.Fprintln(os.Stderr, "building the simulator with planted bugs")
	tree, err := plant.Plant(ctx, dir)
	if err != nil {
		return err
	}
	binary, err := tree.Simulator(ctx)
	if err != nil {
		return err
	}
	o.seed, o.schedules = cmp.Or(o.seed, 1), cmp.Or(o.schedules, plantLimit)
	h := plantedBugSearch{o, func(bug string) player {
		return &worker{binary: binary,
			env: []string{plant.EnvVar + "=" + bug}}
	}, tree.RunTest, keptSchedules(tree.ScheduleDir())}
	return h.run(ctx, os.Stdout, bugs)
}

// run tries every bug, even after a failure, and prints a row as each one finishes.
func (h plantedBugSearch) run(ctx context.Context, out io.Writer, bugs []plant.Bug) error {
	const row = "%7v  %-26s %4v  %s\n"
	fmt.Fprintf(out, row, "time", "bug", "runs", "caught by")
	control := sync.OnceValue(func() error { return h.playControls(ctx) })
	failures := make([]error, len(bugs))
	var printing sync.Mutex
	var workers sync.WaitGroup
	// Directed tests mostly wait for timeouts, so they do not take slots from the schedules.
	scheduleSlots := make(chan struct{}, h.workers)
	testSlots := make(chan struct{}, h.workers)
	for i, bug := range bugs {
		slots := scheduleSlots
		if bug.Test.Name != "" {
			slots = testSlots
		}
		workers.Go(func() {
			slots <- struct{}{}
			defer func() { <-slots }()
			if ctx.Err() != nil {
				return
			}
			begun := time.Now()
			d, err := h.try(ctx, bug, control)
			verdict := strings.TrimSpace(string(d.Rule) + " " + d.note)
			if err != nil {
				failures[i] = fmt.Errorf("%s: %w", bug.Name, err)
				verdict = "FAILED"
			}
			printing.Lock()
			defer printing.Unlock()
			fmt.Fprintf(out, row, fmt.Sprintf("%.1fs", time.Since(begun).Seconds()), bug.Name, d.runs, verdict)
			if len(bugs) == 1 && d.Evidence != "" {
				fmt.Fprintf(out, "\n%s\n", d.Evidence)
			}
		})
	}
	workers.Wait()
	return errors.Join(append(failures, ctx.Err())...)
}

// try exposes one bug. It calls control before a search.
func (h plantedBugSearch) try(ctx context.Context, bug plant.Bug, control func() error) (detection, error) {
	if bug.Test.Name != "" {
		return h.test(ctx, bug)
	}
	schedule, err := h.kept.read(bug.Name)
	if err == nil {
		return h.replay(ctx, bug, schedule)
	}
	if !errors.Is(err, fs.ErrNotExist) {
		return detection{}, err
	}
	if err := control(); err != nil {
		return detection{}, err
	}
	return h.find(ctx, bug)
}

// test runs the bug's directed test, which must pass without the bug and fail with it.
func (h plantedBugSearch) test(ctx context.Context, bug plant.Bug) (d detection, err error) {
	if failure, err := h.runTest(ctx, bug.Test, ""); err != nil || failure != "" {
		return d, cmp.Or(err, fmt.Errorf("%s fails with no bug on:\n%s", bug.Test.Name, failure))
	}
	for d.runs < testLimit {
		d.runs++
		d.Evidence, err = h.runTest(ctx, bug.Test, bug.Name)
		if err != nil || d.Evidence != "" {
			d.Rule = check.Rule(bug.Test.Name)
			return d, err
		}
	}
	return d, fmt.Errorf("%s passes with the bug on", bug.Test.Name)
}

// replay plays the bug's kept schedule, which must pass without the bug and expose it within replayLimit runs.
func (h plantedBugSearch) replay(ctx context.Context, bug plant.Bug, s chaos.Schedule) (d detection, err error) {
	path := h.kept.path(bug.Name)
	if broken, err := h.playWithoutBug(ctx, s); err != nil || len(broken) > 0 {
		return d, cmp.Or(err, fmt.Errorf("%s fails with no bug on: %v", path, broken))
	}
	p := h.newPlayer(bug.Name)
	defer p.close()
	for d.runs < replayLimit {
		d.runs++
		d.Violation, err = expose(ctx, p, bug, s)
		if err != nil || d.Rule != "" {
			return d, err
		}
	}
	return d, fmt.Errorf("%s no longer exposes the bug. If no check was weakened, delete the file and search for "+
		"another schedule: go run ./bench/chaos -plant %s", path, bug.Name)
}

// find plays random schedules, and keeps the first that exposes the bug repeatedly and passes without it. Finding none
// is a matter of chance, and so is not an error.
func (h plantedBugSearch) find(ctx context.Context, bug plant.Bug) (detection, error) {
	p := h.newPlayer(bug.Name)
	defer p.close()
	kind := options{consensus: bug.Consensus || h.consensus, careless: h.careless || bug.Careless,
		sites: bug.Sites || (h.sites && !bug.Careless), hostile: bug.Hostile, reverted: h.reverted}
	for i := range h.schedules {
		schedule := kind.scheduleGenerator()(h.seed + uint64(i))
		v, err := expose(ctx, p, bug, schedule)
		if err != nil {
			return detection{}, err
		}
		if v.Rule == "" {
			continue
		}
		kept, err := h.keepIfReliable(ctx, p, bug, schedule)
		if err != nil || kept {
			return detection{v, i + 1, "(new schedule: commit " + h.kept.path(bug.Name) + ")"}, err
		}
	}
	return detection{runs: h.schedules, note: "NO SCHEDULE FOUND"}, nil
}

func (h plantedBugSearch) keepIfReliable(ctx context.Context, p player, bug plant.Bug, s chaos.Schedule) (bool, error) {
	var hits, runs int
	for ; hits < keepHits && runs-hits < keepMisses; runs++ {
		v, err := expose(ctx, p, bug, s)
		if err != nil {
			return false, err
		}
		if v.Rule != "" {
			hits++
		}
	}
	rate := fmt.Sprintf("exposed %s in %d of %d replays", bug.Name, hits, runs)
	if hits < keepHits {
		fmt.Fprintf(os.Stderr, "seed %d is not kept, since it %s\n", s.Seed, rate)
		return false, nil
	}
	broken, err := h.playWithoutBug(ctx, s)
	if err != nil {
		return false, err
	}
	if len(broken) > 0 {
		fmt.Fprintf(os.Stderr, "seed %d is not kept, since it fails with no bug on: %v\n", s.Seed, broken[0])
		return false, nil
	}
	return true, h.kept.write(bug.Name, "When it was found, this schedule "+rate+".", s)
}

// expose plays s once, and returns the violation that exposes the bug, or the zero value.
func expose(ctx context.Context, p player, bug plant.Bug, s chaos.Schedule) (check.Violation, error) {
	o, err := p.play(ctx, s)
	i := slices.IndexFunc(o.Violations, func(v check.Violation) bool { return slices.Contains(bug.Rules, v.Rule) })
	if err != nil || i < 0 || !strings.Contains(o.Trace, bug.TraceText) {
		return check.Violation{}, err
	}
	return o.Violations[i], nil
}

// playControls prevents a long search in a build that fails every schedule.
func (h plantedBugSearch) playControls(ctx context.Context) error {
	for seed := h.seed; seed < h.seed+controlSchedules; seed++ {
		if broken, err := h.playWithoutBug(ctx, h.scheduleGenerator()(seed)); err != nil || len(broken) > 0 {
			return cmp.Or(err, fmt.Errorf("seed %d fails with no bug on: %v", seed, broken))
		}
	}
	return nil
}

func (h plantedBugSearch) playWithoutBug(ctx context.Context, s chaos.Schedule) ([]check.Violation, error) {
	p := h.newPlayer("")
	defer p.close()
	o, err := p.play(ctx, s)
	return o.Violations, err
}
