package offline

import (
	"io"
	"os"
	"path/filepath"
	"time"

	"github.com/lockstep-kms/lockstep/seal"
	"github.com/lockstep-kms/lockstep/server/backup/archive"
)

// Backup writes the state in a stopped node's data directory as a backup, without changing the directory. The manifest
// has no valid MAC, because that requires the root key. The backup can therefore be merged but not restored.
func Backup(dir string, w io.Writer) error {
	kept, err := ReadState(dir)
	if err != nil {
		return err
	}
	unsigned := func(seal.Config, []byte) ([32]byte, error) { return [32]byte{}, nil }
	_, err = archive.Write(w, kept.view, time.UnixMilli(kept.view.LogTime()), "", "", unsigned)
	return err
}

// IsDataDir reports whether a path is the data directory of a node.
func IsDataDir(path string) bool {
	info, err := os.Stat(filepath.Join(path, "raft"))
	return err == nil && info.IsDir()
}
