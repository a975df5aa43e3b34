package verify

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/audit/chain"
)

const other = "file:/mnt/audit.jsonl"

// base returns a node's trail of 10 records followed by a head, 11 in all.
func base() *trail { return newTrail("n1").started(true, "b1").calls(9).head() }

// without returns the trail's text without the records in the range [from, to].
func (t *trail) without(from, to uint64) string { return t.text(1, from-1) + t.text(to+1, t.seq) }

// The files of a sink that failed lack records. They are accepted with the record that reports the loss, and refused
// without it.
func TestMissedRecords(t *testing.T) {
	tr := base().calls(5).missed(file, 11).calls(3).head()
	accepted(t, Options{}, []string{tr.without(12, 16)}, `records 12 to 16: the sink was unavailable`)
	accepted(t, Options{Sink: file}, []string{tr.without(12, 16)})
	// Some of the missed records are present anyway, and the last of them is torn.
	accepted(t, Options{}, []string{tr.text(1, 13) + tr.lines[13][:100] + "\n" + tr.text(17, tr.seq)},
		"records 14 to 16: the sink was unavailable", "in the middle of a record")
	accepted(t, Options{}, []string{tr.text(1, 16) + tr.text(17, tr.seq)})
	refused(t, Options{}, []string{tr.text(1, 13) + tr.lines[13][1:] + "\n" + tr.text(17, tr.seq)}, 14, "not one JSON object")
	refused(t, Options{}, []string{tr.text(1, 13) + tr.lines[13][:100] + "\n" + tr.text(15, tr.seq)}, 14, "missing")

	refused(t, Options{}, []string{tr.without(12, 17)}, 12, "records 12 to 17 are missing")
	refused(t, Options{}, []string{tr.without(11, 16)}, 11, "records 11 to 16 are missing")
	refused(t, Options{Sink: syslog}, []string{tr.without(12, 16)}, 12, "missing")
	lines := strings.Split(tr.without(12, 16), "\n")
	lines[10] = tamper(lines[10], "AuditHead", "AuditHeaD")
	refused(t, Options{}, []string{strings.Join(lines, "\n")}, 12, "record 11 was altered")

	// The losses of another sink do not explain a gap in this sink.
	elsewhere := base().calls(5).missed(syslog, 11).calls(3)
	refused(t, Options{Sink: file}, []string{elsewhere.without(12, 16)}, 12, "missing")
	accepted(t, Options{Sink: syslog}, []string{elsewhere.without(12, 16)})
	both := base().calls(5).missed(syslog, 11).calls(3).missed(file, 17).calls(2)
	refused(t, Options{}, []string{both.text(1, 11) + both.text(17, 17) + both.text(21, both.seq)}, 12, "missing")
	// Two sinks recover at the same time.
	together := base().calls(5).missed(syslog, 11).missedTo(file, 12, 16).calls(3)
	accepted(t, Options{Sink: file}, []string{together.without(13, 16)})
	accepted(t, Options{Sink: syslog}, []string{together.without(12, 16)})
}

// A batch begins with a notice for each sink that missed records. A disk can fill before its own notice is written.
func TestCopyEndsAmongNotices(t *testing.T) {
	tr := base().calls(5).missed(syslog, 11).missedTo(file, 12, 16).calls(3).head()
	torn := tr.lines[17][:100]
	text := tr.text(1, 12) + tr.text(17, 17)
	for _, o := range []Options{{}, {Sink: file}, {Checkpoint: tr.checkpoint(10)}} {
		for _, text := range []string{text, text + torn} {
			if accepted(t, o, []string{text}, "records 13 to 16: no notice explains").Complete {
				t.Error("the copy is reported as complete")
			}
		}
	}
	accepted(t, Options{Sink: file}, []string{tr.text(17, 17) + torn}, "records 1 to 16: no notice explains")

	// A checkpoint within or after the gap needs the notice, and so does any record but another notice.
	refused(t, Options{Checkpoint: tr.checkpoint(14)}, []string{text}, 13, "missing")
	refused(t, Options{Checkpoint: tr.checkpoint(17)}, []string{text}, 13, "missing")
	refused(t, Options{Checkpoint: tr.checkpoint(21)}, []string{text}, 18, "truncated")
	faultsAt(t, Options{}, []string{text + tr.text(19, 19)}, 13, 18)
	faultsAt(t, Options{Checkpoint: tr.checkpoint(21)}, []string{tr.text(17, 17)}, 1, 18)

	// That also holds for the checkpoint of a replacement that continues the chain, and is itself in the gap.
	replaced := base()
	former := replaced.checkpoint(10).Anchors
	replaced.run = "f"
	replaced.started(false, "b2").event("AuditNodeReplaced", `"anchorSeq":10,"anchorHash":"%s","anchorTime":%d`,
		former[0].Hash, former[0].Time.UnixMilli()).head().calls(3).head().missed(syslog, 11)
	both := Options{Checkpoint: replaced.checkpoint(17)}
	both.Checkpoint.Former = former
	accepted(t, both, []string{replaced.all()})
	refused(t, both, []string{replaced.text(1, 11) + replaced.text(19, 19)}, 12, "missing")

	// A clock that was set back does not void the node's own checkpoint.
	long := base().calls(5).head().calls(6).missed(syslog, 11)
	early := Options{Checkpoint: long.checkpoint(17)}
	early.Checkpoint.Anchors[0].Time = early.Checkpoint.Anchors[0].Time.Add(-time.Hour)
	refused(t, early, []string{long.text(1, 12) + long.text(long.seq, long.seq)}, 13, "missing")

	// The predecessor's record number means nothing in a new chain.
	old := base().calls(9).head()
	fresh := newTrail("n1")
	fresh.run, fresh.now = "f", old.now.Add(time.Hour)
	separate := fresh.started(true, "b2").head().calls(7).head().atEnd("")
	separate.Checkpoint.Former = old.atEnd("").Checkpoint.Anchors
	fresh.calls(15).missed(syslog, 11)
	accepted(t, separate, []string{fresh.text(1, 12) + fresh.text(26, 26)}, "13 to 25: no notice explains")

	// Its own notice is there, and covers less than the gap.
	refused(t, Options{Sink: file}, []string{tr.text(1, 11) + tr.text(17, 18)}, 12, "missing")

	// A collector has records whose numbers the next run reuses.
	dead := base().calls(6)
	next := dead.fork(13)
	next.run = "f"
	next.missed(file, 12)
	accepted(t, Options{Sink: syslog}, []string{dead.all() + next.text(14, 14)}, "records 14 to 17: the node lost them")

	// Such a gap does not hide the hint for an earlier one.
	hinted := base().calls(2).missed(other, 11).calls(1).head().calls(2).missed(syslog, 16)
	n := check(t, Options{}, hinted.text(1, 11)+hinted.text(14, 16)+hinted.text(19, 19)).Nodes[0]
	if len(n.Faults) != 1 || len(n.SinkHints) != 1 || n.SinkHints[0] != other {
		t.Errorf("faults %v, hints %v", n.Faults, n.SinkHints)
	}
}

func TestMissedRecordsSayTheTruth(t *testing.T) {
	for name, c := range map[string]struct {
		details string
		seq     uint64
		says    string
	}{
		"another range":  {`"afterSeq":11,"afterHash":"%[1]s","fromSeq":12,"toSeq":15`, 12, "missing"},
		"its own number": {`"afterSeq":11,"afterHash":"%[1]s","fromSeq":12,"toSeq":17`, 12, "missing"},
		"backwards":      {`"afterSeq":12,"afterHash":"%[1]s","fromSeq":12,"toSeq":16`, 12, "missing"},
		"another hash":   {`"afterSeq":10,"afterHash":"%[1]s","fromSeq":11,"toSeq":16`, 12, "record 10 was altered"},
	} {
		t.Run(name, func(t *testing.T) {
			tr := base().calls(5)
			tr.event("AuditRecordsMissed", `"sink":"s",`+c.details, tr.hash(11)).calls(2)
			refused(t, Options{Sink: "s"}, []string{tr.without(12, 16)}, c.seq, c.says)
		})
	}
	// The verifier's memory is bounded, so it does not check a reference to a much earlier record.
	tr := base()
	after := tr.seq
	tr.calls(2*recentSize+5).missed(file, after).calls(1)
	accepted(t, Options{}, []string{tr.without(tr.seq-2, tr.seq-2)})
}

func TestRetention(t *testing.T) {
	tr := base().calls(5).removed(file, 11).calls(2)
	unsigned := tr.text(12, tr.seq)
	accepted(t, Options{}, []string{unsigned}, "after the last verified signature")
	early := base().calls(3).head().removed(file, 11).calls(2)
	for _, seq := range []uint64{10, 14} {
		refused(t, Options{Checkpoint: early.checkpoint(seq)}, []string{early.text(12, early.seq)}, 1,
			"no signature covers it")
	}
	tr.head().calls(1)
	signed := tr.text(12, tr.seq)
	accepted(t, Options{}, []string{signed}, "removed by retention")
	accepted(t, Options{Sink: file}, []string{signed})
	accepted(t, Options{Partial: true}, []string{unsigned})
	accepted(t, Options{Checkpoint: tr.checkpoint(5)}, []string{signed}, "removed by retention")
	refused(t, Options{Sink: syslog}, []string{signed}, 1, "records 1 to 11 are missing")
	refused(t, Options{}, []string{tr.text(11, tr.seq)}, 1, "records 1 to 10 are missing")
	refused(t, Options{}, []string{tr.text(13, tr.seq)}, 1, "records 1 to 12 are missing")

	// Two sinks deleted files that ended at the same record. Only the caller knows whose files these are.
	two := base().calls(5).removed(syslog, 11).removed(file, 11).calls(3).missed(file, 18).calls(1).head()
	accepted(t, Options{Sink: file}, []string{two.text(12, 18) + two.text(22, two.seq)}, "removed by retention",
		"19 to 21: the sink was unavailable")

	// A later fault does not affect the verdict on the beginning.
	faulty := tr.text(12, 14) + tr.text(16, tr.seq)
	refused(t, Options{}, []string{faulty}, 15, "missing")
	faultsAt(t, Options{}, []string{tr.text(13, 14) + tr.text(16, tr.seq)}, 1, 15)

	// The sink failed between the deleted file and this file.
	failed := base().calls(5).missed(syslog, 9).missedTo(file, 11, 16).removed(file, 11).head()
	accepted(t, Options{}, []string{failed.text(17, failed.seq)}, "removed by retention")
	refused(t, Options{Sink: syslog}, []string{failed.text(17, failed.seq)}, 1, "records 1 to 16 are missing")
	// The deleted file held records that the sink had not acknowledged.
	beyond := base().calls(5).missed(file, 11).removed(file, 13).head()
	accepted(t, Options{}, []string{beyond.text(17, beyond.seq)}, "removed by retention")
	for name, last := range map[string]uint64{"before": 10, "here": 17} {
		wrong := base().calls(5).missed(file, 11).removed(file, last).head()
		if f := check(t, Options{}, wrong.text(17, wrong.seq)).Faults(); len(f) != 1 || f[0].Seq != 1 {
			t.Errorf("%s: %v", name, f)
		}
	}

	// A sink that accepted no earlier record reports this.
	late := base().missed(syslog, 0).calls(1).head()
	accepted(t, Options{Sink: syslog}, []string{late.text(12, late.seq)}, "records 1 to 11: the sink")
	refused(t, Options{Sink: file}, []string{late.text(12, late.seq)}, 1, "records 1 to 11 are missing")
}

func TestUncleanStop(t *testing.T) {
	torn := `{"eventTime":"2026-11-26T20:00`
	tr := base().calls(2).started(false, "b1").calls(2).head()
	accepted(t, Options{}, []string{tr.all()}, "unclean stop")
	accepted(t, Options{}, []string{tr.text(1, 13) + torn + "\n" + tr.text(14, tr.seq)}, "interrupted write")
	accepted(t, Options{}, []string{tr.text(1, 13) + torn, tr.text(14, tr.seq)}, "interrupted write")
	accepted(t, Options{}, []string{tr.text(1, 13) + torn + "\x00\x00\x00\n" + tr.text(14, tr.seq)})
	accepted(t, Options{}, []string{tr.all() + torn}, "interrupted write")
	accepted(t, Options{}, []string{tr.all() + torn + "\n"}, "in the middle of a record")
	refused(t, Options{}, []string{tr.all() + "x"}, tr.seq+1, "not one JSON object")
	refused(t, Options{}, []string{tr.text(1, 12) + torn + "\n" + tr.text(13, tr.seq)}, 0, "in the middle of a record")
	refused(t, Options{}, []string{tr.text(1, 12) + torn + "\n" + tr.text(14, tr.seq)}, 13, "missing")
	refused(t, Options{Partial: true}, []string{tr.lines[11][9:] + "\n" + tr.text(13, tr.seq)}, 12, "not one JSON object")
	accepted(t, Options{Partial: true}, []string{torn + "\n" + tr.text(14, tr.seq)}, "interrupted write")
	// If a damaged record precedes a torn line, the fault names the record, not the line.
	refused(t, Options{}, []string{tr.text(1, 12) + strings.Replace(tr.lines[12], "Encrypt", "Decrypt",
		1) + "\n" + torn + "\n" + tr.text(14, tr.seq)}, 13, "was altered")

	orderly := base().stopped().started(true, "b1").calls(1).head()
	accepted(t, Options{}, []string{orderly.all()})
	refused(t, Options{}, []string{orderly.text(1, 12) + torn + "\n" + orderly.text(13, orderly.seq)}, 0, "in the middle of a record")
	wrong := base()
	wrong.event("AuditStarted", `"previousSeq":10,"previousHash":"%s","clean":false,"bootId":""`, wrong.prev).calls(1)
	refused(t, Options{}, []string{wrong.all()}, 12, "contradict its position")
	// A file that holds only the beginning of a record is no fault. A file of garbage is refused.
	accepted(t, Options{}, []string{tr.all(), torn}, "b.jsonl:1: the line ends in the middle of a record")
	refused(t, Options{}, []string{"garbage\n"}, 0, "not one JSON object")
}

// After an unclean stop the node continues from the last record of its first sink. Another sink may have had more
// records, and keeps them.
func TestSinkThatWasAhead(t *testing.T) {
	dead := base().calls(6)
	tr := dead.fork(13).started(false, "b2").calls(9).head()
	both := dead.all() + tr.text(14, tr.seq)
	r := accepted(t, Options{Checkpoint: tr.checkpoint(22)}, []string{both}, "records 14 to 17: the node lost them")
	if n := r.Nodes[0]; n.LastSeq != tr.seq || n.Records != 17+tr.seq-13 {
		t.Errorf("%+v", n)
	}
	accepted(t, Options{}, []string{dead.all() + `{"torn` + "\n" + tr.text(14, tr.seq)})
	accepted(t, Options{Partial: true}, []string{dead.text(14, 14) + tr.text(14, tr.seq)},
		"record 14: the node lost them")
	// The start must be unclean and must continue from a record that is in these files.
	clean := dead.fork(13).started(true, "b2").calls(9)
	faultsAt(t, Options{}, []string{dead.all() + clean.text(14, clean.seq)}, 14)
	refused(t, Options{}, []string{dead.all() + tr.text(15, tr.seq)}, 15, "out of order")
	foreign := base().calls(1).head().started(false, "b2").calls(9)
	refused(t, Options{}, []string{dead.all() + foreign.text(14, foreign.seq)}, 14, "out of order")
	again := newTrail("n1").calls(0)
	again.run = "f"
	again.now = again.now.Add(time.Hour)
	again.started(true, "b1").calls(2)
	refused(t, Options{}, []string{dead.all(), again.all()}, 1, "separate chain")
}

// A collector that is killed in the middle of a line appends the next record to that line.
func TestJoinedLine(t *testing.T) {
	tr := base().calls(6).missed(syslog, 13).calls(2).head()
	o := Options{Sink: syslog}
	before, whole, after := tr.text(1, 13), tr.lines[13], tr.text(18, tr.seq)
	for cut := 1; cut < len(whole); cut++ {
		accepted(t, o, []string{before + whole[:cut] + after}, "records 14 to 17", "a.jsonl:14: the line ends")
	}
	accepted(t, o, []string{before + whole + after}, "records 15 to 17")
	half := whole[:50]
	accepted(t, o, []string{before, half + tr.text(18, 18)}, "records 14 to 17")

	// A collector of several nodes may first hear from one that has just started.
	second := newTrail("n2").started(true, "b1").head().calls(1)
	accepted(t, o, []string{before + half + second.all() + after}, "records 14 to 17")

	orderly := base().stopped().started(true, "b1").head()
	accepted(t, o, []string{orderly.all()})
	for name, text := range map[string]string{
		"before an ordinary record": second.text(1, 2) + before + half + second.text(3, 3) + after,
		"before a clean start":      orderly.text(1, 12) + half + orderly.text(13, 14),
		"after other text":          before + "text" + after,
		"after an altered record":   before + strings.Replace(whole, "Encrypt", "Decrypt", 1) + after,
	} {
		if len(check(t, o, text).Faults()) == 0 {
			t.Errorf("a joined line is accepted %s", name)
		}
	}
	own := base().calls(6).missed(file, 13).calls(2).head()
	if len(check(t, Options{}, own.text(1, 13)+half+own.text(18, own.seq)).Faults()) == 0 {
		t.Error("a joined line is accepted in the node's own file")
	}
}

// A start first records the gaps of sinks that are behind another sink. It repeats all of these records if no sink
// accepted them.
func TestStartOfSeveralSinks(t *testing.T) {
	torn := `{"eventTime":"2026-11-26T20:00` + "\n"
	tr := base().calls(6)
	tr.missed(syslog, 13).missedTo(other, 0, 17).startedFrom(17, false, "b2").calls(2).head()
	accepted(t, Options{}, []string{tr.text(1, 17) + torn + tr.text(18, tr.seq)}, "interrupted write")
	accepted(t, Options{Sink: syslog}, []string{tr.text(1, 13) + torn + tr.text(18, tr.seq)},
		"records 14 to 17: the sink was unavailable")
	accepted(t, Options{Sink: other}, []string{tr.text(18, tr.seq)}, "records 1 to 17: the sink")
	accepted(t, Options{Sink: syslog}, []string{tr.text(1, 13) + "\x00\x00\n" + tr.text(18, tr.seq)},
		"records 14 to 17: the sink was unavailable", "interrupted write")
	beside := tr.fork(15).calls(9)
	ahead := tr.fork(15)
	ahead.missed(syslog, 13).started(false, "b2").calls(2).head()
	accepted(t, Options{Sink: file}, []string{beside.all() + torn + ahead.text(16, ahead.seq)},
		"records 16 to 24: the node lost them", "in the middle of a record")
	// The start itself is missing, with the rest of its batch.
	gone := tr.fork(17).missed(syslog, 13).started(false, "b2").calls(3)
	gone.missed(file, 18).calls(1).head()
	missing := gone.text(1, 17) + torn + gone.text(18, 18) + torn + gone.text(23, gone.seq)
	accepted(t, Options{Sink: file}, []string{missing}, "interrupted write",
		"records 19 to 22: the sink was unavailable")
	refused(t, Options{Sink: file}, []string{strings.Replace(missing, torn, torn[1:], 1)}, 19, "not one JSON object")
	faultsAt(t, Options{Sink: file}, []string{gone.text(1, 17) + torn + gone.text(18, 18) + gone.text(24, gone.seq)},
		19)
	// No start follows.
	noStart := tr.fork(17).missed(syslog, 13).calls(2)
	refused(t, Options{}, []string{noStart.text(1, 17) + torn + noStart.text(18, noStart.seq)}, 0, "in the middle of a record")
	accepted(t, Options{}, []string{noStart.text(1, 17) + torn + noStart.text(18, 18)}, "in the middle of a record")
	noStart = tr.fork(15).missed(syslog, 13).calls(2)
	refused(t, Options{}, []string{beside.all() + noStart.text(16, noStart.seq)}, 16, "does not link")
	refused(t, Options{}, []string{beside.all() + noStart.text(16, 16)}, 16, "does not link")
	faultsAt(t, Options{}, []string{beside.all() + noStart.text(16, 16) + noStart.text(18, 18)}, 16, 17)
}

// Every release has chained its records, so a line without a link is a fault wherever it stands.
func TestUnchainedLines(t *testing.T) {
	tr := base().calls(3).missed(file, 11).started(false, "b2").head()
	lines := strings.SplitAfter(tr.without(12, 14), "\n")
	o := Options{Checkpoint: tr.checkpoint(16), Partial: true}
	accepted(t, o, []string{strings.Join(lines, "")})
	for _, forged := range []string{`{"eventName":"Encrypt","additionalEventData":{"node":"n1"}}`, `{"a":1}`, "text"} {
		for i := range lines {
			text := strings.Join(lines[:i], "") + forged + "\n" + strings.Join(lines[i:], "")
			if f := check(t, o, text).Faults(); len(f) != 1 || f[0].Line != i+1 {
				t.Errorf("%s as line %d: %v", forged, i+1, f)
			}
		}
		refused(t, o, []string{tr.all(), forged + "\n" + forged}, 0, "(2 lines)")
	}
}

// The record that the checkpoint names may be among the records that the sink missed, once a head has signed the loss.
func TestAnchorAmongTheMissed(t *testing.T) {
	tr := base().calls(5).missed(file, 11).calls(3)
	o := Options{Checkpoint: tr.checkpoint(14)}
	refused(t, o, []string{tr.without(12, 16)}, 12, "no signature covers it")
	tr.head()
	accepted(t, o, []string{tr.without(12, 16)}, "records 12 to 16: the sink")
}

func TestUnsignedEnd(t *testing.T) {
	tr := base().calls(4)
	accepted(t, Options{}, []string{tr.all()}, "records 11 to 15: after the last")
	r := accepted(t, Options{}, []string{base().stopped().all()})
	if len(r.Nodes[0].Remarks) != 1 {
		t.Errorf("%v", r.Nodes[0].Remarks)
	}
}

func TestRemarksAreBounded(t *testing.T) {
	tr := newTrail("n1").started(true, "b1")
	for i := range 3 * maxFindings {
		tr.started(false, fmt.Sprint("b", i))
	}
	n := accepted(t, Options{}, []string{tr.all()}).Nodes[0]
	if len(n.Remarks) != maxFindings || n.MoreRemarks != 2*maxFindings {
		t.Errorf("%d and %d more", len(n.Remarks), n.MoreRemarks)
	}
}

// A wrong sequence number or previous hash is reported at the record that contains it, also for the first and the last
// record.
func TestPlaces(t *testing.T) {
	tr := base().calls(1).head()
	// put returns the trail with another chain link in record seq and everything else unchanged.
	put := func(seq uint64, l chain.Link) string {
		lines := append([]string{}, tr.lines...)
		lines[seq-1] = relink(lines[seq-1], l.Seq, l.Prev)
		return strings.Join(lines, "\n") + "\n"
	}
	refused(t, Options{}, []string{put(5, chain.Link{Seq: 8, Prev: tr.hash(4)})}, 5, "its number is 8")
	refused(t, Options{}, []string{put(5, chain.Link{Seq: 5, Prev: chain.Hash{1}})}, 4, "one of the two")
	refused(t, Options{}, []string{put(1, chain.Link{Seq: 3})}, 1, "its number is 3")
	refused(t, Options{}, []string{put(1, chain.Link{Seq: 1, Prev: chain.Hash{1}})}, 1, "cannot link")
	refused(t, Options{}, []string{put(tr.seq, chain.Link{Seq: tr.seq, Prev: chain.Hash{1}})}, tr.seq-1,
		"one of the two")
	changed := func(tr *trail, seq uint64) string {
		return tr.text(1, seq-1) + tamper(tr.lines[seq-1], `"e-`, `"x-`) + "\n" + tr.text(seq+1, tr.seq)
	}
	refused(t, Options{}, []string{changed(tr, 12)}, 12, "one of the two")
	noHead := base().calls(2)
	refused(t, Options{}, []string{changed(noHead, 12)}, 12, "one of the two was altered")
	refused(t, Options{Checkpoint: noHead.checkpoint(12)}, []string{changed(noHead, 12)}, 12, "one of the two")
	noLink := strings.Replace(tr.text(5, 5), `,"seq":5`, `,"Seq":5`, 1)
	refused(t, Options{Partial: true}, []string{noLink + tr.text(6, tr.seq)}, 5, "not part of the hash chain")

	for _, l := range []chain.Link{{Seq: 10, Prev: tr.hash(11)}, {Seq: 11, Prev: tr.hash(10)}} {
		tr := base().calls(2)
		tr.event("AuditFileRemoved", `"sink":"s","file":"f","firstSeq":1,"lastSeq":%d,"lastHash":"%s"`, l.Seq, l.Prev).head()
		refused(t, Options{}, []string{tr.text(12, tr.seq)}, 1, "records 1 to 11 are missing")
	}
}
