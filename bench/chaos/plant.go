package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"

	"golang.org/x/sync/errgroup"

	"github.com/lockstep-kms/lockstep/integration/chaos"
	"github.com/lockstep-kms/lockstep/integration/chaos/check"
	"github.com/lockstep-kms/lockstep/integration/chaos/plant"
)

const (
	plantLimit       = 3000 // schedules within which a bug must be caught
	controlSchedules = 3    // schedules that must pass with no bug enabled
)

// plantedBugSearch tests the checks themselves. It enables deliberately planted bugs, one at a time, and runs the
// schedules of a normal search until a check catches the bug.
type plantedBugSearch struct {
	options
	newPlayer func(bug string) player // "" enables no bug
	// runTest runs a directed test, and returns its output if it fails.
	runTest func(ctx context.Context, test plant.Test, bug string) (string, error)
}

// detection records the violation that exposed a planted bug, and the number of schedules up to it. For a directed
// test, the Rule is the test's name and the number is 0. The Rule is empty if nothing exposed the bug.
type detection struct {
	check.Violation
	schedules uint64
}

func runPlanted(ctx context.Context, o options) error {
	if o.real || o.repeat != "" || o.ledger != "" || o.timeLimit != 0 {
		return errors.New("-plant does not go with -real, -repeat, -ledger or -for")
	}
	var bugs []plant.Bug
	var names []string
	for _, bug := range plant.Bugs {
		names = append(names, bug.Name)
		wanted := (bug.Sites || !o.sites) && (bug.Consensus || !o.consensus)
		if o.plant == "all" && wanted || o.plant == bug.Name {
			bugs = append(bugs, bug)
		}
	}
	if len(bugs) == 0 {
		return fmt.Errorf("there is no bug %q; -plant takes 'all' or one of:\n  %s", o.plant, strings.Join(names, "\n  "))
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
	}, tree.RunTest}
	return h.run(ctx, os.Stdout, bugs)
}

func (h plantedBugSearch) run(ctx context.Context, out io.Writer, bugs []plant.Bug) error {
	for seed := h.seed; seed < h.seed+controlSchedules; seed++ {
		schedule := h.scheduleGenerator()(seed)
		if broken, err := h.playWithoutBug(ctx, schedule); err != nil || len(broken) > 0 {
			return cmp.Or(err, fmt.Errorf("seed %d fails with no bug on: %v", seed, broken))
		}
	}
	fmt.Fprintf(out, "%d schedules pass with no bug on\n\n", controlSchedules)
	catches := make([]detection, len(bugs))
	workers, searching := errgroup.WithContext(ctx)
	workers.SetLimit(h.workers)
	for i, bug := range bugs {
		if bug.Test.Name == "" {
			workers.Go(func() (err error) { catches[i], err = h.find(searching, bug); return err })
		}
	}
	if err := workers.Wait(); err != nil {
		return err
	}
	const row = "%-26s %9v  %s\n"
	fmt.Fprintf(out, row, "bug", "schedules", "caught by")
	var escaped []string
	for i, bug := range bugs {
		if bug.Test.Name != "" {
			var err error
			if catches[i], err = h.test(ctx, bug); err != nil {
				return err
			}
		}
		switch c := catches[i]; {
		case c.Rule == "":
			escaped = append(escaped, bug.Name)
			fmt.Fprintf(out, row, bug.Name, "-", "ESCAPED")
		case c.schedules == 0:
			fmt.Fprintf(out, row, bug.Name, "-", c.Rule)
		default:
			fmt.Fprintf(out, row, bug.Name, c.schedules, c.Rule)
		}
	}
	if len(escaped) > 0 {
		return fmt.Errorf("not caught within %d schedules, or by their tests: %s", h.schedules,
			strings.Join(escaped, ", "))
	}
	if len(bugs) == 1 {
		fmt.Fprintf(out, "\n%s\n", catches[0].Evidence)
	}
	return nil
}

// test runs the bug's directed test, which must pass without the bug and fail with it.
func (h plantedBugSearch) test(ctx context.Context, bug plant.Bug) (detection, error) {
	if failure, err := h.runTest(ctx, bug.Test, ""); err != nil || failure != "" {
		return detection{}, cmp.Or(err, fmt.Errorf("%s fails with no bug on:\n%s", bug.Test.Name, failure))
	}
	failure, err := h.runTest(ctx, bug.Test, bug.Name)
	if failure == "" {
		return detection{}, err
	}
	return detection{Violation: check.Violation{Rule: check.Rule(bug.Test.Name), Evidence: failure}}, nil
}

// find plays schedules until one exposes the bug. With the bug enabled, the schedule must violate one of bug.Rules.
// With the bug disabled, it must pass.
func (h plantedBugSearch) find(ctx context.Context, bug plant.Bug) (detection, error) {
	p := h.newPlayer(bug.Name)
	defer p.close()
	kind := options{consensus: bug.Consensus || h.consensus, careless: h.careless || bug.Careless,
		sites: bug.Sites || h.sites && !bug.Careless}
	for seed := h.seed; seed < h.seed+uint64(h.schedules); seed++ {
		schedule := kind.scheduleGenerator()(seed)
		o, err := p.play(ctx, schedule)
		if err != nil {
			return detection{}, err
		}
		i := slices.IndexFunc(o.Violations, func(v check.Violation) bool { return slices.Contains(bug.Rules, v.Rule) })
		if i < 0 || !strings.Contains(o.Trace, bug.TraceText) {
			continue
		}
		broken, err := h.playWithoutBug(ctx, schedule)
		if err != nil || len(broken) == 0 {
			return detection{o.Violations[i], seed - h.seed + 1}, err
		}
		fmt.Fprintf(os.Stderr, "seed %d does not count, since it fails with no bug on: %v\n", seed, broken[0])
	}
	return detection{}, nil
}

func (h plantedBugSearch) playWithoutBug(ctx context.Context, s chaos.Schedule) ([]check.Violation, error) {
	p := h.newPlayer("")
	defer p.close()
	o, err := p.play(ctx, s)
	return o.Violations, err
}
