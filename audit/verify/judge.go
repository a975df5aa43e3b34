package verify

import (
	"bytes"
	"crypto/ed25519"
	"encoding/base64"
	"time"

	"github.com/lockstep-kms/lockstep/audit/chain"
)

// accept makes r the node's last record, and checks r.event if r is a record such as AuditStarted or AuditHead. The
// caller has verified r's link in the chain. The parameter unreadable is the error from decoding r.event, or nil.
func (n *node) accept(r *record, unreadable error) {
	n.recent.add(r.seq(), r.link.Hash)
	if a := n.anchor; a != nil && a.seq == r.seq() {
		if r.link.Hash == a.hash {
			n.result.Anchored = true
		} else {
			n.anchorMismatch = r
		}
	}
	if unreadable != nil {
		n.failAt(r, "its serviceEventDetails are not those of %s", r.name)
		return
	}
	switch e := r.event.(type) {
	case *startedEvent:
		n.acceptStarted(r, e)
	case *headEvent:
		n.acceptHead(r, e)
	case *missedEvent:
		if n.firstAfterMissing == nil || !e.covers(n.firstAfterMissing.seq()-1, n.firstAfterMissing.seq()-1) {
			break
		}
		if e.AfterSeq == 0 {
			n.explainPrefix(r, e.Sink, "the sink had taken none of them")
		} else if len(n.earlyLosses) < maxSinks {
			n.earlyLosses = append(n.earlyLosses, loss{e, vouched{run: r.runID()}})
		}
	case *anchorFoundEvent:
		n.checkAnchorFound(r, e)
	}
	n.last = r
}

func (n *node) acceptStarted(r *record, e *startedEvent) {
	switch {
	case e.PreviousSeq != r.seq()-1 || chain.Hash(e.PreviousHash) != r.link.Prev:
		n.failAt(r, "its serviceEventDetails name another record before it than its place in the chain")
	case !e.Clean:
		n.remarkAt(r, "the node stopped uncleanly before it")
	}
	for i := range n.prefixExplanations {
		n.prefixExplanations[i].noteStart(e.foundAtStart(n.prefixExplanations[i].seq))
	}
	for i := range n.earlyLosses {
		n.earlyLosses[i].noteStart(e.foundAtStart(n.earlyLosses[i].recordSeq))
	}
	for _, g := range n.gaps {
		g.noteStart(e.foundAtStart(g.explainedBy))
	}
}

// foundAtStart reports whether record seq was already in the files when the node started. If so, anyone could have
// added the record while the node was stopped. Records after e.Found were written by the starting node itself. If
// e.Found is 0, every record counts as found.
func (e *startedEvent) foundAtStart(seq uint64) bool { return e.Found == 0 || seq <= e.Found }

func (n *node) acceptHead(r *record, e *headEvent) {
	if wrong := n.checkHead(r, e); wrong != "" {
		n.failAt(r, "%s", wrong)
		return
	}
	n.key, n.cluster = e.PublicKey, e.ClusterID
	n.lastHeadSeq = r.seq()
	n.heads.add(e.Seq, chain.Hash(e.Hash))
	for i := range n.prefixExplanations {
		n.prefixExplanations[i].noteHead(r.runID())
	}
	for i := range n.earlyLosses {
		n.earlyLosses[i].noteHead(r.runID())
	}
	for _, g := range n.gaps {
		g.noteHead(r.runID())
	}
	n.result.Heads++
	n.result.SignedSeq, n.result.SignedTime = e.Seq, time.UnixMilli(e.Time).UTC()
}

// checkHead returns a description of the problem with a head, or "" if the head is valid.
func (n *node) checkHead(r *record, e *headEvent) string {
	h := chain.Head{Cluster: e.ClusterID, Node: n.result.Name, Seq: e.Seq, Hash: chain.Hash(e.Hash), Time: e.Time}
	key := n.key
	if key == nil {
		key = e.PublicKey
	}
	switch {
	case n.options.Checkpoint != nil && n.anchor == nil:
		return "this head is of a node that the checkpoint does not name"
	case e.Seq != r.seq()-1 || h.Hash != r.link.Prev:
		return "this head does not cover the record before it"
	case n.cluster != "" && e.ClusterID != n.cluster:
		return "this head is of another cluster"
	case !bytes.Equal(e.PublicKey, key):
		return "this head is signed with another key than the node's"
	case !h.Verify(key, e.Signature):
		return "the signature of this head is wrong"
	}
	return ""
}

// checkAnchorFound checks an AuditAnchorFound record. That record names the anchor: the node's latest signed record
// according to the cluster's replicated state. The anchored record was once on disk, so it must be in the files, unless
// retention removed it or the sink missed it. An explanation for its absence must be trustworthy (see vouched), because
// an attacker who truncates the files of a stopped node could also append an explanation.
func (n *node) checkAnchorFound(r *record, e *anchorFoundEvent) {
	at := time.UnixMilli(e.Time).UTC().Format(time.RFC3339)
	if e.Missing > 0 {
		first := e.Seq - min(e.Missing, e.Seq) + 1
		n.fail(r.place, first, "", "%s missing: the cluster anchored record %d at %s, and the node did not find it when it was started (record %d): records were cut off or rewritten",
			describeRange(first, e.Seq), e.Seq, at, r.seq())
		return
	}
	hash, known := n.recent.lookup(e.Seq)
	if !known {
		hash, known = n.heads.lookup(e.Seq)
	}
	switch {
	case e.Seq == 0 || known && hash == chain.Hash(e.Hash):
		return
	case known:
	// finishPrefix checks the records that are missing at the start.
	case n.firstAfterMissing != nil && e.Seq < n.firstAfterMissing.seq():
		return
	default:
		for _, g := range n.gaps {
			// An explanation from the same run as r may be unsigned, because the next head will cover it.
			if g.from <= e.Seq+1 && e.Seq <= g.to && g.isTrustedIn(r.runID()) {
				n.remarkAt(r, "the sink missed record %d, which the cluster anchored", e.Seq)
				return
			}
		}
	}
	n.fail(r.place, e.Seq, "", "the cluster anchored record %d at %s, which is not here (record %d): records were cut off or rewritten before the node was started",
		e.Seq, at, r.seq())
}

// finish runs the checks that need the end of the trail.
func (n *node) finish() {
	n.finishLines()
	if n.result.Fault == nil && n.last != nil {
		n.finishAnchor()
	}
	if n.result.Fault == nil && n.last != nil {
		n.finishGaps()
	}
	if n.firstAfterMissing != nil {
		n.finishPrefix()
	}
	if n.result.Fault == nil {
		n.remarkEnd()
	}
}

// finishLines reports the problems that are still unresolved at the end of the files, such as invalid lines or an
// unexplained gap.
func (n *node) finishLines() {
	switch {
	case n.result.Fault != nil:
	case n.suspect != nil:
		n.resolveSuspect(nil)
	case n.hasPending():
		n.failPending()
	case n.bad != nil && n.last != nil && n.bad.unfinished():
		n.remark(n.bad.place, n.last.seq()+1, "", "%v: it was being written, or the node died", n.bad.why)
	case n.bad != nil && n.last != nil:
		n.failBad(n.last.seq() + 1)
	case n.bad != nil:
		n.failBad(0)
	case n.last == nil:
		n.fail(n.lastUnchained, 0, "", "no line of this node is chained: nothing can be said of them")
	}
}

// finishAnchor reports a fault or a remark if the checkpoint's record is missing or altered.
func (n *node) finishAnchor() {
	a := n.anchor
	switch {
	case a == nil || n.result.Anchored:
	case n.anchorMismatch != nil:
		n.failAt(n.anchorMismatch, "the checkpoint names another record %d, signed at %s", a.seq,
			a.time.UTC().Format(time.RFC3339))
	case a.seq > n.last.seq():
		n.fail(place{n.last.file, n.last.number + 1}, n.last.seq()+1, "", "%s missing at the end: the checkpoint names record %d, signed at %s",
			describeRange(n.last.seq()+1, a.seq), a.seq, a.time.UTC().Format(time.RFC3339))
	case n.result.Heads == 0:
		n.failAt(n.last, "no head is signed up to here, and the checkpoint names record %d of this node, signed at %s", a.seq, a.time.UTC().Format(time.RFC3339))
	case n.anchorGap != nil && n.anchorGap.explainedBy > n.result.SignedSeq:
		n.fail(n.anchorGap.place, a.seq, "", "the checkpoint names record %d, signed at %s; no head after it vouches for the record that explains why it is missing",
			a.seq, a.time.UTC().Format(time.RFC3339))
	case n.anchorGap != nil:
		n.remark(n.anchorGap.place, a.seq, "", "the checkpoint names this record, which the sink missed")
	default:
		n.remarkAt(n.last, "record %d, which the checkpoint names, is older than these files", a.seq)
	}
}

// finishGaps reports the gaps whose explanation is not yet covered by a signed head or the checkpoint.
func (n *node) finishGaps() {
	vouched := n.result.SignedSeq
	if n.result.Anchored {
		vouched = max(vouched, n.anchor.seq)
	}
	for _, g := range n.gaps {
		if g.explainedBy > vouched {
			n.remark(g.place, g.from, "", "%s missing here; that the sink failed (record %d) is not signed yet",
				describeRange(g.from, g.to), g.explainedBy)
		}
	}
}

// finishPrefix handles files that begin after record 1. It checks that a record explains why the earlier records are
// missing. If this check finds a fault, that fault replaces any earlier one.
func (n *node) finishPrefix() {
	p, missing := n.firstAfterMissing, describeRange(1, n.firstAfterMissing.seq()-1)
	var by explanation
	for _, e := range n.prefixExplanations {
		if n.isFromSink(e.sink) && (by.seq == 0 || e.signed && !by.signed) {
			by = e
		}
	}
	fault := func(format string, args ...any) {
		n.result.Fault = nil
		n.fail(p.place, 1, "", missing+" missing here"+format, args...)
	}
	switch {
	case by.maybeForged && !n.options.Partial:
		fault("; record %d says that %s, but the node was started again before that was signed: anybody can have "+
			"written it", by.seq, by.text)
	case by.signed && by.seq <= n.result.SignedSeq:
		n.remarkAt(p, "%s not here: %s (record %d)", missing, by.text, by.seq)
	// Verification stopped at a fault, so a later head may sign the explanation.
	case by.seq != 0 && n.result.Fault != nil:
	case n.options.Partial:
		n.remarkAt(p, "the files begin here; nothing is said of what was before")
	case by.seq != 0 && n.anchor == nil:
		n.remarkAt(p, "%s not here: %s (record %d), which is not signed yet", missing, by.text, by.seq)
	case by.seq != 0:
		fault("; record %d says that %s, but no head after it is signed yet", by.seq, by.text)
	default:
		fault(", and nothing explains it, as AuditFileRemoved does when retention deletes a file")
	}
}

// remarkEnd adds remarks about what could not be verified, such as unsigned records at the end of the trail.
func (n *node) remarkEnd() {
	if n.result.Unchained > 0 {
		n.remark(n.lastUnchained, 0, "",
			"the %d lines up to here are of a release without a chain: nothing vouches for them", n.result.Unchained)
	}
	_, orderly := n.last.event.(*stoppedEvent)
	switch {
	case n.result.Heads == 0:
		n.remarkAt(n.last, "no head is signed up to here: the records form a chain, and nothing vouches for it")
	case n.lastHeadSeq+1 == n.last.seq() && orderly:
	case n.lastHeadSeq < n.last.seq():
		n.remarkAt(n.last, "%s not signed yet; the last head is of %s before",
			describeRange(n.lastHeadSeq+1, n.last.seq()), n.last.time.Sub(n.result.SignedTime).Round(time.Millisecond))
	}
	if !orderly {
		n.remarkAt(n.last, "the trail does not end with AuditStopped: the node was running, or stopped uncleanly")
	}
	if n.anchor == nil && n.result.Heads > 0 {
		n.remarkAt(n.last, "nobody vouches for the key that signed: %s", base64.StdEncoding.EncodeToString(ed25519.PublicKey(n.key)))
	}
}
