package audit

import (
	"runtime"
	"time"

	"github.com/lockstep-kms/lockstep/audit/chain"
)

const (
	maxReusedBatchBytes = 1 << 20 // bytes; the buffer of a larger batch is not reused
	maxFreeBatches      = 4
)

// group is a set of callers whose records are committed together as one batch. Callers wait until settled is closed,
// and then read err and signed.
type group struct {
	// lines holds the records, without their chain links. It is guarded by Log.mu while the group is pending, and then
	// owned by the committer.
	lines       []*[]byte
	head        bool         // guarded like lines: append AuditHead after the records
	stop        bool         // guarded like lines: append AuditStopped last
	wantNotices bool         // guarded like lines: write a batch for the notices, even without records
	waiters     []sinkWaiter // guarded like lines

	settled chan struct{} // closed under Log.mu, once
	err     error         // written before settled is closed
	signed  *chain.Head   // written before settled is closed: the head that AuditHead signs
}

// sinkWaiter waits until one particular sink has accepted or missed a batch.
type sinkWaiter struct {
	sink  *sinkQueue
	taken chan error // buffered 1
}

func (g *group) empty() bool { return len(g.lines) == 0 && !g.head && !g.stop && !g.wantNotices }

// batch is a Batch on its way to the sinks.
type batch struct {
	Batch
	group    *group // nil once settled
	last     chainPos
	preamble []notice       // the notices at the start of the batch
	waiters  []sinkWaiter   // notified under Log.mu
	notices  int            // number of entries from Log.notices in this batch
	late     int            // number of entries from Log.late in this batch
	block    *blockedPeriod // the blocked period that ends when enough sinks have this batch, or nil
	dropped  int64          // number of dropped records that this batch reports
	at       time.Time
	due      time.Time  // the deadline for the waiting callers
	signer   Signer     // nil if heads are not signed
	head     chain.Head // the head that AuditHead signs; zero if the batch has no AuditHead

	refs    int   // guarded by Log.mu: references held by the committer and the sinks
	taken   int   // guarded by Log.mu: number of sinks that have the batch
	failed  int   // guarded by Log.mu: number of sinks that will not have it in time
	failure error // guarded by Log.mu: the joined errors of those sinks
}

// chainPos is a position in the hash chain.
type chainPos struct {
	seq  uint64
	hash chain.Hash
}

// notice builds a record about the trail itself, given the record's position in the chain. A notice is written again
// until enough sinks have it.
type notice func(seq uint64, prev chain.Hash) Record

// renewPending starts a new, empty pending group. The caller must hold mu or have exclusive access to l.
func (l *Log) renewPending() {
	l.pending = &group{lines: l.spare[:0], settled: make(chan struct{})}
	l.spare, l.waiting = nil, 0
}

// enqueue adds a record, without its chain link, to the pending group. The caller must not modify line until the group
// is settled.
func (l *Log) enqueue(line *[]byte) (*group, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	switch {
	case l.closed:
		return nil, ErrClosed
	case l.down != nil:
		return nil, l.down
	case l.waiting+len(*line) > maxPending:
		return nil, ErrFull
	}
	l.waiting += len(*line)
	l.pending.lines = append(l.pending.lines, line)
	l.wake()
	return l.pending, nil
}

// updatePending applies change to the pending group, without adding a record, and wakes the committer.
func (l *Log) updatePending(change func(*group)) (*group, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	switch {
	case l.closed:
		return nil, ErrClosed
	case l.down != nil:
		return nil, l.down
	}
	change(l.pending)
	l.wake()
	return l.pending, nil
}

// writeNotices queues notices and waits until enough sinks have them. On error, they stay queued for the next batch.
func (l *Log) writeNotices(n ...notice) error {
	g, err := l.postNotices(n...)
	if err != nil {
		return err
	}
	<-g.settled
	return g.err
}

// postNotices queues notices without waiting. On any error except ErrClosed, they stay queued for the next batch.
func (l *Log) postNotices(n ...notice) (*group, error) {
	return l.postNoticesWith(func(*group) {}, n...)
}

// postNoticesWith is like postNotices, and also applies change to the group that will carry the notices.
func (l *Log) postNoticesWith(change func(*group), n ...notice) (*group, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.closed {
		return nil, ErrClosed
	}
	l.notices = append(l.notices, n...)
	if l.down != nil {
		return nil, l.down
	}
	l.pending.wantNotices = true
	change(l.pending)
	l.wake()
	return l.pending, nil
}

// wake makes sure that the committer picks up the pending group. The caller must hold mu.
func (l *Log) wake() {
	if l.busy {
		return
	}
	select {
	case l.work <- struct{}{}:
	default: // A wakeup is already pending.
	}
}

// commit is the committer goroutine. It builds one batch at a time, and starts the next only after the previous batch
// is settled.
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
			l.compose(g, b)
			l.deliver(b)
			if l.hasSingleSink() {
				l.drainQueue(l.sinks[0])
			}
			<-g.settled
			if g.err == nil && b.block != nil {
				l.logger.Info("audit records can be written again", "blocked_since", b.block.since)
			}
			if l.reuse(g, b); len(l.work) > 0 {
				runtime.Gosched() // Yield again, for the same reason as above.
			}
		}
	}
}

// takePending takes the pending group and chooses the sinks for its batch. It returns nil if there is nothing to do. It
// returns a group without a batch if too few sinks are available; that group has already failed and gets no position in
// the chain.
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
	b := l.newBatch(g, now)
	g.head = g.head || g.stop || b.Rotate
	return g, b
}

// newBatch creates a batch that starts with the trail's notices. Notices of records that the chosen sinks have missed
// come first, so that the explanation of a gap directly follows the gap. The caller must hold mu.
func (l *Log) newBatch(g *group, now time.Time) *batch {
	var b *batch
	if n := len(l.batches); n > 0 {
		b, l.batches = l.batches[n-1], l.batches[:n-1]
		clear(b.preamble)
		*b = batch{Batch: Batch{Lines: b.Lines[:0], Ends: b.Ends[:0]}, preamble: b.preamble[:0]}
	} else {
		b = new(batch)
	}
	b.group, b.waiters, b.at, b.signer, b.refs = g, g.waiters, now, l.signer, 1
	b.First = l.seq + 1
	for _, m := range l.sinks {
		if !m.chosen {
			continue
		}
		if m.gap != 0 && m.gapReport == nil {
			m.gapReport = b
			b.preamble = append(b.preamble, l.missedNotice(m, l.seq))
		}
		if r, ok := m.sink.(rotator); ok && r.WantsRotation(now) {
			b.Rotate = true
		}
	}
	b.notices, b.late, b.block = len(l.notices), 0, l.blocked.Load()
	b.preamble = append(b.preamble, l.notices...)
	// Hold back late records while blocked, or every retry would write them again to the working sinks.
	if b.block == nil || g.stop {
		b.late = len(l.late)
		b.preamble = append(b.preamble, l.late...)
	}
	if b.dropped = l.dropped; b.dropped > 0 {
		b.preamble = append(b.preamble, l.droppedNotice(b.dropped))
	}
	return b
}

// compose renders the lines of a batch.
func (l *Log) compose(g *group, b *batch) {
	for _, n := range b.preamble {
		l.appendNotice(b, n)
	}
	for _, line := range g.lines {
		l.appendChained(b, *line)
	}
	if g.head && b.signer != nil {
		l.sign(b)
	}
	if g.stop {
		l.appendNotice(b, l.stoppedRecord)
	}
	b.last = chainPos{l.seq, l.hash}
}

func (l *Log) appendNotice(b *batch, n notice) {
	r := n(l.seq+1, l.hash)
	if r.EventID == ([16]byte{}) {
		r.EventID = l.nextID()
	}
	l.text = r.appendOpen(l.text[:0])
	l.appendChained(b, l.text)
}

// appendChained appends a record to the batch and completes it with its link in the chain.
func (l *Log) appendChained(b *batch, record []byte) {
	start := len(b.Lines)
	b.Lines = append(b.Lines, record...)
	l.seq++
	b.Lines, l.hash = chain.AppendLink(b.Lines, start, l.seq, l.hash)
	b.Lines = append(b.Lines, '\n')
	b.Ends = append(b.Ends, len(b.Lines))
}

// settle releases the callers of a batch once its outcome is certain. The caller must hold mu.
func (l *Log) settle(b *batch) {
	g := b.group
	switch {
	case g == nil:
		return
	case b.taken >= l.options.Require || len(b.Ends) == 0:
		if len(b.Ends) > 0 { // An empty batch acknowledges nothing, because the records before it may have failed.
			l.acked = b.last.seq
			l.blocked.CompareAndSwap(b.block, nil)
		}
		l.notices = l.notices[b.notices:]
		l.late = l.late[b.late:]
		l.dropped -= b.dropped
		if len(l.notices) == 0 {
			l.notices = nil
		}
		if len(l.late) == 0 {
			l.late = nil
		} else if !l.closed { // The next batch carries the remaining late records.
			l.pending.wantNotices = true
			l.wake()
		}
		if b.head.Seq != 0 {
			head := b.head
			g.signed, l.headSeq, l.headTime = &head, head.Seq, b.at
		}
	case b.failed > len(l.sinks)-l.options.Require:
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
			case a.taken <- err:
			default: // If a batch timed out and was written later, the first outcome stands.
			}
		}
	}
}

// reuse recycles the buffers of a settled group and its batch.
func (l *Log) reuse(g *group, b *batch) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.release(b)
	if l.spare == nil {
		clear(g.lines)
		l.spare = g.lines[:0]
	}
	g.lines = nil
}

// release drops one reference to a batch, and recycles the batch after the last reference. The caller must hold mu.
func (l *Log) release(b *batch) {
	if b.refs--; b.refs == 0 && cap(b.Lines) <= maxReusedBatchBytes && len(l.batches) < maxFreeBatches {
		l.batches = append(l.batches, b)
	}
}
