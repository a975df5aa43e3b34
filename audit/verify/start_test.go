package verify

import (
	"fmt"
	"iter"
	"slices"
	"strings"
	"testing"

	"github.com/lockstep-kms/lockstep/audit/chain"
)

// nextRun returns a copy of the trail to which the given run has added its start.
func (t *trail) nextRun(run string, clean bool) *trail {
	next := t.fork(t.seq)
	next.run = run
	return next.started(clean, "boot-"+run)
}

// abandonedStart returns a trail that stops at record 12 and starts again, and a record 13 that only a collector has.
func abandonedStart() (tr *trail, lost string) {
	stopped := base().stopped()
	return stopped.nextRun("g", true).calls(2).head(), stopped.nextRun("f", true).text(13, 13)
}

func TestAbandonedStartIsReported(t *testing.T) {
	tr, lost := abandonedStart()
	again := tr.fork(12).nextRun("h", true).text(13, 13)
	before, after := tr.text(1, 12), tr.text(13, tr.seq)

	for name, c := range map[string]struct {
		texts  []string
		starts int
	}{
		"once":                 {[]string{before + lost + after}, 1},
		"twice":                {[]string{before + lost + again + after}, 2},
		"at the end of a file": {[]string{before + lost, after}, 1},
		"in the next file":     {[]string{before, lost + after}, 1},
		"before a torn record": {[]string{before + lost + tr.lines[13][:50] + after}, 1},
	} {
		t.Run(name, func(t *testing.T) {
			want := slices.Repeat([]Range{{From: 13, To: 13, Reason: Abandoned}}, c.starts)

			for _, o := range []Options{tr.atEnd(syslog), {Sink: syslog}} {
				r := accepted(t, o, c.texts, "record 13: the node lost them")
				if got := r.Nodes[0].Unverified; !slices.Equal(got, want) || r.Complete {
					t.Errorf("got unverified %v and complete %t, want %v and false", got, r.Complete, want)
				}
			}
		})
	}
}

func TestAbandonedStartExcusesNothingElse(t *testing.T) {
	tr, lost := abandonedStart()
	before, after := tr.text(1, 12), tr.text(13, tr.seq)
	call := base().stopped().calls(1).text(13, 13)
	unclean := tr.fork(12).nextRun("f", false).text(13, 13)
	longer := tr.fork(12).nextRun("f", true).calls(1).nextRun("h", true)

	for name, text := range map[string]string{
		"a call":                         before + call + after,
		"a call before the start":        before + call + lost + after,
		"a call before an unclean start": before + call + unclean + after,
		"a call after the start":         longer.text(1, 14) + after,
		"a call between two starts":      longer.all() + after,
		"a torn line before the start":   before + call[:50] + "\n" + lost + after,
		"a start of the same run":        tr.fork(12).started(true, "other").all() + after,
		"a start as the first record":    lost + after,
	} {
		o := tr.atEnd(syslog)
		o.Partial = true

		if len(check(t, o, text).Faults()) == 0 {
			t.Errorf("%s: got no fault, want one", name)
		}
	}

	// A node continues from its files, so none of them has two clean starts of one number.
	for _, sink := range []string{"", file, other} {
		refused(t, tr.atEnd(sink), []string{before + lost + after}, 13, "does not link")
	}

	// A notice about another sink does not take the place of the second start.
	notice := tr.fork(12).missed(file, 12).calls(1).head()
	refused(t, notice.atEnd(syslog), []string{before + lost + notice.text(13, notice.seq)}, 13, "does not link")
}

// changedCopies yields a name and the text of each removal of consecutive lines, each move, swap, copy and alteration
// of a line, and each insertion of a forged call. The lines have no newlines.
func changedCopies(lines []string) iter.Seq2[string, string] {
	return func(yield func(string, string) bool) {
		more := true
		emit := func(name string, parts ...[]string) {
			more = more && yield(name, strings.Join(slices.Concat(parts...), "\n")+"\n")
		}

		for i, line := range lines {
			before, after := lines[:i], lines[i+1:]
			link, _ := chain.ReadLink([]byte(line))
			call := (&trail{node: "n1", run: "x", seq: link.Seq - 1, prev: link.Prev}).calls(1).lines
			named := func(change string) string { return fmt.Sprintf("%s line %d", change, i+1) }

			emit(named("alter"), before, []string{strings.Replace(line, `"1.11"`, `"1.12"`, 1)}, after)
			emit(named("rewrite"), before, []string{tamper(line, `"1.11"`, `"1.12"`)}, after)
			emit(named("renumber"), before, []string{relink(line, link.Seq+1, link.Prev)}, after)
			emit(named("relink"), before, []string{relink(line, link.Seq, chain.Hash{1})}, after)
			emit(named("tear"), before, []string{line[:50]}, after)
			emit(named("put a call over"), before, call, after)
			emit(named("put a call before"), before, call, lines[i:])

			for j := range len(lines) + 1 {
				to := fmt.Sprint(" to ", j+1)
				emit(named("copy")+to, lines[:j], []string{line}, lines[j:])

				if j < len(lines) && j != i {
					emit(named("move")+to, slices.Insert(slices.Concat(before, after), j, line))
					emit(named("overwrite with")+to, lines[:j], []string{line}, lines[j+1:])
				}

				if j < len(lines) && j > i {
					emit(named("swap")+to, before, lines[j:j+1], lines[i+1:j], []string{line}, lines[j+1:])
				}

				if j < len(lines) && j >= i && j-i+1 < len(lines) {
					emit(named("remove")+to, before, lines[j+1:])
				}
			}
		}
	}
}

// The checkpoint names the last record, so only the abandoned start, which nothing links to, can change unnoticed.
func TestEveryChangeAroundAnAbandonedStart(t *testing.T) {
	tr, lost := abandonedStart()
	lines := slices.Insert(slices.Clone(tr.lines), 12, strings.TrimSuffix(lost, "\n"))
	o := Options{Checkpoint: tr.checkpoint(tr.seq), Sink: syslog}

	var got []string
	for name, text := range changedCopies(lines) {
		if len(check(t, o, text).Faults()) == 0 {
			got = append(got, name)
		}
	}

	want := []string{"rewrite line 13", "remove line 13 to 13"}
	if !slices.Equal(got, want) {
		t.Errorf("got no fault for %q, want that only for %q", got, want)
	}
}
