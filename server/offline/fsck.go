package offline

import (
	"io"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/internal/platform"
	"github.com/lockstep-kms/lockstep/storage"
)

// Report is the result of Fsck.
type Report = storage.Report

// DamageAdvice tells the operator how to handle a directory in which Fsck found problems.
const DamageAdvice = storage.Advice

// Fsck checks the data directory of a stopped node without changing it. It verifies the checksum of every log entry and
// the digest of every snapshot, and checks that this release knows every command.
func Fsck(dir string) (Report, error) {
	return storage.Fsck(dir, storage.FsckOptions{
		Snapshot: func(r io.Reader) error { _, err := fsm.VerifySnapshot(r); return err },
		Command:  func(_ uint64, data []byte) error { _, err := fsm.DecodeCommand(data); return err },
	})
}

// Space returns the free and total bytes of the file system that holds a directory.
func Space(dir string) (free, size uint64, err error) { return storage.Space(dir) }

// Inodes returns the free and total inodes of the file system that holds dir. Both are 0 if it does not count them.
func Inodes(dir string) (free, total uint64) { return platform.Inodes(dir) }
