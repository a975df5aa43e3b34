package server

import (
	"slices"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/storage"
)

func TestOnlyALoopOfRestartsWarns(t *testing.T) {
	now := time.Now()
	for name, tt := range map[string]struct {
		crashes, stops int
		uptime         time.Duration
		warns          bool
	}{
		"first start":      {},
		"two crashes":      {crashes: 2},
		"three crashes":    {crashes: 3, warns: true},
		"rolling restarts": {crashes: 1, stops: 10},
		"a failing probe":  {stops: 12, warns: true},
		"settled":          {crashes: 100, uptime: 10 * time.Minute},
	} {
		runs := slices.Concat(make([]storage.Run, tt.crashes), slices.Repeat([]storage.Run{{Stopped: true}}, tt.stops),
			[]storage.Run{{Started: now.Add(-tt.uptime)}})
		if got := describeRestarts(runs, now); (got != "") != tt.warns {
			t.Errorf("%s: got %q, want a warning: %t", name, got, tt.warns)
		}
	}
}
