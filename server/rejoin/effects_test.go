package rejoin

import (
	"context"
	"slices"
	"testing"

	"github.com/lockstep-kms/lockstep/server/cluster/membership"
)

// An approval request is stored under the hash of its effects, so their wording and order must not change.
func TestEffectsAreAFormat(t *testing.T) {
	var got []string
	r := &run{states: []*state{{node: "a"}, {node: "b"}}, approve: func(_ context.Context, effects ...string) error {
		got = effects
		return nil
	}}
	err := r.approveLosses(t.Context(), []outcome{
		{record: membership.Former{ID: "1", GivenUp: true, Merged: membership.Reach{Index: 1}}},
		{record: membership.Former{ID: "2", GivenUp: true}},
	})
	want := []string{"Give up all of former state 2: node b", "Give up the unmerged part of former state 1: node a"}
	if err != nil || !slices.Equal(got, want) {
		t.Errorf("got %q, %v; want %q", got, err, want)
	}
}
