package audit

import (
	"crypto/rand"
	"errors"
	"strings"
	"syscall"
	"time"
)

// Opening is a placeholder for a Sink that is still being opened. A Log treats it like a sink whose write hangs, until
// the real sink is available.
type Opening struct {
	name string
	open func() (Sink, error)
	done chan openResult // buffered 1
	err  error           // why the sink is not open
}

type openResult struct {
	sink Sink
	err  error
}

// Open opens the named sink with the given function. That function may hang, for example on a dead mount or on a named
// pipe without a reader. After the timeout, Open returns an Opening that continues in the background. For
// another node's file, it returns an Opening that never opens, and New decides whether the other sinks suffice.
func Open(name string, timeout time.Duration, open func() (Sink, error)) (Sink, error) {
	return openOrDefer(name, timeout, open, func(err error) bool { return errors.Is(err, ErrShared) })
}

// OpenCopy is like Open, for an additional file. If the file system refuses, as a failed network share does, it returns
// an Opening that keeps trying. All nodes may use that share, and Options.Require decides whether they serve meanwhile.
func OpenCopy(name string, timeout time.Duration, open func() (Sink, error)) (Sink, error) {
	return openOrDefer(name, timeout, open, func(err error) bool {
		mistyped := errors.Is(err, syscall.ENOTDIR) // No failure of a share puts a file into the path.
		return errors.Is(err, ErrShared) || (errors.As(err, new(syscall.Errno)) && !mistyped)
	})
}

func openOrDefer(name string, timeout time.Duration, open func() (Sink, error), defers func(error) bool) (Sink, error) {
	o := &Opening{name, open, make(chan openResult, 1), errOpening}
	go o.run()
	late := time.NewTimer(timeout)
	defer late.Stop()
	select {
	case got := <-o.done:
		if defers(got.err) {
			o.err = got.err
			o.done <- got
			return o, nil
		}
		return got.sink, got.err
	case <-late.C:
		return o, nil
	}
}

func (o *Opening) run() {
	sink, err := o.open()
	o.done <- openResult{sink, err}
}

// Name implements Sink.
func (o *Opening) Name() string { return o.name }

// Write implements Sink.
func (o *Opening) Write(*Batch) error { return errOpening }

// Close implements Sink. It closes the real sink once that has opened.
func (o *Opening) Close() error {
	go func() {
		if got := <-o.done; got.err == nil {
			got.sink.Close()
		}
	}()
	return nil
}

// isFile reports whether the sink is a file. Only a file can hold records of an earlier run, from which the hash chain
// must continue.
func (o *Opening) isFile() bool { return strings.HasPrefix(o.name, "file:") }

var (
	errOpening    = errors.New("the audit sink is still being opened")
	errOpenedLate = errors.New("the sink was opened after the start")
	errSkipped    = errors.New("numbers were left out: a sink that could not be opened in time may have them")
)

// isShared reports whether the sink was refused because it is another node's file. The caller must hold Log.mu.
func (m *sinkQueue) isShared() bool { return errors.Is(m.lastErr, ErrShared) }

// sharedError returns the errors of the refused files if the log cannot do without them. It always needs the first
// sink, which searches and verification take for the node's own.
func (l *Log) sharedError() (err error) {
	if !l.sinks[0].isShared() && l.suffice(func(m *sinkQueue) bool { return !m.isShared() }) {
		return nil
	}
	for _, m := range l.sinks {
		if m.isShared() {
			err = errors.Join(err, m.lastErr)
		}
	}
	return err
}

// attachWhenOpen waits for a sink to open, retrying on errors, and then puts it to use.
func (l *Log) attachWhenOpen(m *sinkQueue, o *Opening) {
	if o.err == errOpening {
		l.logger.Error("opening an audit sink timed out; it will be used once it opens", "sink", o.name)
	}
	for told := false; ; {
		got := <-o.done
		if got.err == nil {
			l.attachSink(m, got.sink)
			return
		}
		l.mu.Lock()
		m.lastErr = got.err
		closed := l.closed
		l.mu.Unlock()
		if closed || errors.Is(got.err, ErrShared) {
			return
		}
		if !told {
			l.logger.Error("an audit sink cannot be opened; retrying", "sink", o.name, "error", got.err)
			told = true
		}
		time.Sleep(retryAfter)
		go o.run()
	}
}

func (l *Log) attachSink(m *sinkQueue, s Sink) {
	l.connectAnnouncer(m, s)
	l.mu.Lock()
	if l.closed {
		l.mu.Unlock()
		s.Close()
		return
	}
	m.sink, m.lastErr, m.hung, m.openedLate = s, nil, false, true
	m.file = isFile(s)
	l.hungErr = l.hungError()
	// Start a batch, which writes the queued notices and reports the records that this sink missed.
	l.pending.wantNotices = true
	l.wake()
	l.mu.Unlock()
	l.logger.Info("the audit sink was opened", "sink", m.name)
}

// connectAnnouncer gives a sink the function through which it writes records about itself.
func (l *Log) connectAnnouncer(m *sinkQueue, s Sink) {
	if a, ok := s.(announcer); ok {
		a.Announce(func(unsigned bool, name string, details ...Pair) error {
			return l.announce(m, unsigned, name, details...)
		})
	}
}

// placeLateSinks handles the sinks that finished opening after the log had started. For each, it finds the last record
// that the sink holds and marks the later records as missed. If the sink already holds the next sequence number, the
// chain skips past the sink's records. It is called before each batch, with mu held.
func (l *Log) placeLateSinks() {
	for _, m := range l.sinks {
		if !m.openedLate {
			continue
		}
		m.openedLate = false
		switch {
		case !m.file: // The sink has simply missed all earlier records.
		case !l.chainStarted:
			l.resumeChain()
		default:
			found := l.resumeFile(m)
			if found.Seq >= l.seq {
				l.skipTo(found.Seq + 1)
			}
			m.gapStart, m.gapErr = found.Seq+1, errOpenedLate
			if found.Seq > 0 && found.Seq == l.resumedFrom.Seq && found.Hash != l.resumedFrom.Hash {
				m.lastAccepted, m.gapStart, m.gapErr = chainPos{}, 1, errDiverged
			}
		}
	}
}

// beginChain fixes the first sequence number before the first batch. There is a special case if no records were found
// but a file is still being opened. That file may hold records whose numbers must not be used again. The chain then
// starts at the number of microseconds since 1970, which is higher than any number in the file. The caller must hold
// mu.
func (l *Log) beginChain() {
	if l.chainStarted {
		return
	}
	l.chainStarted = true
	l.resumeStreams()
	if l.foundChainEnd.Seq == 0 && l.isOpeningFile() {
		l.skipTo(max(l.seq+1, uint64(l.options.Now().UnixMicro())))
		l.resumedFrom = Found{Seq: l.seq, Hash: l.hash} // All later records belong to this run.
	}
	if l.seq == 0 {
		l.state.began.Store(l.options.Now().UnixMilli())
	}
}

// skipTo skips the sequence numbers up to and including the given number. Every sink treats the skipped numbers as
// missed, so each sink gets a record that explains the gap. The next record links to a random hash, because no record
// has the preceding number.
func (l *Log) skipTo(to uint64) {
	for _, m := range l.sinks {
		m.markMissedFrom(l.seq+1, errSkipped)
	}
	l.seq = to
	rand.Read(l.hash[:])
}

// isOpeningFile reports whether a file sink is still being opened. The caller must hold mu.
func (l *Log) isOpeningFile() bool {
	for _, m := range l.sinks {
		if o, ok := m.sink.(*Opening); ok && o.isFile() && !m.isShared() {
			return true
		}
	}
	return false
}
