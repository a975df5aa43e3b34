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
	plantLimit       = 1000 // schedules within which a bug must be caught
	controlSchedules = 3    // schedules that must pass with no bug enabled
)

// plantedBugSearch tests the checks themselves. It enables deliberately planted bugs, one at a time, and runs the
// schedules of a normal search until a check catches the bug.
type plantedBugSearch struct {
	options
	newPlayer func(bug string) player // "" enables no bug
}

// detection records the violation and the seed that exposed a planted bug. Its Rule is empty if no schedule exposed the
// bug.
type detection struct {
	check.Violation
	seed uint64
}

func runPlanted(ctx context.Context, o options) error {
	if o.real || o.repeat != "" || o.ledger != "" || o.timeLimit != 0 {
		return errors.New("-plant does not go with -real, -repeat, -ledger or -for")
	}
	var bugs []plant.Bug
	var names []string
	for _, bug := range plant.Bugs {
		if names = append(names, bug.Name); o.plant == "all" && (bug.Sites || !o.sites) || o.plant == bug.Name {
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
	binary, err := plant.Build(ctx, dir)
	if err != nil {
		return err
	}
	o.seed, o.schedules = cmp.Or(o.seed, 1), cmp.Or(o.schedules, plantLimit)
	h := plantedBugSearch{o, func(bug string) player {
		return &worker{binary: binary,
			env: []string{plant.EnvVar + "=" + bug}}
	}}
	return h.run(ctx, os.Stdout, bugs)
}

func (h plantedBugSearch) run(ctx context.Context, out io.Writer, bugs []plant.Bug) error {
	for seed := h.seed; seed < h.seed+controlSchedules; seed++ {
		schedule := scheduleGenerator(h.careless, h.sites)(seed)
		if broken, err := h.playWithoutBug(ctx, schedule); err != nil || len(broken) > 0 {
			return cmp.Or(err, fmt.Errorf("seed %d fails with no bug on: %v", seed, broken))
		}
	}
	fmt.Fprintf(out, "%d schedules pass with no bug on\n\n", controlSchedules)
	catches := make([]detection, len(bugs))
	workers, ctx := errgroup.WithContext(ctx)
	workers.SetLimit(h.workers)
	for i, bug := range bugs {
		workers.Go(func() (err error) { catches[i], err = h.find(ctx, bug); return err })
	}
	if err := workers.Wait(); err != nil {
		return err
	}
	const row = "%-26s %-14s %5v\n"
	fmt.Fprintf(out, row, "bug", "rule", "seed")
	var escaped []string
	for i, c := range catches {
		if c.Rule == "" {
			escaped = append(escaped, bugs[i].Name)
			fmt.Fprintf(out, row, bugs[i].Name, "ESCAPED", "-")
		} else {
			fmt.Fprintf(out, row, bugs[i].Name, c.Rule, c.seed)
		}
	}
	if len(escaped) > 0 {
		return fmt.Errorf("not caught within %d schedules: %s", h.schedules, strings.Join(escaped, ", "))
	}
	if len(bugs) == 1 {
		fmt.Fprintf(out, "\n%s\n", catches[0].Evidence)
	}
	return nil
}

// find returns the first seed whose schedule exposes the bug. With the bug enabled, the schedule must violate one of
// bug.Rules. With the bug disabled, it must pass.
func (h plantedBugSearch) find(ctx context.Context, bug plant.Bug) (detection, error) {
	p := h.newPlayer(bug.Name)
	defer p.close()
	for seed := h.seed; seed < h.seed+uint64(h.schedules); seed++ {
		schedule := scheduleGenerator(h.careless || bug.Careless, bug.Sites || h.sites && !bug.Careless)(seed)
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
			return detection{o.Violations[i], seed}, err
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
