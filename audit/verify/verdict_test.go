package verify

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/audit/chain"
)

// atEnd returns options with a checkpoint of the trail's last record, a head.
func (t *trail) atEnd(sink string) Options {
	return Options{Checkpoint: t.checkpoint(t.seq - 1), Sink: sink}
}

// lost appends a notice that the collector may lack the records since from, and has missed those after after.
func (t *trail) lost(from, after uint64) *trail {
	return t.event("AuditRecordsMissed",
		`"sink":"%s","afterSeq":%d,"afterHash":"%s","fromSeq":%d,"toSeq":%d,"unconfirmedFromSeq":%d`,
		syslog, after, t.hash(after), after+1, t.seq, from)
}

func TestAnotherSinksOutageExcusesNothing(t *testing.T) {
	for _, sink := range []string{syslog, other} {
		for _, after := range []uint64{0, 11} {
			tr := base().calls(100).missed(sink, after).calls(9).head()
			text := []string{tr.text(112, tr.seq)}
			if after > 0 {
				text[0] = tr.without(12, 111)
			}
			if r := accepted(t, tr.atEnd(""), []string{tr.all()}); !r.Complete {
				t.Errorf("the node's file: %+v", r)
			}
			for _, wrong := range []string{"", sink + "x"} {
				refused(t, tr.atEnd(wrong), text, after+1, "to 111 are missing")
				r := check(t, tr.atEnd(wrong), text...)
				if !slices.Equal(r.Nodes[0].SinkHints, []string{sink}) || (wrong != "") != (len(r.Remarks) == 1) {
					t.Errorf("--sink %q: %+v", wrong, r)
				}
			}
			urls := "syslog+tls://Collector:6514?ca_file=/ca.pem,/mnt//audit.jsonl"
			if r := accepted(t, tr.atEnd(urls), text, "to 111: the sink was unavailable"); r.Complete {
				t.Errorf("the sink's copy: %+v", r)
			}
			if r := check(t, tr.atEnd(""), text[0]+"text\n"); r.Nodes[0].SinkHints != nil {
				t.Errorf("a hint that does not change the verdict: %+v", r)
			}
		}
	}
}

// Only the run that wrote a notice can say which sink was its own, in a record that it has signed.
func TestOwnSink(t *testing.T) {
	start := func(tr *trail, run, sinks string) *trail {
		tr.run = run
		return tr.event("AuditStarted", `"previousSeq":%d,"previousHash":"%s","foundSeq":%[1]d,"sinks":"%[3]s"`,
			tr.seq, tr.prev, sinks)
	}
	tr := base().missed(other, 0).calls(2).head()
	o := tr.atEnd("")
	lastHead := tamper(tr.lines[14], `"headSeq"`, `"primarySink":"`+other+`","headSeq"`)
	refused(t, o, []string{tr.text(12, 14) + lastHead}, 1, "missing")
	refused(t, o, []string{start(tr, "e", other).text(12, 16)}, 1, "missing")
	start(tr, "f", file).head()
	refused(t, tr.atEnd(""), []string{tr.text(12, tr.seq)}, 1, "missing")

	// audit.file and the second file change places.
	moved := start(base().calls(2).missed(file, 11).head(), "f", other+","+file)
	moved.calls(2).missed(other, 16).calls(2).missed(file, 19).head()
	accepted(t, moved.atEnd(""), []string{moved.text(1, 11) + moved.text(14, 16) + moved.text(19, 23)})
	refused(t, moved.atEnd(""), []string{moved.without(20, 21)}, 20, "missing")

	// Retention has removed the only AuditStarted of a release whose heads name no sink.
	old := base().removed(file, 11).calls(2).missed(file, 12).calls(2).missed(other, 15).head()
	accepted(t, old.atEnd(""), []string{old.text(12, 12) + old.text(15, 19)}, "records 13 to 14: the sink")
	refused(t, old.atEnd(""), []string{old.text(12, 15) + old.text(18, 19)}, 16, "missing")
}

func TestUnconfirmedRecords(t *testing.T) {
	tr := base().calls(9)
	tr.run = "f" // The node restarts within the outage.
	tr.started(false, "b1").calls(1).lost(14, 18).calls(2).head()
	o := tr.atEnd(syslog)
	accepted(t, o, []string{tr.without(16, 22)}, "16 to 22: lost in transit", "11 to 15: between a signature and a gap")
	refused(t, o, []string{tr.without(13, 22)}, 13, "missing")
	refused(t, o, []string{tr.text(1, 14) + tr.text(16, 18) + tr.text(23, 26)}, 15, "record 15 is missing")
	accepted(t, o, []string{tr.text(1, 15) + tr.text(23, 24) + tr.text(16, 18) + tr.text(25, 26)},
		"16 to 18: delivered late", "records 19 to 22: lost")
	// A forged notice in front of the real gap does not widen it.
	forged := tr.fork(14).lost(3, 14)
	refused(t, o, []string{forged.without(3, 14) + tr.text(23, 26)}, 3, "no signature covers it")
	// The torn line follows another node's record.
	n2 := newTrail("n2").started(true, "b").calls(1).head()
	accepted(t, Options{Sink: syslog}, []string{tr.text(1, 15) + n2.text(1, 1) + tr.lines[15][:50] + "\n" +
		n2.text(2, 3) + tr.text(23, 26)})
}

// After a power loss, the node anchors a record that the collector misses. It has an abandoned one of that number.
func TestAnchorWithAReusedNumber(t *testing.T) {
	dead, tr := base().calls(9), base()
	tr.run = "f"
	o := tr.started(false, "b2").calls(2).head().atEnd(syslog)
	tr.calls(9)
	accepted(t, o, []string{dead.all() + tr.fork(24).lost(11, 11).head().text(25, 26)}, "12 to 20: between")
	refused(t, o, []string{dead.all() + tr.lost(21, 22).head().text(25, 26)}, 14, "rewritten")
}

func TestEveryFaultIsReportedOnce(t *testing.T) {
	tr := base().calls(30).head()
	l := strings.SplitAfter(tr.all(), "\n")
	l[2] = strings.Replace(l[2], "Encrypt", "Decrypt", 1)
	l[5] = tamper(tr.lines[5], "Encrypt", "Decrypt") + "\n"
	text := strings.Join(slices.Concat(l[:13], l[16:20], l[24:28], l[20:24], l[28:33], l[30:36]), "")
	faultsAt(t, tr.atEnd(""), []string{text}, 3, 6, 14, 21, 31, 37)

	// There are more gaps than the verifier keeps.
	tr = base().calls(2*maxOpen + 100)
	var odd strings.Builder
	for seq := uint64(1); seq <= tr.seq; seq += 2 {
		odd.WriteString(tr.text(seq, seq))
	}
	n := check(t, Options{}, odd.String()).Nodes[0]
	if len(n.Faults) != maxFindings || n.MoreFaults != tr.seq/2-maxFindings || n.Fault.Seq != 2 {
		t.Errorf("%d faults and %d more, from %v", len(n.Faults), n.MoreFaults, n.Fault)
	}
}

func TestWhatIsNotComplete(t *testing.T) {
	tr := base()
	newer := newTrail("n2")
	newer.now = tr.now
	newer.started(true, "b").head()
	both := tr.atEnd("")
	both.Checkpoint.Anchors = append(both.Checkpoint.Anchors, newer.checkpoint(1).Anchors...)
	for name, r := range map[string]*Report{
		"no checkpoint": accepted(t, Options{}, []string{tr.all()}),
		"absent node":   accepted(t, both, []string{tr.all()}, "absent: n2"),
		"newer node":    accepted(t, tr.atEnd(""), []string{tr.all(), newer.all()}, "no checkpoint confirms"),
		"records":       accepted(t, tr.atEnd(""), []string{base().event("AuditRecordsDropped", `"records":2`).all()}),
		"power loss": accepted(t, tr.atEnd(""), []string{base().event("AuditStarted",
			`"previousSeq":%d,"previousHash":"%s","possibleLoss":true`, tr.seq, tr.prev).all()}, "may be lost"),
		"events": accepted(t, tr.atEnd(""), []string{base().event("EventsDropped", `"events":2`).all()}),
	} {
		if r.Complete {
			t.Errorf("%s: %+v", name, r)
		}
	}
	refused(t, tr.atEnd(""), []string{newer.all()}, 1, "does not name node n2")
}

func TestReplacedNode(t *testing.T) {
	old := base().calls(9).head()
	before := old.atEnd("")
	last := before.Checkpoint.Anchors[0]
	succeed := func(tr *trail, skew time.Duration) (*trail, Options) {
		tr.run, tr.now = "f", old.now.Add(skew)
		tr.started(true, "b2").event("AuditNodeReplaced", `"anchorSeq":%d,"anchorHash":"%s","anchorTime":%d`,
			last.Seq, last.Hash, last.Time.UnixMilli()).head().calls(40).head()
		o := tr.atEnd("")
		o.Checkpoint.Former = []chain.Anchor{last}
		return tr, o
	}
	for _, skew := range []time.Duration{time.Hour, -time.Hour} {
		fresh, after := succeed(newTrail("n1"), skew)
		for _, o := range []Options{{}, before, after} {
			accepted(t, o, []string{old.all()})
			accepted(t, o, []string{fresh.all()})
			accepted(t, o, []string{old.text(1, 20) + fresh.text(1, 5) + old.text(21, 21) + fresh.text(6, 44)})
			r := accepted(t, o, []string{fresh.text(6, 44), old.text(12, 21), fresh.text(1, 5), old.text(1, 11)})
			if len(r.Nodes) != 2 || r.Complete != (o.Checkpoint == after.Checkpoint) {
				t.Errorf("%+v", r)
			}
		}
		accepted(t, after, []string{fresh.all()}, "absent: n1")

		for _, tt := range []struct {
			file            string
			only            []string
			absent, excused bool
		}{
			{fresh.all(), nil, true, true},
			{fresh.all(), []string{"n1#2"}, false, false},
			{fresh.all(), []string{"n1#1"}, true, false},
			{old.all(), nil, true, false},
			{old.all(), []string{"n1#1"}, false, false},
		} {
			o := after
			o.Only = tt.only
			r := accepted(t, o, []string{tt.file})
			if (len(r.Absent) > 0) != tt.absent || (tt.absent && r.Absent[0].Excused != tt.excused) {
				t.Errorf("only %q: got the absent logs %+v; want one: %t, excused: %t", tt.only, r.Absent, tt.absent,
					tt.excused)
			}
		}
		refused(t, after, []string{old.text(1, 15)}, 16, "missing at the end")
		refused(t, after, []string{old.text(1, 15), fresh.all()}, 16, "missing at the end")
		refused(t, after, []string{old.all(), fresh.text(1, 30)}, 31, "missing at the end")
		refused(t, after, []string{fresh.text(1, 30)}, 31, "missing at the end")
	}
	// The new chain lacks its beginning, and goes on below or above the old one's last number.
	for _, cut := range []uint64{5, 30} {
		fresh, after := succeed(newTrail("n1"), time.Hour)
		accepted(t, after, []string{old.all(), fresh.removed(file, cut).head().text(cut+1, 46)}, "by retention")
	}
	// The old node's file begins after its last anchor. Only a signed record can show whose file it is.
	_, replaced := succeed(newTrail("n1"), time.Hour)
	late := old.fork(21).calls(3).removed(file, 23).head().found(last.Seq, old.hash(last.Seq), 0)
	accepted(t, replaced, []string{late.text(24, 28)}, "absent: n1")
	refused(t, replaced, []string{late.text(24, 27)}, 28, "missing at the end")
	// The collector loses the records around the replacement of a node that keeps its files.
	gap, o := succeed(old.fork(21), time.Hour)
	o.Sink = syslog
	if r := accepted(t, o, []string{gap.lost(1, 22).head().without(22, 65)}); len(r.Nodes) != 1 || len(r.Absent) > 0 {
		t.Errorf("%+v", r)
	}
	kept, after := succeed(old.fork(21), time.Hour)
	if r := accepted(t, after, []string{kept.all()}); !r.Complete {
		t.Errorf("%+v", r)
	}
	refused(t, after, []string{kept.text(1, 30)}, 31, "missing at the end")
	// An earlier release lists the former anchor under its stored name.
	c := after.Checkpoint
	c.Former[0].Node = "n1/00ff"
	c.Anchors, c.Former = append(c.Anchors, c.Former...), nil
	if r := accepted(t, after, []string{kept.all()}); !r.Complete {
		t.Errorf("%+v", r)
	}
	truncated, after := succeed(old.fork(15), time.Hour)
	refused(t, after, []string{truncated.all()}, 20, "truncated")
}

// A restored backup can be older than a node's key. The node then signs the same chain with a new one.
func TestKeyLostInARestore(t *testing.T) {
	tr := base()
	before := tr.atEnd("")
	tr.key = testKey(2)
	tr.event("NodeSealed", "").calls(2).head()
	accepted(t, Options{}, []string{tr.all()})
	accepted(t, before, []string{tr.all()}, "records 11 to 15: after the last verified signature")
	if r := accepted(t, tr.atEnd(""), []string{tr.all()}); !r.Complete {
		t.Errorf("%+v", r)
	}
}

func TestClockSetBack(t *testing.T) {
	tr := base()
	tr.now = tr.now.Add(-time.Hour)
	tr.calls(5).head()
	if r := accepted(t, tr.atEnd(""), []string{tr.text(12, 17), tr.text(1, 11)}); !r.Complete {
		t.Errorf("%+v", r)
	}
	refused(t, tr.atEnd(""), []string{tr.text(1, 11)}, 12, "missing at the end")
}

// The node's files are gone at a start. Whether they were deleted or audit.file was changed, they are required.
func TestFilesThatTheNodeDidNotFind(t *testing.T) {
	for _, notice := range []bool{false, true} {
		tr := base()
		if tr.run = "f"; notice {
			tr.missed(file, 0)
		}
		o := tr.startedFrom(11, false, "b1").found(10, tr.hash(10), 10).atEnd("")
		rest := []string{tr.text(12, tr.seq)}
		refused(t, o, rest, 1, "did not find them")
		accepted(t, o, append(rest, tr.text(1, 11)), "did not find record 10")
		if o.Partial = true; (len(check(t, o, rest...).Faults()) == 0) != notice {
			t.Errorf("--partial, with a notice: %v", notice)
		}
	}
}

func TestOnlyCollectorsGetRecordsLate(t *testing.T) {
	tr := base().calls(2).missed(file, 11).head()
	refused(t, tr.atEnd(""), []string{tr.without(12, 13) + tr.text(12, 13)}, 12, "out of order")
}

// A forged replacement in front of an unconfirmed gap does not release a chain from its anchor.
func TestForgedReplacement(t *testing.T) {
	tr := base().lost(1, 11).head().calls(5).head()
	forged := tr.fork(1).event("AuditNodeReplaced", `"anchorSeq":99,"anchorTime":%d`, tr.now.UnixMilli())
	refused(t, tr.atEnd(syslog), []string{forged.all() + tr.text(12, 13)}, 14, "missing at the end")
}

func TestForgedRecordsWithValidHashes(t *testing.T) {
	tr := base().calls(20).head()
	forge := func(seq uint64) string {
		return relink(strings.Replace(tr.lines[seq-1], "Encrypt", "Decrypt", 1), seq, chain.Hash{}) + "\n"
	}
	twin := newTrail("n1")
	twin.run = "f"
	twin.started(true, "b").calls(3)
	for name, text := range map[string]string{
		"edited":       tr.text(1, 14) + forge(15) + forge(16) + tr.text(17, tr.seq),
		"inserted":     tr.text(1, 15) + forge(15) + tr.text(16, tr.seq),
		"another node": newTrail("n9").calls(3).all() + tr.all(),
		"second chain": tr.text(1, 15) + twin.all() + tr.text(16, tr.seq),
	} {
		for _, sink := range []string{"", syslog} {
			if len(check(t, tr.atEnd(sink), text).Faults()) == 0 {
				t.Errorf("%s, sink %q: no fault", name, sink)
			}
		}
	}
}

// After a power loss the node reuses numbers that the collector holds, and the collector loses that entire run.
func TestCollectorMissesTheRunAfterAPowerLoss(t *testing.T) {
	for _, clean := range []bool{true, false} {
		before := base().calls(12)
		tr := before.fork(13)
		tr.run = "e"
		tr.started(false, "b2").calls(3)
		tr.run = "f"
		tr.lost(1, 17).started(clean, "b2").head()
		if accepted(t, tr.atEnd(syslog), []string{before.all() + tr.text(18, tr.seq)}, "to 17: between").Complete {
			t.Error("the copy is complete")
		}
	}
}
