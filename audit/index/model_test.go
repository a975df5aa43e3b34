package index

import (
	"bytes"
	"cmp"
	"compress/gzip"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/lockstep-kms/lockstep/audit/chain"
	"github.com/lockstep-kms/lockstep/audit/seekgzip"
)

// trail is a directory with the files of a sink, and a model of their contents.
type trail struct {
	t     rapid.TB
	dir   string
	path  string
	files []*trailFile // The active file, if any, is last.
	torn  string       // the start of the active file's next line
	seq   uint64
	now   int64
	made  int
}

type trailFile struct {
	name  string
	lines [][]byte
	read  []chain.Record // An entry without a time stands for a line that is not a record.
}

func newTrail(t rapid.TB, dir string) *trail {
	return &trail{t: t, dir: dir, path: filepath.Join(dir, "audit.jsonl"), now: 1_790_000_000_000}
}

func (m *trail) active() *trailFile {
	if n := len(m.files); n > 0 && m.files[n-1].name == "audit.jsonl" {
		return m.files[n-1]
	}
	f := &trailFile{name: "audit.jsonl"}
	m.files = append(m.files, f)
	return f
}

// write appends bytes to the active file and adds the completed lines to the model.
func (m *trail) write(text string) {
	m.t.Helper()
	a := m.active()
	f, err := os.OpenFile(m.path, os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o600)
	if err != nil {
		m.t.Fatal(err)
	}
	if _, err := f.WriteString(text); err != nil {
		m.t.Fatal(err)
	}
	f.Close()
	all := strings.Split(m.torn+text, "\n")
	m.torn = all[len(all)-1]
	for _, line := range all[:len(all)-1] {
		var rec chain.Record
		if rec.Read([]byte(line)) != nil || len(line) >= maxLine {
			rec.Timed = false
		}
		a.lines, a.read = append(a.lines, []byte(line)), append(a.read, rec)
	}
}

// record renders a record with values from small ranges. Some of the values are rare.
func (m *trail) record(pick func(n int) int) string {
	m.seq++
	m.made++
	jump := int64(pick(40) - 10)
	if pick(3000) == 0 {
		jump = int64(pick(3)-1) * 40 * 24 * 3600 * 1000
	}
	m.now += jump
	part := func(name, prefix string, n int) string {
		if pick(4) == 0 {
			return ""
		}
		return fmt.Sprintf(`,"%s":"%s%d"`, name, prefix, min(pick(n), pick(n)))
	}
	b := []byte(`{"eventTime":"` + time.UnixMilli(m.now).UTC().Format("2006-01-02T15:04:05.000Z") + `","eventID":"e` + fmt.Sprint(m.made) + `"` +
		part("requestID", "r", 300) + part("eventName", "E", 4) + part("sourceIPAddress", "10.0.0.", 5) + part("errorCode", "c", 3) + part("recipientAccountId", "a", 3) +
		fmt.Sprintf(`,"readOnly":%v,"userIdentity":{"type":"x"%s%s%s,"sessionContext":{"sessionIssuer":{"type":"Role"%s}}}`, pick(2) == 0, part("arn", "p", 9), part("principalId", "p", 9), part("accessKeyId", "AK", 9), part("arn", "p", 9)) +
		fmt.Sprintf(`,"resources":[{"type":"k"%s%s},{"type":"k"%s%s}]`, part("ARN", "k", 20), part("accountId", "a", 4), part("ARN", "k", 20), part("accountId", "a", 4)) +
		`,"additionalEventData":{"node":"n1","index":"1.2"`)
	b, _ = chain.AppendLink(b, 0, m.seq, chain.Hash{})
	return string(b)
}

// rotate moves the active file away.
func (m *trail) rotate(name string) {
	m.t.Helper()
	if m.torn != "" {
		m.write("\n")
	}
	a := m.active()
	if len(a.lines) == 0 {
		m.write(m.record(func(int) int { return 1 }) + "\n")
	}
	if err := os.Rename(m.path, filepath.Join(m.dir, name)); err != nil {
		m.t.Fatal(err)
	}
	a.name = name
}

// compress compresses a rotated file the way the node does, or the way logrotate does.
func (m *trail) compress(f *trailFile, ours bool) (done func()) {
	m.t.Helper()
	path := filepath.Join(m.dir, f.name)
	text, err := os.ReadFile(path)
	if err != nil {
		m.t.Fatal(err)
	}
	var b bytes.Buffer
	if ours {
		err = seekgzip.Write(&b, bytes.NewReader(text), int64(len(text)), func() error { return nil })
	} else {
		w := gzip.NewWriter(&b)
		_, _ = w.Write(text) // A write to memory cannot fail.
		err = w.Close()
	}
	if err := errors.Join(err, os.WriteFile(path+chain.Compressed, b.Bytes(), 0o600)); err != nil {
		m.t.Fatal(err)
	}
	return func() {
		os.Remove(path)
		f.name += chain.Compressed
	}
}

// awaitCopies lets the index make the copies that it needs.
func (x *Index) awaitCopies(t rapid.TB) {
	t.Helper()
	for {
		page, err := x.Search(context.Background(), Query{All: true})
		if err != nil {
			t.Fatal(err)
		}
		if !page.Partial {
			return
		}
		x.makeCopies(context.Background())
	}
}

// want returns the lines that match a query, newest first, by scanning every line.
func (m *trail) want(q Query) (lines []string) {
	type entry struct {
		f     *trailFile
		first int64
		seq   uint64
		hash  uint64
	}
	var files []entry
	for _, f := range m.files {
		i := slices.IndexFunc(f.read, func(r chain.Record) bool { return r.Timed })
		if i < 0 || len(f.lines[0]) == 0 || f.lines[0][0] != '{' || len(bytes.Join(f.lines[:i+1], []byte{0})) >= maxLine {
			continue
		}
		e := entry{f: f, first: f.read[i].At}
		if link, err := chain.ReadLink(f.lines[i]); err == nil {
			e.seq = link.Seq
		}
		hash := sha256.Sum256(f.lines[i])
		e.hash = binary.BigEndian.Uint64(hash[:])
		files = append(files, e)
	}
	slices.SortFunc(files, func(a, b entry) int {
		return cmp.Or(cmp.Compare(a.first, b.first), cmp.Compare(a.seq, b.seq), cmp.Compare(a.hash, b.hash))
	})
	at := int64(noTime)
	for _, e := range files {
		for i, rec := range e.f.read {
			if !rec.Timed {
				continue
			}
			at = max(at, rec.At)
			after := q.After == nil || at < q.After.Time || q.After.With && at == q.After.Time
			if after && q.matches(&rec) {
				lines = append(lines, shownByMap(m.t, e.f.lines[i], q))
			}
		}
	}
	slices.Reverse(lines)
	return lines
}

// shownByMap returns a line as an account sees it. The record of a refused call omits the resources of other accounts.
func shownByMap(t rapid.TB, line []byte, q Query) string {
	var m map[string]any
	if err := json.Unmarshal(line, &m); err != nil {
		t.Fatal(err)
	}
	if caller, _ := m["recipientAccountId"].(string); !q.All && caller != "" && caller != q.Visible { // see TestForeignCalls
		var rec chain.Record
		if err := rec.Read(line); err != nil {
			t.Fatal(err)
		}
		return string(q.redact(line, &rec))
	}
	all, _ := m["resources"].([]any)
	if _, refused := m["errorCode"]; q.All || !refused || len(all) == 0 {
		return string(line)
	}
	var kept []string
	_, rest, _ := strings.Cut(string(line), `,"resources":[`)
	list, _, _ := strings.Cut(rest, `],"additionalEventData"`)
	for i, text := range strings.Split(strings.ReplaceAll(list, "},{", "}\x00{"), "\x00") {
		if all[i].(map[string]any)["accountId"] == q.Visible {
			kept = append(kept, text)
		}
	}
	with := ""
	if kept != nil {
		with = `,"resources":[` + strings.Join(kept, ",") + "]"
	}
	return strings.Replace(string(line), `,"resources":[`+list+"]", with, 1)
}

// searchAll returns the lines on all pages of a query.
func searchAll(t rapid.TB, x *Index, q Query) (lines []string) {
	t.Helper()
	for {
		page, err := x.Search(context.Background(), q)
		if err != nil {
			t.Fatal(err)
		}
		if len(page.Hits) > q.Limit {
			t.Fatalf("%d records, at most %d were asked for", len(page.Hits), q.Limit)
		}
		for _, h := range page.Hits {
			lines = append(lines, string(h.Line))
		}
		if page.More == nil {
			return lines
		}
		q.After = page.More
	}
}

func randomQuery(t *rapid.T, m *trail) Query {
	text := func(name, prefix string, n int) string {
		if rapid.IntRange(0, 2).Draw(t, name) > 0 {
			return ""
		}
		return prefix + fmt.Sprint(rapid.IntRange(0, n).Draw(t, name)) // The last value occurs in no record.
	}
	q := Query{Limit: rapid.IntRange(1, 2000).Draw(t, "limit"), Bytes: rapid.IntRange(1000, 1<<20).Draw(t, "bytes"),
		Principal: text("principal", rapid.SampledFrom([]string{"p", "AK"}).Draw(t, "kind"), 9), Key: text("key", "k", 20), Event: text("event", "E", 4),
		Source: text("source", "10.0.0.", 5), Error: text("error", "c", 3), Account: text("account", "a", 4), Visible: text("visible", "a", 4)}
	q.All = q.Visible == "" && rapid.IntRange(0, 9).Draw(t, "all") > 0
	switch rapid.IntRange(0, 9).Draw(t, "id") {
	case 0:
		q.EventID = fmt.Sprintf("e%d", rapid.IntRange(0, m.made+1).Draw(t, "event id"))
	case 1:
		q.RequestID = fmt.Sprintf("r%d", rapid.IntRange(0, 300).Draw(t, "request id"))
	case 2:
		b := rapid.Bool().Draw(t, "read only")
		q.ReadOnly = &b
	}
	if rapid.IntRange(0, 2).Draw(t, "timed") == 0 {
		q.From = m.now - rapid.Int64Range(-1000, 200_000).Draw(t, "from")
		q.To = q.From + rapid.Int64Range(0, 100_000).Draw(t, "to")
	}
	if rapid.IntRange(0, 2).Draw(t, "after") == 0 {
		q.After = &Position{Time: m.now - rapid.Int64Range(-100, 100_000).Draw(t, "after"), With: rapid.Bool().Draw(t, "with")}
	}
	return q
}

// TestModel compares the index with a scan of every line while the files change in every possible way.
func TestModel(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		dir, err := os.MkdirTemp("", "index")
		if err != nil {
			t.Fatal(err)
		}
		defer os.RemoveAll(dir)
		m := newTrail(t, dir)
		open := func() *Index { return Open(Options{Path: m.path, Every: time.Hour}) }
		x := open()
		defer func() { x.Close() }()
		seed := rapid.Uint64().Draw(t, "seed")
		pick := func(n int) int { // rapid's own draws are too slow for so many values.
			seed = seed*6364136223846793005 + 1442695040888963407
			return int(seed >> 33 % uint64(n))
		}
		rotations := 0
		t.Repeat(map[string]func(*rapid.T){
			"append": func(t *rapid.T) {
				var b strings.Builder
				for range rapid.IntRange(1, 1500).Draw(t, "records") {
					b.WriteString(m.record(pick) + "\n")
				}
				m.write(b.String())
			},
			"garbage": func(t *rapid.T) {
				m.made++
				m.write(rapid.SampledFrom([]string{"\n", "x\n", "{}\n", "{\"eventName\":\"E1\"}\n", "{\"eventTime\":\"2026-13-01T00:00:00.000Z\"}\n", strings.Repeat("x", maxLine+5) + "\n",
					fmt.Sprintf("{\"eventTime\":\"2026-01-01T00:00:00+02:00\",\"eventName\":\"\\u0045\\u0031\",\"eventID\":\"e%d\"}\n", m.made)}).Draw(t, "line"))
			},
			"torn":   func(t *rapid.T) { m.write(m.record(pick)[:rapid.IntRange(1, 100).Draw(t, "cut")]) },
			"mended": func(t *rapid.T) { m.write("\n") },
			"rotate": func(t *rapid.T) {
				rotations++
				m.rotate(fmt.Sprintf(rapid.SampledFrom([]string{"audit-%d.jsonl", "audit.jsonl.%d", "audit.jsonl-%d"}).Draw(t, "name"), rotations))
			},
			"rename": func(t *rapid.T) {
				if len(m.files) > 0 && m.files[0].name != "audit.jsonl" {
					rotations++
					name := fmt.Sprintf("audit.jsonl.%d", rotations)
					if strings.HasSuffix(m.files[0].name, chain.Compressed) {
						name += chain.Compressed
					}
					if err := os.Rename(filepath.Join(m.dir, m.files[0].name), filepath.Join(m.dir, name)); err != nil {
						t.Fatal(err)
					}
					m.files[0].name = name
				}
			},
			"compress": func(t *rapid.T) {
				if len(m.files) == 0 {
					return
				}
				f := m.files[rapid.IntRange(0, len(m.files)-1).Draw(t, "file")]
				if f.name == "audit.jsonl" || strings.HasSuffix(f.name, chain.Compressed) {
					return
				}
				done := m.compress(f, rapid.Bool().Draw(t, "ours"))
				if got, want := len(searchAll(t, x, everything)), len(m.want(everything)); got != want {
					t.Fatalf("%d records with both files there, want %d", got, want)
				}
				done()
				x.awaitCopies(t)
			},
			"remove": func(t *rapid.T) {
				if len(m.files) > 0 && m.files[0].name != "audit.jsonl" {
					os.Remove(filepath.Join(m.dir, m.files[0].name))
					m.files = m.files[1:]
				}
			},
			"restart": func(t *rapid.T) {
				x.Close()
				x = open()
			},
			"delete copies": func(t *rapid.T) {
				names, _ := filepath.Glob(filepath.Join(m.path+".index", "*"+chain.Compressed))
				for _, name := range names {
					os.Remove(name)
				}
				if len(names) > 0 {
					searchAll(t, x, everything) // The search notices the change.
					x.awaitCopies(t)
				}
			},
			"damage": func(t *rapid.T) { x.upToDate(t); m.damage(t) },
			"damage and start": func(t *rapid.T) {
				x.upToDate(t)
				x.Close()
				m.damage(t)
				x = open()
			},
			"search": func(t *rapid.T) {
				q := randomQuery(t, m)
				got, want := searchAll(t, x, q), m.want(q)
				if !slices.Equal(got, want) {
					t.Fatalf("%+v: %d records, %d are there\n%s", q, len(got), len(want), difference(got, want))
				}
			},
		})
		x.upToDate(t)
		names, _ := filepath.Glob(filepath.Join(m.path+".index", "*"))
		if len(names) > 3*len(m.files)+1 { // Some files also have a copy.
			t.Fatalf("%d index files for %d files", len(names), len(m.files))
		}
	})
}

// damage corrupts an index file.
func (m *trail) damage(t *rapid.T) {
	names, _ := filepath.Glob(filepath.Join(m.path+".index", "*.idx"))
	if len(names) == 0 {
		return
	}
	name := rapid.SampledFrom(names).Draw(t, "index file")
	b, err := os.ReadFile(name)
	if err != nil || len(b) == 0 {
		return
	}
	switch rapid.IntRange(0, 2).Draw(t, "how") {
	case 0:
		os.Remove(name)
		return
	case 1:
		b = b[:rapid.IntRange(0, len(b)-1).Draw(t, "length")]
	case 2:
		b[rapid.IntRange(0, len(b)-1).Draw(t, "byte")] ^= 0x10
	}
	if err := os.WriteFile(name, b, 0o600); err != nil {
		t.Fatal(err)
	}
}

func (x *Index) upToDate(t rapid.TB) Stats {
	t.Helper()
	s, err := x.Stats(context.Background())
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func difference(got, want []string) string {
	for i := range min(len(got), len(want)) {
		if got[i] != want[i] {
			return fmt.Sprintf("at %d\n%s\nfor\n%s", i, got[i], want[i])
		}
	}
	rest := append(slices.Clone(got[min(len(got), len(want)):]), want[min(len(got), len(want)):]...)
	if len(rest) == 0 {
		return ""
	}
	return "one has more: " + rest[0]
}

// TestConcurrent searches while records are added and the file is rotated. A search must find every record written
// before it began.
func TestConcurrent(t *testing.T) {
	m := newTrail(t, t.TempDir())
	x := Open(Options{Path: m.path, Every: time.Millisecond})
	defer x.Close()
	stop := make(chan struct{})
	failed := make(chan error, 3)
	for range 2 {
		go func() {
			for {
				select {
				case <-stop:
					failed <- nil
					return
				default:
				}
				page, err := x.Search(context.Background(), Query{All: true, Event: "E1", Limit: 50, Bytes: math.MaxInt})
				if err != nil {
					failed <- err
					return
				}
				for _, h := range page.Hits {
					if !bytes.Contains(h.Line, []byte(`"E1"`)) {
						failed <- fmt.Errorf("%s was not asked for", h.Line)
						return
					}
				}
			}
		}()
	}
	for i := range 60 {
		var b strings.Builder
		for n := range 500 {
			b.WriteString(m.record(func(k int) int { return (i*7 + n*13) % k }) + "\n")
		}
		m.write(b.String())
		id := fmt.Sprintf("e%d", m.made)
		if got := searchAll(t, x, Query{All: true, EventID: id, Limit: 2}); len(got) != 1 {
			t.Fatalf("%d records of %s after it was written", len(got), id)
		}
		if i%10 == 9 {
			m.rotate(fmt.Sprintf("audit-%d.jsonl", i))
		}
	}
	close(stop)
	for range 2 {
		if err := <-failed; err != nil {
			t.Error(err)
		}
	}
	all := Query{All: true, Limit: 1000, Bytes: math.MaxInt}
	if got, want := searchAll(t, x, all), m.want(all); !slices.Equal(got, want) {
		t.Errorf("%d records, %d are there", len(got), len(want))
	}
}
