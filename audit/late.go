package audit

import (
	"slices"

	"github.com/lockstep-kms/lockstep/audit/chain"
)

// maxLate is the maximum number of records that Later queues. No new operations start while records cannot be written,
// so the queue needs room only for the operations that were running when the writes began to fail.
const maxLate = 1024

// Later queues a record that Append could not write, for an action that was carried out anyway. The record keeps its
// event ID, and is written as soon as enough sinks have accepted a batch again. A sink that accepted the first attempt
// may then have the record twice. Queued records are lost if the process exits, which leaves only their intents.
// Records beyond maxLate are only counted, and reported in AuditRecordsDropped.
func (l *Log) Later(r Record) {
	// Copy the slices, because the caller may keep using them.
	r.Parameters, r.Response, r.Details, r.Resources = slices.Clone(r.Parameters), slices.Clone(r.Response), slices.Clone(r.Details), slices.Clone(r.Resources)
	if !l.queueLate(&r) {
		l.logger.Error("the audit record of a completed action was dropped: the queue is full or the log is closed",
			"event", r.Name, "request", r.RequestID)
	}
}

func (l *Log) queueLate(r *Record) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	switch {
	case l.closed:
		return false
	case len(l.lateRecords) >= maxLate:
		l.numDropped++
		return false
	}
	l.lateRecords = append(l.lateRecords, func(uint64, chain.Hash) Record { return *r })
	if l.hungErr == nil { // If too many sinks hang, the record waits for the first batch after they recover.
		l.pending.wantNotices = true
		l.wake()
	}
	return true
}

// droppedNotice returns the notice for n records that Later could not queue.
func (l *Log) droppedNotice(n int64) notice {
	return func(uint64, chain.Hash) Record { return l.serviceRecord(eventDropped, Int("records", n)) }
}
