package verify

import (
	"cmp"
	"crypto/ed25519"
	"slices"
	"sort"
	"strings"
	"time"

	"github.com/lockstep-kms/lockstep/audit/chain"
)

// place is the location of a line.
type place struct {
	file   string
	number int    // line number, starting at 1
	order  uint64 // position among the lines of all files
}

// record is a line that matches its hash.
type record struct {
	place
	line
	event any // decoded details of a record such as AuditStarted (see events.go); nil for other records
}

func (r *record) seq() uint64 { return r.link.Seq }

// isNotice reports whether r is an AuditRecordsMissed record. A sink's copy resumes with one or more of those.
func (r *record) isNotice() bool {
	_, ok := r.event.(*missedEvent)
	return ok
}

// node holds the verification state of one chain.
type node struct {
	Node
	v *verifier

	file         string // file of the latest line
	first, last  *record
	run          string       // the run that wrote the last record; see line.runID
	crashedRun   string       // the latest run whose last records were abandoned
	lastOrdinary uint64       // place.order of the last record that is not a notice
	recent       recentHashes // hashes of the latest records
	heads        recentHashes // hashes that the latest heads cover
	strayHash    chain.Hash   // hash of the latest record that was out of place
	brokenAt     uint64       // the latest record that was reported for a wrong link
	damagedEnd   bool         // bad lines follow the last record
	tornEnd      bool
	mixed        bool // the chain shares a file with another

	// Signatures (signatures.go)
	cluster      string
	key          ed25519.PublicKey // of the latest head
	firstHead    time.Time
	mayChangeKey bool
	wrongHead    string   // the problem with the latest head, or ""
	vouchedSeq   uint64   // the last record that a head or the checkpoint covers
	linkedFrom   uint64   // the first record after vouchedSeq from which the links are unbroken
	pieces       []piece  // the records between vouchedSeq and linkedFrom
	pending      []*claim // the claims after vouchedSeq

	// Gaps and sinks (gaps.go, sinks.go)
	prefix    *gap     // the records before the first, or nil
	gaps      []*gap   // the other gaps that await a verdict
	open      []*gap   // the gaps after which only notices have followed
	primaries []*claim // the node's own sink in each run
	removers  []string // the sinks that have removed a file
	judged    bool     // some gap has narrowed SinkHints
	gapFaults uint64

	// The checkpoint (checkpoint.go)
	anchors   []*anchor
	replaced  *replacedEvent // the latest
	heir      *replacedEvent // the one that precedes the chain's first head
	heirClaim *claim
	resumed   map[*anchor]*claim // the former anchors that AuditAnchorFound names as this chain's
}

// recentHashes remembers the hashes of the latest records.
type recentHashes []recentHash

type recentHash struct {
	seq  uint64
	hash chain.Hash
}

func (r *recentHashes) add(seq uint64, hash chain.Hash) {
	if len(*r) == 2*recentSize {
		*r = (*r)[:copy(*r, (*r)[recentSize:])]
	}
	*r = append(*r, recentHash{seq, hash})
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

func (r recentHashes) has(seq uint64, hash chain.Hash) bool {
	got, ok := r.lookup(seq)
	return ok && got == hash
}

func (n *node) noteFile(name string) {
	if n.Files == 0 || n.file != name {
		n.Files++
	}
	n.file = name
}

// add processes the chain's next record.
func (n *node) add(r *record) {
	n.noteFile(r.file)
	n.Records++
	if !n.link(r) {
		return
	}
	n.recent.add(r.seq(), r.link.Hash)
	n.last, n.run = r, r.runID()
	if r.event != nil {
		n.readEvent(r)
	}
	if !r.isNotice() {
		n.open, n.lastOrdinary = nil, r.order
	}
	if n.matchAnchor(r) {
		n.vouch(r.seq(), n.run)
	}
}

// link checks how r joins the records before it, and reports whether the chain continues from r.
func (n *node) link(r *record) bool {
	next, prev := uint64(1), chain.Hash{}
	if n.last == nil {
		n.first = r
	} else {
		next, prev = n.last.seq()+1, n.last.link.Hash
	}
	switch {
	case r.seq() == next && r.link.Prev == prev:
	case r.link.Prev == prev:
		n.fail(r.place, next, r.id, "the record was altered: its number is %d, which is out of sequence", r.seq())
		r.link.Seq, n.brokenAt = next, next
	case r.seq() > next:
		n.addGap(r, next, prev)
	case n.last == nil:
		n.failAt(r, "the record was altered: the first record of a chain cannot link to an earlier record")
		n.brokenAt = next
	case n.isRewind(r):
		n.rewind(r)
	case r.seq() == next:
		if !n.reported(n.brokenAt == next-1 || r.link.Prev == n.strayHash) {
			n.failAt(n.last, "record %d does not link to this record: one of the two was altered", next)
		}
		n.brokenAt = next
	default:
		n.addStray(r)
		return false
	}
	return true
}

// isRewind reports whether r can begin a run that reuses numbers, because a crash lost the node's latest records. The
// records that follow must confirm that.
func (n *node) isRewind(r *record) bool {
	if r.seq() <= n.vouchedSeq || n.recent.has(r.seq(), r.link.Hash) || r.runID() == n.crashedRun {
		return false
	}
	if g := n.gapAt(r.seq()); g != nil && !r.time.After(g.before) {
		return false
	}
	_, start := r.event.(*startedEvent)
	linked := n.recent.has(r.seq()-1, r.link.Prev) || r.link.Prev == n.first.link.Prev
	return start && linked || r.isNotice() && (linked || r.runID() != n.run)
}

// replacesStart reports whether r is a start that reuses the number of a clean start, of whose run a collector has
// nothing else. Nobody signed that record, so it may be forged. It must be clean, because an unclean start would excuse
// the lines before it, and it must not be the first record, whose time dates the chain.
func (n *node) replacesStart(r *record) bool {
	_, start := r.event.(*startedEvent)
	lost, afterStart := n.last.event.(*startedEvent)
	if !n.v.isStream() || !start || !afterStart {
		return false
	}

	samePlace := r.seq() == n.last.seq() && n.recent.has(r.seq()-1, r.link.Prev)
	return samePlace && lost.Clean && r.runID() != n.run
}

// rewind abandons the records from r's number on.
func (n *node) rewind(r *record) {
	seq := r.seq()
	n.list(&n.Unverified, Range{From: seq, To: n.last.seq(), Reason: Abandoned})
	n.recent = n.recent[:n.recent.index(seq)]
	n.forgetFrom(seq)
	n.gaps = slices.DeleteFunc(n.gaps, func(g *gap) bool {
		if g.from > seq && len(g.excuses) == 0 && !slices.Contains(n.open, g) {
			n.judge(g)
		}
		return g.from > seq
	})
	if r.runID() != n.run {
		n.crashedRun = n.run
	}
	if g := n.gapAt(seq); g != nil {
		g.to = seq - 1
	}
	g := &gap{place: r.place, from: seq, to: seq - 1, run: n.run, rewound: n.last.seq() >= seq,
		linked: n.recent.has(seq-1, r.link.Prev) || r.link.Prev == n.first.link.Prev}
	if !g.linked {
		n.breakLinks(seq-1, seq)
	}
	n.excuseTorn()

	if !n.replacesStart(r) {
		n.await(g)
	}
}

// addStray handles a record whose number the chain has passed. A run of such records is one fault.
func (n *node) addStray(r *record) {
	continues := r.link.Prev == n.strayHash && r.seq() > 1
	n.strayHash = r.link.Hash
	g := n.gapAt(r.seq())
	if g != nil && g.fill(r, n.v.isStream()) {
		return
	}
	n.matchAnchor(r)
	switch {
	case n.reported(continues):
	case n.recent.has(r.seq(), r.link.Hash):
		n.failAt(r, "the record appears twice; verify the files of one sink at a time")
	default:
		n.failAt(r, "the record is out of order: it follows record %d", n.last.seq())
	}
}

// endsBefore reports whether r, which does not link to this chain, begins the files of a node that replaced this one.
func (n *node) endsBefore(r *record) bool {
	m, notice := r.event.(*missedEvent)
	switch {
	case r.seq() == 1:
		return n.prefix == nil || r.time.After(n.first.time)
	case !r.time.After(n.last.time), r.file == n.file && !notice:
		return false
	case r.seq() <= n.vouchedSeq:
		return true
	case notice:
		return fromMillis(m.ChainStart).After(n.first.time)
	}
	return slices.ContainsFunc(n.anchors, func(a *anchor) bool {
		return a.former && !n.beganAfter(a) && !n.continuesAfter(a) && r.time.After(a.Time)
	})
}

func (n *node) readEvent(r *record) {
	switch e := r.event.(type) {
	case *startedEvent:
		n.readStart(r, e)
	case *sealedEvent:
		n.mayChangeKey = true
	case *headEvent:
		n.readHead(r, e)
	case *missedEvent:
		n.readNotice(r, e)
	case *removedEvent:
		n.readRemoval(r, e)
	case *anchorFoundEvent:
		n.readAnchorFound(r, e)
	case *replacedEvent:
		n.readReplaced(r, e)
	case *droppedEvent:
		n.Dropped += min(cmp.Or(e.Records, e.Events), 1<<32) // The sum must not wrap around.
		n.remark(r.place, r.seq(), "%s: the node dropped %d records while its audit log was blocked", r.name,
			cmp.Or(e.Records, e.Events))
	}
}

func (n *node) readStart(r *record, e *startedEvent) {
	if e.PreviousSeq != r.seq()-1 || chain.Hash(e.PreviousHash) != r.link.Prev {
		if !n.reported(n.brokenAt == r.seq()) {
			n.failAt(r, "the record was altered: its details contradict its position in the hash chain")
		}
		return
	}
	n.mayChangeKey = true
	for _, c := range n.pending {
		c.offline = c.offline || c.seq <= e.Found
	}
	if !e.Clean || r.seq() == 1 {
		n.excuseTorn()
		for _, g := range n.open {
			g.settled = g.settled || g.linked
		}
	}
	for _, g := range n.open {
		// The collector may have missed an entire run that reused these numbers. The records stay unverified.
		if g.rewound && n.v.isStream() {
			for _, c := range g.excuses {
				if c.disputes > n.vouchedSeq {
					c.disputes = 0
				}
			}
		}
	}
	if e.PossibleLoss {
		n.PowerLosses++
		n.remark(r.place, r.seq(), "the machine restarted after an unclean stop, so its last records may be lost; "+
			"'audit.durability: fsync' prevents that")
	} else if !e.Clean {
		n.remark(r.place, r.seq(), "the node restarted after an unclean stop, or after a sink failure")
	}
	for name := range strings.SplitSeq(e.Sinks, ",") {
		n.v.seeSink(name)
	}
	primary, _, _ := strings.Cut(e.Sinks, ",")
	n.claimPrimary(r, primary)
}

// finish runs the checks that need the end of the chain.
func (n *node) finish() {
	if n.last != nil {
		n.FirstSeq, n.FirstTime, n.LastSeq, n.LastTime = n.first.seq(), n.first.time, n.last.seq(), n.last.time
		n.checkAnchors()
		n.finishGaps()
		n.checkSigned()
		n.Complete = n.Anchored && len(n.Faults)+len(n.Missing)+len(n.Unverified) == 0 && n.Dropped+n.PowerLosses == 0
		n.listUnsigned()
	}
	if len(n.Faults) > 0 {
		n.Fault = &n.Faults[0]
	}
	if n.gapFaults == 0 || n.gapFaults < uint64(len(n.Faults))+n.MoreFaults {
		n.SinkHints = nil
	}
	for _, list := range [][]Range{n.Missing, n.Unverified} {
		slices.SortStableFunc(list, func(a, b Range) int { return cmp.Compare(a.From, b.From) })
	}
}

func fromMillis(ms int64) time.Time { return time.UnixMilli(ms).UTC() }
