package audit

import (
	"errors"
	"slices"
	"time"
)

// maxUnsyncedBytes bounds the records that a change's sync finds in the page cache. A busy node would otherwise have
// hundreds of megabytes there, which no disk writes within the timeout.
const maxUnsyncedBytes = 8 << 20

// syncRequest asks for a batch to be on the disk of any one file. All callers of the batch share it.
type syncRequest struct {
	forHead   bool          // immutable: the file must have all earlier records on its disk too
	filesLeft int           // guarded by Log.mu: files that have yet to report; 0 once done is closed
	err       error         // written before done is closed
	done      chan struct{} // closed when one file has succeeded, or all have failed
}

// fileSync is the part of one file in a syncRequest.
type fileSync struct {
	*syncRequest
	harmless *error // the file's last sync failure before it got the batch, which cannot have lost the batch
}

// requestSync returns the group's request of the given kind, and creates it if needed. The caller must hold Log.mu.
func (g *group) requestSync(forHead bool) *syncRequest {
	for _, q := range g.syncs {
		if q.forHead == forHead {
			return q
		}
	}
	q := &syncRequest{forHead: forHead, done: make(chan struct{})}
	g.syncs = append(g.syncs, q)
	return q
}

// expect sets the number of files that will report. The caller must hold Log.mu.
func (q *syncRequest) expect(files int) {
	q.filesLeft = files
	if files == 0 {
		close(q.done)
	}
}

// report takes the result of one sink. The caller must hold Log.mu.
func (q *syncRequest) report(m *sinkQueue, err error) {
	switch {
	case !m.file || q.filesLeft == 0:
		return
	case err == nil:
		q.filesLeft, q.err = 0, nil
	default:
		q.filesLeft--
		q.err = errors.Join(q.err, m.wrapErr(err))
	}
	if q.filesLeft == 0 {
		close(q.done)
	}
}

// ErrSealing is the cause of an error if the node was sealed during the wait for a sync; see Record.Sealing.
var ErrSealing = errors.New("the node is being sealed")

// awaitSyncs waits for requests whose batches are settled, for at most the timeout, and until sealing is closed.
func (l *Log) awaitSyncs(sealing <-chan struct{}, all ...*syncRequest) error {
	late := time.NewTimer(l.options.Timeout)
	defer late.Stop()
	for _, q := range all {
		var unsynced error
		select {
		case <-q.done:
		case <-late.C:
			unsynced = ErrHung
		case <-sealing:
			unsynced = ErrSealing
		}

		select {
		case <-q.done: // A finished sync counts, even if another case was ready too.
			unsynced = q.err
		default:
		}
		if unsynced != nil {
			return unsynced
		}
	}
	return nil
}

// startSync begins the syncs that are due after a sink has accepted b. The caller must hold mu.
func (l *Log) startSync(m *sinkQueue, b *batch) {
	f, ok := m.sink.(*FileSink)
	if !ok || !m.file {
		b.reportSyncs(m, nil)
		return
	}
	if l.options.RequireFile {
		m.unsyncedBytes += len(b.Lines)
	}
	if l.syncHangs(m) { // Requests must not pile up while another file serves them.
		b.reportSyncs(m, ErrHung)
		return
	}

	for _, q := range b.syncs {
		m.toSync = append(m.toSync, fileSync{q, m.harmless})
	}
	if m.syncBegan.IsZero() && m.needsSync() {
		m.syncBegan = l.options.Now()
		go l.runSyncs(m, f)
	}
}

func (b *batch) reportSyncs(m *sinkQueue, err error) {
	for _, q := range b.syncs {
		q.report(m, err)
	}
}

func (m *sinkQueue) needsSync() bool { return len(m.toSync) > 0 || m.unsyncedBytes > maxUnsyncedBytes }

func (l *Log) syncHangs(m *sinkQueue) bool {
	return !m.syncBegan.IsZero() && l.options.Now().Sub(m.syncBegan) >= l.options.Timeout
}

// runSyncs syncs a file until nothing is due. The requests that arrive during one sync share the next.
func (l *Log) runSyncs(m *sinkQueue, f *FileSink) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for m.needsSync() {
		due, last := m.toSync, m.lastAccepted
		m.toSync, m.unsyncedBytes = nil, 0
		m.syncBegan = l.options.Now()
		l.mu.Unlock()

		before := f.syncErr.Load()
		var headErr error
		if slices.ContainsFunc(due, func(s fileSync) bool { return s.forHead }) {
			headErr = f.Sync()
			if headErr == nil {
				l.state.confirm(m.index, last)
			}
		} else {
			f.syncWritten()
		}

		l.mu.Lock()
		m.syncErr = f.syncFailureSince(before)
		if l.syncHangs(m) {
			m.syncErr = ErrHung
		}
		for _, s := range due {
			if s.forHead {
				s.report(m, headErr)
			} else {
				s.report(m, f.syncFailureSince(s.harmless))
			}
		}
	}
	m.syncBegan = time.Time{}
}

// SyncFailure returns why an intent would probably not reach a disk in time, or nil.
func (l *Log) SyncFailure() (failures error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, m := range l.sinks {
		switch {
		case !m.file || !l.options.RequireFile:
		case l.syncHangs(m):
			failures = errors.Join(failures, m.wrapErr(ErrHung))
		case m.syncErr != nil:
			failures = errors.Join(failures, m.wrapErr(m.syncErr))
		case m.gapStart == 0 && !m.hung:
			return nil
		}
	}
	return failures
}
