package rejoin

import (
	"testing"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/server/cluster/membership"
)

// A voter that has returned from an old disk has the higher term, but the longer log has the acknowledged keys.
func TestALongerLogIsNeverSpare(t *testing.T) {
	v := fsm.New(fsm.Options{}).View()
	reach := membership.Reach{Term: 3, Index: 10}
	merged := []outcome{{record: membership.Former{Settled: 1, Compared: true, Merged: reach}}}
	for index, want := range map[uint64]bool{10: true, 11: false} {
		s := &state{offer: &offer{Reach: membership.Reach{Term: 2, Index: index}}}
		if got := isSpare(v, s, merged); got != want {
			t.Errorf("index %d: spare is %t", index, got)
		}
	}
}
