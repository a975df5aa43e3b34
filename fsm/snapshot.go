package fsm

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math"
	"slices"

	"github.com/hashicorp/raft"

	"github.com/lockstep-kms/lockstep/internal/parallel"
)

// A snapshot is
//
//	magic "LOCKSTEP-STATE" 14 | version 2 | section...
//
// and a section
//
//	type 1 | number 4 | length 4 | payload | SHA-256(type | number | length | payload) 32
//
// Numbers count from 0 and are big-endian, as version and length. The payloads are CBOR values, in
// this order of sections; those in parentheses come as often as needed, none at all included:
//
//	meta       [epoch, index, log time, [floor...], records, scopes, remembered transactions]
//	(records)  [kind, id, revision, term, deleted, stamp, body, [scope 16...]]... by kind and id
//	(scopes)   [id 16, revision, members]...                                      by id
//	(memory)   [id 16, request 32, index, stamp, long, [[kind, id]...]]...        short ones first, then by age
//	end        digest 32
//
// What the tables hold once is not written twice: term counts, tombstone order and the sum of the
// digest are made anew from the records, and so are the scopes' members, to be compared.
const (
	snapshotMagic   = "LOCKSTEP-STATE"
	snapshotVersion = 1

	sectionMeta    = 1
	sectionRecords = 2
	sectionScopes  = 3
	sectionMemory  = 4
	sectionEnd     = 5

	sectionTarget = 256 << 10                 // a section is closed when it gets larger than this
	sectionMax    = sectionTarget + 2*MaxBody // no section is larger

	sectionHead = 1 + 4 + 4
)

// ErrSnapshot is what every error of a damaged or foreign snapshot wraps.
var ErrSnapshot = errors.New("fsm: the snapshot is damaged or not of this release")

// VerifySnapshot reads a snapshot and checks all of it: every section, every record, the counts and
// the digest. Of the state it keeps the ids and the seal configuration; other records have no body in
// the view that it returns.
func VerifySnapshot(r io.Reader) (*View, error) {
	s, err := readSnapshot(r, 0, func(kind Kind, e *entry) *entry {
		switch {
		case kind == KindSealConfig:
			return e
		case e.deleted():
			return &deadHusk
		}
		return &husk
	})
	if err != nil {
		return nil, err
	}
	return s.snapshot(), nil
}

// The husks stand for entries of which only the id is kept.
var husk, deadHusk = *newEntry(0, 0, false, 0, nil, nil), *newEntry(0, 0, true, 0, nil, nil)

// whole keeps entries as they are.
func whole(_ Kind, e *entry) *entry { return e }

// snapshot is a raft.FSMSnapshot.
type snapshot struct{ view *View }

// Persist writes the snapshot, while commands go on being applied.
func (s *snapshot) Persist(sink raft.SnapshotSink) error {
	if err := s.view.WriteSnapshot(sink); err != nil {
		return errors.Join(err, sink.Cancel())
	}
	return sink.Close()
}

// Release has nothing to release.
func (s *snapshot) Release() {}

// WriteSnapshot writes the state, while commands go on being applied.
func (v *View) WriteSnapshot(w io.Writer) error {
	t := &v.t
	head := binary.BigEndian.AppendUint16([]byte(snapshotMagic), snapshotVersion)
	if _, err := w.Write(head); err != nil {
		return err
	}
	sw := sectionWriter{w: w, buf: make([]byte, sectionHead, 16<<10)}
	sw.buf = t.appendMeta(sw.buf)
	sw.flush(sectionMeta)
	for kind, table := range t.records {
		table.All(func(id ID, e *entry) bool {
			sw.buf = e.append(sw.buf, Kind(kind), id)
			return sw.full(sectionRecords)
		})
	}
	sw.flush(sectionRecords)
	t.scopes.All(func(id ScopeID, sc scope) bool {
		sw.buf = sc.append(sw.buf, id)
		return sw.full(sectionScopes)
	})
	sw.flush(sectionScopes)
	for _, q := range t.queues {
		q.all(func(m *memo) bool {
			sw.buf = m.append(sw.buf)
			return sw.full(sectionMemory)
		})
	}
	sw.flush(sectionMemory)
	digest := t.digest()
	sw.buf = appendBytes(sw.buf, digest[:])
	sw.flush(sectionEnd)
	return sw.err
}

// sectionWriter collects a section in buf behind room for its head, and writes it.
type sectionWriter struct {
	w      io.Writer
	buf    []byte
	number uint32
	err    error
}

// full flushes when the section is large enough and says whether to go on.
func (s *sectionWriter) full(kind byte) bool {
	if len(s.buf) > sectionTarget {
		s.flush(kind)
	}
	return s.err == nil
}

// flush writes the section, unless it is empty.
func (s *sectionWriter) flush(kind byte) {
	length := len(s.buf) - sectionHead
	if length == 0 || s.err != nil {
		return
	}
	s.buf[0] = kind
	binary.BigEndian.PutUint32(s.buf[1:], s.number)
	binary.BigEndian.PutUint32(s.buf[5:], uint32(length))
	hash := sha256.Sum256(s.buf)
	_, s.err = s.w.Write(append(s.buf, hash[:]...))
	s.buf = s.buf[:sectionHead]
	s.number++
}

// restorer builds a state from sections.
type restorer struct {
	*state
	keep    func(Kind, *entry) *entry // what stays in memory of a record that was checked
	members map[ScopeID]uint64        // counted from the records; emptied by the scopes section

	recordCount, scopeCount, memoCount uint64 // as the meta section says
	digest                             [32]byte

	lastType byte // of a section
	lastKind Kind
	lastID   ID
	lastOf   [2]int64 // stamp of the last memo by class
}

// readHead reads what stands before the sections.
func readHead(r io.Reader) error {
	head := make([]byte, len(snapshotMagic)+2)
	if _, err := io.ReadFull(r, head); err != nil {
		return fmt.Errorf("%w: head: %w", ErrSnapshot, err)
	}
	if !bytes.HasPrefix(head, []byte(snapshotMagic)) {
		return fmt.Errorf("%w: it does not begin as one", ErrSnapshot)
	}
	if v := binary.BigEndian.Uint16(head[len(snapshotMagic):]); v != snapshotVersion {
		return fmt.Errorf("%w: version %d, this release knows %d", ErrSnapshot, v, snapshotVersion)
	}
	return nil
}

// SnapshotTime returns the log time, in ms, of the state in a snapshot. It reads the beginning alone.
func SnapshotTime(r io.Reader) (int64, error) {
	if err := readHead(r); err != nil {
		return 0, err
	}
	rs := &restorer{state: newState(0)}
	err := rs.take(new(section).read(r, 0).decode())
	if err != nil {
		return 0, fmt.Errorf("%w: section 0: %w", ErrSnapshot, err)
	}
	return rs.logTime, nil
}

func readSnapshot(r io.Reader, limit int, keep func(Kind, *entry) *entry) (*state, error) {
	if err := readHead(r); err != nil {
		return nil, err
	}
	rs := &restorer{state: newState(limit), keep: keep, members: map[ScopeID]uint64{}}
	spare := new(section)
	sections := func(yield func(*section) bool) {
		for number, more := uint32(0), true; more; number++ {
			s := spare.read(r, number)
			spare, more = new(section), s.err == nil && s.kind() != sectionEnd
			more = yield(s) && more
		}
	}
	for s := range parallel.Map(sections, (*section).decode) {
		if err := rs.take(s); err != nil {
			return nil, fmt.Errorf("%w: section %d: %w", ErrSnapshot, s.number, err)
		}
		spare = s
	}
	if n, err := io.ReadFull(r, make([]byte, 1)); n != 0 || err != io.EOF {
		return nil, fmt.Errorf("%w: it does not end where it should", ErrSnapshot)
	}
	if err := rs.finish(); err != nil {
		return nil, fmt.Errorf("%w: %w", ErrSnapshot, err)
	}
	return rs.state, nil
}

// take adds a decoded section to the state.
func (rs *restorer) take(s *section) error {
	if s.err != nil {
		return s.err
	}
	if s.kind() < rs.lastType || (s.kind() == sectionMeta) != (rs.lastType == 0) {
		return errors.New("it is not where it belongs")
	}
	rs.lastType = s.kind()
	switch r := s.payload(); s.kind() {
	case sectionMeta:
		return rs.meta(r)
	case sectionRecords:
		return each(s.records, rs.record)
	case sectionScopes:
		return r.all(rs.scope)
	case sectionMemory:
		return each(s.memos, rs.memo)
	case sectionEnd:
		r.fixed(rs.digest[:])
		return r.end()
	}
	return fmt.Errorf("section type %d is not known", s.kind())
}

func each[T any](items []T, take func(*T) error) error {
	for i := range items {
		if err := take(&items[i]); err != nil {
			return err
		}
	}
	return nil
}

func (rs *restorer) meta(r *reader) error {
	r.tuple(7)
	rs.epoch = r.uint(math.MaxUint64)
	rs.index = r.uint(math.MaxUint64)
	rs.logTime = int64(r.uint(maxTime))
	n := r.array(kinds)
	for kind := range n {
		rs.floors[kind] = r.uint(maxRevision)
	}
	if r.err == nil && (n < firstKinds || n > firstKinds && rs.floors[n-1] == 0) {
		r.fail(errShape)
	}
	rs.recordCount = r.uint(math.MaxInt64)
	rs.scopeCount = r.uint(math.MaxInt64)
	rs.memoCount = r.uint(math.MaxInt64)
	return r.end()
}

func (rs *restorer) record(r *readRecord) error {
	if r.stamp > rs.logTime {
		return errBounds
	}
	if r.kind < rs.lastKind || r.kind == rs.lastKind && r.id <= rs.lastID {
		return errors.New("records are out of order")
	}
	rs.lastKind, rs.lastID = r.kind, r.id
	rs.records[r.kind].Load(r.id, rs.keep(r.kind, r.entry))
	rs.noteHashed(r.kind, r.id, r.entry, r.hash)
	rs.recordCount--
	for i := range r.scopes() {
		rs.members[r.scope(i)]++
	}
	return nil
}

func (rs *restorer) scope(r *reader) error {
	r.tuple(3)
	var id ScopeID
	r.fixed(id[:])
	sc := scope{revision: r.uint(rs.index), members: r.uint(math.MaxUint64)}
	if r.err != nil {
		return r.err
	}
	if sc.members == 0 || rs.members[id] != sc.members {
		return fmt.Errorf("scope %v has %d members, counted %d", id, sc.members, rs.members[id])
	}
	delete(rs.members, id)
	rs.putScope(id, sc)
	rs.scopeCount--
	return nil
}

func (rs *restorer) memo(m *readMemo) error {
	if m.index > rs.index || m.stamp > rs.logTime {
		return errBounds
	}
	if m.id == (TxnID{}) || m.stamp < rs.lastOf[class(m.long)] {
		return errors.New("remembered transactions are out of order")
	}
	rs.lastOf[class(m.long)] = m.stamp
	rs.enqueue(m.memo, m.hash)
	rs.memoCount--
	return nil
}

// indexMemos puts the queued memos into their tree, and reports whether their ids all differ. Sorting them first takes less time than finding
// each one's place.
func (rs *restorer) indexMemos() bool {
	type ranked struct {
		head uint64 // of the id
		*memo
	}
	all := make([]ranked, 0, rs.queues[0].n+rs.queues[1].n)
	for _, q := range rs.queues {
		q.all(func(m *memo) bool {
			all = append(all, ranked{binary.BigEndian.Uint64(m.id[:]), m})
			return true
		})
	}
	slices.SortFunc(all, func(a, b ranked) int { return cmp.Compare(a.head, b.head) })
	for _, m := range all {
		rs.memos.Load(m.id, m.memo)
	}
	return rs.memos.Len() == len(all)
}

// finish compares what was counted and computed with what the snapshot says of itself.
func (rs *restorer) finish() error {
	if rs.recordCount != 0 || rs.scopeCount != 0 || rs.memoCount != 0 || len(rs.members) != 0 {
		return errors.New("tables are not as long as it says")
	}
	if !rs.indexMemos() {
		return errors.New("a transaction is remembered twice")
	}
	if rs.state.digest() != rs.digest {
		return errors.New("the state digest does not match")
	}
	return nil
}
