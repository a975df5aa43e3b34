package main

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/integration/chaos"
	"github.com/lockstep-kms/lockstep/integration/chaos/check"
)

// fragile is a fake player that loses a write in schedule 7, as long as the schedule begins by finding the leader.
type fragile struct{}

func (fragile) close() {}

func (fragile) play(_ context.Context, s chaos.Schedule) (o outcome, err error) {
	o.Counts = map[string]int{"call done": 2}
	if s.Seed == 7 && slices.ContainsFunc(s.Steps, func(s chaos.Step) bool { return s.Action == "find-leader" }) {
		o.Violations = []check.Violation{{Rule: check.Durable}}
	}
	return o, nil
}

func TestPortionsOfTheSameCodeAddUp(t *testing.T) {
	dir := t.TempDir()
	var summary strings.Builder
	for i, code := range []string{"this", "other", "this"} {
		book, err := readLedger(filepath.Join(dir, "ledger"), strconv.Itoa(i), code)
		if err != nil {
			t.Fatal(err)
		}
		s := search{options: options{schedules: 5, workers: 2, out: dir, shortenTimeout: time.Minute},
			schedule: chaos.Random, newPlayer: func() player { return fragile{} }}
		s.seed, _ = book.firstSeed(0)
		done, err := s.run(t.Context())
		if err != nil || book.add(done) != nil {
			t.Fatal(err)
		}
		if _, err := book.firstSeed(3); err == nil {
			t.Error("a seed can count twice")
		}
		summary.Reset()
		book.print(&summary)
	}
	for _, want := range []string{"\n10 schedules", "done 20", "seed 7 (durable)", "1 failed"} {
		if !strings.Contains(summary.String(), want) {
			t.Errorf("no %q in\n%s", want, &summary)
		}
	}
	text, _ := os.ReadFile(filepath.Join(dir, "seed-7-short.txt"))
	if short, err := chaos.Parse(string(text)); err != nil || len(short.Steps) != 1 {
		t.Errorf("shortened to %v, %v", short, err)
	}
}

// starved is a fake worker that the operating system kills in schedule 3.
type starved struct{ fragile }

func (starved) play(_ context.Context, s chaos.Schedule) (o outcome, err error) {
	if s.Seed == 3 {
		err = errors.New("killed")
	}
	return o, err
}

func TestSummaryTellsOfSchedulesThatWereNotJudged(t *testing.T) {
	s := search{options: options{seed: 1, schedules: 5, workers: 1}, schedule: chaos.Random, newPlayer: func() player { return starved{} }}
	done, err := s.run(t.Context())
	var book ledger
	if err == nil || book.add(done) != nil {
		t.Fatal(err)
	}
	var summary strings.Builder
	if book.print(&summary); !strings.Contains(summary.String(), "interrupted: 1\n2 schedules") {
		t.Error(&summary)
	}
}
