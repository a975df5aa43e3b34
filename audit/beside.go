package audit

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// besideName returns the file that a node writes if path is another node's, such as audit.kms2.node.jsonl. Without
// ".node", the file of node "kms-2" would look like a rotated file of node "kms".
func besideName(path, node string) string {
	ext := filepath.Ext(path)
	return strings.TrimSuffix(path, ext) + "." + node + ".node" + cmp.Or(ext, ".jsonl")
}

// isDescriptor reports whether path names an open file of the process, beside which no file belongs.
func isDescriptor(path string) bool {
	return slices.Contains([]string{"/dev", "/dev/fd", "/proc/self/fd"}, filepath.Dir(path))
}

// PathInUse returns the node's own file beside path if it has one, and otherwise path. A node never returns to path,
// even if that becomes free, because its chain would alternate between two files.
func PathInUse(path, node string) string {
	beside := FileSink{path: besideName(path, node), options: FileOptions{files: osFiles{}}}
	_, err := os.Stat(beside.path)
	if rotated, _ := beside.rotatedFiles(); err == nil || len(rotated) > 0 {
		return beside.path
	}
	return path
}

// OwnPath returns the file that OpenOwnFile would write. It only reads, so it misses another node that has locked the
// file but not yet written to it.
func OwnPath(path, node string) string {
	usable := PathInUse(path, node) == path && CheckOwner(path, node) == nil
	if usable || isDescriptor(path) {
		return path
	}
	return besideName(path, node)
}

// OpenOwnFile is like OpenFile, but if path belongs to another node, it opens a file of this node's own beside it. The
// sink is named after path in either case, as in the configuration.
func OpenOwnFile(path string, o FileOptions) (*FileSink, error) {
	if PathInUse(path, o.Node) == path {
		if s, err := OpenFile(path, o); !errors.Is(err, ErrShared) || isDescriptor(path) {
			return s, err
		}
	}
	s, err := OpenFile(besideName(path, o.Node), o)
	if err != nil {
		return nil, fmt.Errorf("%w: %s is shared, and the file beside it is unusable: %w", ErrShared, path, err)
	}
	s.insteadOf = path
	if s.chainEnd.Seq == 0 { // Before release 5, nodes mixed their records in one file.
		shared := FileSink{path: path, options: s.options}
		if s.chainEnd, err = shared.findChainEnd(o.Node); err != nil {
			s.options.Logger.Warn("a shared audit file cannot be searched for this node's records", "error", err)
		}
	}
	return s, nil
}
