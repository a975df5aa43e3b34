package audit

import (
	"runtime"
	"time"

	"github.com/lockstep-kms/lockstep/audit/chain"
)

const (
	maxReusedBatchBytes = 8 << 20 // bytes; the buffer of a larger batch is not reused
	maxFreeBatches      = 4
)

// group collects the records of concurrent callers, which are then written together as one batch. Callers wait for the
// channel group.settled to close, and then read err and signedHead.
type group struct {
	// lines holds the rendered records, which are not yet linked into the hash chain. It is guarded by Log.mu while the
	// group is Log.pending, and then owned by the goroutine that runs Log.commit.
	lines       []*chain.Unlinked
	wantHead    bool           // guarded like lines: end the batch with a signature over the chain (AuditHead)
	wantStop    bool           // guarded like lines: append AuditStopped last
	wantNotices bool           // guarded like lines: write a batch for Log.notices even if lines is empty
	waiters     []sinkWaiter   // guarded like lines
	syncs       []*syncRequest // guarded like lines

	settled    chan struct{} // closed under Log.mu when the batch has succeeded or failed
	err        error         // written before settled is closed
	signedHead *chain.Head   // written before settled is closed: the signed chain position, or nil
}

// sinkWaiter is a caller that waits until one particular sink has written a batch or has failed to.
type sinkWaiter struct {
	sink   *sinkQueue
	result chan error // buffered 1
}

func (g *group) empty() bool {
	return len(g.lines) == 0 && !g.wantHead && !g.wantStop && !g.wantNotices
}

// batch is a Batch together with the state that tracks its delivery to the sinks.
type batch struct {
	Batch
	group       *group // the waiting callers; nil once they have their result
	lastPos     chainPos
	preamble    []notice       // the log's own records, which start the batch
	waiters     []sinkWaiter   // notified under Log.mu
	syncs       []*syncRequest // reported under Log.mu
	numNotices  int            // number of entries from Log.notices in this batch
	numLate     int            // number of entries from Log.late in this batch
	endsBlocked *blockedPeriod // the outage that ends when enough sinks have this batch, or nil
	numDropped  int64          // number of dropped records that this batch reports
	stops       bool           // the batch ends with AuditStopped
	createdAt   time.Time
	deadline    time.Time  // the deadline for the waiting callers
	signer      Signer     // nil if the chain is not being signed
	head        chain.Head // the chain position that the batch's AuditHead record signs; zero if it has no such record

	refs        int   // guarded by Log.mu: references held by Log.commit and the sinks
	numAccepted int   // guarded by Log.mu: number of sinks that have the batch
	numFailed   int   // guarded by Log.mu: number of sinks that will not have it in time
	needsFile   bool  // guarded by Log.mu: a file must accept the batch, and none has yet
	filesLeft   int   // guarded by Log.mu: number of files that have not failed
	failure     error // guarded by Log.mu: the joined errors of those sinks
}

// chainPos is a position in the hash chain.
type chainPos struct {
	seq  uint64
	hash chain.Hash
}

// notice builds a record that the log writes about itself, such as AuditStarted. seq is the record's sequence number,
// and prev is the hash of the record before it. A notice is written again until enough sinks have it.
type notice func(seq uint64, prev chain.Hash) Record

// renewPending starts a new, empty pending group. The caller must hold mu or have exclusive access to l.
func (l *Log) renewPending() {
	l.pending = &group{lines: l.spareLines[:0], settled: make(chan struct{})}
	l.spareLines, l.pendingBytes = nil, 0
}

// enqueue adds a rendered record to the group that will be written next, and returns that group. The caller must not
// modify the line until the channel group.settled is closed.
func (l *Log) enqueue(line *chain.Unlinked) (*group, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.enqueueLocked(line)
}

func (l *Log) enqueueLocked(line *chain.Unlinked) (*group, error) {
	switch {
	case l.closed:
		return nil, ErrClosed
	case l.hungErr != nil:
		return nil, l.hungErr
	case l.pendingBytes+len(line.Text) > maxPendingBytes:
		return nil, ErrFull
	}
	l.pendingBytes += len(line.Text)
	l.pending.lines = append(l.pending.lines, line)
	l.wake()
	return l.pending, nil
}

// updatePending calls the given function on the group that will be written next, and wakes the commit goroutine. It
// adds no record.
func (l *Log) updatePending(change func(*group)) (*group, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	switch {
	case l.closed:
		return nil, ErrClosed
	case l.hungErr != nil:
		return nil, l.hungErr
	}
	change(l.pending)
	l.wake()
	return l.pending, nil
}

// writeNotices queues records about the log itself and waits until enough sinks have them. On error, they stay queued
// for the next batch.
func (l *Log) writeNotices(n ...notice) error {
	g, err := l.postNotices(n...)
	if err != nil {
		return err
	}
	<-g.settled
	return g.err
}

// postNotices is like writeNotices, but does not wait. On any error except ErrClosed, the notices stay queued for the
// next batch.
func (l *Log) postNotices(n ...notice) (*group, error) {
	return l.postNoticesWith(func(*group) {}, n...)
}

// postNoticesWith is like postNotices, and also calls the given function on the group that will carry the notices.
func (l *Log) postNoticesWith(change func(*group), n ...notice) (*group, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.closed {
		return nil, ErrClosed
	}
	l.notices = append(l.notices, n...)
	if l.hungErr != nil {
		return nil, l.hungErr
	}
	l.pending.wantNotices = true
	change(l.pending)
	l.wake()
	return l.pending, nil
}

// wake makes sure that the commit goroutine picks up l.pending. The caller must hold mu.
func (l *Log) wake() {
	if l.busy {
		return
	}
	select {
	case l.work <- struct{}{}:
	default: // A wakeup is already pending.
	}
}

// commit runs as a goroutine, called the committer. It turns the pending records into a batch and passes the batch to
// the sinks. It starts the next batch only after the previous batch has succeeded or failed.
func (l *Log) commit() {
	defer l.stopSinks()
	for range l.work {
		// Yield to other runnable goroutines first. Under load their records then share this batch, which is several
		// times cheaper than a write and a context switch for each record.
		runtime.Gosched()
		for g, b := l.takePending(); g != nil; g, b = l.takePending() {
			if b == nil {
				continue // The group has already failed.
			}
			l.renderBatch(g, b)
			l.deliver(b)
			if l.hasSingleSink() {
				l.drainQueue(l.sinks[0])
			}
			<-g.settled
			if g.err == nil && b.endsBlocked != nil {
				l.logger.Info("audit records can be written again", "blocked_since", b.endsBlocked.since)
			}
			if l.reuse(g, b); len(l.work) > 0 {
				runtime.Gosched() // Yield again, for the same reason as above.
			}
		}
	}
}

// takePending takes the pending group, chooses the sinks for it, and returns it with a new batch. It returns a nil
// group if there is nothing to write. If too few sinks are available, it fails the group and returns it with a nil
// batch; the group's records then get no sequence numbers.
func (l *Log) takePending() (*group, *batch) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.placeLateSinks()
	g := l.pending
	if l.busy = !g.empty(); !l.busy {
		return nil, nil
	}
	l.renewPending()
	now := l.options.Now()
	if g.err = l.chooseSinks(now); g.err != nil {
		close(g.settled)
		return g, nil
	}
	l.beginChain()
	l.noteDisconnects()
	b := l.newBatch(g, now)
	g.wantHead = g.wantHead || g.wantStop || b.Rotate
	return g, b
}

// newBatch creates a batch that starts with the records that the log writes about itself. If a chosen sink has missed
// records, the AuditRecordsMissed record comes first, so that it directly follows the gap in that sink. The caller must
// hold mu.
func (l *Log) newBatch(g *group, now time.Time) *batch {
	var b *batch
	if n := len(l.freeBatches); n > 0 {
		b, l.freeBatches = l.freeBatches[n-1], l.freeBatches[:n-1]
		clear(b.preamble)
		*b = batch{Batch: Batch{Lines: b.Lines[:0], Ends: b.Ends[:0]}, preamble: b.preamble[:0]}
	} else {
		b = new(batch)
	}
	b.group, b.waiters, b.createdAt, b.signer, b.refs = g, g.waiters, now, l.signer, 1
	b.syncs = g.syncs
	b.First = l.seq + 1
	for _, m := range l.sinks {
		if !m.chosen {
			continue
		}
		if m.gapStart != 0 && m.gapReport == nil {
			m.gapReport = b
			b.preamble = append(b.preamble, l.missedNotice(m, l.seq))
		}
		if r, ok := m.sink.(rotator); ok && r.WantsRotation(now) {
			b.Rotate = true
		}
	}
	b.numNotices, b.numLate, b.endsBlocked = len(l.notices), 0, l.blocked.Load()
	b.preamble = append(b.preamble, l.notices...)
	// While the log is blocked, leave out the records queued by Later. The batch will probably fail again, and each
	// attempt would add another copy of them to the sinks that still work.
	if b.endsBlocked == nil || g.wantStop {
		b.numLate = len(l.lateRecords)
		b.preamble = append(b.preamble, l.lateRecords...)
	}
	if b.numDropped = l.numDropped; b.numDropped > 0 {
		b.preamble = append(b.preamble, l.droppedNotice(b.numDropped))
	}
	return b
}

// renderBatch renders the lines of a batch.
func (l *Log) renderBatch(g *group, b *batch) {
	for _, n := range b.preamble {
		l.appendNotice(b, n)
	}
	for _, line := range g.lines {
		l.appendChained(b, line)
	}
	if g.wantHead && b.signer != nil {
		l.sign(b)
	}
	if g.wantStop {
		l.appendNotice(b, l.stoppedRecord)
		b.stops = true
	}
	b.lastPos = chainPos{l.seq, l.hash}
}

func (l *Log) appendNotice(b *batch, n notice) {
	r := n(l.seq+1, l.hash)
	if r.EventID == ([16]byte{}) {
		r.EventID = l.nextID()
	}
	l.appendChained(b, l.noticeBuf.Set(r.appendUnclosed(l.noticeBuf.Text[:0])))
}

// appendChained appends a record to the batch and completes it with its link in the chain.
func (l *Log) appendChained(b *batch, record *chain.Unlinked) {
	l.seq++
	b.Lines, l.hash = record.AppendLine(b.Lines, l.seq, l.hash)
	b.Lines = append(b.Lines, '\n')
	b.Ends = append(b.Ends, len(b.Lines))
}

// finishIfDecided wakes the callers that wait for b, if b has succeeded or failed. A batch succeeds when the required
// number of sinks have it, including a file if one is required. It fails when that has become impossible. The caller
// must hold mu.
func (l *Log) finishIfDecided(b *batch) {
	g := b.group
	switch {
	case g == nil:
		return
	case b.numAccepted >= l.options.Require && !b.needsFile || len(b.Ends) == 0:
		// An empty batch was never written, so it does not show that the sinks work or have the earlier records.
		if len(b.Ends) > 0 {
			l.ackedSeq = b.lastPos.seq
			l.blocked.CompareAndSwap(b.endsBlocked, nil)
		}
		l.notices = l.notices[b.numNotices:]
		l.lateRecords = l.lateRecords[b.numLate:]
		l.numDropped -= b.numDropped
		if len(l.notices) == 0 {
			l.notices = nil
		}
		if len(l.lateRecords) == 0 {
			l.lateRecords = nil
		} else if !l.closed { // Start another batch for the remaining records that Later queued.
			l.pending.wantNotices = true
			l.wake()
		}
		if b.head.Seq != 0 {
			head := b.head
			g.signedHead, l.headSeq, l.headTime = &head, head.Seq, b.createdAt
		}
	case b.numFailed > len(l.sinks)-l.options.Require || b.needsFile && b.filesLeft == 0:
		g.err = b.failure
	default:
		return
	}
	b.group = nil
	close(g.settled)
}

// notifyWaiters sends the outcome of the batch to the waiters for sink m. The caller must hold Log.mu.
func (b *batch) notifyWaiters(m *sinkQueue, err error) {
	for _, a := range b.waiters {
		if a.sink == m {
			select {
			case a.result <- err:
			default: // If a batch timed out and was written later, the first outcome stands.
			}
		}
	}
}

// reuse recycles the buffers of a group and its batch, after the group's callers have their result.
func (l *Log) reuse(g *group, b *batch) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.release(b)
	if l.spareLines == nil {
		clear(g.lines)
		l.spareLines = g.lines[:0]
	}
	g.lines = nil
}

// release drops one reference to a batch, and recycles the batch after the last reference. The caller must hold mu.
func (l *Log) release(b *batch) {
	if b.refs--; b.refs == 0 && cap(b.Lines) <= maxReusedBatchBytes && len(l.freeBatches) < maxFreeBatches {
		l.freeBatches = append(l.freeBatches, b)
	}
}
