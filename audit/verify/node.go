package verify

import (
	"crypto/ed25519"
	"fmt"
	"slices"
	"sort"

	"github.com/lockstep-kms/lockstep/audit/chain"
)

// place is the location of a line in a file.
type place struct {
	file   string
	number int // line number, starting at 1
}

// record is a parsed line that belongs to the hash chain.
type record struct {
	place
	line
	event any // decoded details of a record such as AuditStarted (see events.go); nil for other records
}

func (r *record) seq() uint64 { return r.link.Seq }

// badLines describes consecutive lines that are not valid records.
type badLines struct {
	place     // location of the first bad line
	why       error
	count     uint64
	noNewline bool   // whether the last line lacks its newline
	corrupt   bool   // a failed write cannot explain some line, because it is not merely cut short
	pending   bool   // a later AuditStarted record may still explain the lines as the result of a crash
	seq       uint64 // the record that is missing at this location; 0 if none is
}

// unfinished reports whether the only bad line is the last line of a file and was cut short.
func (b *badLines) unfinished() bool { return b.count == 1 && b.noNewline && b.why == errTruncatedLine }

func (b *badLines) join(next *badLines) *badLines {
	if b == nil || next == nil {
		if b == nil {
			return next
		}
		return b
	}
	b.count += next.count
	b.noNewline = next.noNewline
	b.corrupt = b.corrupt || next.corrupt
	return b
}

// gap is a range of records that are missing before the record at place.
type gap struct {
	place
	from, to    uint64
	note        string // why the following records do not explain the gap
	explainedBy uint64 // sequence number of the record that explains the gap
	vouched
}

// vouched tracks whether an explanation can be trusted. An explanation is a record that says why earlier records are
// missing. An attacker who truncates a stopped node's files can also append an explanation. An explanation is therefore
// trusted only if the node signed it before its next restart.
type vouched struct {
	run         string // the run ID that the explanation claims; see line.runID
	signed      bool   // a signed head from the same run covers the explanation
	maybeForged bool   // the node restarted while the explanation was unsigned, so it may be forged
}

// noteHead updates v for a signed head that was written in the given run of the node. A different run ID shows that the
// node has restarted. noteStart alone cannot detect every restart, because the sink may have missed the AuditStarted
// record.
func (v *vouched) noteHead(run string) {
	v.maybeForged = v.maybeForged || !v.signed && v.run != run
	v.signed = !v.maybeForged
}

// noteStart updates v for an AuditStarted record. The parameter found says that the explanation was already in the
// files when the node started.
func (v *vouched) noteStart(found bool) { v.maybeForged = v.maybeForged || found && !v.signed }

// isTrustedIn reports whether the explanation can be trusted when checking a record from the given run of the node. The
// explanation must be signed or come from that same run. It is never trusted if the node restarted before signing it.
func (v *vouched) isTrustedIn(run string) bool { return !v.maybeForged && (v.signed || v.run == run) }

// node holds the verification state of one node's trail.
type node struct {
	result  Node
	options *Options
	anchor  *anchor           // nil if the checkpoint has no anchor for this node
	key     ed25519.PublicKey // if nil, taken from the first head
	cluster string            // if empty, taken from the first head
	sink    string            // the sink that is assumed to have written the files; see isFromSink

	file          string       // file of the previous line
	firstHash     chain.Hash   // hash of the first record
	last          *record      // nil until a record has been accepted
	recent        recentHashes // hashes of the latest records
	heads         recentHashes // hashes that the latest heads cover
	lastUnchained place        // location of the last line that has no chain link
	bad           *badLines
	gap           *gap // a gap that is waiting for the record that explains it
	branch        *gap // records whose numbers were used again; an AuditStarted record must explain them
	// suspect is a record that has the expected sequence number, but whose link.Prev differs from the last record's
	// hash. One of these two records was altered, and the next record shows which.
	suspect *record

	firstAfterMissing  *record // the first record, if it is not record 1
	prefixExplanations []explanation
	earlyLosses        []loss  // AuditRecordsMissed events about the records before the first record in the files
	anchorMismatch     *record // a record that differs from the checkpoint's record of the same number
	gaps               []*gap  // the most recent explained gaps
	anchorGap          *gap    // the gap of missed records that contains the checkpoint's record
	lastHeadSeq        uint64  // sequence number of the last verified head record
}

// explanation is a record that explains why the beginning of the trail is missing.
type explanation struct {
	seq        uint64
	sink, text string
	vouched
}

// loss is an AuditRecordsMissed event about records that precede the first record in the files.
type loss struct {
	*missedEvent
	vouched
}

// recentHashes remembers the hashes of the latest records.
type recentHashes []struct {
	seq  uint64
	hash chain.Hash
}

func (r *recentHashes) add(seq uint64, hash chain.Hash) {
	if len(*r) == 2*recentSize {
		*r = (*r)[:copy(*r, (*r)[recentSize:])]
	}
	*r = append(*r, struct {
		seq  uint64
		hash chain.Hash
	}{seq, hash})
}

func (r recentHashes) index(seq uint64) int {
	return sort.Search(len(r), func(i int) bool { return r[i].seq >= seq })
}

func (r recentHashes) lookup(seq uint64) (chain.Hash, bool) {
	if i := r.index(seq); i < len(r) && r[i].seq == seq {
		return r[i].hash, true
	}
	return chain.Hash{}, false
}

// fail records a fault, unless the node already has one. After a fault, further records are only counted.
func (n *node) fail(at place, seq uint64, id, format string, args ...any) {
	if n.result.Fault == nil {
		n.result.Fault = &Finding{at.file, at.number, seq, id, fmt.Sprintf(format, args...)}
	}
	n.gap, n.branch, n.bad, n.suspect = nil, nil, nil, nil
}

func (n *node) failAt(r *record, format string, args ...any) {
	n.fail(r.place, r.seq(), r.id, format, args...)
}

// failPending reports a pending gap, branch or bad line as a fault. It is called when the record that should have
// explained the problem did not come.
func (n *node) failPending() {
	switch g := n.gap; {
	case n.branch != nil:
		n.fail(n.branch.place, n.branch.from, "", "%s", n.branch.note)
	case n.bad != nil && g != nil && !n.bad.pending:
		n.failBad(g.from)
	case n.bad != nil:
		n.failBad(n.bad.seq)
	case g != nil:
		n.fail(g.place, g.from, "", "%s missing here%s", describeRange(g.from, g.to), g.note)
	}
}

func (n *node) hasPending() bool {
	return n.gap != nil || n.branch != nil || n.bad != nil && n.bad.pending
}

// failBad reports the first bad line as a fault. seq is the record that belongs there, or 0 if no record is missing.
func (n *node) failBad(seq uint64) { n.fail(n.bad.place, seq, "", "%v", n.bad.why) }

// remark adds a finding that is not a fault to the node's result.
func (n *node) remark(at place, seq uint64, id, format string, args ...any) {
	if len(n.result.Remarks) == maxRemarks {
		n.result.MoreRemarks++
		return
	}
	n.result.Remarks = append(n.result.Remarks, Finding{at.file, at.number, seq, id, fmt.Sprintf(format, args...)})
}

func (n *node) remarkAt(r *record, format string, args ...any) {
	n.remark(r.place, r.seq(), r.id, format, args...)
}

// describeRange returns a phrase such as "record 7 is" or "records 7 to 9 are".
func describeRange(from, to uint64) string {
	if from == to {
		return fmt.Sprintf("record %d is", from)
	}
	return fmt.Sprintf("records %d to %d are", from, to)
}

// noteFile records that a line came from the named file, and counts the node's files.
func (n *node) noteFile(name string) {
	if n.result.Files == 0 || n.file != name {
		n.result.Files++
	}
	n.file = name
}

// noteUnchained counts a line that is not part of the chain, along with any bad lines before it. Such lines before
// record 1 were written by a release that had no chain.
func (n *node) noteUnchained(at place, before *badLines) {
	n.noteFile(at.file)
	n.result.Unchained++
	if before != nil {
		n.result.Unchained += before.count
	}
	n.lastUnchained = at
}

// add processes the node's next record.
func (n *node) add(r *record) {
	n.noteFile(r.file)
	if r.altered && r.link.Prev == n.expectedLink().Prev {
		// r's sequence number may be the altered part. r links to the previous record, so use the expected number.
		r.link.Seq = n.expectedLink().Seq
	}
	f := &n.result
	if f.Records == 0 {
		f.FirstSeq, f.FirstTime = r.seq(), r.time
	}
	f.Records++
	f.LastSeq, f.LastTime = r.seq(), r.time
	event, err := r.line.event()
	if e, ok := event.(*removedEvent); ok && err == nil && !r.altered && n.precedesFirstRecord(e, r.runID()) {
		// Note the explanation even after a fault, so that finishPrefix does not report the deleted file as a fault.
		n.explainPrefix(r, e.Sink, "retention deleted the file before, %q", clip(e.File))
	}
	switch {
	case f.Fault != nil:
	case n.suspect != nil:
		n.resolveSuspect(r)
	case r.altered && n.bad != nil && n.bad.corrupt:
		n.failBad(n.expectedLink().Seq)
	case r.altered:
		n.failAt(r, "it was altered: its hash is not that of the line")
	default:
		if err == nil {
			r.event = event
		}
		if n.checkLink(r) {
			n.accept(r, err)
		}
	}
}

// expectedLink returns the link that the next record should have, without that record's own hash.
func (n *node) expectedLink() chain.Link {
	if n.last == nil {
		return chain.Link{Seq: 1}
	}
	return chain.Link{Seq: n.last.seq() + 1, Prev: n.last.link.Hash}
}

// checkLink reports whether r may follow the records read so far.
func (n *node) checkLink(r *record) bool {
	if n.last == nil {
		return n.checkFirst(r)
	}
	follows := r.seq() == n.expectedLink().Seq && r.link.Prev == n.expectedLink().Prev
	switch {
	case follows:
	case n.gap != nil && n.branch == nil && r.seq() > n.last.seq()+1:
		// A second gap follows an unexplained gap. The records between the gaps report the losses of other sinks. They
		// are the start of a batch whose write failed too. Merge the gaps: one AuditRecordsMissed record must cover
		// both.
		n.gap.to = r.seq() - 1
	case n.hasPending() && (n.gap != nil || n.branch != nil || r.seq() <= n.last.seq()+1):
		// The previous record did not explain the pending problem, and r does not continue the chain. Report the
		// earlier problem.
		n.failPending()
	case r.link.Prev == n.last.link.Hash:
		n.fail(r.place, n.last.seq()+1, r.id, "it names the record before it, but its own number is %d", r.seq())
	case r.seq() == n.last.seq()+1 && n.bad != nil && !isUncleanStart(r):
		n.failBad(r.seq())
	case r.seq() == n.last.seq()+1:
		n.suspect = r
		return false
	case r.seq() > n.last.seq():
		n.gap = &gap{place: r.place, from: n.last.seq() + 1, to: r.seq() - 1}
	default:
		n.handleRewind(r)
	}
	if n.result.Fault == nil {
		n.explain(r)
	}
	return n.result.Fault == nil
}

// checkFirst reports whether r is acceptable as the node's first record.
func (n *node) checkFirst(r *record) bool {
	first := r.seq() == 1
	m, ok := r.event.(*missedEvent)
	torn := first || isUncleanStart(r) || ok && m.covers(r.seq()-1, r.seq()-1)
	switch {
	case r.link.Prev == (chain.Hash{}) && !first:
		n.fail(r.place, 1, r.id, "it names no record before it, but its own number is %d", r.seq())
	case r.link.Prev != (chain.Hash{}) && first:
		n.failAt(r, "it is the first record and names one before it")
	case !first && n.lastUnchained.file == r.file:
		n.fail(n.lastUnchained, r.seq()-1, "", "%v", errUnchained)
	case n.bad != nil && !torn && r.seq()-1 <= 2*n.bad.count:
		// The bad lines may be all the records before r, so report record 1. One bad line can hold two records, if the
		// newline between them was lost.
		n.failBad(1)
	case n.bad != nil && !torn:
		n.failBad(r.seq() - 1)
	}
	if n.result.Fault != nil {
		return false
	}
	if n.bad != nil {
		n.remark(n.bad.place, 0, "", "what stands before record %d is no record: %v", r.seq(), n.bad.why)
		n.bad = nil
	}
	if !first {
		n.firstAfterMissing = r
	}
	n.firstHash = r.link.Hash
	n.recent.add(r.seq()-1, r.link.Prev)
	return true
}

// handleRewind handles a record whose sequence number was already seen. This can be legitimate after an unclean stop.
// The node resumes its chain from the last record of its first sink. These files may come from another sink, which had
// received more records. Those extra records are not part of the chain, and their numbers are used again.
func (n *node) handleRewind(r *record) {
	_, start := r.event.(*startedEvent)
	hash, known := n.recent.lookup(r.seq() - 1)
	moved := fmt.Sprintf("it stands after record %d: a record or a file is here twice, or was moved", n.last.seq())
	switch {
	case start && r.seq() == 1 && r.link.Hash != n.firstHash:
		n.failAt(r, "the node began a new chain: when it started, the file with record %d was not where it writes", n.last.seq())
	case known && hash == r.link.Prev && n.result.SignedSeq >= r.seq():
		n.failAt(r, "%s; records up to %d, which it would leave behind, are signed", moved, n.result.SignedSeq)
	case known && hash == r.link.Prev && n.result.Anchored && n.anchor.seq >= r.seq():
		n.failAt(r, "%s; the checkpoint names record %d, which it would leave behind", moved, n.anchor.seq)
	case known && hash == r.link.Prev:
		n.discardFrom(r.seq())
		n.branch = &gap{place: r.place, from: r.seq(), to: n.last.seq(), note: moved}
	default:
		n.failAt(r, "%s", moved)
	}
}

// discardFrom forgets everything learned from record seq and later records, because they are not part of the chain.
func (n *node) discardFrom(seq uint64) {
	n.recent, n.heads = n.recent[:n.recent.index(seq)], n.heads[:n.heads.index(seq)]
	n.result.SignedSeq, n.lastHeadSeq = min(n.result.SignedSeq, seq-1), min(n.lastHeadSeq, seq-1)
	n.prefixExplanations = slices.DeleteFunc(n.prefixExplanations, func(e explanation) bool { return e.seq >= seq })
	n.earlyLosses = slices.DeleteFunc(n.earlyLosses, func(m loss) bool { return m.recordSeq >= seq })
	n.gaps = slices.DeleteFunc(n.gaps, func(g *gap) bool { return g.explainedBy >= seq })
	if n.anchorMismatch != nil && n.anchorMismatch.seq() >= seq {
		n.anchorMismatch = nil
	}
	if n.anchorGap != nil && n.anchorGap.explainedBy >= seq {
		n.anchorGap = nil
	}
}

func isUncleanStart(r *record) bool {
	e, ok := r.event.(*startedEvent)
	return ok && !e.Clean
}

// covers reports whether m says that the sink missed all the records in the range from..to.
func (m *missedEvent) covers(from, to uint64) bool {
	return m.AfterSeq < m.From && m.From <= from && m.To >= to
}

// explain checks whether r explains the pending gap, branch or bad lines before it, and clears them if so. These
// problems stay pending if r is an AuditRecordsMissed record about a different range. Any other record turns them into
// a fault.
func (n *node) explain(r *record) {
	m, isMissed := r.event.(*missedEvent)
	switch {
	case n.gap != nil && isMissed && m.covers(n.gap.from, n.gap.to) && m.To < r.seq():
		n.explainGap(r, m)
	case n.gap == nil && n.branch == nil && n.bad == nil:
	case isMissed:
		if n.bad != nil {
			n.bad.pending = true
		}
	case n.gap != nil || !isUncleanStart(r):
		n.failPending()
	default:
		if n.branch != nil {
			n.remark(n.branch.place, n.branch.from, "", "after an unclean stop the node went on from record %d; %s "+
				"in these files only, beside the chain", n.branch.from-1, describeRange(n.branch.from, n.branch.to))
		}
		if n.bad != nil {
			n.remark(n.bad.place, 0, "", "%v; the node stopped uncleanly before record %d", n.bad.why, r.seq())
		}
		n.branch, n.bad = nil, nil
	}
}

// explainGap checks an AuditRecordsMissed record against the pending gap, and resolves the gap if they agree.
func (n *node) explainGap(r *record, m *missedEvent) {
	hash, known := n.recent.lookup(m.AfterSeq)
	switch {
	case !n.isFromSink(m.Sink):
		n.gap.note = fmt.Sprintf("; record %d says so of the sink %q, but these files are taken for those of %q",
			r.seq(), clip(m.Sink), clip(n.sink))
		return
	case known && hash != chain.Hash(m.AfterHash) && m.AfterSeq == n.last.seq():
		n.failAt(n.last, "record %d, AuditRecordsMissed, names another record %d as the last one that the sink took", r.seq(), m.AfterSeq)
		return
	case known && hash != chain.Hash(m.AfterHash):
		n.failAt(r, "it names another record %d as the last one that the sink took", m.AfterSeq)
		return
	case !known && m.AfterSeq > n.recent[0].seq:
		n.failAt(r, "it names record %d as the last one that the sink took, which is not here", m.AfterSeq)
		return
	}
	n.remarkAt(r, "the sink %q failed: %s not in these files", clip(m.Sink), describeRange(n.gap.from, n.gap.to))
	switch {
	case n.bad == nil:
	case n.bad.corrupt: // The bad lines are a fault unless a later start record shows that the machine crashed.
		n.bad.pending, n.bad.seq = true, n.gap.from
	case n.bad.pending:
		n.remark(n.bad.place, 0, "", "%v; the start behind it is among the records that the sink %q missed", n.bad.why, clip(m.Sink))
		n.bad = nil
	default:
		n.remark(n.bad.place, 0, "", "%v; it is among those that the sink %q missed", n.bad.why, clip(m.Sink))
		n.bad = nil
	}
	if n.anchor != nil && n.anchor.seq >= n.gap.from && n.anchor.seq <= n.gap.to {
		n.anchorGap = n.gap
	}
	n.gap.explainedBy, n.gap.vouched = r.seq(), vouched{run: r.runID()}
	if len(n.gaps) == maxGaps {
		n.gaps = slices.Delete(n.gaps, 0, maxGaps/2)
	}
	n.gaps = append(n.gaps, n.gap)
	n.gap = nil
}

// isFromSink reports whether the files were written by the named sink. If Options.Sink is empty, the name passed to the
// first call is assumed to be that sink.
func (n *node) isFromSink(name string) bool {
	if n.sink == "" {
		n.sink = n.options.Sink
	}
	if n.sink == "" {
		n.sink = name
	}
	return n.sink == name
}

// precedesFirstRecord reports whether e describes a deleted file that came directly before the first remaining record.
// Records that the sink missed may lie between the two. The parameter run is the run ID of e's record.
func (n *node) precedesFirstRecord(e *removedEvent, run string) bool {
	if n.firstAfterMissing == nil {
		return false
	}
	if e.LastSeq == n.firstAfterMissing.seq()-1 && chain.Hash(e.LastHash) == n.firstAfterMissing.link.Prev {
		return true
	}
	for _, m := range n.earlyLosses {
		if m.Sink == e.Sink && m.isTrustedIn(run) && (e.LastSeq == m.AfterSeq && e.LastHash == m.AfterHash ||
			e.LastSeq > m.AfterSeq && e.LastSeq < n.firstAfterMissing.seq()) {
			return true
		}
	}
	return false
}

// explainPrefix records a possible explanation for the missing beginning of the trail. It keeps one explanation for
// each sink, because each sink deletes its own files.
func (n *node) explainPrefix(r *record, sink, format string, args ...any) {
	for _, e := range n.prefixExplanations {
		if e.sink == sink && !e.maybeForged {
			return
		}
	}
	if len(n.prefixExplanations) < maxSinks {
		n.prefixExplanations = append(n.prefixExplanations, explanation{r.seq(), sink, fmt.Sprintf(format, args...),
			vouched{run: r.runID()}})
	}
}

// clip truncates text from a trail for quoting in a message.
func clip(s string) string { return s[:min(len(s), maxNodeName)] }

// resolveSuspect reports a fault for n.last or n.suspect, which have consecutive numbers but whose hashes do not link.
// The record after them shows which of the two was altered. The parameter next is that record, or nil at the end of the
// trail.
func (n *node) resolveSuspect(next *record) {
	before, r := n.last, n.suspect
	h, isHead := r.event.(*headEvent)
	intact := next != nil && next.seq() == r.seq()+1 && next.link.Prev == r.link.Hash
	switch {
	case isHead && h.Hash != hash(r.link.Prev):
		intact = false
	case isHead && n.checkHead(r, h) == "":
		intact = true
	case next == nil && n.anchor != nil && n.anchor.seq == before.seq():
		intact = n.anchor.hash != before.link.Hash
	case next == nil:
		n.failAt(before, "it is not the record that record %d names: one of the two was altered", r.seq())
		return
	}
	if intact {
		n.failAt(before, "it is not the record that record %d names: it was altered, or stands in the place of another", r.seq())
	} else {
		n.failAt(r, "it does not name the record before it: it was altered, or stands in the place of another")
	}
}
