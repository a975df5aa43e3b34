package backup_test

import (
	"bytes"
	"context"
	"io"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
	"github.com/lockstep-kms/lockstep/server/backup"
	"github.com/lockstep-kms/lockstep/server/backup/archive"
	"github.com/lockstep-kms/lockstep/service/catalog"
)

// emptyCluster returns the Keeper of a cluster that has taken the newest level, but was never initialized.
func (w *world) emptyCluster() *backup.Keeper {
	from := w.keeper
	k := backup.Keeper{LogNow: from.LogNow, Clock: from.Clock, OldestTimes: from.OldestTimes, Name: from.Name,
		Version: from.Version, Partition: from.Partition, PreviousDir: from.PreviousDir, MarksFile: from.MarksFile,
		AllowUnlocked: from.AllowUnlocked, Logger: from.Logger}
	k.FSM, k.ClusterID = fsm.New(fsm.Options{}), func() string { return "" }
	k.Catalog = catalog.New(k.FSM, k.Partition, nil)
	k.Propose = func(_ context.Context, txn *fsm.Txn) (fsm.Outcome, error) {
		data, err := fsm.EncodeBatch(w.Now(), []fsm.Txn{*txn})
		if err != nil {
			return fsm.Outcome{}, err
		}
		return k.FSM.Apply(&raft.Log{Index: k.FSM.View().Index() + 1, Data: data}).([]fsm.Outcome)[0], nil
	}
	_, err := k.Propose(w.t.Context(), &fsm.Txn{ID: fsm.TxnID{1}, Event: "test", Based: w.Now(),
		Writes: []fsm.Write{{Kind: fsm.KindLevel, ID: fsm.LevelID(fsm.NewestLevel), Revision: 1, Body: []byte{0}}}})
	w.must(err)
	return &k
}

// An empty cluster checks a backup without loading it. It must come to the same result as a running cluster.
func TestEmptyAndRunningClustersJudgeABackupAlike(t *testing.T) {
	w, other := newWorld(t), newWorld(t)
	earlier, _ := io.ReadAll(w.saved.Snapshot())
	w.Commit(&fsm.Txn{ID: fsm.TxnID{1}, Event: "test", Based: w.Now(), Writes: []fsm.Write{
		{Kind: fsm.KindKey, ID: "damaged", Revision: 1 << 20, Term: 1, Body: []byte("no ciphertext")}}})
	w.saved = w.save()
	whole, _ := io.ReadAll(w.saved.Snapshot())
	flip := func(data []byte, at int) []byte {
		data = bytes.Clone(data)
		data[at] ^= 1
		return data
	}
	proof, share, last := w.saved.Proof, w.KeyShare(), len(whole)-1
	raw, err := os.ReadFile("archive/testdata/level-1000.backup")
	w.must(err)
	later, err := archive.Open(bytes.NewReader(raw), int64(len(raw)))
	w.must(err)
	laterState, _ := io.ReadAll(later.Snapshot())
	for name, c := range map[string]struct {
		state, proof []byte
		share        kms.SensitiveString
		cluster      string // the id that the data directory is bound to
		refusal      string
	}{
		"whole":                  {whole, proof, share, "", ""},
		"damaged at its start":   {flip(whole, 30), proof, share, "", "backup is incomplete"},
		"damaged at its end":     {flip(whole, last), proof, share, "", "backup is incomplete"},
		"cut short":              {whole[:last], proof, share, "", "backup is incomplete"},
		"another state":          {earlier, proof, share, "", "does not match its manifest"},
		"no manifest":            {whole, proof[1:], share, "", "manifest cannot be read"},
		"another MAC":            {whole, flip(proof, len(proof)-1), share, "", "not created by the cluster"},
		"another share":          {whole, proof, other.KeyShare(), "", "cluster"},
		"another share, damaged": {flip(whole, last), proof, other.KeyShare(), "", "backup is incomplete"},
		"another cluster":        {whole, proof, share, "0123", "from another cluster"},
		"a later level":          {laterState, later.Proof, share, "", "Nothing was changed: this backup needs a"},
	} {
		var errs []string
		for _, k := range []*backup.Keeper{w.emptyCluster(), w.keeper} {
			k.ClusterID = func() string { return c.cluster }
			_, err := k.StageSnapshot(t.Context(), &ceremony.StageSnapshotRequest{Stage: stage(1), Data: c.state})
			w.must(err)
			answer, _, err := k.RestoreSnapshot(t.Context(), &ceremony.RestoreSnapshotRequest{
				Stage: stage(1), Parts: 1, Proof: c.proof, KeyShares: []kms.SensitiveString{c.share}, Drill: true}, nil)
			switch {
			case err != nil && c.refusal != "" && strings.Contains(err.Error(), c.refusal):
				errs = append(errs, string(kms.CodeOf(err))+err.Error())
			case err != nil || c.refusal != "" || answer.Unreadable != 1 || answer.Keys != 2:
				t.Errorf("%s: %+v, %v", name, answer, err)
			}
		}
		if len(slices.Compact(errs)) > 1 {
			t.Errorf("%s: %q", name, errs)
		}
	}
}

// A restore into an empty cluster saves no previous state, so it must not replace one that came to be meanwhile.
func TestRestoreIntoAClusterThatIsInitializedMeanwhile(t *testing.T) {
	w := newWorld(t)
	config, _ := w.State().Get(fsm.KindSealConfig, catalog.SealConfigID)
	k := w.emptyCluster()
	w.keeper = k
	q := w.stageForRestore(w.saved)
	k.ClusterID = func() string { // The Keeper calls this after it has read the backup.
		_, err := k.Propose(t.Context(), &fsm.Txn{ID: fsm.TxnID{2}, Event: "test", Based: w.Now(),
			Writes: []fsm.Write{{Kind: fsm.KindSealConfig, ID: catalog.SealConfigID, Revision: 1, Body: config.Body}}})
		w.must(err)
		return ""
	}
	if _, _, err := k.RestoreSnapshot(t.Context(), q, nil); err == nil || k.FSM.View().Epoch() != fsm.FirstEpoch {
		t.Fatalf("the new state was replaced: %v", err)
	}
}
