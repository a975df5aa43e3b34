package verify

import (
	"testing"

	"github.com/lockstep-kms/lockstep/audit/chain"
)

// killedTrail returns a node's trail with heads at records 11, 21 and 30. The cluster anchored record 29, and the node
// was killed at record 33.
func killedTrail() *trail { return base().calls(9).head().calls(8).head().calls(3) }

// restart appends the records that a node writes when it is started and unsealed after a crash. The cluster had
// anchored record seq of anchored.
func (t *trail) restart(anchored *trail, seq uint64) *trail {
	missing := seq - min(seq, t.seq)
	return t.started(false, "b2").found(seq, anchored.hash(seq), missing).calls(3).head()
}

// If the files of a stopped node are changed before the record that the cluster anchored, the next start reveals it.
func TestRewrittenWhileDown(t *testing.T) {
	const anchored = 29
	tr := killedTrail()
	holed := func(t *trail) string { return t.without(17, 49) }
	whole := func(t *trail) string { return t.all() }
	for name, c := range map[string]struct {
		forged *trail
		text   func(*trail) string
		seq    uint64
		says   string
	}{
		"rewritten, and longer":     {tr.fork(14).calls(30), whole, anchored, "rewritten"},
		"a forged loss of the sink": {gapTo(tr.fork(16), 50), holed, 17, "while the node was stopped"},
		"and a forged start": {gapTo(tr.fork(16), 50).started(true, "b1"), holed, 17,
			"while the node was stopped"},
		"a forged loss before a stop": {gapTo(tr.fork(16), 50).stopped(), holed, 17, "while the node was stopped"},
		"and the start of an orderly node": {gapTo(tr.fork(16), 50).startedFrom(49, true, "b1"), holed, 17,
			"while the node was stopped"},
		"cut, and a forged call": {tr.fork(16).calls(1), whole, 18, "when it started"},
		"cut":                    {tr.fork(16), whole, 17, "when it started"},
		"all before the end": {tr.fork(33).removed(file, 30),
			func(t *trail) string { return t.text(31, t.seq) }, 1, "while the node was stopped"},
		"and a forged sink that is new": {tr.fork(33).missed(file, 0),
			func(t *trail) string { return t.text(34, t.seq) }, 1, "while the node was stopped"},
	} {
		t.Run(name, func(t *testing.T) {
			again := c.forged.restart(tr, anchored)
			refused(t, Options{}, []string{c.text(again)}, c.seq, c.says)
			refused(t, Options{Checkpoint: again.checkpoint(again.seq - 1)}, []string{c.text(again)}, c.seq, c.says)
			// A later start, at which the new chain is the anchored chain, changes nothing.
			again.restart(again, again.seq-1)
			refused(t, Options{Checkpoint: again.checkpoint(again.seq - 1)}, []string{c.text(again)}, c.seq, c.says)
		})
	}
	missing := tr.fork(33)
	refused(t, Options{}, []string{missing.started(false, "b1").found(2, chain.Hash{}, 9).all()}, 1, "records 1 to 2 are missing")
}

// gapTo extends t up to record seq, which says that the sink missed the added records before it.
func gapTo(t *trail, seq uint64) *trail {
	after := t.seq
	return t.calls(int(seq-after-1)).missed(file, after)
}

// Verification finds no fault in the trail of a node that was not attacked.
func TestAnchorsOfHonestNodes(t *testing.T) {
	tr := killedTrail()
	signed := func(t *trail) Options { return Options{Checkpoint: t.checkpoint(t.seq - 1)} }
	killed := tr.fork(33).restart(tr, 29)
	accepted(t, signed(killed), []string{killed.all()})
	lost := tr.fork(31).restart(tr, 29) // Only unanchored records were lost.
	accepted(t, signed(lost), []string{lost.all()})
	behind := tr.fork(33).restart(tr, 10) // Anchoring failed for a long time.
	accepted(t, signed(behind), []string{behind.all()})
	long := tr.fork(33).calls(3*recentSize).restart(tr, 20)
	accepted(t, signed(long), []string{long.all()})
	orderly := tr.fork(33).head().stopped()
	orderly.started(true, "b1").found(33, orderly.hash(33), 0)
	accepted(t, signed(orderly), []string{orderly.all()})
	twice := tr.fork(33).started(false, "b2").started(false, "b2") // The node stayed sealed.
	accepted(t, Options{}, []string{twice.restart(tr, 29).all()})

	// The sink has the anchored record and missed the head after it, or it missed both.
	for _, anchored := range []uint64{29, 33, 34} {
		gap := tr.fork(33).calls(1).head()
		gap.calls(5).missed(file, anchored).head()
		gap.restart(gap, anchored)
		accepted(t, signed(gap), []string{gap.without(anchored+1, 40)}, "the sink was unavailable")
		gap = tr.fork(33).calls(1).head()
		gap.calls(5).missed(file, 28).head()
		gap.restart(gap, anchored)
		accepted(t, signed(gap), []string{gap.without(29, 40)}, "the sink was unavailable")
	}
	// A sink was behind when the node stopped, and the next start records the gap.
	gap := tr.fork(33).head().stopped().missed(file, 20).startedFrom(35, false, "b1")
	gap.missed(syslog, 36).startedFrom(35, false, "b1") // The start is repeated because no sink accepted it.
	gap.found(33, gap.hash(33), 0)
	accepted(t, signed(gap), []string{gap.without(21, 35)}, "the sink was unavailable")

	// Retention deleted the file with the anchored record, before the start or long after it.
	kept := tr.fork(33).removed(file, 21).head()
	kept.restart(kept, 20)
	accepted(t, signed(kept), []string{kept.text(22, kept.seq)}, "removed by retention")
	later := tr.fork(33).restart(tr, 29)
	later.removed(file, 30).head()
	accepted(t, signed(later), []string{later.text(31, later.seq)}, "removed by retention")
	crashed := later.fork(later.seq - 1) // The node crashed before the removal was signed.
	crashed.restart(crashed, crashed.seq-2)
	text := func() []string { return []string{crashed.text(31, crashed.seq)} }
	refused(t, signed(crashed), text(), 1, "while the node was stopped")
	refused(t, Options{Checkpoint: later.checkpoint(29)}, text(), 1, "while the node was stopped")
	accepted(t, Options{Partial: true}, text(), "(--partial)")
	crashed.removed(file, 30).head() // Retention records the removal again, and this time it is signed.
	accepted(t, signed(crashed), text(), "removed by retention")
	accepted(t, Options{Partial: true}, []string{killed.text(31, killed.seq)}, "(--partial)")
}

// A start counts even if the sink missed its record, because the next head belongs to another run of the node.
func TestForgedExplanationBeforeAHiddenStart(t *testing.T) {
	tr := killedTrail()
	for name, forge := range map[string]func(*trail){
		"retention":  func(t *trail) { t.removed(file, 30) },
		"a new sink": func(t *trail) { t.missed(file, 0) },
	} {
		forged := tr.fork(33)
		forge(forged)
		forged.run = "f"
		forged.missed(syslog, 33).startedFrom(34, false, "b2").calls(1).missed(file, 34).head()
		t.Run(name, func(t *testing.T) {
			faultsAt(t, Options{Sink: file}, []string{forged.text(31, 34) + forged.text(38, forged.seq)}, 1)
		})
	}
	// hidden appends a start that the sink missed. The sink has the records from 38 on.
	hidden := func(t *trail) *trail {
		t.run = "f"
		return t.missed(syslog, 33).startedFrom(34, false, "b2").calls(1).missed(file, 34)
	}
	anchored := hidden(tr.fork(33).missed(file, 25)).found(29, tr.hash(29), 0).calls(1).head()
	refused(t, Options{}, []string{anchored.text(1, 25) + anchored.text(34, 34) + anchored.text(38, anchored.seq)},
		26, "while the node was stopped")
	hole := hidden(tr.fork(33).missed(file, 11)).removed(file, 11).head()
	refused(t, Options{}, []string{hole.text(34, 34) + hole.text(38, hole.seq)}, 1, "are missing")
}

// Records that the sink missed before the first record explain the gap after a long-deleted file only if the loss was
// signed in time.
func TestForgedLossBeforeAHole(t *testing.T) {
	tr := killedTrail()
	for _, honest := range []bool{true, false} {
		gap := tr.fork(33).missed(file, 11)
		if honest {
			gap.head()
		}
		gap.restart(tr, 29).removed(file, 11).head()
		text, o := []string{gap.text(34, gap.seq)}, Options{Checkpoint: gap.checkpoint(gap.seq - 1)}
		if honest {
			accepted(t, o, text, "removed by retention")
		} else {
			refused(t, o, text, 1, "are missing")
		}
	}
}

// A start that branches off before a signed record is refused.
func TestBranchThatWasSigned(t *testing.T) {
	tr := base().calls(38) // up to 49
	tr.head().calls(2)     // 50 to 52
	signed := tr.fork(52).head()
	forged := tr.fork(50).started(false, "b2").removed(file, 11)
	text := signed.text(12, 53) + forged.text(51, forged.seq)
	faultsAt(t, Options{}, []string{text}, 1, 51)
	faultsAt(t, Options{Checkpoint: signed.checkpoint(52)}, []string{text}, 1, 51)
	again := forged.fork(52).restart(forged, 49)
	faultsAt(t, Options{}, []string{signed.text(12, 53) + again.text(51, again.seq)}, 1, 51)

	// The checkpoint vouches for records too.
	ahead := tr.fork(52)
	other := tr.fork(50).started(false, "b2").calls(3).head()
	refused(t, Options{Checkpoint: ahead.checkpoint(51)}, []string{ahead.all() + other.text(51, other.seq)}, 51,
		"out of order")

	// Explanations in the abandoned records do not count, whatever is signed later.
	left := tr.fork(51).removed(file, 11)
	honest := tr.fork(51).started(false, "b2").calls(3).head()
	refused(t, Options{}, []string{left.text(12, 52) + honest.text(52, honest.seq)}, 1, "are missing")
	// The last head does not count either if the abandoned branch is the longer one.
	short := tr.fork(50).started(false, "b2")
	accepted(t, Options{}, []string{tr.all() + short.text(51, 51)}, "records 50 to 51: after the last")
}

// With a checkpoint, signatures of a key that it does not list are invalid, and every node that it lists must have
// signed.
func TestCheckpointVouchesForEveryNode(t *testing.T) {
	tr := base()
	foreign := newTrail("n2")
	foreign.key = testKey(2)
	foreign.started(true, "b1").calls(3).head()
	refused(t, Options{Checkpoint: tr.checkpoint(10)}, []string{tr.all(), foreign.all()}, 1,
		"the checkpoint does not name")
	unsigned := tr.fork(10).started(false, "b1").calls(3)
	o := Options{Checkpoint: tr.checkpoint(5), Partial: true}
	refused(t, o, []string{unsigned.text(8, unsigned.seq)}, 8, "no record is signed")
	accepted(t, Options{Partial: true}, []string{unsigned.text(8, unsigned.seq)})
}

// An unsigned loss at the end of the trail is reported. It is refused if the checkpoint vouches for the lost records.
func TestUnsignedLoss(t *testing.T) {
	tr := base().calls(9).head().calls(5).missed(file, 16).calls(2)
	text := tr.without(17, 26)
	accepted(t, Options{}, []string{text}, "records 27 to 29: after the last")
	accepted(t, Options{Checkpoint: tr.checkpoint(10)}, []string{text}, "after the last verified signature")
	refused(t, Options{Checkpoint: tr.checkpoint(20)}, []string{text}, 17, "no signature covers it")
	accepted(t, Options{Checkpoint: tr.checkpoint(28)}, []string{text})
}

// A collector misses the checkpoint's record, and recovers while the node is sealed. Each documented remedy works.
func TestCollectorRecoversWhileSealed(t *testing.T) {
	tr := base().calls(9).head().stopped().missed(syslog, 16).startedFrom(22, true, "b1").stopped()
	o := Options{Checkpoint: tr.checkpoint(20), Sink: syslog}
	refused(t, o, []string{tr.without(17, 22)}, 17, "no signature covers it")

	accepted(t, Options{Checkpoint: o.Checkpoint}, []string{tr.all()})
	accepted(t, Options{Checkpoint: tr.checkpoint(10), Sink: syslog}, []string{tr.without(17, 22)})

	tr.started(true, "b1").found(20, tr.hash(20), 0)
	accepted(t, o, []string{tr.without(17, 22)}, "records 17 to 22: the sink was unavailable")
}
