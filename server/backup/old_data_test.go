package backup_test

import (
	"slices"
	"testing"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/fsm/level"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/catalog"
	"github.com/lockstep-kms/lockstep/service/servicetest"
)

// clusterAt returns a cluster at the given level. Below level.Floor, it stands for the time before an upgrade, and only
// makes old data: its failovers keep no ancestors below level 5, and leave no gaps in version numbers below level 4.
func clusterAt(t *testing.T, taken uint32) *servicetest.Cluster {
	if taken >= level.Floor {
		return servicetest.NewAt(t, taken)
	}

	c := servicetest.NewAt(t, fsm.FirstLevel)
	for number := uint32(fsm.FirstLevel + 1); number <= taken; number++ {
		c.Commit(&fsm.Txn{ID: servicetest.NewTxnID(), Event: "level.taken", Based: c.Now(),
			Writes: []fsm.Write{{Kind: fsm.KindLevel, ID: fsm.LevelID(number), Revision: 1, Body: []byte{0}}}})
	}
	return c
}

// raiseToFloor does what a leader does with old data.
func (w *world) raiseToFloor() {
	if w.State().Level() < level.Floor {
		w.TakeLevel()
	}
}

// keepRecordsOld removes what later levels added to a transaction: the records of suspensions below level 5, and some
// fields of secrets below level 4.
func (w *world) keepRecordsOld(txn *fsm.Txn) {
	if w.State().Level() < 5 {
		isSuspension := func(write fsm.Write) bool { return write.Kind == fsm.KindSuspension }
		txn.Writes = slices.DeleteFunc(txn.Writes, isSuspension)
	}
	if w.State().Level() >= fsm.EpochCountLevel {
		return
	}
	for i, write := range txn.Writes {
		if write.Kind == fsm.KindSecret && !write.Delete {
			txn.Writes[i].Body = w.oldSecret(write)
		}
	}
}

func (w *world) oldSecret(write fsm.Write) []byte {
	barrier := w.Barrier()
	defer barrier.Wipe()
	plain, err := barrier.Open(uint8(write.Kind), string(write.ID), write.Revision, write.Body)
	w.must(err)
	var s kms.Secret
	w.must(catalog.Unmarshal(plain, &s))

	s.NameFreed = 0
	for i := range s.Versions {
		s.Versions[i].DestroyedBy = 0
		s.Versions[i].Undeleted = 0
	}

	plain, err = catalog.Marshal(&s, len(plain))
	w.must(err)
	body, _, err := barrier.Seal(uint8(write.Kind), string(write.ID), write.Revision, plain)
	w.must(err)
	return body
}
