package audit

import (
	"errors"
	"fmt"
	"log/slog"
	"os"
	"slices"

	"github.com/lockstep-kms/lockstep/internal/platform"
)

// ErrShared is wrapped by the error for a file that belongs to another node.
var ErrShared = errors.New("nodes cannot share an audit file")

// CheckOwner returns an error that wraps ErrShared if the last record of the file sink at path is from another node.
// It only reads, and leaves all other problems to OpenFile.
func CheckOwner(path, node string) error {
	if IsSpecialFile(path) { // Opening a pipe could block.
		return nil
	}
	s := FileSink{path: path, options: FileOptions{Node: node, files: osFiles{}, Logger: slog.New(slog.DiscardHandler)}}
	last, _ := s.findChainEnd("")
	return s.checkOwner(last)
}

// IsSpecialFile reports whether path exists and is not a regular file.
func IsSpecialFile(path string) bool {
	info, err := os.Stat(path)
	return err == nil && !info.Mode().IsRegular()
}

func (s *FileSink) checkOwner(last Found) error {
	if s.options.Node == "" || last.node == "" || last.node == s.options.Node {
		return nil
	}
	return fmt.Errorf("%w: %s belongs to node %.64q. Give each node its own directory. If this host was renamed, "+
		"move the file and its rotated files to your archive", ErrShared, s.path, last.node)
}

// claim locks a newly opened regular file against other nodes, and checks that none has written to it last. On a file
// system without locks, only the second check applies.
func (s *FileSink) claim(f file, size int64) error {
	if s.options.Node == "" {
		return nil
	}
	if err := setClaim(f, true); errors.Is(err, platform.ErrHeld) {
		return fmt.Errorf("%w: another process is writing to %s. Give each node its own directory", ErrShared, s.path)
	}
	last, err := lastRecord(f, size, "")
	if err != nil {
		return err
	}
	err = s.checkOwner(last)
	if err != nil && s.started { // On a file system without locks, refusing would block a running node.
		s.options.Logger.Warn("another node writes to this audit file; give each node its own", "file", s.path)
		return nil
	}
	return err
}

func setClaim(f file, held bool) error {
	if onDisk, ok := f.(osFile); ok {
		return platform.ClaimFile(onDisk.File, held)
	}
	return nil
}

// ownRotatedFiles is like rotatedFiles, but omits the files that another node wrote last. Only the sweep calls it.
func (s *FileSink) ownRotatedFiles() ([]rotatedFile, error) {
	all, err := s.rotatedFiles()
	if err != nil || s.options.Node == "" {
		return all, err
	}
	known := s.foreignPaths
	s.foreignPaths = map[string]bool{}
	return slices.DeleteFunc(all, func(f rotatedFile) bool {
		foreign, ok := known[f.path]
		if !ok && f.rotatedByUs && (!f.zipped || s.compressedByUs(f.path)) {
			_, last, err := rangeOf(f.path, "")
			if err != nil {
				return errors.Is(err, os.ErrPermission) // Retention does remove a damaged file.
			}
			foreign = s.checkOwner(last) != nil
		}
		s.foreignPaths[f.path] = foreign
		return foreign
	}), nil
}
