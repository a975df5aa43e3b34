package main

import (
	"context"
	"io"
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
			func(_ context.Context, _ plant.Test, bug string) (string, error) { return c.failures[bug], nil }}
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
		"beyond the limit": {with: verdicts{10: check.Level}, prints: "bug - ESCAPED", fails: true},
		"another rule":     {with: verdicts{5: check.Audited, 7: check.Level}, prints: "bug 7 level"},
		"without its sign": {with: verdicts{5: check.Level, 7: check.Level}, sign: "seed 7", prints: "bug 7 level"},
		"fails anyway": {with: verdicts{5: check.Level, 7: check.Level}, without: verdicts{5: check.Level},
			prints: "bug 7 level"},
		"a control fails": {with: verdicts{1: check.Level}, without: verdicts{controlSchedules: check.Audited},
			fails: true},
	} {
		players := map[string]player{"bug": c.with, "": c.without}
		h := plantedBugSearch{options{seed: 1, schedules: 9, workers: 1},
			func(bug string) player { return players[bug] }, nil}
		var out strings.Builder
		err := h.run(t.Context(), &out, []plant.Bug{{Name: "bug", Rules: []check.Rule{check.Level}, TraceText: c.sign}})
		if (err != nil) != c.fails || !strings.Contains(strings.Join(strings.Fields(out.String()), " "), c.prints) {
			t.Errorf("%s: %v\n%s", name, err, &out)
		}
	}
}
