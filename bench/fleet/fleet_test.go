package main

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"
)

func TestGrowth(t *testing.T) {
	for name, c := range map[string]struct {
		value func(i int) int
		grows bool
	}{
		"a leak":             {func(i int) int { return 100 + i }, true},
		"a cache that fills": {func(i int) int { return 100 + 5*min(i, 60) }, false},
		"garbage":            {func(i int) int { return 100 + i%10*10 }, false},
		"a final spike":      {func(i int) int { return 100 + i/118*900 }, false},
	} {
		for g, gauge := range gauges {
			samples := make([]usage, 120)
			for i := range samples {
				samples[i][g][g%nodes] = float64(c.value(i))
			}
			if _, err := growth(samples); (err != nil) != c.grows {
				t.Errorf("%s in %s: %v", name, gauge.name, err)
			}
		}
	}
}

func TestStreamKeepsItsRateAndCountsLateFailures(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		refused := errors.New("refused")
		s := &stream{interval: writeInterval, call: func(int) error {
			<-time.After(time.Minute)
			return refused
		}}
		stop := start(t.Context(), s)
		<-time.After(time.Second - 1)
		stop()
		if s.failed != 10 || !errors.Is(s.err, refused) {
			t.Errorf("%d calls failed with %v, want 10", s.failed, s.err)
		}
	})
}
