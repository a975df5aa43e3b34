// Package verify checks audit log files offline.
//
// Every record of a chain is verified (a signature reaches it through hashes), missing (absent for a permitted
// reason), or unverified (present, but out of a signature's reach). Anything else is a fault. Memory use is bounded
// however long the files are. DESIGN.md has the rules, and what cannot be detected.
package verify

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"time"

	"github.com/lockstep-kms/lockstep/audit/chain"
)

// Limits on the input and on memory use. Those from maxSinks on apply to each chain.
const (
	maxLine     = 1 << 20 // bytes in a line; Lockstep's own records are under 64 KiB
	maxChains   = 128
	maxNodeName = 255  // bytes of a node's name
	maxSinkName = 4096 // bytes of a sink's name
	maxID       = 64   // bytes of an eventID that are shown
	lookahead   = 16   // records read from each file to determine its position
	maxSinks    = 64
	maxOpen     = 1 << 13 // gaps, claims or bad lines that await a verdict
	maxFindings = 100     // listed faults, and listed remarks
	maxRanges   = 1000
	recentSize  = 1 << 15 // recent record hashes kept; exceeds a sink's queue
)

// File is one file of an audit log. Open is called several times, and only one file is open at a time.
type File struct {
	Name string
	Open func() (io.ReadCloser, error)
}

// Options says what the files are verified against.
type Options struct {
	// Checkpoint, if not nil, supplies each node's public key, and one record that each chain must reach.
	Checkpoint *chain.Checkpoint
	// Sink is the URL of the sink that wrote the files, or a comma-separated list of the URLs that it has had. If it is
	// empty, the files are the nodes' own.
	Sink string
	// Partial accepts files that begin in the middle of a chain.
	Partial bool
	// Only limits the report to these nodes, such as "kms1", or chains, such as "kms1#2". If it is empty, all count.
	Only []string
}

// Files verifies the files, which may be in any order and from several nodes. It returns an error only if the files
// cannot be opened or the checkpoint is invalid. Problems with the log itself are in the report.
func Files(files []File, o Options) (*Report, error) {
	starts := make([]fileStart, len(files))
	for i, f := range files {
		var err error
		if starts[i], err = findStart(f); err != nil {
			return nil, fmt.Errorf("%s: %w", f.Name, err)
		}
	}
	// Numbers begin again when a node is replaced, and a clock can be set back, so either order may be the right one.
	// A wrong order can only add faults.
	slices.SortFunc(starts, func(a, b fileStart) int {
		return cmp.Or(a.time.Compare(b.time), cmp.Compare(a.seq, b.seq), cmp.Compare(a.Name, b.Name))
	})
	r, err := read(starts, o)
	if err != nil || len(r.Faults()) == 0 || !sortByNumber(starts) {
		return r, err
	}
	if other, err := read(starts, o); err == nil && len(other.Faults()) < len(r.Faults()) {
		return other, nil
	}
	return r, nil
}

// fileStart is a file together with the node, sequence number and time of its first record.
type fileStart struct {
	File
	node string
	seq  uint64 // 0 if the file has no chained record
	time time.Time
}

// findStart determines where f belongs. It uses the first record that a later record links to, so that a forged first
// line does not put the file in the wrong place.
func findStart(f File) (fileStart, error) {
	in, err := f.Open()
	if err != nil {
		return fileStart{}, err
	}
	defer in.Close()
	var seen []line
	for raw := range separated(lines(in, new(error))) { // readFile reports the error.
		l, bad := parse(raw.text)
		if bad != nil {
			continue
		}
		if i := slices.IndexFunc(seen, func(before line) bool { return before.link.Hash == l.link.Prev }); i >= 0 {
			seen = seen[i:]
			break
		}
		if seen = append(seen, l); len(seen) == lookahead {
			break
		}
	}
	if len(seen) == 0 {
		return fileStart{File: f}, nil
	}
	return fileStart{f, seen[0].node, seen[0].link.Seq, seen[0].time}, nil
}

// sortByNumber sorts each node's files by number, within the places that they have. It reports whether any moved.
func sortByNumber(files []fileStart) (moved bool) {
	byNode := map[string][]fileStart{}
	for _, f := range files {
		byNode[f.node] = append(byNode[f.node], f)
	}
	for _, list := range byNode {
		slices.SortStableFunc(list, func(a, b fileStart) int { return cmp.Compare(a.seq, b.seq) })
	}
	for i, f := range files {
		files[i] = byNode[f.node][0]
		byNode[f.node] = byNode[f.node][1:]
		moved = moved || files[i].seq != f.seq
	}
	return moved
}

// verifier is one pass over the files.
type verifier struct {
	Options
	sinks     []string             // the names in Options.Sink
	anchors   map[string][]*anchor // by node, oldest first
	chains    map[string][]*node   // by node, in the order in which they appear
	numChains int
	numLines  uint64
	bad       []*badLines // those that nothing has accounted for yet
	seenSinks []string    // the sinks that the records name
	remarks   []string
}

func read(files []fileStart, o Options) (*Report, error) {
	anchors, err := readAnchors(o.Checkpoint)
	if err != nil {
		return nil, err
	}
	v := &verifier{Options: o, sinks: sinkNames(o.Sink), anchors: anchors, chains: map[string][]*node{}}
	for _, f := range files {
		if err := v.readFile(f.File); err != nil {
			return nil, fmt.Errorf("%s: %w", f.Name, err)
		}
	}
	v.finishBadLines()
	if len(v.chains) == 0 {
		return nil, errors.New("the files contain no audit records")
	}
	return v.report()
}

func (v *verifier) readFile(f File) error {
	in, err := f.Open()
	if err != nil {
		return err
	}
	defer in.Close()
	var current *node
	at := place{file: f.Name}
	advance := func(number int) {
		v.numLines++
		at = place{f.Name, number, v.numLines}
	}
	all := lines(in, &err)
	if v.isStream() { // A node ends the torn lines in its own files.
		all = separated(all)
	}
	for raw := range all {
		advance(raw.number)
		l, bad := parse(raw.text)
		if raw.long {
			bad = errLineTooLong
		}
		if bad != nil {
			v.addBadLine(at, l, bad, current)
			continue
		}
		r := &record{place: at, line: l}
		event, unreadable := l.event()
		if unreadable == nil {
			r.event = event
		}
		n := v.chainOf(r)
		if v.numChains > maxChains {
			return fmt.Errorf("the files contain more than %d chains: verify fewer nodes at a time", maxChains)
		}
		for i := len(v.bad) - 1; current == nil && i >= 0 && v.bad[i].file == f.Name; i-- {
			v.bad[i].near = n
		}
		if current != nil && current != n {
			current.mixed, n.mixed = true, true
		}
		current = n
		if n.add(r); unreadable != nil {
			n.failAt(r, "the details of this %s record are invalid", r.name)
		}
	}
	if err != nil {
		advance(at.number + 1)
		v.addBadLine(at, line{}, readError{err}, current)
	}
	return nil
}

// chainOf returns the chain that r belongs to. A wrong choice can only add faults, because every chain must account for
// its own beginning and end.
func (v *verifier) chainOf(r *record) *node {
	all := v.chains[r.node]
	for _, n := range all {
		if n.last.link.Hash == r.link.Prev {
			return n
		}
	}
	var latest *node
	for _, n := range all {
		if r.runID() == n.run || n.first.link.Hash == r.link.Hash || n.strayHash == r.link.Prev && r.seq() > 1 ||
			n.recent.has(r.seq()-1, r.link.Prev) {
			return n
		}
		if latest == nil || n.last.order > latest.last.order {
			latest = n
		}
	}
	if latest != nil && !latest.endsBefore(r) {
		return latest
	}
	return v.newChain(r.node)
}

func (v *verifier) newChain(name string) *node {
	n := &node{v: v, mayChangeKey: true, linkedFrom: 1,
		Node: Node{Name: name, Missing: []Range{}, Unverified: []Range{}, Faults: []Finding{}, Remarks: []Finding{}}}
	if n.anchors = v.anchors[name]; v.Checkpoint != nil {
		n.cluster = v.Checkpoint.ClusterID
	}
	v.chains[name] = append(v.chains[name], n)
	v.numChains++
	return n
}

func (v *verifier) report() (*Report, error) {
	r := &Report{Complete: true, Absent: []Absence{}, Remarks: append([]string{}, v.remarks...)}
	for _, name := range slices.Sorted(maps.Keys(v.chains)) {
		// Later chains go first, so that an earlier one is not asked for their anchors.
		for _, n := range slices.Backward(v.chains[name]) {
			n.finish()
		}
	}

	names := slices.AppendSeq(slices.Collect(maps.Keys(v.chains)), maps.Keys(v.anchors))
	slices.Sort(names)
	var selectable []string
	for _, name := range slices.Compact(names) {
		selectable = append(selectable, v.addNode(r, name)...)
	}
	r.Remarks = append(r.Remarks, v.unknownSinks()...)
	if v.Checkpoint == nil {
		r.Remarks = append(r.Remarks, "without --checkpoint, a truncated or entirely forged log is not detected")
	}
	return r, v.checkSelection(selectable)
}
