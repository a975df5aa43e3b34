package backup

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"path/filepath"
	"slices"

	"github.com/fxamacker/cbor/v2"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/internal/platform"
	"github.com/lockstep-kms/lockstep/internal/text"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/server/backup/archive"
	"github.com/lockstep-kms/lockstep/server/backup/store"
)

const marksID fsm.ID = "backups" // the KindRestore record that holds the marks

const (
	eventMarks = "backups.marked"
	maxSpans   = 1024 // per list, so that the marks fit into a record
)

// MarksFileName is the name of the file in the data directory that keeps a node's marks.
const MarksFileName = "backup-marks"

var errDamagedMarks = errors.New("the file is damaged, so this node removes no backups. Merge any backups from " +
	"before a revert of the nodes, then delete the file")

// span selects the states of an epoch whose log time is from From to To, inclusive.
type span struct {
	_        struct{} `cbor:",toarray"`
	Epoch    uint64
	From, To int64
	Index    uint64 // if not 0, only the state with this index
	SetBack  uint64 // see fsm.Pause
}

func spanOf(epoch, index uint64, logTime int64) span {
	return span{Epoch: epoch, From: logTime, To: logTime, Index: index}
}

func (s span) has(m *archive.Manifest) bool {
	return s.Epoch == m.Epoch && s.From <= m.LogTime && m.LogTime <= s.To && (s.Index == 0 || s.Index == m.Index)
}

func anyHas(all []span, m *archive.Manifest) bool {
	return slices.ContainsFunc(all, func(s span) bool { return s.has(m) })
}

// union returns the latest spans of both lists, in order.
func union(a, b []span, limit int) []span {
	all := slices.Concat(a, b)
	slices.SortFunc(all, func(x, y span) int {
		return cmp.Or(cmp.Compare(x.Epoch, y.Epoch), cmp.Compare(x.From, y.From), cmp.Compare(x.To, y.To),
			cmp.Compare(x.Index, y.Index), cmp.Compare(x.SetBack, y.SetBack))
	})
	all = slices.Compact(all)
	return all[max(0, len(all)-limit):]
}

// marks says which backups have changes that the cluster has lost. See DESIGN.md.
type marks struct {
	Pauses    []span `cbor:"1,keyasint,omitempty"` // log time that this history has skipped
	Ahead     []span `cbor:"2,keyasint,omitempty"` // backups that were found to be ahead
	Merged    []span `cbor:"3,keyasint,omitempty"` // states that were merged completely
	LastMerge []span `cbor:"4,keyasint,omitempty"` // the epoch and index at which the last merge ended, if any
}

func (m marks) with(o marks) marks {
	return marks{union(m.Pauses, o.Pauses, fsm.MaxPauses), union(m.Ahead, o.Ahead, maxSpans),
		union(m.Merged, o.Merged, maxSpans), union(m.LastMerge, o.LastMerge, 1)}
}

func (m marks) encode() []byte {
	body, _ := cbor.Marshal(m) // Lists of numbers always encode.
	return body
}

func decodeMarks(body []byte) (m marks, err error) {
	if body != nil {
		err = cbor.Unmarshal(body, &m)
	}
	return m, err
}

// savedMarks is the content of a node's file. Releases before 9 ignore the checksum, and write none.
type savedMarks struct {
	marks
	Sum *uint32 `cbor:"5,keyasint,omitempty"`
}

func (m marks) checksum() uint32 {
	return crc32.Checksum(m.encode(), crc32.MakeTable(crc32.Castagnoli))
}

func (m marks) encodeFile() []byte {
	body, _ := cbor.Marshal(savedMarks{m, new(m.checksum())})
	return body
}

// readMarksFile returns no marks for a missing file.
func readMarksFile(path string) (m marks, body []byte, err error) {
	body, err = text.ReadFile(path, text.MaxFileBytes)
	if errors.Is(err, fs.ErrNotExist) {
		return marks{}, nil, nil
	} else if err != nil {
		return marks{}, nil, err
	}

	var saved savedMarks
	err = cbor.Unmarshal(body, &saved)
	if err != nil || (saved.Sum != nil && *saved.Sum != saved.checksum()) {
		return marks{}, nil, errDamagedMarks
	}
	return saved.marks, body, nil
}

// CheckMarksFile verifies the marks in a data directory. The error includes the remedy.
func CheckMarksFile(dir string) error {
	path := filepath.Join(dir, MarksFileName)
	if _, _, err := readMarksFile(path); err != nil {
		return fmt.Errorf("%s: %w", path, err)
	}
	return nil
}

// repaired removes each pause that contains the state's own log time. It comes from a damaged file of a release before
// 9, and would mark every new backup. The backups that only it has marked count as merged, because other nodes would
// bring a removed mark back. An intact copy of the pause may be among the others.
func (m marks) repaired(v *fsm.View, others ...span) marks {
	setBack, _ := v.Revision(fsm.KindRestore, fsm.SetBackID)
	now := &archive.Manifest{Epoch: v.Epoch(), LogTime: v.LogTime()}
	isWrong := func(p span) bool { return p.SetBack == setBack && p.has(now) }
	all := m.Pauses
	m.Pauses = slices.DeleteFunc(slices.Clone(all), isWrong)
	intact := slices.DeleteFunc(slices.Concat(all, others), isWrong)

	var add marks
	for _, wrong := range all {
		if !isWrong(wrong) {
			continue
		}
		if !slices.ContainsFunc(intact, func(p span) bool { return p.From == wrong.From }) {
			wrong.To = now.LogTime - 1 // Its real end is unknown, so every earlier backup in it may be ahead.
			add.Pauses = append(add.Pauses, wrong)
			continue
		}

		for _, s := range m.Ahead {
			marked := &archive.Manifest{Epoch: s.Epoch, LogTime: s.From}
			if wrong.has(marked) && !anyHas(intact, marked) && s.Index <= v.Index() {
				add.Merged = append(add.Merged, s)
			}
		}
	}
	return m.with(add)
}

func marksIn(v *fsm.View) (marks, error) {
	r, _ := v.Get(fsm.KindRestore, marksID)
	m, err := decodeMarks(r.Body)
	return m.repaired(v), err
}

// Merges are the states that a cluster has merged completely.
type Merges []span

// Has reports whether a backup's state is among them.
func (all Merges) Has(m *archive.Manifest) bool { return anyHas(all, m) }

// ReadMerges verifies a whole backup, and returns the merges that it records.
func ReadMerges(ctx context.Context, p store.Store, name string) (Merges, error) {
	h, err := readHistory(ctx, p, name)
	return h.Merged, err
}

func readHistory(ctx context.Context, p store.Store, name string) (history, error) {
	c, err := p.Open(ctx, name)
	if err != nil {
		return history{}, err
	}
	defer c.Close()
	f, err := archive.Open(c, c.Size())
	if err != nil {
		return history{}, err
	}
	found := history{oldest: &f.Manifest}
	err = f.Manifest.Scan(f.Snapshot(), func(ref fsm.Ref, r fsm.Record) (err error) {
		if err := ctx.Err(); err != nil { // Reading a file ignores the context.
			return err
		}
		if ref.Kind == fsm.KindRestore && ref.ID == marksID {
			found.marks, err = decodeMarks(r.Body)
		} else if ref.Kind == fsm.KindRestore && ref.ID == fsm.SetBackID {
			found.setBack = r.Revision
		}
		return err
	})
	if err != nil {
		return history{}, err
	}
	return found, nil
}

// mark adds to this node's marks, and returns them together with the cluster's. The result is usable after an error,
// but may be incomplete or not durable.
func (k *Keeper) mark(add marks) (marks, error) {
	for _, p := range k.FSM.Pauses() {
		add.Pauses = append(add.Pauses, span{Epoch: p.Epoch, From: p.After + 1, To: p.Before - 1, SetBack: p.SetBack})
	}
	k.marking.Lock()
	defer k.marking.Unlock()
	saved, body, err := readMarksFile(k.MarksFile)
	k.marks = k.marks.with(saved).with(add)
	v := k.FSM.View()
	r, _ := v.Get(fsm.KindRestore, marksID)
	shared, unreadable := decodeMarks(r.Body)
	err = errors.Join(err, unreadable)
	all := shared.with(k.marks).repaired(v)
	k.marks = k.marks.repaired(v, shared.Pauses...)
	if next := k.marks.encodeFile(); err == nil && !bytes.Equal(next, body) {
		err = platform.ReplaceFile(k.MarksFile, next)
	}
	return all, err
}

// replicate adds to the cluster's marks.
func (k *Keeper) replicate(ctx context.Context, add marks) (err error) {
	for range 5 { // Other nodes may be adding theirs.
		v := k.FSM.View()
		old, _ := v.Get(fsm.KindRestore, marksID)
		shared, unreadable := decodeMarks(old.Body)
		body := shared.with(add).repaired(v).encode()
		if unreadable != nil || bytes.Equal(body, old.Body) {
			return unreadable
		}
		_, err = k.write(ctx, eventMarks, []fsm.Guard{{Kind: fsm.KindRestore, ID: marksID, Revision: old.Revision}},
			fsm.Write{Kind: fsm.KindRestore, ID: marksID, Revision: v.NextRevision(fsm.KindRestore, marksID),
				Body: body})
		if kms.CodeOf(err) != kms.CodeConflict {
			break
		}
	}
	return err
}

// AfterMerge implements service.Cluster. The merge is already committed, so a failure is only logged. At worst, its
// source stays marked as ahead.
func (k *Keeper) AfterMerge(ctx context.Context, from *fsm.View, complete bool) {
	v := k.FSM.View()
	add := marks{LastMerge: []span{{Epoch: v.Epoch(), Index: v.Index()}}}
	if complete {
		add.Merged = historyOf(from)
	}
	err := k.replicate(ctx, add)
	if err == nil {
		return
	}
	_, unsaved := k.mark(add) // The schedule replicates them before its next backup, if it can.
	k.merges.Add(1)
	if err = errors.Join(err, unsaved); err != nil {
		k.Logger.WarnContext(ctx, "the merge could not be recorded in the backup marks", "error", err)
	}
}

// historyOf selects a state and its known predecessors. It leaves out what that history had lost itself.
func historyOf(v *fsm.View) []span {
	all := []span{spanOf(v.Epoch(), v.Index(), v.LogTime())}
	theirs, err := marksIn(v)
	first := slices.IndexFunc(theirs.Pauses, func(p span) bool { return p.Epoch == v.Epoch() })
	if err != nil || first < 0 {
		return all
	}
	from := theirs.Pauses[first].From
	for _, hole := range union(theirs.Pauses, append(theirs.Ahead, all[0]), 2*maxSpans) {
		if hole.Epoch != v.Epoch() || hole.From > v.LogTime() {
			continue
		}
		if from < hole.From {
			all = append(all, span{Epoch: hole.Epoch, From: from, To: hole.From - 1})
		}
		from = max(from, hole.To+1)
	}
	return all
}
