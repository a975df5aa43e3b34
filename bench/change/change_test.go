package main

import (
	"testing"

	"github.com/lockstep-kms/lockstep/bench/internal/testports"
)

func TestSecretCases(t *testing.T) {
	s := &servers{ctx: t.Context(), dir: t.TempDir(), options: options{rounds: 1, changes: 2, versions: 3,
		basePort: testports.Base(t), cases: []string{"secret", "versions", "capped", "large"}}}
	defer s.stop()
	if err := run(s); err != nil {
		t.Fatal(err)
	}

	written, err := s.written()
	leader := written[s.vaults[0].pids[0]]
	if err != nil || leader.Calls < 2*largeBytes {
		t.Errorf("the leader wrote %+v (%v), want at least the two large secrets", leader, err)
	}
}
