package verify_test

import (
	"bytes"
	"crypto/ed25519"
	"errors"
	"flag"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockstep-kms/lockstep/audit"
	"github.com/lockstep-kms/lockstep/audit/chain"
	"github.com/lockstep-kms/lockstep/audit/verify"
	"github.com/lockstep-kms/lockstep/internal/testutil/effort"
)

var seeds = flag.Int("seeds", effort.Pick(12, 300), "number of histories in TestAlteredLogs")

// collector is a sink that can lose what it has accepted.
type collector struct {
	text       []byte
	down, deaf bool
}

func (c *collector) Name() string { return "syslog+tcp://collector:514" }
func (c *collector) Close() error { return nil }

func (c *collector) Write(b *audit.Batch) error {
	if c.down {
		c.deaf = false
		return errors.New("connection reset")
	}
	if !c.deaf {
		c.text = append(c.text, b.Lines...)
	}
	return nil
}

// witnessed is a file that remembers the lines that it has confirmed.
type witnessed struct {
	*faulty
	confirmed map[string]bool
}

func (w witnessed) Write(b *audit.Batch) error {
	err := w.faulty.Write(b)
	for line := range bytes.Lines(b.Lines) {
		w.confirmed[string(line)] = err == nil
	}
	return err
}

// history drives a real log with two files and a collector.
type history struct {
	node
	*rand.Rand
	collector collector
	confirmed [3]map[string]bool
	steps     []string
}

func (h *history) start(sealed bool) {
	var sinks []audit.Sink
	for i, name := range []string{"a", "b"} {
		h.must(os.MkdirAll(filepath.Join(h.dir, name), 0o700))
		s, err := audit.OpenFile(filepath.Join(h.dir, name, "audit.jsonl"),
			audit.FileOptions{MaxSize: 12 << 10, Retain: time.Hour, Now: h.clock.read})
		h.must(err)
		h.sinks[i] = &faulty{FileSink: s, broken: h.sinks[i].broken, part: h.sinks[i].part}
		sinks = append(sinks, witnessed{h.sinks[i], h.confirmed[i]})
	}
	var err error
	h.log, err = audit.New(audit.Options{Sinks: append(sinks, &h.collector), Node: "n1", RequireFile: true,
		StateFile: filepath.Join(h.dir, "audit.state"), Timeout: time.Minute, Now: h.clock.read})
	h.must(err)
	if synctest.Wait(); !sealed {
		h.log.SetSigner(signer{h.key})
		h.anchorFound()
	}
}

func (h *history) call(count int) {
	for range count {
		synctest.Wait()
		h.clock.move(4 * time.Second)
		h.calls(1)
	}
	synctest.Wait()
}

// crash ends the log without a trace. Before that, it writes some records that only the collector keeps.
func (h *history) crash(lost int) {
	saved := h.dir + ".saved"
	h.must(os.CopyFS(saved, os.DirFS(h.dir)))
	h.log.SetSigner(nil)
	h.call(lost)
	h.collector.deaf = true
	_ = h.log.Close()
	h.collector.deaf = false
	h.must(errors.Join(os.RemoveAll(h.dir), os.Rename(saved, h.dir)))
}

func (h *history) step() {
	all := []string{"calls", "sign", "sign", "disk", "disk", "outage", "hang", "restart", "sealed", "kill", "power",
		"age"}
	step := all[h.IntN(len(all))]
	h.steps = append(h.steps, step)
	switch step {
	case "sign":
		h.sign()
	case "disk":
		s := h.sinks[h.IntN(2)]
		s.set(!s.failing(), max(0, h.IntN(1500)-500))
	case "outage":
		h.collector.down = !h.collector.down
	case "hang":
		h.collector.deaf = true
		h.call(1 + h.IntN(4))
		h.collector.down = true
		h.call(3)
		h.collector.down = h.IntN(2) == 0
	case "sealed": // A file must not recover in this run; see "Untouched logs that fail" in DESIGN.md.
		h.sinks[0].set(false, 0)
		h.sinks[1].set(false, 0)
		h.call(2)
		h.sign()
		synctest.Wait()
		_ = h.log.Close()
		h.start(true)
		h.call(2)
		fallthrough
	case "restart":
		_ = h.log.Close()
		h.start(false)
	case "kill":
		h.crash(0)
		h.start(false)
	case "power":
		h.crash(1 + h.IntN(5))
		h.start(false)
	case "age":
		h.clock.move(40 * time.Minute)
	}
	h.call(h.IntN(5))
}

// sinkCopy is what one sink has stored.
type sinkCopy struct {
	lines     []string // with newlines
	options   verify.Options
	confirmed map[string]bool
}

func newHistory(t *testing.T, random *rand.Rand) *history {
	return &history{Rand: random, confirmed: [3]map[string]bool{{}, {}}, node: node{t: t, sinks: []*faulty{{}, {}},
		dir: filepath.Join(t.TempDir(), "n1"), key: ed25519.NewKeyFromSeed(make([]byte, 32)),
		clock: &clock{now: time.Now().AddDate(30, 0, 0)}}}
}

func writeHistory(t *testing.T, random *rand.Rand) (copies []sinkCopy) {
	h := newHistory(t, random)
	h.collector.down = h.IntN(4) == 0
	h.start(false)
	h.call(1)
	for range 5 + h.IntN(15) {
		h.step()
	}
	t.Log(h.steps)
	h.collector.down = false
	h.sinks[0].set(false, 0)
	h.sinks[1].set(false, 0)
	h.call(4)
	h.sign()
	synctest.Wait()
	h.must(h.log.Close())
	checkpoint := &chain.Checkpoint{ClusterID: "c1", Anchors: []chain.Anchor{{Node: "n1", Seq: h.head.Seq,
		PublicKey: h.key.Public().(ed25519.PublicKey), Hash: h.head.Hash.String(), Time: time.UnixMilli(h.head.Time)}}}
	texts := [][]byte{nil, nil, h.collector.text}
	for i, dir := range []string{"a", "b"} {
		for _, f := range h.files(dir) {
			b, err := os.ReadFile(f.Name)
			h.must(err)
			texts[i] = append(texts[i], b...)
		}
	}
	for i, sink := range []string{"", h.sinks[1].Name(), h.collector.Name()} {
		copies = append(copies, sinkCopy{slices.Collect(strings.Lines(string(texts[i]))),
			verify.Options{Checkpoint: checkpoint, Sink: sink}, h.confirmed[i]})
	}
	return copies
}

func (c sinkCopy) verify(t *testing.T, lines []string) *verify.Report {
	text := strings.Join(lines, "")
	r, err := verify.Files([]verify.File{{Name: "copy", Open: func() (io.ReadCloser, error) {
		return io.NopCloser(strings.NewReader(text)), nil
	}}}, c.options)
	if err != nil {
		t.Fatal(err)
	}
	return r
}

// linkOf returns the zero link for a torn line.
func linkOf(line string) chain.Link {
	l, _ := chain.ReadLink([]byte(strings.TrimSuffix(line, "\n")))
	return l
}

func relinked(line string, seq uint64, prev chain.Hash) string {
	b, _ := chain.AppendLink([]byte(line[:strings.LastIndex(line, `,"seq"`)]), 0, seq, prev)
	return string(b) + "\n"
}

// absent returns the numbers that the lines skip. A reused number starts the count again.
func absent(lines []string) (all []uint64) {
	next := uint64(1)
	for _, line := range lines {
		if seq := linkOf(line).Seq; seq > 0 {
			all = slices.DeleteFunc(all, func(s uint64) bool { return s >= seq })
			for ; next < seq; next++ {
				all = append(all, next)
			}
			next = seq + 1
		}
	}
	return all
}

func numbers(ranges []verify.Range) (all []uint64) {
	for _, r := range ranges {
		for seq := r.From; seq <= r.To; seq++ {
			all = append(all, seq)
		}
	}
	return all
}

// signedLines returns the lines from which links lead to a head.
func signedLines(lines []string) map[string]bool {
	signed, reached := map[string]bool{}, map[chain.Hash]bool{}
	for _, line := range slices.Backward(lines) {
		l := linkOf(line)
		if signed[line] = l.Seq > 0 && reached[l.Hash]; signed[line] || strings.Contains(line, `"AuditHead"`) {
			reached[l.Prev] = true
		}
	}
	return signed
}

// rewindsBeforeHead reports whether the lines reuse a number before a head signs the first of them.
func rewindsBeforeHead(lines []string) bool {
	for i := 1; i < len(lines) && !strings.Contains(lines[i], `"AuditHead"`); i++ {
		if linkOf(lines[i]).Seq <= linkOf(lines[i-1]).Seq {
			return true
		}
	}
	return false
}

var alterations = []string{"remove", "edit", "rehash", "rewrite", "insert", "unchained", "repeat", "reorder"}

// alter changes lines[i:j], the first of which is a record.
func alter(how string, lines []string, i, j int) []string {
	out, l := slices.Clone(lines), linkOf(lines[i])
	edited := strings.Replace(lines[i], `"eventVersion":"1`, `"eventVersion":"2`, 1)
	switch how {
	case "remove":
		return slices.Delete(out, i, j)
	case "edit":
		out[i] = edited
	case "rehash", "rewrite":
		out[i] = relinked(edited, l.Seq, l.Prev)
		for k := i + 1; how == "rewrite" && k < len(out) && linkOf(lines[k]).Prev == linkOf(lines[k-1]).Hash; k++ {
			out[k] = relinked(out[k], linkOf(out[k]).Seq, linkOf(out[k-1]).Hash)
		}
	case "insert":
		return slices.Insert(out, i, relinked(edited, l.Seq, l.Prev))
	case "unchained":
		return slices.Insert(out, i, edited[:strings.LastIndex(edited, `,"seq"`)]+"}}\n")
	case "repeat":
		return slices.Insert(out, j, lines[i:j]...)
	case "reorder":
		return slices.Concat(lines[:i], lines[j:j+1], lines[i:j], lines[j+1:])
	}
	return out
}

// Every sink's copy of a log verifies, whatever has happened to the sinks and the node, and the report lists exactly
// the absent records. An altered copy is rejected, unless an outage or crash could have left the same lines. The report
// then names them.
func TestAlteredLogs(t *testing.T) {
	for seed := range uint64(*seeds) {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				random := rand.New(rand.NewPCG(seed, 0))
				for _, c := range writeHistory(t, random) {
					c.check(t, random)
				}
			})
		})
	}
}

func (c sinkCopy) check(t *testing.T, random *rand.Rand) {
	r := c.verify(t, c.lines)
	lacks := absent(c.lines)
	if len(r.Faults()) > 0 || len(r.Nodes) != 1 || !slices.Equal(numbers(r.Nodes[0].Missing), lacks) ||
		r.Complete != (len(lacks)+len(r.Nodes[0].Unverified) == 0) {
		t.Fatalf("sink %q, untouched: %v\nlacks %v, reported %v\n%s", c.options.Sink, r.Faults(), lacks,
			r.Nodes[0].Missing,
			outline(c.lines))
	}
	end := slices.IndexFunc(c.lines, func(l string) bool {
		return linkOf(l).Hash.String() == c.options.Checkpoint.Anchors[0].Hash
	})
	for round := 0; round < 4*len(alterations) && end > 0; round++ {
		i := random.IntN(end)
		c.checkAltered(t, alterations[round%len(alterations)], i, min(end, i+1+random.IntN(2)*random.IntN(20)))
	}
	for range 20 {
		c.checkForged(t, random)
	}
	// Remove what each notice, about any sink, says is missing. Random ranges would seldom fit.
	for j, line := range c.lines[:max(end, 0)] {
		var from uint64
		_, details, _ := strings.Cut(line, `"fromSeq":`)
		if _, err := fmt.Sscanf(details, "%d", &from); err == nil && random.IntN(3) == 0 {
			from -= uint64(random.IntN(2))
			if i := slices.IndexFunc(c.lines[:j], func(l string) bool { return linkOf(l).Seq >= from }); i >= 0 {
				c.checkAltered(t, "remove", i, j)
			}
		}
	}
}

// checkForged replaces or inserts a few neighboring lines whose links are chosen to look like the results of one
// another. Without a fault, the report must list each of them as unverified.
func (c sinkCopy) checkForged(t *testing.T, random *rand.Rand) {
	lines, at := slices.Clone(c.lines), random.IntN(len(c.lines))
	near := func() chain.Link { return linkOf(lines[min(max(at-3+random.IntN(6), 0), len(lines)-1)]) }
	var forged []uint64
	for end := min(len(lines), at+1+random.IntN(3)); at < end && linkOf(lines[at]).Seq > 0; at++ {
		l := linkOf(lines[at])
		seq := []uint64{l.Seq, l.Seq, max(near().Seq, 1), 1}[random.IntN(4)]
		prev := []chain.Hash{{}, l.Prev, near().Hash}[random.IntN(3)]
		line := relinked(strings.Replace(lines[at], `"eventVersion":"1`, `"eventVersion":"2`, 1), seq, prev)
		lines, forged = slices.Replace(lines, at, at+random.IntN(2), line), append(forged, seq)
	}
	r := c.verify(t, lines)
	for _, seq := range forged {
		named := func(n verify.Node) bool { return seq > n.SignedSeq || slices.Contains(numbers(n.Unverified), seq) }
		if len(r.Faults()) == 0 && !slices.ContainsFunc(r.Nodes, named) {
			t.Fatalf("sink %q: the forged record %d, before line %d, counts as verified\n%s", c.options.Sink, seq, at+1,
				outline(lines[max(0, at-7):min(len(lines), at+4)]))
		}
	}
}

func (c sinkCopy) checkAltered(t *testing.T, how string, i, j int) {
	if linkOf(c.lines[i]).Seq == 0 || how == "reorder" && linkOf(c.lines[j]).Seq == 0 {
		return
	}
	lines := alter(how, c.lines, i, j)
	r := c.verify(t, lines)
	if len(r.Faults()) > 0 {
		return
	}
	var missing, unverified []uint64
	for _, n := range r.Nodes {
		missing, unverified = append(missing, numbers(n.Missing)...), append(unverified, numbers(n.Unverified)...)
	}
	named := slices.Contains(unverified, linkOf(c.lines[i]).Seq)
	resumes := func(line string) bool {
		return linkOf(line).Seq == 0 || strings.Contains(line, `"AuditRecordsMissed"`) ||
			strings.Contains(line, `"AuditStarted"`)
	}
	confirmed := slices.ContainsFunc(c.lines[i:j], func(l string) bool { return c.confirmed[l] })
	excusable := false
	switch how {
	case "remove":
		retired := i == 0 && len(missing) > 0 && r.Nodes[0].Missing[0].Reason == verify.Retention &&
			strings.Contains(strings.Join(lines, ""), fmt.Sprintf(`"lastSeq":%d,`, linkOf(c.lines[j-1]).Seq))
		excusable = slices.Equal(missing, absent(lines)) && (retired || resumes(c.lines[j]) && !confirmed)
	case "rehash", "rewrite":
		lostRun := c.confirmed == nil && rewindsBeforeHead(c.lines[i:])
		excusable = named && (lostRun || !signedLines(c.lines)[c.lines[i]] && !c.confirmed[c.lines[i]])
	case "insert": // It looks like a record that the node lost in a crash.
		excusable = named && resumes(c.lines[i])
	case "reorder": // It looks like late delivery.
		excusable = named && c.confirmed == nil && resumes(c.lines[j])
	}
	if !excusable {
		t.Fatalf("sink %q: %s of lines %d to %d is accepted: \nmissing %v, unverified %v\n%s", c.options.Sink, how,
			i+1, j,
			r.Nodes[0].Missing, unverified, outline(c.lines))
	}
}

// outline shortens a log for a failure message.
func outline(lines []string) string {
	var b strings.Builder
	for i, line := range lines {
		var r chain.Record
		if r.Read([]byte(strings.TrimSpace(line))) != nil {
			r = chain.Record{Name: []byte("(torn)")}
		}
		fmt.Fprintf(&b, "%d: %d %.4s %s %.250s\n", i+1, linkOf(line).Seq, r.EventID, r.Name,
			line[r.Details.From:r.Details.To])
	}
	return b.String()
}

// A node is replaced and restarted while its collector is down. The notice shows whether the chain is a new one.
func TestCollectorMissesAReplacement(t *testing.T) {
	for i, lost := range []string{"audit.state", "."} {
		synctest.Test(t, func(t *testing.T) {
			h := newHistory(t, nil)
			h.start(false)
			h.sign()
			h.must(errors.Join(h.log.Close(), os.RemoveAll(filepath.Join(h.dir, lost))))
			h.head, h.collector.down = chain.Head{}, true
			h.start(false)
			h.call(9)
			h.must(h.log.Close())
			h.collector.down = false
			h.start(false)
			h.must(h.log.Close())
			c := sinkCopy{options: verify.Options{Sink: h.collector.Name()}}
			if r := c.verify(t, []string{string(h.collector.text)}); len(r.Faults()) > 0 || len(r.Nodes) != i+1 {
				t.Errorf("without %s: %+v", lost, r)
			}
		})
	}
}
