package platform

import (
	"testing"
	"time"
)

func TestRunningAtMostIsNeverBehind(t *testing.T) {
	for range 10_000 {
		if before, most := Running(), RunningAtMost(); most < before {
			t.Fatalf("%v after %v", most, before)
		}
	}
}

func TestReadingEndsWithASuspend(t *testing.T) {
	const ms = time.Millisecond
	for name, c := range map[string]struct {
		monotonic, wall time.Duration
		good            bool
	}{
		"running":             {ms, ms, true},
		"suspended":           {ms, time.Hour, false},
		"suspended briefly":   {ms, 2 * ms, false},
		"wall clock set back": {ms, -time.Hour, false},
		"long ago":            {time.Second, time.Second, false},
	} {
		if _, good := new(reading).after(c.monotonic, c.wall); good != c.good {
			t.Errorf("%s: the reading counts: %v", name, good)
		}
	}
}
