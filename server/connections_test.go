package server

import (
	"log/slog"
	"testing"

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
