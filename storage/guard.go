package storage

import (
	"errors"
	"fmt"
	"io/fs"
	"runtime"
	"runtime/debug"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/lockstep-kms/lockstep/internal/tick"
)

// pendingWrite is one write in progress. Its fields are guarded by LogStore.mu.
type pendingWrite struct {
	what  string
	ticks int // watchdog ticks since the write began
	hung  bool
}

// write runs f, which writes to the store. Writes run one at a time, and the watchdog reports a write that hangs. The
// first failure is recorded permanently and stops all later writes.
func (l *LogStore) write(what string, f func() error) error {
	w := &pendingWrite{what: what}
	l.mu.Lock()
	if err := l.checkWritableLocked(); err != nil {
		l.mu.Unlock()
		return err
	}
	l.inflight = append(l.inflight, w)
	if l.watchdogIdle {
		l.watchdogIdle = false
		l.timer.Reset(tick.Until(defaultTick))
	}
	l.mu.Unlock()

	l.writeLock.Lock()
	err := l.checkWritable() // The previous write may have failed in the meantime.
	refused := err != nil
	if !refused {
		err = recoverBolt(f)
		refused = errors.Is(err, ErrDiskLow)
	}
	l.writeLock.Unlock()

	l.mu.Lock()
	defer l.mu.Unlock()
	l.inflight = slices.DeleteFunc(l.inflight, func(other *pendingWrite) bool { return other == w })
	if w.hung && !slices.ContainsFunc(l.inflight, func(other *pendingWrite) bool { return other.hung }) {
		l.hungErr = nil
		l.signal()
	}
	if err != nil && !refused {
		err = fmt.Errorf("%s: %w", what, err)
		l.markFailed(err)
	}
	return err
}

// checkWritableLocked returns the reason why no write may begin, or nil. The caller holds mu.
func (l *LogStore) checkWritableLocked() error {
	if l.closed {
		return ErrClosed
	}
	return l.failedErr
}

func (l *LogStore) checkWritable() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.checkWritableLocked()
}

// markFailed records the store's first failure permanently. The caller holds mu.
func (l *LogStore) markFailed(err error) {
	if l.failedErr == nil && !l.closed {
		l.failedErr = fmt.Errorf("%w: %w", ErrFailed, err)
		l.signal()
	}
}

// noteReadError marks the store as failed because of a read error, unless the error was caused by closing the store.
func (l *LogStore) noteReadError(err error) error {
	if err == nil {
		return nil
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.closed {
		return ErrClosed
	}
	l.markFailed(err)
	return err
}

// Arm makes GetLog, Set and SetUint64 block when they fail, instead of returning the error. Call it once raft.NewRaft
// has returned. Raft would panic on such an error, and the node would restart sealed. The blocked goroutine waits for
// Release and then exits (runtime.Goexit). The node learns of the failure through OnTrouble, and keeps serving
// cryptographic requests until its lease ends.
//
// After Arm, only Raft's goroutines may call GetLog, Set and SetUint64. Other goroutines use Peek.
func (l *LogStore) Arm() { l.blockOnError.Store(true) }

// Release ends the goroutines that are blocked because of Arm, and any that would block later. Call it after
// raft.Raft.Shutdown and before waiting for the shutdown's future. It may be called more than once.
func (l *LogStore) Release() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.isReleased {
		l.isReleased = true
		close(l.released)
	}
}

func (l *LogStore) parkOnError(err error) error {
	if err == nil || !l.blockOnError.Load() {
		return err
	}
	<-l.released
	runtime.Goexit()
	return err
}

// Close calls Release and closes the store. It does not wait for a hung write. In that case it returns ErrDiskHung, and
// the file stays open until the process ends.
func (l *LogStore) Close() error {
	l.Release()
	l.mu.Lock()
	if l.closed {
		l.mu.Unlock()
		return nil
	}
	l.closed = true
	close(l.done)
	busy := len(l.inflight) > 0
	l.mu.Unlock()
	if busy {
		return fmt.Errorf("%w: %s could not be closed", ErrDiskHung, l.path)
	}
	return recoverBolt(l.bolt.Close)
}

// Trouble returns the reason why the store does not accept all writes now, or nil. A permanent failure takes precedence
// over a write that waits or hangs, and such a write over low disk space.
func (l *LogStore) Trouble() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	switch {
	case l.failedErr != nil:
		return l.failedErr
	case l.fullErr != nil:
		return l.fullErr
	case l.hungErr != nil:
		return l.hungErr
	default:
		return l.lowSpaceErr
	}
}

// recoverBolt runs f and converts a panic or a memory-map fault into an error. bbolt reacts in these ways to a damaged
// file or an unreadable page.
func recoverBolt(f func() error) (err error) {
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("unreadable or damaged file: %v", p)
		}
	}()
	return f()
}

// checkSpace returns ErrDiskLow if logs contains a command and disk space is low. It makes an exception for the write
// that follows a truncation of the log's end. If that write were refused, Raft would lose track of the end of its log
// until the next restart.
func (l *LogStore) checkSpace(logs []*raft.Log) error {
	isCommand := func(log *raft.Log) bool { return log.Type == raft.LogCommand }
	if !slices.ContainsFunc(logs, isCommand) {
		return nil
	}
	free, err := l.options.Free(l.path)
	l.mu.Lock()
	defer l.mu.Unlock()
	l.noteSpace(free, err)
	if l.truncated {
		return nil
	}
	return l.lowSpaceErr
}

// noteSpace updates l.lowSpaceErr from a measurement of the free space. A failed measurement changes nothing. The
// caller holds mu.
func (l *LogStore) noteSpace(free uint64, err error) {
	mark := l.options.LowWater
	switch {
	case errors.Is(err, fs.ErrNotExist): // checkFiles reports it.
	case err != nil:
		l.options.Logger.Warn("the free disk space cannot be determined", "error", err)
	case l.lowSpaceErr == nil && free < mark:
		l.lowSpaceErr = fmt.Errorf("%w: %d bytes are free for %s, below the "+
			"minimum of %d", ErrDiskLow, free, l.path, mark)
		l.signal()
	case l.lowSpaceErr != nil && free >= mark+mark/4:
		l.lowSpaceErr = nil
		l.signal()
	}
}

// watch runs the watchdog, which detects hung writes and periodically checks the free space.
func (l *LogStore) watch() {
	for {
		ticks := l.options.Ticks
		if ticks == nil {
			ticks = l.nextTick()
		}
		select {
		case <-ticks:
			l.tick()
		case <-l.done:
			return
		}
	}
}

// nextTick resets the watchdog's timer and returns its channel. If no write is in progress, the timer is set for the
// next check of the free space, which skips the ticks in between.
func (l *LogStore) nextTick() <-chan time.Time {
	l.mu.Lock()
	defer l.mu.Unlock()
	period := defaultTick
	if l.watchdogIdle = len(l.inflight) == 0; l.watchdogIdle {
		period *= probeTicks
	}
	l.timer.Reset(tick.Until(period))
	return l.timer.C
}

func (l *LogStore) tick() {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, w := range l.inflight {
		if l.fullErr != nil {
			break // Waiting for space is not a hang.
		}
		if w.ticks++; w.ticks > l.options.HangTicks && !w.hung {
			w.hung = true
			if l.hungErr == nil {
				l.hungErr = fmt.Errorf("%w: %s", ErrDiskHung, w.what)
				l.signal()
			}
		}
	}
	if l.watchdogIdle { // This tick also accounts for the ticks that were skipped.
		l.ticks += probeTicks - 1 - l.ticks%probeTicks
	}
	if l.ticks++; l.ticks%probeTicks == 0 && !l.probing {
		l.probing = true
		go l.probeSpace() // statfs may hang too, and must not block the watchdog.
	}
}

// probeSpace measures the free disk space, and checks that the files are still there.
func (l *LogStore) probeSpace() {
	l.checkFiles()

	free, err := l.options.Free(l.path)
	l.mu.Lock()
	defer l.mu.Unlock()
	l.probing = false
	l.noteSpace(free, err)
}

// signal wakes the notify goroutine without blocking.
func (l *LogStore) signal() {
	select {
	case l.wake <- struct{}{}:
	default:
	}
}

// notify is the goroutine that calls OnTrouble and OnRecovered. It compares the last reported state with the current
// one, so the last callback always reflects the current state.
func (l *LogStore) notify() {
	var told error
	for {
		select {
		case <-l.wake:
		case <-l.done:
			return
		}
		now := l.Trouble()
		switch {
		case now == told:
		case now != nil:
			l.options.Logger.Error("the raft log has a storage problem", "error", now)
			if l.options.OnTrouble != nil {
				l.options.OnTrouble(now)
			}
		default:
			l.options.Logger.Info("the raft log has recovered", "from", told)
			if l.options.OnRecovered != nil {
				l.options.OnRecovered()
			}
		}
		told = now
	}
}
