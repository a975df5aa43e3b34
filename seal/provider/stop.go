package provider

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/lockstep-kms/lockstep/internal/platform"
)

// ErrStopped means that a provider's program is not run until an operator allows it. An HSM locks or erases itself
// after a few wrong PINs.
var ErrStopped = errors.New("auto-unseal has stopped to avoid retrying a wrong PIN")

const stopFileName = "auto-unseal.stopped"

// stopFile keeps a program from being run for as long as the file exists. Its text is only a reason for people. The
// node creates it after a refusal. A program may create it before a login and remove it afterwards, which also covers
// a crash in between.
type stopFile struct {
	path    string
	unsaved string // the reason, while the file could not be written
}

// Stopped reports whether calls to p would return ErrStopped, without making one. It is false during a call, when the
// stop file may only mark a login in progress.
func Stopped(p Provider) bool {
	own, ok := p.(*program)
	if !ok {
		return false
	}
	select {
	case own.turn <- struct{}{}:
		defer func() { <-own.turn }()
		return own.stop.check() != nil
	default:
		return false
	}
}

func (s *stopFile) create(reason string) {
	s.unsaved = reason
	f, err := os.OpenFile(s.path, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return
	}
	_, err = fmt.Fprintln(f, reason)
	if errors.Join(err, platform.Sync(f), f.Close(), platform.SyncDir(filepath.Dir(s.path))) == nil {
		s.unsaved = ""
	}
}

// check returns ErrStopped unless the file is known to be absent.
func (s *stopFile) check() error {
	if s.unsaved != "" {
		if s.create(s.unsaved); s.unsaved != "" {
			return fmt.Errorf("%w (%s). The file %s cannot be written, so a restart would retry the PIN: correct the "+
				"PIN before the node restarts",
				ErrStopped, s.unsaved, s.path)
		}
	}
	if _, err := os.Lstat(s.path); errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	reason := "no reason was recorded"
	if f, err := os.Open(s.path); err == nil {
		defer f.Close()
		if text, _ := io.ReadAll(io.LimitReader(f, maxStderr)); len(text) > 0 {
			reason = quote(text)
		}
	}
	return fmt.Errorf("%w (%s). Check the PIN, then remove %s", ErrStopped, reason, s.path)
}
