package audit

import (
	"bytes"
	"compress/gzip"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/audit/chain"
)

// chainedLine returns the line of record seq, at least n bytes long, with its newline.
func chainedLine(seq uint64, n int) string {
	return linkedLine(`{"x":"`+strings.Repeat("x", n)+`","a":{"node":"n"`, seq)
}

// linkedLine returns a line that begins with record and ends with the chain link for seq.
func linkedLine(record string, seq uint64) string {
	line, _ := chain.AppendLink([]byte(record), 0, seq, chain.Hash{})
	return string(line) + "\n"
}

func TestLastRecord(t *testing.T) {
	long := strings.Repeat("y", 3*initialScanBytes)
	for _, c := range []struct {
		name, text  string
		first, last uint64
	}{
		{"nothing", "", 0, 0},
		{"only a torn line", `{"x":1`, 0, 0},
		{"a record with no newline is torn", strings.TrimSuffix(chainedLine(1, 0), "\n"), 0, 0},
		{"one", chainedLine(1, 0), 1, 1},
		{"several", chainedLine(4, 0) + chainedLine(5, 0) + chainedLine(6, 0), 4, 6},
		{"a torn tail", chainedLine(4, 0) + chainedLine(5, 0) + `{"eventVersion`, 4, 5},
		{"a torn line that was ended", chainedLine(4, 0) + "{\"eventVersion\n", 4, 4},
		{"lines of an older release", "{}\n{}\n" + chainedLine(1, 0) + chainedLine(2, 0), 1, 2},
		{"lines of an older release behind", chainedLine(1, 0) + "{}\n{}\n", 1, 1},
		{"only lines of an older release", "{}\n{}\n", 0, 0},
		{"empty lines", "\n\n" + chainedLine(1, 0) + "\n\n", 1, 1},
		{"a long record", chainedLine(1, 0) + chainedLine(2, 5*initialScanBytes), 1, 2},
		{"a long torn tail", chainedLine(1, 0) + chainedLine(2, 100) + long, 1, 2},
		{"long lines everywhere", long + "\n" + chainedLine(3, 3*initialScanBytes) + long + "\n" + long, 3, 3},
		{"exactly what is looked at first", chainedLine(1, initialScanBytes-len(chainedLine(1, 0))), 1, 1},
		{"one byte more", "\n" + chainedLine(1, initialScanBytes-len(chainedLine(1, 0))), 1, 1},
		{"more than is looked at", "\n" + chainedLine(1, initialScanBytes+7-len(chainedLine(1, 0))), 1, 1},
	} {
		path := filepath.Join(t.TempDir(), "audit.jsonl")
		must(t, os.WriteFile(path, []byte(c.text), 0o600))
		first, last, err := rangeOf(path, "")
		if err != nil || first.Seq != c.first || last.Seq != c.last {
			t.Errorf("%s: %d to %d, %v, want %d to %d", c.name, first.Seq, last.Seq, err, c.first, c.last)
		}
		if _, want := scanEveryLine([]byte(c.text)); last != want {
			t.Errorf("%s: found %+v, want %+v", c.name, last, want)
		}
	}
}

// scanEveryLine finds the first and the last record by reading every line.
func scanEveryLine(text []byte) (first uint64, last Found) {
	for line := range bytes.Lines(text) {
		line, whole := bytes.CutSuffix(line, []byte("\n"))
		if link, err := chain.ReadLink(line); whole && err == nil {
			if first == 0 {
				first = link.Seq
			}
			last = Found{Seq: link.Seq, Hash: link.Hash, Clean: bytes.Contains(line, stoppedMark)}
		} else {
			last.Clean = false
		}
	}
	return first, last
}

// FuzzLastRecord compares the search for the last record with scanEveryLine.
func FuzzLastRecord(f *testing.F) {
	f.Add([]byte(chainedLine(1, 0)+"x"), 1)
	f.Add([]byte(chainedLine(1, 0)+chainedLine(2, 3)+"\n"), initialScanBytes)
	f.Add([]byte("\n\n"), initialScanBytes-1)
	f.Fuzz(func(t *testing.T, text []byte, pad int) {
		if pad < 0 || pad > 3*initialScanBytes {
			return
		}
		text = append(text, strings.Repeat("z", pad)...)
		text = append(text, text[:len(text)-pad]...)
		first, last := scanEveryLine(text)
		got, err := lastRecord(bytes.NewReader(text), int64(len(text)), "")
		if err != nil || got != last {
			t.Errorf("the last is %+v, %v, want %+v", got, err, last)
		}
		if got, err := firstRecord(bytes.NewReader(text), int64(len(text))); err != nil || got.Seq != first {
			t.Errorf("the first is %d, %v, want %d", got.Seq, err, first)
		}
	})
}

// TestChainGoesOnFromTheFileBefore checks that if the active file is new, the chain continues from the newest earlier
// file, whichever program rotated it.
func TestChainGoesOnFromTheFileBefore(t *testing.T) {
	now := time.Now()
	for _, c := range []struct {
		name  string
		files map[string]string // contents by name; each file is a second newer than the file with the next smaller seq
		want  uint64
	}{
		{"our own", map[string]string{"audit-20260101T000000.000Z.jsonl": chainedLine(1, 0),
			"audit-20260102T000000.000Z.jsonl": chainedLine(2, 0)}, 2},
		{"an empty one in between", map[string]string{"audit-20260101T000000.000Z.jsonl": chainedLine(1, 0),
			"audit-20260102T000000.000Z.jsonl": ""}, 1},
		{"a torn line", map[string]string{"audit.jsonl": "{\"torn", "audit-20260102T000000.000Z.jsonl": chainedLine(2,
			0)}, 2},
		{"logrotate", map[string]string{"audit.jsonl.1": chainedLine(3, 0), "audit.jsonl.2": chainedLine(2, 0)}, 3},
		{"logrotate with dates", map[string]string{"audit.jsonl-20261126": chainedLine(3, 0),
			"audit.jsonl-20261125": chainedLine(2, 0)}, 3},
		{"logrotate that keeps the extension", map[string]string{"audit.1.jsonl": chainedLine(3, 0),
			"audit-20261125.jsonl": chainedLine(2, 0)}, 3},
		{"a copy of an older one is newer", map[string]string{"audit.jsonl.1": chainedLine(2, 0),
			"audit-20000101T000000.000Z.jsonl": chainedLine(3, 0)}, 3},
		{"others", map[string]string{"audit-x.jsonl": chainedLine(3, 0), "other.jsonl": chainedLine(2, 0),
			"audit.jsonl.1.xz": chainedLine(4, 0), "audit-20260102T000000.jsonl": chainedLine(5, 0)}, 0},
		{"the file itself comes first", map[string]string{"audit.jsonl": chainedLine(3, 0),
			"audit.jsonl.1": chainedLine(2, 0)}, 3},
	} {
		dir := t.TempDir()
		for name, text := range c.files {
			path := filepath.Join(dir, name)
			must(t, os.WriteFile(path, []byte(text), 0o600))
			if text != "" && strings.HasSuffix(text, "\n") {
				link, err := chain.ReadLink([]byte(strings.TrimSuffix(text, "\n")))
				at := now.Add(time.Duration(link.Seq) * time.Second)
				must(t, err, os.Chtimes(path, at, at))
			}
		}
		s, err := OpenFile(filepath.Join(dir, "audit.jsonl"), FileOptions{})
		must(t, err)
		if got := s.Last(); got.Seq != c.want {
			t.Errorf("%s: it goes on from %d, want %d", c.name, got.Seq, c.want)
		}
		s.Close()
	}
}

// TestDamagedFileBefore checks that a truncated compressed file is skipped if another file starts later in the chain,
// whatever their times. Otherwise the chain may end in the damaged file, so the error names it, and the node starts
// once it is moved away.
func TestDamagedFileBefore(t *testing.T) {
	lines := func(from, to uint64) string {
		var b strings.Builder
		for seq := from; seq <= to; seq++ {
			b.WriteString(chainedLine(seq, 0))
		}
		return b.String()
	}
	cut := func(text string) string {
		var b bytes.Buffer
		w := gzip.NewWriter(&b)
		_, err := io.WriteString(w, text)
		must(t, err, w.Close())
		return b.String()[:b.Len()/2]
	}
	for _, c := range []struct {
		name  string
		files map[string]string
		want  uint64 // the record from which the chain continues
		away  string // the file that must be moved away first
	}{
		{"a later one is plain", map[string]string{"audit.jsonl.2.gz": cut(lines(1, 500)), "audit.jsonl.1": lines(501, 502)}, 502, ""},
		{"it is the last", map[string]string{"audit.jsonl.2": lines(1, 2), "audit.jsonl.1.gz": cut(lines(3, 500))}, 2, "audit.jsonl.1.gz"},
		{"a copy of its beginning is there", map[string]string{"audit.jsonl.2": lines(1, 2), "audit.jsonl.1.gz": cut(lines(1, 500))}, 2, "audit.jsonl.1.gz"},
		{"nothing of it can be read", map[string]string{"audit.jsonl.2.gz": cut(lines(1, 500))[:12], "audit.jsonl.1": lines(501, 502)}, 502, "audit.jsonl.2.gz"},
		{"it is the only one", map[string]string{"audit.jsonl.1.gz": cut(lines(1, 500))}, 0, "audit.jsonl.1.gz"},
	} {
		dir := t.TempDir()
		for name, text := range c.files {
			must(t, os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600))
		}
		s, err := OpenFile(filepath.Join(dir, "audit.jsonl"), FileOptions{})
		if c.away != "" {
			away := filepath.Join(dir, c.away)
			if err == nil || !strings.Contains(err.Error(), away+", which cannot be read") || !strings.Contains(err.Error(), "move it away") {
				t.Errorf("%s: the error is %v", c.name, err)
				continue
			}
			must(t, os.Rename(away, filepath.Join(t.TempDir(), c.away)))
			s, err = OpenFile(filepath.Join(dir, "audit.jsonl"), FileOptions{})
		}
		if err != nil {
			t.Errorf("%s: %v", c.name, err)
			continue
		}
		if got := s.Last(); got.Seq != c.want {
			t.Errorf("%s: it goes on from %d, want %d", c.name, got.Seq, c.want)
		}
		s.Close()
	}
}

// TestChainGoesOnFromTheHighestRecord checks that the chain continues from the highest record of any sink. A second
// file sink that is new or was absent gets a record of what it missed.
func TestChainGoesOnFromTheHighestRecord(t *testing.T) {
	dir := t.TempDir()
	one, two := filepath.Join(dir, "one.jsonl"), filepath.Join(dir, "two.jsonl")
	open := func(paths ...string) *Log {
		o := Options{Node: "node-a"}
		for _, path := range paths {
			s, err := OpenFile(path, FileOptions{})
			must(t, err)
			o.Sinks = append(o.Sinks, s)
		}
		l, err := New(o)
		must(t, err)
		return l
	}
	for i, paths := range [][]string{{one}, {one, two}, {two}, {one, two}} {
		l := open(paths...)
		must(t, l.Append(record(fmt.Sprint("Call", i))), l.Close())
	}
	if got := fmt.Sprint(names(readTrail(t, one))); got != "[AuditStarted Call0 AuditStopped AuditRecordsMissed AuditStarted Call1 AuditStopped AuditRecordsMissed AuditStarted Call3 AuditStopped]" {
		t.Errorf("one has %s", got)
	}
	if got := fmt.Sprint(names(readTrail(t, two))); got != "[AuditRecordsMissed AuditStarted Call1 AuditStopped AuditStarted Call2 AuditStopped AuditRecordsMissed AuditStarted Call3 AuditStopped]" {
		t.Errorf("two has %s", got)
	}
	checkTrail(t, "file:"+one, readTrail(t, one))
	checkTrail(t, "file:"+two, readTrail(t, two))
	if m := readTrail(t, two)[0]; m.Seq != 4 || m.number("fromSeq") != 1 || m.number("toSeq") != 3 || m.number("afterSeq") != 0 {
		t.Errorf("the new sink is told %v", m)
	}
}

// stoppedLine returns the line of an AuditStopped record.
func stoppedLine(seq uint64) string {
	return linkedLine(`{"x":"y"`+string(stoppedMark)+`"a":{"node":"n"`, seq)
}

// TestCleanStop checks that a stop counts as clean only if no record follows AuditStopped.
func TestCleanStop(t *testing.T) {
	for _, c := range []struct {
		name, active, older string
		seq                 uint64
		clean               bool
	}{
		{"orderly", stoppedLine(3), "", 3, true},
		{"a record behind", stoppedLine(3) + chainedLine(4, 0), "", 4, false},
		{"a torn line behind", stoppedLine(3) + `{"torn`, "", 3, false},
		{"a torn line behind that was ended", stoppedLine(3) + "{\"torn\n", "", 3, false},
		{"only its newline is missing", chainedLine(2, 0) + strings.TrimSuffix(stoppedLine(3), "\n"), "", 3, true},
		{"only the newline of a record is missing", strings.TrimSuffix(chainedLine(3, 0), "\n"), chainedLine(2, 0), 3,
			false},
		{"in the file before", "", stoppedLine(3), 3, true},
		{"in the file before, and a torn line in this one", `{"torn`, stoppedLine(3), 3, false},
		{"a torn line behind in the file before", "", stoppedLine(3) + `{"torn`, 3, false},
	} {
		dir := t.TempDir()
		must(t, os.WriteFile(filepath.Join(dir, "audit.jsonl"), []byte(c.active), 0o600), os.WriteFile(filepath.Join(dir, "audit.jsonl.1"), []byte(c.older), 0o600))
		s, err := OpenFile(filepath.Join(dir, "audit.jsonl"), FileOptions{})
		must(t, err)
		if got := s.Last(); got.Seq != c.seq || got.Clean != c.clean {
			t.Errorf("%s: %d, clean %v, want %d, %v", c.name, got.Seq, got.Clean, c.seq, c.clean)
		}
		s.Close()
	}
}

// TestSinksWithOtherRecords covers two sinks that have different records with the same number. Their chains differ, so
// the second sink gets a record of what it missed.
func TestSinksWithOtherRecords(t *testing.T) {
	dir := t.TempDir()
	var paths []string
	for i := range 2 {
		path := filepath.Join(dir, fmt.Sprint(i), "audit.jsonl")
		must(t, os.Mkdir(filepath.Dir(path), 0o700))
		l := startFile(t, path, FileOptions{})
		must(t, l.Append(record(fmt.Sprint("Call", i))), l.Close())
		paths = append(paths, path)
	}
	o := Options{Node: "node-a"}
	for _, path := range paths {
		s, err := OpenFile(path, FileOptions{})
		must(t, err)
		o.Sinks = append(o.Sinks, s)
	}
	l, err := New(o)
	must(t, err, l.Append(record("Both")), l.Close())
	for _, path := range paths {
		if got := fmt.Sprint(names(readTrail(t, path)[3:])); got != "[AuditRecordsMissed AuditStarted Both AuditStopped]" {
			t.Errorf("%s goes on with %s", path, got)
		}
	}
	m := readTrail(t, paths[1])[3]
	if m.details["sink"] != "file:"+paths[1] || m.number("afterSeq") != 0 || m.number("fromSeq") != 1 ||
		m.number("toSeq") != 3 || m.details["error"] != errDiverged.Error() {
		t.Errorf("it is told %v", m)
	}
	checkTrail(t, "file:"+paths[0], readTrail(t, paths[0]))
}
