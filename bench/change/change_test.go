package main

import (
	"testing"

	"github.com/lockstep-kms/lockstep/bench/internal/testports"
	"github.com/lockstep-kms/lockstep/internal/testutil/need"
)

func runCases(t *testing.T, cases ...string) *servers {
	t.Helper()
	need.Linux(t, "/proc")
	s := &servers{ctx: t.Context(), dir: t.TempDir(), options: options{rounds: 1, changes: 2, versions: 3,
		basePort: testports.Base(t), cases: cases}}
	t.Cleanup(s.stop)
	if err := run(s); err != nil {
		t.Fatal(err)
	}
	return s
}

func TestSecretCases(t *testing.T) { runCases(t, "secret", "versions", "capped") }

func TestLargeCaseCountsWrittenBytes(t *testing.T) {
	need.Root(t, "read a node's I/O counters")
	s := runCases(t, "large")

	written, err := s.written()
	leader := written[s.vaults[0].pids[0]]
	if err != nil || leader.Calls < 2*largeBytes {
		t.Errorf("the leader wrote %+v (%v), want at least the two large secrets", leader, err)
	}
}
