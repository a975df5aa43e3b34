package main

import (
	"context"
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

func TestWhatCountsAsACatch(t *testing.T) {
	for name, c := range map[string]struct {
		with, without verdicts
		sign, prints  string
		fails         bool
	}{
		"the last seed":    {with: verdicts{9: check.Level}, prints: "bug level 9"},
		"beyond the limit": {with: verdicts{10: check.Level}, prints: "bug ESCAPED", fails: true},
		"another rule":     {with: verdicts{5: check.Audited, 7: check.Level}, prints: "bug level 7"},
		"without its sign": {with: verdicts{5: check.Level, 7: check.Level}, sign: "seed 7", prints: "bug level 7"},
		"fails anyway":     {with: verdicts{5: check.Level, 7: check.Level}, without: verdicts{5: check.Level}, prints: "bug level 7"},
		"a control fails": {with: verdicts{1: check.Level}, without: verdicts{controlSchedules: check.Audited},
			fails: true},
	} {
		players := map[string]player{"bug": c.with, "": c.without}
		h := plantedBugSearch{options{seed: 1, schedules: 9, workers: 1},
			func(bug string) player { return players[bug] }}
		var out strings.Builder
		err := h.run(t.Context(), &out, []plant.Bug{{Name: "bug", Rules: []check.Rule{check.Level}, TraceText: c.sign}})
		if (err != nil) != c.fails || !strings.Contains(strings.Join(strings.Fields(out.String()), " "), c.prints) {
			t.Errorf("%s: %v\n%s", name, err, &out)
		}
	}
}
