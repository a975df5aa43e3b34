package storage

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strings"
	"syscall"
	"time"

	"github.com/lockstep-kms/lockstep/internal/platform"
)

// spaceRetry is the pause before a write that found no space is repeated. bbolt scans its file after each failure.
const spaceRetry = time.Second

// lacksSpace reports whether a full disk or quota refused a write, which is then safe to repeat. It is false for a
// failed sync, after which the kernel may have dropped the data and report the next sync as successful. bbolt returns a
// bare errno for fdatasync, and only a text if it cannot grow the file.
func lacksSpace(err error) bool {
	if err == nil {
		return false
	}
	if cause, ok := strings.CutPrefix(err.Error(), "file resize error: "); ok {
		return strings.HasSuffix(cause, syscall.ENOSPC.Error()) || strings.HasSuffix(cause, syscall.EDQUOT.Error())
	}
	if e, ok := errors.AsType[*fs.PathError](err); ok {
		return (e.Op == "write" || e.Op == "open") && platform.DiskFull(e)
	}
	return errors.As(err, new(*os.LinkError)) && platform.DiskFull(err)
}

// awaitSpace runs a bolt transaction. Between Arm and Release, it repeats the transaction for as long as it lacks
// space. Raft must not see that error: it would panic on a term, use a configuration that it has not stored, or lose
// the end of its log after a truncation. The caller holds writeLock.
func (l *LogStore) awaitSpace(transaction func() error) error {
	err := transaction()
	if !lacksSpace(err) || !l.blockOnError.Load() {
		return err
	}
	l.setFull(fmt.Errorf("%w: %w", ErrDiskFull, err))
	for lacksSpace(err) {
		select {
		case <-l.released:
			return err
		case <-time.After(spaceRetry):
		}
		err = transaction()
	}
	if err == nil { // Any other error fails the store, which must not seem to recover first.
		l.setFull(nil)
	}
	return err
}

func (l *LogStore) setFull(err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.fullErr = err
	l.signal()
}
