// Package verify checks the files of an audit trail offline. It verifies that they hold everything that the nodes
// wrote, unchanged and in order.
//
// If a node's audit key or a checkpoint vouches for a line, that line must be present byte for byte. Otherwise the
// report names, for each node, the first record that is altered, missing, repeated, moved or foreign. The trail itself
// explains some gaps: a sink that failed, a file that retention deleted, or an unclean stop. If the explanation is
// consistent with the files, such a gap is a remark rather than a fault. Memory use is bounded however long the files
// are.
//
// Each line has its own hash, so any changed bit in a complete line is detected. However, an attacker who can write the
// files can replace some records together with their hashes. This is possible after the last signed head, and for the
// record just before the gap that a failed sink leaves. Without a checkpoint, a truncated trail looks like a trail that
// simply ended earlier, and the node's key is taken from the trail itself.
//
// The most important invariant concerns records that explain why signed records are missing, such as the report of a
// deleted file or a failed sink. An attacker who can truncate a file can also append such an explanation, so it counts
// only if a later head signs it. The rule is stricter if the beginning of the trail or the node's anchored record is
// missing: the node must then have signed that head before its next restart.
package verify

import (
	"bufio"
	"bytes"
	"cmp"
	"crypto/ed25519"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/lockstep-kms/lockstep/audit/chain"
)

// Limits on the input and on memory use.
const (
	maxLine     = 1 << 20 // bytes in a line; Lockstep's own records are under 64 KiB
	maxNodes    = 64
	maxNodeName = 255 // bytes of a node's name
	maxID       = 64  // bytes of an eventID that are shown
	maxSinks    = 16
	maxGaps     = 1024    // explained gaps remembered per node
	maxRemarks  = 100     // remarks per node; further remarks are only counted
	recentSize  = 1 << 15 // number of recent record hashes kept; exceeds a sink's unacknowledged records
	lookahead   = 16      // records read from each file to determine its position in the trail
)

// File is one file of a trail. Open is called twice: first to find where the file begins, and then to read all of it.
// Only one file is open at a time.
type File struct {
	Name string
	Open func() (io.ReadCloser, error)
}

// Options says what the files are verified against.
type Options struct {
	// Checkpoint, if not nil, supplies each node's trusted public key, and the hash of one record that the node's trail
	// must contain.
	Checkpoint *chain.Checkpoint
	// Sink names the sink that wrote the files, as listed in AuditStarted. If it is empty, the sink is inferred from
	// the files' reports of missed records and deleted files.
	Sink string
	// Partial accepts files that begin in the middle of the trail.
	Partial bool
}

// Report is the result of verifying a set of files.
type Report struct {
	Nodes   []Node   `json:"nodes"` // sorted by name
	Remarks []string `json:"remarks"`
}

// Node is the result for one node's trail.
type Node struct {
	Name      string    `json:"node"` // "" for lines that name no node
	Files     int       `json:"files"`
	Records   uint64    `json:"records"`   // number of chained records
	Unchained uint64    `json:"unchained"` // number of lines written by a release that had no chain
	Heads     uint64    `json:"heads"`
	FirstSeq  uint64    `json:"first_seq"`
	LastSeq   uint64    `json:"last_seq"`
	FirstTime time.Time `json:"first_time"`
	LastTime  time.Time `json:"last_time"`
	// SignedSeq is the last record that a verified head covers, or 0 if there is none. SignedTime is when that head was
	// signed.
	SignedSeq  uint64    `json:"signed_seq"`
	SignedTime time.Time `json:"signed_time"`
	// Anchored reports whether the record named by the checkpoint is present.
	Anchored bool      `json:"anchored"`
	Fault    *Finding  `json:"fault"` // the first fault; nil if there is none
	Remarks  []Finding `json:"remarks"`
	// MoreRemarks counts the remarks beyond the first hundred.
	MoreRemarks uint64 `json:"more_remarks"`
}

// Finding is a fault or a remark about a record. For missing records, it names the first missing record and the line
// where that record should be.
type Finding struct {
	File    string `json:"file"`
	Line    int    `json:"line"`     // starts at 1; 0 if the finding has no line
	Seq     uint64 `json:"seq"`      // 0 if unknown
	EventID string `json:"event_id"` // "" if unreadable
	Text    string `json:"text"`
}

// String returns the finding on one line.
func (f Finding) String() string {
	s := f.File
	if f.Line > 0 {
		s += fmt.Sprintf(":%d", f.Line)
	}
	if f.Seq > 0 {
		s += fmt.Sprintf(": record %d", f.Seq)
	}
	if f.EventID != "" {
		s += " (" + f.EventID + ")"
	}
	return s + ": " + f.Text
}

// Faults returns the fault of each node that has one.
func (r *Report) Faults() (all []Finding) {
	for _, n := range r.Nodes {
		if n.Fault != nil {
			all = append(all, *n.Fault)
		}
	}
	return all
}

// Files verifies the files, which may be in any order and from several nodes. It returns an error only if the files
// cannot be read or the checkpoint is invalid. Problems with the trail itself are in the report.
func Files(files []File, o Options) (*Report, error) {
	v := &verifier{options: o, nodes: map[string]*node{}, anchors: map[string]*anchor{}}
	if err := v.readCheckpoint(); err != nil {
		return nil, err
	}
	ordered, err := sortFiles(files)
	if err != nil {
		return nil, err
	}
	for _, f := range ordered {
		if err := v.verifyFile(f); err != nil {
			return nil, fmt.Errorf("%s: %w", f.Name, err)
		}
	}
	if len(v.nodes) == 0 {
		return nil, errors.New("the files hold no record")
	}
	return v.report(), nil
}

// ParseCheckpoint reads a checkpoint, the JSON form of chain.Checkpoint.
func ParseCheckpoint(text []byte) (*chain.Checkpoint, error) {
	if len(text) > maxLine {
		return nil, errors.New("a checkpoint has at most 1 MiB")
	}
	d := json.NewDecoder(bytes.NewReader(text))
	c := &chain.Checkpoint{}
	if err := d.Decode(c); err != nil || d.Decode(&struct{}{}) != io.EOF {
		return nil, errors.New("it is not a checkpoint: one JSON object with cluster_id and anchors")
	}
	return c, (&verifier{options: Options{Checkpoint: c}, anchors: map[string]*anchor{}}).readCheckpoint()
}

// anchor is a parsed chain.Anchor.
type anchor struct {
	seq  uint64
	hash chain.Hash
	key  ed25519.PublicKey
	time time.Time
}

type verifier struct {
	options Options
	nodes   map[string]*node
	anchors map[string]*anchor // by node
	remarks []string
}

func (v *verifier) readCheckpoint() error {
	c := v.options.Checkpoint
	if c == nil {
		return nil
	}
	if c.ClusterID == "" {
		return errors.New("the checkpoint names no cluster (cluster_id)")
	}
	for _, a := range c.Anchors {
		hash, err := chain.ParseHash(a.Hash)
		switch {
		case a.Node == "" || a.Seq == 0 || err != nil:
			return fmt.Errorf("the checkpoint's anchor of node %q has no node, record or hash", a.Node)
		case len(a.PublicKey) != ed25519.PublicKeySize:
			return fmt.Errorf("the checkpoint's key of node %q is not one of Ed25519", a.Node)
		case v.anchors[a.Node] != nil:
			return fmt.Errorf("the checkpoint names node %q twice", a.Node)
		}
		v.anchors[a.Node] = &anchor{seq: a.Seq, hash: hash, key: a.PublicKey, time: a.Time}
	}
	return nil
}

// fileStart is a file together with the node, sequence number and time of its first record.
type fileStart struct {
	File
	node string
	seq  uint64 // 0 if the file has no chained record
	time time.Time
}

// sortFiles sorts the files into reading order. The files of one node are ordered by the sequence number of their first
// record. Files of different nodes are ordered by that record's time, which matters only if a file mixes nodes.
func sortFiles(files []File) ([]fileStart, error) {
	byNode := map[string][]fileStart{}
	for _, f := range files {
		s, err := findStart(f)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", f.Name, err)
		}
		byNode[s.node] = append(byNode[s.node], s)
	}
	var lists [][]fileStart
	for _, list := range byNode {
		slices.SortFunc(list, func(a, b fileStart) int {
			return cmp.Or(cmp.Compare(a.seq, b.seq), cmp.Compare(a.Name, b.Name))
		})
		lists = append(lists, list)
	}
	var all []fileStart
	for len(lists) > 0 {
		next := 0
		for i := range lists {
			a, b := lists[i][0], lists[next][0]
			if cmp.Or(a.time.Compare(b.time), cmp.Compare(a.node, b.node)) < 0 {
				next = i
			}
		}
		all = append(all, lists[next][0])
		if lists[next] = lists[next][1:]; len(lists[next]) == 0 {
			lists = slices.Delete(lists, next, next+1)
		}
	}
	return all, nil
}

// findStart determines where f belongs in the trail. It uses the first record that a later record links to, so that a
// damaged first line does not put the file in the wrong place.
func findStart(f File) (fileStart, error) {
	s := fileStart{File: f}
	in, err := f.Open()
	if err != nil {
		return s, err
	}
	defer in.Close()
	var seen []line
	for l := range lines(in, &err) {
		got, bad := parse(l.text)
		if bad != nil {
			continue
		}
		for _, before := range seen {
			if before.node == got.node && before.link.Seq+1 == got.link.Seq && before.link.Hash == got.link.Prev {
				s.node, s.seq, s.time = before.node, before.link.Seq, before.time
				return s, nil
			}
		}
		if seen = append(seen, got); len(seen) == lookahead {
			break
		}
	}
	if len(seen) > 0 {
		s.node, s.seq, s.time = seen[0].node, seen[0].link.Seq, seen[0].time
	}
	return s, err
}

// rawLine is a line without its newline, truncated to maxLine bytes.
type rawLine struct {
	number    int
	text      []byte // valid until the next line is read
	long      bool   // whether the line had more than maxLine bytes
	noNewline bool   // whether the file ends without a newline after this line
}

// lines iterates over the lines of in. A read error is stored in *failed.
func lines(in io.Reader, failed *error) func(yield func(rawLine) bool) {
	return func(yield func(rawLine) bool) {
		r := bufio.NewReaderSize(in, 16<<10)
		var buf []byte
		for number := 1; ; number++ {
			l := rawLine{number: number}
			buf = buf[:0]
			for {
				part, err := r.ReadSlice('\n')
				if len(buf) <= maxLine {
					buf = append(buf, part...)
				}
				if err == nil {
					break
				}
				if err == io.EOF {
					l.noNewline = true
					break
				}
				if err != bufio.ErrBufferFull {
					*failed = fmt.Errorf("line %d: %w", number, err)
					return
				}
			}
			if l.noNewline && len(buf) == 0 {
				return
			}
			l.text = bytes.TrimSuffix(buf, []byte{'\n'})
			if l.long = len(l.text) > maxLine; l.long {
				l.text = l.text[:maxLine]
			}
			if !yield(l) || l.noNewline {
				return
			}
		}
	}
}

// verifyFile verifies one file. A line that is not a record is attributed to the node that wrote the previous record in
// the file. If there is no previous record, the next record decides.
func (v *verifier) verifyFile(f fileStart) (err error) {
	in, err := f.Open()
	if err != nil {
		return err
	}
	defer in.Close()
	var current *node
	var early *badLines
	for raw := range lines(in, &err) {
		at := place{f.Name, raw.number}
		got, bad := parse(raw.text)
		if raw.long {
			bad = errLineTooLong
		}
		if got.altered && current != nil && v.nodes[got.node] == nil {
			got.node = current.result.Name // An unknown node name in an altered line may be the alteration itself.
		}
		if bad == nil || bad == errUnchained && current == nil {
			n, err := v.node(got.node)
			if err != nil {
				return err
			}
			if bad == errUnchained && n.last == nil {
				n.noteUnchained(at, early)
				early = nil
				continue
			}
			if bad == nil {
				n.bad, early = n.bad.join(early), nil
				n.add(&record{place: at, line: got})
				current = n
				continue
			}
		}
		lines := &badLines{place: at, why: bad, count: 1, noNewline: raw.noNewline, corrupt: bad != errTruncatedLine}
		if current != nil {
			current.bad = current.bad.join(lines)
		} else {
			early = early.join(lines)
		}
	}
	switch {
	case early == nil:
	case early.unfinished():
		v.remarks = append(v.remarks, fmt.Sprintf("%s: %v: it was being written, or the node died", f.Name, early.why))
	default:
		n, err := v.node("")
		if err != nil {
			return err
		}
		n.bad = n.bad.join(early)
	}
	return err
}

func (v *verifier) node(name string) (*node, error) {
	n := v.nodes[name]
	if n == nil {
		if len(v.nodes) == maxNodes {
			return nil, fmt.Errorf("the files name more than %d nodes: give fewer at once", maxNodes)
		}
		n = &node{result: Node{Name: name, Remarks: []Finding{}}, options: &v.options, anchor: v.anchors[name]}
		if n.anchor != nil {
			n.key = n.anchor.key
		}
		if c := v.options.Checkpoint; c != nil {
			n.cluster = c.ClusterID
		}
		v.nodes[name] = n
	}
	return n, nil
}

func (v *verifier) report() *Report {
	r := &Report{Nodes: []Node{}, Remarks: append([]string{}, v.remarks...)}
	for _, n := range v.nodes {
		n.finish()
		r.Nodes = append(r.Nodes, n.result)
	}
	slices.SortFunc(r.Nodes, func(a, b Node) int { return cmp.Compare(a.Name, b.Name) })
	if v.options.Checkpoint == nil {
		r.Remarks = append(r.Remarks, "nothing vouches for the end of the trail, nor for the nodes' keys: records cut off at the end are not missed; give a checkpoint")
		return r
	}
	for _, a := range v.options.Checkpoint.Anchors {
		if v.nodes[a.Node] == nil {
			r.Remarks = append(r.Remarks, fmt.Sprintf("no file is of node %s, of which the checkpoint names record %d", a.Node, a.Seq))
		}
	}
	return r
}
