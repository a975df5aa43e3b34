package backup_test

import (
	"strings"
	"testing"

	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
)

// The first part of a backup replaces whatever was staged, so an invalid one must be refused before that.
func TestInvalidPartLeavesTheStagedBackup(t *testing.T) {
	w := newWorld(t)
	w.must(w.stage(1))
	before := w.State().Index()
	for name, q := range map[string]*ceremony.StageSnapshotRequest{
		"empty":           {Stage: stage(2)},
		"too large":       {Stage: stage(2), Data: make([]byte, ceremony.StagedBytes+1)},
		"short id":        {Stage: "02", Data: []byte{1}},
		"long id":         {Stage: stage(1) + "01", Data: []byte{1}},
		"negative number": {Stage: stage(1), Part: -1, Data: []byte{1}},
		"huge number":     {Stage: stage(1), Part: 1 << 30, Data: []byte{1}},
	} {
		_, err := w.keeper.StageSnapshot(t.Context(), q)
		if kms.CodeOf(err) != kms.CodeValidation || w.State().Index() != before {
			t.Errorf("%s: got %v and %d log entries", name, err, w.State().Index()-before)
		}
	}
}

func TestRevocationsAreNotRepeatedForOneKey(t *testing.T) {
	w := newWorld(t)
	q := ceremony.MergeSnapshotRequest{Yes: true, RepeatRevocations: true, Keys: []string{w.key}}
	_, err := w.tryMerge(w.save(), q)
	if kms.CodeOf(err) != kms.CodeValidation || !strings.Contains(err.Error(), "for the entire cluster state") {
		t.Errorf("got %v", err)
	}
}
