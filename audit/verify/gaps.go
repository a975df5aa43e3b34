package verify

import (
	"cmp"
	"fmt"
	"slices"
	"sort"
	"time"

	"github.com/lockstep-kms/lockstep/audit/chain"
)

// gap is a break in the chain before the record at place. The records from..to are absent. If that range is empty, the
// record reuses a number. A gap is judged at the end, when the sink and the signatures are known.
type gap struct {
	place
	from, to      uint64
	after, before time.Time  // of the records around it
	prev          chain.Hash // of the record before it
	run           string     // of the record before it
	linked        bool       // the record reuses a number, and links to an earlier record
	rewound       bool       // the copy had passed the record's number
	vouchedSeq    uint64     // the last record before it that a signature covers

	excuses []*claim // about any sink
	filled  []filling
	settled bool // it needs no verdict: its cause was reported, or a restart accounts for it

	checkpointed bool // the checkpoint names one of the records
	anchored     bool // the cluster had anchored one of them when the node started
	denied       bool // and the node did not find that record in any file
}

// filling is a range of a gap's records that appeared later in the files.
type filling struct {
	from, to uint64
	hash     chain.Hash
	late     bool
}

func (n *node) addGap(r *record, from uint64, prev chain.Hash) {
	g := &gap{place: r.place, from: from, to: r.seq() - 1, before: r.time, prev: prev, run: n.run}
	g.settled = n.blameBad(g.from, g.to, r.isNotice())
	n.mayChangeKey = true
	if r.isNotice() || n.last == nil { // Any other gap is a fault, which should not cause more.
		n.breakLinks(from-1, r.seq())
	}
	if r.isNotice() {
		n.excuseTorn()
	}
	if n.last == nil {
		n.prefix, n.open = g, []*gap{g}
		// The first records of the file are damaged, so nothing shows where it began.
		g.settled = g.settled || len(n.Faults) > 0 && n.Unchained == 0
		return
	}
	n.takeBad(true)
	g.after = n.last.time
	n.await(g)
}

func (n *node) await(g *gap) {
	g.vouchedSeq = n.vouchedSeq
	if len(n.gaps) == maxOpen {
		n.gaps[0].checkpointed = true // Later records cannot vouch for it any more.
		n.judge(n.gaps[0])
		n.gaps = n.gaps[1:]
	}
	n.gaps = append(n.gaps, g)
	n.open = append(n.open[max(0, len(n.open)-maxOpen):], g)
}

func (n *node) gapAt(seq uint64) *gap {
	if n.prefix != nil && seq <= n.prefix.to {
		return n.prefix
	}
	i := sort.Search(len(n.gaps), func(i int) bool { return n.gaps[i].to >= seq })
	if i < len(n.gaps) && n.gaps[i].from <= seq {
		return n.gaps[i]
	}
	return nil
}

// gapFor is like gapAt, for a record that is known to be absent. A collector may have an unsigned record of the same
// number, which the node lost in a crash. The next run's notice then covers that number too.
func (n *node) gapFor(seq uint64) *gap {
	if g := n.gapAt(seq); g != nil || !n.v.isStream() {
		return g
	}
	for _, g := range n.gaps {
		if g.vouchedSeq < seq && seq < g.from && !g.linked && slices.ContainsFunc(g.excuses, func(c *claim) bool {
			return c.from <= seq && c.binds < seq && c.run != g.run && n.isAboutTheseFiles(c, g)
		}) {
			return g
		}
	}
	return nil
}

// fill notes that r, which belongs in the gap, has appeared after it. It reports whether that is legitimate: a
// collector that hung can read the rest of an old connection after the beginning of the next.
func (g *gap) fill(r *record, stream bool) bool {
	if slices.ContainsFunc(g.filled, func(f filling) bool { return f.from <= r.seq() && r.seq() <= f.to }) {
		return false
	}
	for i := range g.filled {
		if f := &g.filled[i]; f.to+1 == r.seq() && f.hash == r.link.Prev {
			f.to, f.hash = r.seq(), r.link.Hash
			return f.late
		}
	}
	if len(g.filled) == maxFindings {
		return false
	}
	late := stream && len(g.excuses) > 0 && (r.isNotice() || r.seq() == g.from && r.link.Prev == g.prev)
	g.filled = append(g.filled, filling{r.seq(), r.seq(), r.link.Hash, late})
	return late
}

// absent returns the parts of the gap that have not appeared later.
func (g *gap) absent() (all []Range) {
	slices.SortFunc(g.filled, func(a, b filling) int { return cmp.Compare(a.from, b.from) })
	from := g.from
	for _, f := range append(g.filled, filling{from: g.to + 1}) {
		if from < f.from {
			all = append(all, Range{From: from, To: f.from - 1, After: g.after, Before: g.before})
		}
		from = f.to + 1
	}
	return all
}

func (c *claim) covers(g *gap) bool { return c.from <= g.from && g.to <= c.to }

// readNotice offers an AuditRecordsMissed record as the excuse for the gaps directly before it.
func (n *node) readNotice(r *record, m *missedEvent) {
	sink := n.v.seeSink(m.Sink)
	if m.AfterSeq >= m.From || m.To >= r.seq() {
		return
	}
	if len(n.open) == 0 {
		return
	}
	c := n.addClaim(r, &claim{sink: sink, from: m.first(), to: m.To, missed: m.From, atStart: m.AtStart})
	switch hash, known := n.recent.lookup(m.AfterSeq); {
	case !known:
	case hash == chain.Hash(m.AfterHash):
		c.binds = m.AfterSeq
	case !n.mayBeAbandoned(m, c.run):
		c.disputes = m.AfterSeq
	}
	for _, g := range n.open {
		// A removed file may account for the rest of the beginning.
		fits := c.covers(g) || g == n.prefix && c.from <= g.to+1 && g.to <= c.to
		if fits && len(g.excuses) < maxSinks && !slices.ContainsFunc(g.excuses, c.sameSink) {
			g.excuses = append(g.excuses, c)
		}
	}
}

// mayBeAbandoned reports whether this copy's record m.AfterSeq can differ from the chain's for a good reason: the node
// lost it in a crash and reused its number, and the collector lost what would show that.
func (n *node) mayBeAbandoned(m *missedEvent, run string) bool {
	g := n.open[0]
	if m.AfterSeq <= n.vouchedSeq || m.AfterSeq == g.to {
		return false
	}
	return n.v.isStream() && (g.run != run || n.pieceAt(m.AfterSeq) != n.pieceAt(g.from-1))
}

func (c *claim) sameSink(other *claim) bool { return c.sink == other.sink }

// renewExcuses replaces each notice that the current signature fails to vouch for by a later one that repeats it.
func (n *node) renewExcuses() {
	for i := len(n.gaps) - 1; i >= 0 && n.gaps[i].from > n.vouchedSeq; i-- {
		n.gaps[i].renew(n.pending)
	}
	if n.prefix != nil {
		n.prefix.renew(n.pending)
	}
}

func (g *gap) renew(later []*claim) {
	for i, old := range g.excuses {
		if old.removal || old.disputes > 0 || !old.lapsed && !old.offline {
			continue
		}
		for _, c := range slices.Backward(later) {
			if c.signed && c.missed > 0 && c.sameSink(old) && c.from <= max(g.from, old.from) && g.to <= c.to {
				g.excuses[i] = c
				break
			}
		}
	}
}

// readRemoval offers an AuditFileRemoved record as the excuse for the chain's beginning.
func (n *node) readRemoval(r *record, e *removedEvent) {
	sink, g := n.v.seeSink(e.Sink), n.prefix
	if len(n.removers) < 2 && !slices.Contains(n.removers, sink) {
		n.removers = append(n.removers, sink)
	}
	if g == nil || e.LastSeq > g.to || len(g.excuses) >= 2*maxSinks {
		return
	}
	c := &claim{sink: sink, from: 1, to: g.to, removal: true}
	if e.LastSeq < g.to || chain.Hash(e.LastHash) != n.first.link.Prev {
		i := slices.IndexFunc(g.excuses, func(m *claim) bool {
			return !m.removal && m.sameSink(c) && m.from <= e.LastSeq+1
		})
		if i < 0 {
			return
		}
		c.needs = i + 1
	}
	g.excuses = append(g.excuses, n.addClaim(r, c))
}

// objection returns why c cannot excuse g even in the copy of c's sink, or "".
func (n *node) objection(g *gap, c *claim) string {
	switch {
	case c.disputes > 0:
		return fmt.Sprintf("record %d was altered, because the gap notice has a different hash for it", c.disputes)
	case g.denied && isFile(c.sink):
		return "the node had signed them, but did not find them when it started"
	case c.lapsed, !c.signed && (g.checkpointed || g == n.prefix && len(n.anchors) > 0 && isFile(c.sink)):
		return fmt.Sprintf("record %d accounts for the gap, but no signature covers it", c.seq)
	case c.offline && isFile(c.sink) && (g.anchored || g == n.prefix):
		return fmt.Sprintf("record %d accounts for the gap, but may have been added while the node was stopped", c.seq)
	case c.needs > 0:
		return n.objection(g, g.excuses[c.needs-1])
	}
	return ""
}

// excuse returns the claim that accounts for g, or else the objection to one, if there is any. It narrows n.SinkHints.
func (n *node) excuse(g *gap) (by *claim, objection string) {
	var sinks []string
	for _, c := range g.excuses {
		if !c.covers(g) {
			continue
		}
		why := n.objection(g, c)
		if why == "" && !slices.Contains(sinks, c.sink) && (!n.judged || slices.Contains(n.SinkHints, c.sink)) {
			sinks = append(sinks, c.sink)
		}
		if by == nil && (c.disputes > 0 || n.isAboutTheseFiles(c, g)) {
			if objection = why; why == "" {
				by = c
			}
		}
	}
	if (g != n.prefix || !n.v.Partial) && (objection != "" || !n.endsBeforeNotice(g)) {
		n.SinkHints, n.judged = sinks, true
	}
	return by, objection
}

// endsBeforeNotice reports whether the copy may have been cut off just before the notice that explains g. That is
// accepted only where an unsigned notice would be, which anyone who can write the files could add.
func (n *node) endsBeforeNotice(g *gap) bool {
	if g.from > g.to && g.run == n.run { // Only a new run can reuse numbers.
		return false
	}
	mayBeInGap := func(a *anchor) bool {
		return a.owner == nil && n.gapAt(a.Seq) == g && (!a.former || !n.beganAfter(a))
	}
	checkpointed := g.checkpointed || slices.ContainsFunc(n.anchors, mayBeInGap)
	needsSignature := g.from <= n.vouchedSeq || checkpointed || g == n.prefix && len(n.anchors) > 0
	isOwnNotice := func(c *claim) bool { return c.missed > 0 && c.seq > g.to && n.isAboutTheseFiles(c, g) }
	return !needsSignature && slices.Contains(n.open, g) && !slices.ContainsFunc(n.pending, isOwnNotice)
}

// judge reports g as a fault, or lists its records as missing.
func (n *node) judge(g *gap) {
	absent := g.absent()
	if g.settled || len(absent) == 0 && slices.ContainsFunc(g.filled, func(f filling) bool { return !f.late }) {
		return
	}
	by, objection := n.excuse(g)
	reason := SinkFailed
	switch {
	// If the node missed its files, only a notice shows that audit.file has changed.
	case by == nil && g == n.prefix && n.v.Partial && (!g.denied || objection != ""):
		reason = NotGiven
	case by == nil && objection == "" && n.endsBeforeNotice(g):
		reason = Unexplained
	case by == nil:
		n.failGap(g, absent, objection)
		return
	case by.removal:
		reason = Retention
	case by.atStart:
		reason = AbsentAtStart
	case g.from < by.missed:
		reason = Unconfirmed
	}
	for _, r := range absent {
		r.Reason = reason
		n.list(&n.Missing, r)
	}
	for _, f := range g.filled {
		n.list(&n.Unverified, Range{From: f.from, To: f.to, Reason: Late})
	}
}

func (n *node) failGap(g *gap, absent []Range, objection string) {
	if len(absent) == 0 {
		n.gapFaults++
		n.fail(g.place, g.to+1, "", "record %d does not link to the record before it", g.to+1)
	}
	switch {
	case objection != "":
		objection = ": " + objection
	case g.denied:
		objection = ": the node had signed them, but did not find them when it started"
	case g == n.prefix:
		objection = " at the beginning: add the earlier files, or use --partial if you left them out"
	}
	for _, r := range absent {
		n.gapFaults++
		n.fail(g.place, r.From, "", "%s%s", missing(r.From, r.To), objection)
	}
}

func (n *node) finishGaps() {
	if n.prefix != nil {
		n.judge(n.prefix)
	}
	for _, g := range n.gaps {
		n.judge(g)
	}
}
