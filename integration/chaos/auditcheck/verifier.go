package auditcheck

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/lockstep-kms/lockstep/audit/chain"
	"github.com/lockstep-kms/lockstep/audit/verify"
)

// CheckVerifier returns an error unless the verifier is right about every copy of every log.
func (r *Run) CheckVerifier() error {
	for i, log := range r.Logs {
		if seq := log.reusedNumber(); seq != 0 && !log.stateLost() {
			return fmt.Errorf("%s: the sinks have two records with the number %d", r.fileName(i, 0), seq)
		}
		for sink := range log.Copies {
			if err := r.checkCopy(i, sink); err != nil {
				return fmt.Errorf("%s: %w", r.fileName(i, sink), err)
			}
		}
	}
	return nil
}

// reusedNumber returns a sequence number that names two records, or 0. A copy can lack such a record without a gap.
func (l Log) reusedNumber() uint64 {
	seen := map[uint64]chain.Hash{}
	for _, c := range l.Copies {
		for link := range records(c.Lines) {
			if other, used := seen[link.Seq]; used && other != link.Hash {
				return link.Seq
			}
			seen[link.Seq] = link.Hash
		}
	}
	return 0
}

// contents is the truth about a copy.
type contents struct {
	present  map[uint64]bool
	hashes   map[chain.Hash]bool
	last     uint64
	unbroken bool // each record follows the one before it, from record 1
}

func (c Copy) contents() contents {
	t := contents{present: map[uint64]bool{}, hashes: map[chain.Hash]bool{}, unbroken: true}
	var previous chain.Hash
	for link := range records(c.Lines) {
		t.present[link.Seq] = true
		t.hashes[link.Hash] = true
		t.unbroken = t.unbroken && link.Prev == previous
		t.last, previous = link.Seq, link.Hash
	}
	return t
}

// anchor returns the number of the checkpoint's last record in a log, or 0.
func (r *Run) anchor(l Log) (seq uint64) {
	for _, a := range slices.Concat(r.Checkpoint.Anchors, r.Checkpoint.Former) {
		field := []byte(`"hash":"` + a.Hash)
		has := func(c Copy) bool { return bytes.Contains(c.Lines, field) }
		if a.Node == l.Node && slices.ContainsFunc(l.Copies, has) {
			seq = max(seq, a.Seq)
		}
	}
	return seq
}

// endsEarly reports whether a copy has neither the log's anchored record nor a later head. Unsigned records after the
// anchor do not count, because anyone could append them to a truncated copy. Nor do records that the node has
// abandoned, although an old copy of its state can make it continue after them.
func (r *Run) endsEarly(l Log, c Copy) bool {
	own, anchor := l.Copies[0].contents(), r.anchor(l)
	// An unprovable gap has its own rule, under which the copy is also checked with the other incarnations.
	excused := slices.ContainsFunc(c.unprovable(), func(g verify.Range) bool { return covers(g, anchor) })

	var abandoned chain.Hash
	for link, line := range records(c.Lines) {
		replaced, follows := own.present[link.Seq], link.Seq > 1 && link.Prev == abandoned
		if !own.hashes[link.Hash] && (replaced || follows) {
			abandoned = link.Hash
		} else if link.Seq == anchor || (link.Seq > anchor && (excused || hasHead(line))) {
			return false
		}
	}
	return anchor > 0
}

// unknown reports whether the checkpoint cannot vouch for a log: the log was never signed, no node of its name has
// stored an anchor yet, or a restore has lost its anchor.
func (r *Run) unknown(l Log) bool {
	named := slices.ContainsFunc(slices.Concat(r.Checkpoint.Anchors, r.Checkpoint.Former),
		func(a chain.Anchor) bool { return a.Node == l.Node })
	return r.anchor(l) == 0 && (!hasHead(l.Copies[0].Lines) || !named || r.Restored)
}

// disowned reports whether a collector's copy has the first record or a head of a chain that the node did not continue,
// because it lost both those records and its state.
func (l Log) disowned(c Copy) bool {
	if !l.StateDamaged || c.isFile() {
		return false
	}
	own := l.Copies[0].contents()
	var fixed uint64
	for link, line := range records(c.Lines) {
		if link.Seq <= fixed {
			return true
		}
		if (link.Seq == 1 || hasHead(line)) && !own.hashes[link.Hash] {
			fixed = link.Seq
			if own.present[fixed] {
				return true
			}
		}
	}
	return false
}

// disputed returns the faults to expect if a gap notice names a record that the node's own file has replaced. That
// takes a power cut, and then a copy of the state from before it. The verifier cannot tell this from an altered record.
func (l Log) disputed() (faults []string) {
	type notice struct {
		AfterSeq, ToSeq uint64
		AfterHash       string
	}
	if !l.StateDamaged {
		return nil
	}

	hashes := map[uint64]string{}
	for line := range bytes.Lines(l.Copies[0].Lines) {
		for _, n := range details[notice](line, "AuditRecordsMissed") {
			if hash, ok := hashes[n.AfterSeq]; ok && hash != n.AfterHash {
				// The notice also links to a lost record, whose replacement a collector may have.
				faults = append(faults, fmt.Sprintf("record %d was altered, because the gap notice", n.AfterSeq),
					fmt.Sprintf("record %d does not link", n.ToSeq+1))
			}
		}
		for link := range records(line) {
			hashes[link.Seq] = link.Hash.String()
		}
	}
	return faults
}

// A rejection is the faults that the verifier finds in an untouched log.
type rejection []verify.Finding

func (r rejection) Error() string { return fmt.Sprint("the verifier rejects an untouched log: ", r[0]) }

// rejectsOnlyFor reports whether err is a rejection in which each fault contains one of the expected texts.
func rejectsOnlyFor(err error, expected []string) bool {
	faults, rejected := errors.AsType[rejection](err)
	for _, fault := range faults {
		if !slices.ContainsFunc(expected, func(text string) bool { return strings.Contains(fault.Text, text) }) {
			return false
		}
	}
	return rejected
}

// unprovable returns the gaps of a file that the verifier is documented to reject: they contain the first record or an
// anchored one, and the node restarted before it signed their notice. Anyone could have added such a notice.
func (c Copy) unprovable() (gaps []verify.Range) {
	if !c.isFile() {
		return nil
	}
	type anchor struct{ AnchorSeq uint64 }
	anchors := slices.Concat([]anchor{{1}}, details[anchor](c.Lines, "AuditAnchorFound"),
		details[anchor](c.Lines, "AuditNodeReplaced"))
	var unsigned []verify.Range
	var last uint64
	var lastRun string
	for link, line := range records(c.Lines) {
		_, id, _ := bytes.Cut(line, []byte(`"eventID":"`))
		run := string(id[:18]) // Each start draws a new prefix.
		if run != lastRun {
			gaps, unsigned = append(gaps, unsigned...), nil
		}
		if slices.ContainsFunc(anchors, func(a anchor) bool { return last < a.AnchorSeq && a.AnchorSeq < link.Seq }) {
			unsigned = append(unsigned, verify.Range{From: last + 1, To: link.Seq - 1})
		}
		if hasHead(line) {
			unsigned = nil
		}
		last, lastRun = link.Seq, run
	}
	return append(gaps, unsigned...)
}

func covers(r verify.Range, seq uint64) bool { return r.From <= seq && seq <= r.To }

func hasHead(lines []byte) bool { return bytes.Contains(lines, []byte(`"eventName":"AuditHead"`)) }

// runVerifier returns an error if the verifier finds a fault, except at the start of one of the given gaps.
func runVerifier(o verify.Options, unprovable []verify.Range, texts ...[]byte) (*verify.Report, error) {
	var files []verify.File
	for i, text := range texts {
		files = append(files, verify.File{Name: fmt.Sprint("file ", i+1),
			Open: func() (io.ReadCloser, error) { return io.NopCloser(bytes.NewReader(text)), nil }})
	}
	report, err := verify.Files(files, o)
	if err != nil {
		return nil, err
	}
	faults := slices.DeleteFunc(report.Faults(), func(fault verify.Finding) bool {
		return slices.ContainsFunc(unprovable, func(g verify.Range) bool { return g.From == fault.Seq })
	})
	if len(faults) > 0 {
		return nil, rejection(faults)
	}
	return report, nil
}

func (r *Run) checkCopy(i, sink int) error {
	log := r.Logs[i]
	c := log.Copies[sink]
	truth, anchor := c.contents(), r.anchor(log)
	if truth.last == 0 {
		return nil
	}
	if log.disowned(c) {
		r.Count("copy-disowned")
		return nil
	}
	o := verify.Options{Checkpoint: r.Checkpoint}
	if sink > 0 {
		o.Sink = c.Sink
	}
	if r.unknown(log) {
		r.Count("copy-without-anchor")
		o.Checkpoint = nil
	}
	unprovable := c.unprovable()
	report, err := runVerifier(o, unprovable, c.Lines)
	if r.endsEarly(log, c) { // The sink got no signature after its outage, which looks like truncation.
		isOurs := func(a verify.Absence) bool { return a.Node == log.Node && a.Seq == anchor }
		if err == nil && !slices.ContainsFunc(report.Absent, isOurs) {
			return errors.New("the verifier accepts a copy that ends before the checkpoint")
		}
		r.Count("copy-ends-early")
		o.Checkpoint = nil
		report, err = runVerifier(o, unprovable, c.Lines)
	}
	if err != nil && rejectsOnlyFor(err, log.disputed()) {
		r.Count("copy-disputed")
		return nil
	} else if err != nil {
		return err
	}
	if len(report.Nodes) != 1 {
		return fmt.Errorf("the verifier finds %d chains in one", len(report.Nodes))
	}
	verdict := report.Nodes[0]
	if len(verdict.Faults) > 0 {
		r.Count("copy-unprovable")
		verdict.Missing = append(verdict.Missing, unprovable...)
	}
	if err := truth.compare(verdict, o.Checkpoint != nil && truth.present[anchor], log); err != nil {
		return err
	}
	r.Count(map[bool]string{true: "copy-complete", false: "copy-incomplete"}[verdict.Complete])
	if sink == 0 && len(verdict.Faults) == 0 {
		err = r.checkRemoval(c, o, verdict.SignedSeq)
	}
	return errors.Join(err, r.checkIncarnations(i, sink, o))
}

// compare returns an error unless a verdict names exactly the missing records.
func (t contents) compare(verdict verify.Node, anchored bool, log Log) error {
	for seq := uint64(1); seq <= t.last; seq++ {
		reported := slices.ContainsFunc(verdict.Missing, func(r verify.Range) bool { return covers(r, seq) })
		// After a fork, the copy may have an abandoned record of this number instead of the chain's.
		abandoned := log.stateLost() && !t.unbroken
		if !reported && !t.present[seq] || reported && t.present[seq] && !abandoned {
			return fmt.Errorf("record %d is present: %t, but the verifier misses %v", seq, t.present[seq],
				verdict.Missing)
		}
	}
	want := t.unbroken && anchored
	if log.Unsynced != nil && verdict.PowerLosses > 0 { // The node cannot know whether it lost anything.
		want = false
	}
	for link := range records(log.Unsynced) {
		// Only audit.state can tell of a lost record whose number was used again.
		if link.Seq <= t.last && !t.hashes[link.Hash] && !log.StateDamaged {
			want = false
		}
	}
	if verdict.Complete != want {
		return fmt.Errorf("the copy is complete: %t, but the verifier says %t", want, verdict.Complete)
	}
	return nil
}

// checkIncarnations verifies a copy together with those of the node's earlier incarnations.
func (r *Run) checkIncarnations(i, sink int, o verify.Options) error {
	var texts [][]byte
	var unprovable []verify.Range
	for _, log := range r.Logs[:i+1] {
		if log.Node != r.Logs[i].Node || r.unknown(log) || log.disowned(log.Copies[sink]) || len(log.disputed()) > 0 {
			continue
		}
		if c := log.Copies[sink]; c.contents().last > 0 && !r.endsEarly(log, c) {
			texts = append(texts, c.Lines)
			unprovable = append(unprovable, c.unprovable()...)
		}
	}
	chains := len(texts)
	if chains < 2 {
		return nil
	}
	if !r.Logs[i].Copies[sink].isFile() { // A collector keeps one file for each name.
		texts = [][]byte{slices.Concat(texts...)}
	}
	report, err := runVerifier(o, unprovable, texts...)
	if err != nil {
		return fmt.Errorf("with the earlier incarnations: %w", err)
	}
	// Files whose beginning is unaccounted for may pass for the unsigned end of another incarnation.
	beginsLate := slices.ContainsFunc(unprovable, func(g verify.Range) bool { return g.From == 1 })
	if len(report.Nodes) != chains && !beginsLate {
		return fmt.Errorf("the verifier finds %d chains in %d", len(report.Nodes), chains)
	}
	r.Count("copy-of-replaced-node")
	return nil
}

// gap holds the details of AuditRecordsMissed.
type gap struct {
	Sink           string
	FromSeq, ToSeq uint64
}

// checkRemoval removes the signed records of another sink's outage from a node's own file, and returns an error if the
// verifier accepts the result.
func (r *Run) checkRemoval(own Copy, o verify.Options, signed uint64) error {
	gaps := details[gap](own.Lines, "AuditRecordsMissed")
	for _, g := range slices.Backward(gaps) {
		shared := func(h gap) bool { return h.Sink == own.Sink && h.FromSeq <= g.ToSeq && g.FromSeq <= h.ToSeq }
		if g.FromSeq > g.ToSeq || g.ToSeq >= signed || slices.ContainsFunc(gaps, shared) {
			continue
		}
		var altered []byte
		for link, line := range records(own.Lines) {
			if link.Seq < g.FromSeq || link.Seq > g.ToSeq {
				altered = append(append(altered, line...), '\n')
			}
		}
		if _, err := runVerifier(o, nil, altered); err == nil {
			return fmt.Errorf("the verifier accepts the file without records %d to %d, which only %s missed",
				g.FromSeq, g.ToSeq, g.Sink)
		}
		r.Count("removal-rejected")
		break
	}
	return nil
}

// details returns the serviceEventDetails of the records with the given name.
func details[T any](lines []byte, name string) (all []T) {
	field := []byte(`"eventName":"` + name + `"`)
	for _, line := range records(lines) {
		var record struct{ ServiceEventDetails T }
		if bytes.Contains(line, field) && json.Unmarshal(line, &record) == nil {
			all = append(all, record.ServiceEventDetails)
		}
	}
	return all
}
