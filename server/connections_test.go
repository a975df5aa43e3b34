package server

import (
	"log/slog"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/internal/connlimit"
	"github.com/lockstep-kms/lockstep/internal/platform"
)

func TestAutomaticConnections(t *testing.T) {
	for _, c := range []struct {
		files  int
		memory int64
		want   int
	}{{1024, 1 << 40, 512}, {20000, 1 << 40, 18976}, {1 << 20, 1 << 40, 65536}, {65536, 256 << 20, 1024},
		{65536, (1 << 30) / 100 * 90, 8519}} { // The runtime gets 90% of the chart's 1 GiB.
		if got := automaticConnections(c.files, c.memory); got != c.want {
			t.Errorf("%+v: got %d", c, got)
		}
	}
}

func TestConfiguredConnectionsLeaveFiles(t *testing.T) {
	s := &Server{log: slog.New(slog.DiscardHandler)}
	files := platform.OpenFileLimit()
	if low, high := s.connectionLimit(7)(), s.connectionLimit(files)(); low != 7 || high != files-minReservedFiles {
		t.Errorf("with %d files, the limits are %d and %d", files, low, high)
	}
}

func TestOnlyLastingAbandonmentWarns(t *testing.T) {
	var a abandonment
	var total connlimit.Stats
	now := time.Now()
	for i, period := range []struct {
		abandoned, handshakes uint64
		length                time.Duration
		warns                 bool
	}{
		{0, 0, watchInterval, false},
		{5000, 100, watchInterval, false}, // the backlog of a pause
		{0, 100, watchInterval, false},
		{150, 0, watchInterval, false}, // too few
		{150, 0, watchInterval, false},
		{900, 1000, watchInterval, false}, // not most
		{900, 1000, watchInterval, false},
		{900, 100, watchInterval, false},
		{90, 10, time.Second, false}, // an early check
		{900, 100, watchInterval, true},
		{0, 0, time.Second, true},
		{0, 100, watchInterval, false},
	} {
		total.Abandoned += period.abandoned
		total.Handshakes += period.handshakes
		now = now.Add(period.length)
		if got := a.check(total, now); (got != nil) != period.warns {
			t.Errorf("period %d: got %v, want a warning: %t", i, got, period.warns)
		}
	}
}
