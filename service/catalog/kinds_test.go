package catalog

import (
	"testing"

	"github.com/lockstep-kms/lockstep/fsm"
)

// TestEveryKindHasARule in package merge and TestEveryKindCountsOrHasACap in package service hold the code to the
// columns Merge.Uncompared and Limit.
func TestEveryKindHasAWholeRow(t *testing.T) {
	if len(kinds) != len(fsm.Kinds()) {
		t.Errorf("kinds.go has %d rows for %d kinds", len(kinds), len(fsm.Kinds()))
	}
	for _, id := range fsm.Kinds() {
		k := KindOf(id)
		for need, met := range map[string]bool{
			"a body, unless it is in clear text":      (k.newBody == nil) == id.Clear(),
			"both put and drop, or neither":           (k.put == nil) == (k.drop == nil),
			"what a restore reports, or else why not": (k.Lost == nil) != (k.Unreported == ""),
			"what a merge adds":                       k.Merge.Adds != "",
			"a limit": k.Limit.CountedIn != nil || k.Limit.Cap != nil ||
				k.Limit.Few != "",
			"a place before key policies": !k.isIndexed() || k.row <= KindOf(fsm.KindPolicy).row,
		} {
			if !met {
				t.Errorf("the row of %q in kinds.go needs %s", id, need)
			}
		}
	}
}
