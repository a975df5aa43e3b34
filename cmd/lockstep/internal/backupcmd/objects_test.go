package backupcmd

import (
	"strings"
	"testing"

	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
)

func TestNamedObjectThatIsLeftFailsTheMerge(t *testing.T) {
	answer := &ceremony.MergeSnapshotAnswer{Merged: true, Left: []ceremony.Difference{{What: "KMIP object"}}}
	if checkNamedMerged(&ceremony.MergeSnapshotRequest{Secrets: []string{"id"}}, answer) == nil {
		t.Error("the merge counts as complete")
	}
}

func TestHeldObjectIsListedWithItsRemedy(t *testing.T) {
	var out strings.Builder
	held := ceremony.HeldKey{What: "KMIP object", ARN: kms.ObjectARN("aws", "1", "orders", "id")}
	printHeldKeys(&out, &ceremony.ReleaseAnswer{Keys: []ceremony.HeldKey{held}})
	if !strings.Contains(out.String(), "lockstep kmip restore id\n") {
		t.Error(out.String())
	}
}
