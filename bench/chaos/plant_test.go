package main

import (
	"context"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/lockstep-kms/lockstep/integration/chaos"
	"github.com/lockstep-kms/lockstep/integration/chaos/check"
	"github.com/lockstep-kms/lockstep/integration/chaos/plant"
)

// verdicts is a fake player that reports a violation for some seeds. Its trace is the schedule.
type verdicts map[uint64]check.Rule

func (v verdicts) play(_ context.Context, s chaos.Schedule) (o outcome, err error) {
	if rule, broken := v[s.Seed]; broken {
		o.Violations, o.Trace = []check.Violation{{Rule: rule}}, s.String()
	}
	return o, nil
}

func (verdicts) close() {}

func TestWhatCountsAsACatchByADirectedTest(t *testing.T) {
	for name, c := range map[string]struct {
		failures map[string]string // by the bug that is on
		caught   bool
	}{
		"it fails with the bug": {map[string]string{"bug": "FAIL"}, true},
		"it never fails":        {nil, false},
		"it always fails":       {map[string]string{"bug": "FAIL", "": "FAIL"}, false},
	} {
		h := plantedBugSearch{options{seed: 1, workers: 1}, func(string) player { return verdicts{} },
			func(_ context.Context, _ plant.Test, bug string) (string, error) { return c.failures[bug], nil }, ""}
		err := h.run(t.Context(), io.Discard, []plant.Bug{{Name: "bug", Test: plant.Test{Name: "TestIt"}}})
		if (err == nil) != c.caught {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestWhatCountsAsACatch(t *testing.T) {
	for name, c := range map[string]struct {
		with, without verdicts
		sign, prints  string
		fails         bool
	}{
		"the last seed":    {with: verdicts{9: check.Level}, prints: "bug 9 level"},
		"beyond the limit": {with: verdicts{10: check.Level}, prints: "bug 9 NO SCHEDULE FOUND"},
		"another rule":     {with: verdicts{5: check.Audited, 7: check.Level}, prints: "bug 7 level"},
		"without its sign": {with: verdicts{5: check.Level, 7: check.Level}, sign: "seed 7", prints: "bug 7 level"},
		"fails anyway": {with: verdicts{5: check.Level, 7: check.Level}, without: verdicts{5: check.Level},
			prints: "bug 7 level"},
		"a control fails": {with: verdicts{1: check.Level}, without: verdicts{controlSchedules: check.Audited},
			fails: true},
	} {
		players := map[string]player{"bug": c.with, "": c.without}
		h := plantedBugSearch{options{seed: 1, schedules: 9, workers: 1},
			func(bug string) player { return players[bug] }, nil, keptSchedules(t.TempDir())}
		var out strings.Builder
		err := h.run(t.Context(), &out, []plant.Bug{{Name: "bug", Rules: []check.Rule{check.Level}, TraceText: c.sign}})
		if (err != nil) != c.fails || !strings.Contains(strings.Join(strings.Fields(out.String()), " "), c.prints) {
			t.Errorf("%s: %v\n%s", name, err, &out)
		}
	}
}

// intermittent is a fake player that reports its verdicts only in every nth run.
type intermittent struct {
	verdicts
	nth, runs int
}

func (p *intermittent) play(ctx context.Context, s chaos.Schedule) (outcome, error) {
	p.runs++
	if p.runs%p.nth != 0 {
		return outcome{}, nil
	}
	return p.verdicts.play(ctx, s)
}

var levelBug = plant.Bug{Name: "bug", Rules: []check.Rule{check.Level}}

func newBugSearch(t *testing.T, with, without player) plantedBugSearch {
	players := map[string]player{"bug": with, "": without}
	return plantedBugSearch{options{seed: 1, schedules: 9, workers: 1}, func(bug string) player { return players[bug] },
		func(_ context.Context, _ plant.Test, bug string) (string, error) { return bug, nil },
		keptSchedules(t.TempDir())}
}

func TestKeptScheduleDecides(t *testing.T) {
	const schedule = "seed 77 nodes 3"
	hit := verdicts{77: check.Level}
	for name, c := range map[string]struct {
		text          string
		with, without player
		fails         bool
	}{
		"the last replay":       {schedule, &intermittent{hit, replayLimit, 0}, verdicts{}, false},
		"no other seed is used": {schedule, hit, verdicts{1: check.Level}, false},
		"only a search hits":    {schedule, verdicts{5: check.Level}, verdicts{}, true},
		"another rule":          {schedule, verdicts{77: check.Audited}, verdicts{}, true},
		"fails anyway":          {schedule, hit, hit, true},
		"a malformed file":      {"seed", verdicts{5: check.Level}, verdicts{}, true},
	} {
		h := newBugSearch(t, c.with, c.without)
		if err := os.WriteFile(h.kept.path("bug"), []byte(c.text), 0o600); err != nil {
			t.Fatal(err)
		}
		var out strings.Builder
		err := h.run(t.Context(), &out, []plant.Bug{levelBug, {Name: "next", Test: plant.Test{Name: "TestNext"}}})
		if (err != nil) != c.fails || !strings.Contains(out.String(), "TestNext") {
			t.Errorf("%s: %v\n%s", name, err, &out)
		}
	}
}

func TestSearchKeepsOnlyAScheduleThatHitsOften(t *testing.T) {
	for nth, want := range map[int]bool{1: true, 2: true, 6: false} {
		h := newBugSearch(t, &intermittent{verdicts{6: check.Level}, nth, 0}, verdicts{})
		if err := h.run(t.Context(), io.Discard, []plant.Bug{levelBug}); err != nil {
			t.Fatal(err)
		}
		if s, err := h.kept.read("bug"); (s.String() == chaos.Random(6).String()) != want {
			t.Errorf("one hit in %d runs: kept %v, %v", nth, s, err)
		}
	}
}

func TestEveryBugHasAKeptScheduleOrADirectedTest(t *testing.T) {
	schedules := keptSchedules("../../integration/chaos/plant/testdata")
	unused, _ := filepath.Glob(schedules.path("*"))
	for _, bug := range plant.Bugs {
		if bug.Test.Name != "" {
			continue
		}
		if _, err := schedules.read(bug.Name); err != nil {
			t.Errorf("%v\nsearch for a schedule: go run ./bench/chaos -plant %s", err, bug.Name)
		}
		unused = slices.DeleteFunc(unused, func(path string) bool { return path == schedules.path(bug.Name) })
	}
	if len(unused) > 0 {
		t.Errorf("no bug uses these schedules: %q", unused)
	}
}
