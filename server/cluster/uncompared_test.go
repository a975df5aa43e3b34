package cluster

import (
	"slices"
	"testing"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/server/cluster/membership"
)

func TestUncompared(t *testing.T) {
	v := fsm.New(fsm.Options{}).View()
	records := map[string]membership.Node{"n": {Former: []membership.Former{{Site: "unmerged"},
		{Site: "merged", Settled: 1}, {Site: "given up", Settled: 1, GivenUp: true},
		{Site: "compared", Settled: 1, Compared: true}}}}
	for now, want := range map[int64][]string{2: {"merged"}, 1 + membership.KeepFormer.Milliseconds(): nil} {
		if got := uncompared(v, records, now); !slices.Equal(got, want) {
			t.Errorf("at %d: %q", now, got)
		}
	}
}
