package offline

import (
	"io"
	"os"
	"path/filepath"
	"time"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/seal"
	"github.com/lockstep-kms/lockstep/server/backup/archive"
)

// Backup writes the state as a backup. The manifest has no valid MAC, because that requires the root key. The backup
// can therefore be merged but not restored.
func (k State) Backup(w io.Writer) error { return WriteUnsigned(w, k.view, k.NodeID) }

// WriteUnsigned writes a state as Backup does. The manifest has the node's id in place of its name, by which a merge
// knows whose state it has added.
func WriteUnsigned(w io.Writer, v *fsm.View, nodeID string) error {
	unsigned := func(seal.Config, []byte) ([32]byte, error) { return [32]byte{}, nil }
	_, err := archive.Write(w, v, time.UnixMilli(v.LogTime()), nodeID, "", unsigned)
	return err
}

// IsDataDir reports whether a path is the data directory of a node.
func IsDataDir(path string) bool {
	info, err := os.Stat(filepath.Join(path, "raft"))
	return err == nil && info.IsDir()
}
