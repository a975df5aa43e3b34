package offline

import (
	"io"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/internal/platform"
	"github.com/lockstep-kms/lockstep/server/backup"
	"github.com/lockstep-kms/lockstep/server/cluster/consensus"
	"github.com/lockstep-kms/lockstep/storage"
)

// Report is the result of Fsck.
type Report struct {
	storage.Report
	Advice string // what to do about the problems
}

// DamageAdvice tells the operator how to handle a directory in which Fsck found problems.
const DamageAdvice = storage.Advice

// Fsck checks the data directory of a stopped node without changing it. It verifies the checksum of every log entry and
// the digest of every snapshot, and checks that this release knows every command.
func Fsck(dir string) (Report, error) {
	found, err := storage.Fsck(dir, storage.FsckOptions{
		Snapshot: func(r io.Reader) error { _, err := fsm.VerifySnapshot(r); return err },
		Command:  func(_ uint64, data []byte) error { _, err := fsm.DecodeCommand(data); return err },
		LogLost:  consensus.RecordsLostLog,
	})
	r := Report{found, DamageAdvice}
	switch {
	case err != nil:
		return r, err
	case len(found.Fatal) > 0:
	case found.LogLost:
		r.Advice = storage.LostLogAdvice
	case len(found.Problems) > 0:
		r.Advice = "the state can still be read, but the node may not start. In that case, move the data directory " +
			"away and keep it, then start the node with an empty one. If no other member has the state, use " +
			"'lockstep operator recover' on a copy of this directory instead"
	default:
		r.Advice = "the node can start, and its state is intact"
	}

	for _, damage := range []error{backup.CheckMarksFile(dir), storage.CheckOperatorSeal(dir)} {
		if damage != nil {
			r.Problems = append(r.Problems, damage.Error())
		}
	}
	return r, nil
}

// Space returns the free and total bytes of the file system that holds a directory.
func Space(dir string) (free, size uint64, err error) { return storage.Space(dir) }

// Inodes returns the free and total inodes of the file system that holds dir. Both are 0 if it does not count them.
func Inodes(dir string) (free, total uint64) { return platform.Inodes(dir) }
