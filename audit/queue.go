package audit

import (
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"
)

const (
	maxQueueBytes = 8 << 20         // bytes of batches that may wait for one sink
	retryAfter    = 1 * time.Second // delay before a failed sink is retried, if the other sinks suffice
)

// sinkQueue is a sink together with its queue of batches, which the sink gets in order. If the sink misses a batch, the
// next batch that it gets starts with an AuditRecordsMissed record. Every gap in a sink's records is therefore
// explained.
type sinkQueue struct {
	sink  Sink       // an *Opening is replaced by the real sink, under Log.mu, before the first write
	name  string     // immutable
	index int        // immutable: position in Log.sinks
	file  bool       // the sink is a regular file, or may open as one; changes together with sink
	ready *sync.Cond // uses Log.mu; signalled when a batch is queued or the log is closed

	// These three belong to the running write, and are guarded by Log.mu between writes.
	reportingGap bool // the batch being written is gapReport
	buffered     streamBuffer
	harmless     *error // see fileSync

	// The fields below are guarded by Log.mu.
	queue          []*batch
	queuedBytes    int    // total bytes in queue
	writing        *batch // the batch being written, or nil
	writeStartedAt time.Time
	hung           bool // a write or the open has timed out and counts as failed
	openedLate     bool // the sink opened after the log started, and placeLateSinks has not handled it yet
	closed         bool // the sink was closed without an error

	chosen       bool     // the sink gets the batch that is being built
	lastAccepted chainPos // the last record that the sink acknowledged
	gapStart     uint64   // sequence number of the first record that the sink missed; 0 if there is no gap
	gapErr       error    // the cause of the gap
	gapReport    *batch   // the batch whose AuditRecordsMissed reports the gap
	nextGapStart uint64   // first record of a second gap that began after gapReport, or 0
	retryAt      time.Time
	signAfter    time.Time // earliest time at which another notice gets its own head

	numAccepted uint64 // number of records acknowledged
	numMissed   uint64 // number of records missed
	lastErr     error  // error of the last write, or nil

	toSync        []fileSync // the requests that wait for the next sync
	unsyncedBytes int        // bytes accepted since the last sync began
	syncBegan     time.Time  // when the running sync began; zero if there is none
	syncErr       error      // why the last sync failed or was late, or nil
}

// addSinks creates a queue for each sink.
func (l *Log) addSinks(sinks []Sink) {
	for i, s := range sinks {
		m := &sinkQueue{sink: s, name: s.Name(), index: i, file: isFile(s), ready: sync.NewCond(&l.mu)}
		if o, ok := s.(*Opening); ok {
			m.hung, m.lastErr = true, o.err
		}
		l.sinks = append(l.sinks, m)
	}
}

// hasFile reports whether any sink is a file. The caller must hold mu.
func (l *Log) hasFile() bool {
	return slices.ContainsFunc(l.sinks, func(m *sinkQueue) bool { return m.file })
}

// shortfall reports what the selected sinks lack for a record to count: more sinks, a file, or both. The caller must
// hold mu.
func (l *Log) shortfall(selected func(*sinkQueue) bool) (sinks, file bool) {
	n := 0
	file = l.options.RequireFile && l.hasFile()
	for _, m := range l.sinks {
		if selected(m) {
			n++
			file = file && !m.file
		}
	}
	return n < l.options.Require, file
}

// suffice reports whether a record counts if the selected sinks accept it. The caller must hold mu.
func (l *Log) suffice(selected func(*sinkQueue) bool) bool {
	sinks, file := l.shortfall(selected)
	return !sinks && !file
}

// start starts the commit goroutine and one writer goroutine per sink. A single sink gets no writer: the commit
// goroutine writes to it directly, which saves a context switch per batch.
func (l *Log) start() {
	l.goroutines.Add(1)
	go l.commit()
	if l.hasSingleSink() {
		return
	}
	for _, m := range l.sinks {
		l.goroutines.Add(1)
		go l.runSinkWriter(m)
	}
}

func (l *Log) hasSingleSink() bool { return len(l.sinks) == 1 }

// chooseSinks selects the sinks that get the next batch, and returns an error if there are too few. The caller must
// hold mu.
func (l *Log) chooseSinks(now time.Time) error {
	for _, m := range l.sinks {
		m.chosen = m.canQueue() && !now.Before(m.retryAt)
	}
	chosen := func(m *sinkQueue) bool { return m.chosen }
	// If too few were chosen, add the sinks that failed recently, without waiting for their retry time.
	for _, m := range l.sinks {
		if !m.chosen && m.canQueue() {
			sinks, file := l.shortfall(chosen)
			m.chosen = sinks || file && m.file
		}
	}
	if l.suffice(chosen) {
		return nil
	}
	var err error
	for _, m := range l.sinks {
		switch {
		case m.chosen:
		case m.hung:
			err = errors.Join(err, m.wrapErr(m.lastErr))
		default:
			err = errors.Join(err, m.wrapErr(ErrBusy))
		}
	}
	return err
}

// canQueue reports whether a batch may be queued for the sink. A sink that has missed records must first finish all
// earlier batches, because the report of the gap names the last record that the sink has. The caller must hold Log.mu.
func (m *sinkQueue) canQueue() bool {
	switch {
	case m.hung || m.queuedBytes > maxQueueBytes:
		return false
	case m.gapStart == 0:
		return true
	case m.gapReport != nil:
		return m.nextGapStart == 0
	default:
		return m.writing == nil && len(m.queue) == 0
	}
}

// deliver queues a batch for the chosen sinks. All other sinks miss it, as do sinks that have failed since they were
// chosen.
func (l *Log) deliver(b *batch) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(b.Ends) == 0 { // The batch is empty, for example because SignHead was called without a signer.
		l.finishIfDecided(b)
		return
	}
	b.deadline = b.createdAt.Add(l.options.Timeout)
	l.armTimer()
	for _, m := range l.sinks {
		if m.file {
			b.needsFile = l.options.RequireFile
			b.filesLeft++
		}
	}
	for _, q := range b.syncs {
		q.expect(b.filesLeft)
	}
	for _, m := range l.sinks {
		if !m.chosen || m.hung || m.gapStart != 0 && m.gapReport == nil || m.nextGapStart != 0 {
			why := m.gapErr
			switch {
			case m.hung:
				why = m.lastErr
			case why == nil:
				why = ErrBusy
			}
			m.markMissed(b, why)
			l.recordFailure(m, b, why)
			continue
		}
		m.queue = append(m.queue, b)
		m.queuedBytes += len(b.Lines)
		b.refs++
		m.ready.Signal()
	}
}

// runSinkWriter is the goroutine that writes to one sink.
func (l *Log) runSinkWriter(m *sinkQueue) {
	defer l.goroutines.Done()
	for l.waitForBatch(m) {
		l.drainQueue(m)
	}
	l.closeSink(m)
}

// waitForBatch waits for a batch. It returns false when the log is closed and no more batches will come.
func (l *Log) waitForBatch(m *sinkQueue) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	for len(m.queue) == 0 {
		if l.commitExited {
			return false
		}
		m.ready.Wait()
	}
	return true
}

// drainQueue writes all queued batches to the sink.
func (l *Log) drainQueue(m *sinkQueue) {
	for b := l.dequeue(m); b != nil; b = l.dequeue(m) {
		began := m.writeStartedAt // Only this goroutine modifies writeStartedAt.
		err := l.writeAndSave(m, b)
		if l.options.Observe != nil {
			l.options.Observe(m.name, l.options.Now().Sub(began), err)
		}
		l.finishWrite(m, b, err)
	}
}

// dequeue removes the next batch from the queue and starts its timeout. It returns nil if the queue is empty.
func (l *Log) dequeue(m *sinkQueue) *batch {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(m.queue) == 0 {
		return nil
	}
	b := m.queue[0]
	n := copy(m.queue, m.queue[1:])
	m.queue[n] = nil
	m.queue = m.queue[:n]
	m.queuedBytes -= len(b.Lines)
	m.writing, m.writeStartedAt = b, l.options.Now()
	m.reportingGap = m.gapReport == b
	if f, ok := m.sink.(*FileSink); ok {
		m.harmless = f.syncErr.Load()
	}
	l.armTimer()
	return b
}

// armTimer makes sure that expire runs within the timeout. The caller must hold mu.
func (l *Log) armTimer() {
	if !l.timerArmed {
		l.timerArmed = true
		l.timeoutTimer.Reset(l.options.Timeout)
	}
}

// finishWrite records the result of a write.
func (l *Log) finishWrite(m *sinkQueue, b *batch, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	counted := m.hung
	m.writing, m.hung, m.lastErr = nil, false, err
	if counted {
		l.hungErr = l.hungError()
	}
	if err != nil {
		m.retryAt = l.options.Now().Add(retryAfter)
		m.markMissed(b, err)
		if !counted {
			l.recordFailure(m, b, err)
		}
		l.dropQueued(m, 0, err)
	} else {
		m.lastAccepted = b.lastPos
		b.notifyWaiters(m, nil)
		m.numAccepted += uint64(len(b.Ends))
		if m.gapReport == b {
			m.gapReport, m.gapStart, m.nextGapStart = nil, m.nextGapStart, 0
			l.signNotice(m)
		}
		l.startSync(m, b)
		if m.gapStart == 0 {
			m.gapErr = nil
		}
		if !counted {
			b.numAccepted++
			b.needsFile = b.needsFile && !m.file
			l.finishIfDecided(b)
		}
	}
	l.release(b)
}

// markMissed records that the sink did not accept b. The caller must hold Log.mu.
func (m *sinkQueue) markMissed(b *batch, why error) {
	m.numMissed += uint64(len(b.Ends))
	b.notifyWaiters(m, why)
	if m.gapReport == b {
		m.gapReport, m.nextGapStart = nil, 0
	} else {
		m.markMissedFrom(b.First, why)
	}
	b.reportSyncs(m, why)
}

// markMissedFrom records that the sink lacks the records from the given sequence number onwards. The caller must hold
// Log.mu.
func (m *sinkQueue) markMissedFrom(first uint64, why error) {
	switch {
	case m.gapReport != nil:
		if m.nextGapStart == 0 {
			m.nextGapStart = first
		}
	case m.gapStart == 0 || first < m.gapStart:
		m.gapStart, m.gapErr = first, why
	}
}

// recordFailure records that sink m will not accept b in time. The caller must hold mu.
func (l *Log) recordFailure(m *sinkQueue, b *batch, why error) {
	b.numFailed++
	if m.file {
		b.filesLeft--
	}
	b.failure = errors.Join(b.failure, m.wrapErr(why))
	l.finishIfDecided(b)
}

// wrapErr prefixes err with the sink's name. It returns nil if err is nil.
func (m *sinkQueue) wrapErr(err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("%s: %w", m.name, err)
}

// dropQueued discards the sink's queued batches from index i onwards and counts them as missed. The caller must hold
// mu.
func (l *Log) dropQueued(m *sinkQueue, i int, why error) {
	for _, b := range m.queue[i:] {
		m.queuedBytes -= len(b.Lines)
		m.markMissed(b, why)
		l.recordFailure(m, b, why)
		l.release(b)
	}
	clear(m.queue[i:])
	m.queue = m.queue[:i]
}

// expire runs when the timer l.timeoutTimer fires. It fails each write that has taken longer than the timeout. It also
// fails each batch whose callers have waited that long, whether the batch is queued or being written. Batches that are
// queued behind a hung write are discarded, and are never written to that sink.
func (l *Log) expire() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.timerArmed = false
	now, first := l.options.Now(), time.Duration(-1)
	passed := func(end time.Time) bool {
		left := end.Sub(now)
		if left > 0 && (first < 0 || left < first) {
			first = left
		}
		return left <= 0
	}
	for _, m := range l.sinks {
		if b := m.writing; b != nil && !m.hung && passed(m.writeDeadline(l.options.Timeout)) {
			m.hung, m.lastErr = true, ErrHung
			l.recordFailure(m, b, ErrHung)
			l.dropQueued(m, 0, ErrHung)
		}
		// Callers can be waiting only for the newest batch, because commit builds one batch at a time. If their
		// deadline has passed, drop only that batch: the sink is slow but working, so it keeps the older batches.
		if i := len(m.queue) - 1; i >= 0 && m.queue[i].group != nil && passed(m.queue[i].deadline) {
			l.dropQueued(m, i, ErrBusy)
		}
	}
	if first >= 0 {
		l.timerArmed = true
		l.timeoutTimer.Reset(first)
	}
	if l.hungErr = l.hungError(); l.hungErr != nil {
		l.pending.err = l.hungErr
		close(l.pending.settled)
		l.renewPending()
	}
}

// writeDeadline returns the time at which the current write counts as failed. The caller must hold Log.mu.
func (m *sinkQueue) writeDeadline(timeout time.Duration) time.Time {
	end := m.writeStartedAt.Add(timeout)
	if m.writing.group != nil && m.writing.deadline.Before(end) {
		return m.writing.deadline
	}
	return end
}

// hungError returns the errors of the hung sinks if the other sinks do not suffice. The caller must hold mu.
func (l *Log) hungError() (err error) {
	if l.suffice(func(m *sinkQueue) bool { return !m.hung }) {
		return nil
	}
	for _, m := range l.sinks {
		if m.hung {
			err = errors.Join(err, m.wrapErr(m.lastErr))
		}
	}
	return err
}

// stopSinks tells the sinks' writer goroutines that no more batches will come. A single sink has no such goroutine, so
// stopSinks closes it directly.
func (l *Log) stopSinks() {
	defer l.goroutines.Done()
	l.mu.Lock()
	l.commitExited = true
	for _, m := range l.sinks {
		m.ready.Signal()
	}
	l.mu.Unlock()
	if l.hasSingleSink() {
		l.closeSink(l.sinks[0])
	}
}

func (l *Log) closeSink(m *sinkQueue) {
	l.mu.Lock()
	s, last, confirmed := m.sink, m.lastAccepted, m.gapStart == 0
	l.mu.Unlock()
	if _, ok := s.(*Opening); ok { // The goroutine in attachWhenOpen closes the real sink.
		return
	}
	if y, ok := s.(syncer); ok && m.file {
		confirmed = y.Sync() == nil
	} else if c, ok := s.(connected); ok {
		confirmed = confirmed && c.Drain()
	}
	if confirmed {
		l.state.confirm(m.index, last)
	}
	err := s.Close()
	l.mu.Lock()
	defer l.mu.Unlock()
	l.closeErr = errors.Join(l.closeErr, err)
	m.closed = err == nil
}

// waitClosed stops the commit goroutine and waits until all records are written and the sinks are closed. It returns
// ErrHung if the required sinks take longer than the timeout.
func (l *Log) waitClosed() error {
	close(l.work)
	ended := make(chan struct{})
	go func() {
		l.goroutines.Wait()
		l.state.close()
		close(ended)
	}()
	wait := time.NewTimer(l.options.Timeout)
	defer wait.Stop()
	select {
	case <-ended:
		l.timeoutTimer.Stop()
		return l.closeErr
	case <-wait.C:
		go l.state.close() // A write that ends later must not overwrite the state of the next Log.
	}

	l.mu.Lock()
	enough := l.suffice(func(m *sinkQueue) bool { return m.closed })
	err := l.closeErr
	l.mu.Unlock()
	if !enough {
		return ErrHung
	}
	l.logger.Warn("an audit sink is stalled and may lack the last records; the other sinks have them")
	return err
}
