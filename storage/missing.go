package storage

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"sync/atomic"

	"github.com/lockstep-kms/lockstep/internal/platform"
)

// Writes to a deleted file succeed, so a node would notice the loss of its data directory only at its next start. The
// store keeps working, because the node's memory may hold the last copy of the data.

// fileWatch holds what the checks have seen of the files that a start needs.
type fileWatch struct {
	log     atomic.Pointer[platform.File] // the identity of the open log file; nil if unknown
	missing atomic.Bool

	hadIdentity, hadSnapshot, lacked bool // owned by checkFiles
}

// remember records that the file at path is the open log.
func (w *fileWatch) remember(path string) {
	w.log.Store(nil)
	if file, err := platform.StatFile(path); err == nil {
		w.log.Store(&file)
	}
}

// lacksFile ignores every error but a missing file, because the failing writes report those.
func (w *fileWatch) lacksFile(path string) bool {
	raft := filepath.Dir(path)

	now, err := platform.StatFile(path)
	open := w.log.Load()
	replaced := err == nil && open != nil && !now.Same(*open)
	lacksLog := replaced || errors.Is(err, fs.ErrNotExist)

	_, err = os.Stat(filepath.Join(filepath.Dir(raft), nodeFile))
	lacksIdentity := w.hadIdentity && errors.Is(err, fs.ErrNotExist)
	w.hadIdentity = w.hadIdentity || err == nil

	ids, err := snapshotIDs(filepath.Join(raft, snapshotsDir))
	lacksSnapshot := w.hadSnapshot && err == nil && len(ids) == 0
	w.hadSnapshot = w.hadSnapshot || len(ids) > 0

	return lacksLog || lacksIdentity || lacksSnapshot
}

// checkFiles updates FilesMissing. Only one call may run at a time.
func (l *LogStore) checkFiles() {
	// It takes two checks, because a shrink may be replacing the file. No lock can rule that out: a write that waits
	// for space holds it, and a full disk is when people delete files.
	lacks := l.files.lacksFile(l.path)
	missing := lacks && l.files.lacked
	l.files.lacked = lacks

	if was := l.files.missing.Swap(missing); missing && !was {
		l.options.Logger.Error("the data directory was deleted, moved or replaced; take a backup before any restart",
			"log", l.path)
	}
}

// FilesMissing reports whether the log, the snapshots or the node's identity have been deleted, moved or replaced
// since the store was opened. It is checked every second.
func (l *LogStore) FilesMissing() bool { return l.files.missing.Load() }
