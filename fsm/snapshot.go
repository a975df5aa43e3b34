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

// A snapshot has this layout, in which a number after a name is its size in bytes:
//
//	magic "LOCKSTEP-STATE" 14 | version 2 | section...
//
// Each section is
//
//	type 1 | number 4 | length 4 | payload | SHA-256(type | number | length | payload) 32
//
// Sections are numbered from 0. The version, number and length are big-endian. Payloads are CBOR values. Sections come
// in the following order, and those in parentheses may occur any number of times, including zero:
//
//	meta       [epoch, index, log time, [floor...], records, scopes, remembered transactions]
//	(records)  [kind, id, revision, term, deleted, stamp, body, [scope 16...]]... by kind and id
//	(scopes)   [id 16, revision, members]...                                      by id
//	(memory)   [id 16, request 32, index, stamp, long, [[kind, id]...]]...        short ones first, then by age
//	end        digest 32
//
// Derived data is not stored. The counts by keyring term, the order of tombstones and the digest's sum are rebuilt from
// the records. The number of records in each scope is also recomputed, and is compared with the stored number.
const (
	snapshotMagic   = "LOCKSTEP-STATE"
	snapshotVersion = 1

	sectionMeta    = 1
	sectionRecords = 2
	sectionScopes  = 3
	sectionMemos   = 4
	sectionEnd     = 5

	sectionTargetSize = 256 << 10                          // a section is closed once it exceeds this size
	maxSectionSize    = sectionTargetSize + 2*MaxValueBody // maximum size of a section

	sectionHeaderSize = 1 + 4 + 4
)

// ErrSnapshot is wrapped by every error about a snapshot that is damaged or that this release cannot read.
var ErrSnapshot = errors.New("fsm: the snapshot is damaged, or this release does not support its format")

// snapshot is a raft.FSMSnapshot.
type snapshot struct{ view *View }

// Persist writes the snapshot to sink. Commands can be applied concurrently.
func (s *snapshot) Persist(sink raft.SnapshotSink) error {
	if err := s.view.WriteSnapshot(sink); err != nil {
		return errors.Join(err, sink.Cancel())
	}
	return sink.Close()
}

// Release implements raft.FSMSnapshot. It does nothing.
func (s *snapshot) Release() {}

func snapshotHead() []byte {
	return binary.BigEndian.AppendUint16([]byte(snapshotMagic), snapshotVersion)
}

// WriteSnapshot writes the view's state to w as a snapshot. Commands can be applied concurrently.
func (v *View) WriteSnapshot(w io.Writer) error {
	t := &v.t
	if _, err := w.Write(snapshotHead()); err != nil {
		return err
	}
	sw := sectionWriter{w: w, buf: make([]byte, sectionHeaderSize, 16<<10)}
	sw.buf = t.appendMeta(sw.buf)
	sw.flush(sectionMeta)
	for kind, table := range t.records {
		table.All(func(id ID, e *entry) bool {
			sw.buf = e.append(sw.buf, Kind(kind), id)
			return sw.flushIfFull(sectionRecords)
		})
	}
	sw.flush(sectionRecords)
	t.scopes.All(func(id ScopeID, sc scope) bool {
		sw.buf = sc.append(sw.buf, id)
		return sw.flushIfFull(sectionScopes)
	})
	sw.flush(sectionScopes)
	for _, q := range t.queues {
		q.all(func(m *memo) bool {
			sw.buf = m.append(sw.buf)
			return sw.flushIfFull(sectionMemos)
		})
	}
	sw.flush(sectionMemos)
	digest := t.digest()
	sw.buf = appendBytes(sw.buf, digest[:])
	sw.flush(sectionEnd)
	return sw.err
}

// sectionWriter buffers and writes sections. The first bytes of buf are reserved for the section's header.
type sectionWriter struct {
	w      io.Writer
	buf    []byte
	number uint32
	err    error
}

// flushIfFull flushes the section if it has reached the target size, and reports whether writing can continue.
func (s *sectionWriter) flushIfFull(kind byte) bool {
	if len(s.buf) > sectionTargetSize {
		s.flush(kind)
	}
	return s.err == nil
}

// flush writes the section, unless it is empty.
func (s *sectionWriter) flush(kind byte) {
	length := len(s.buf) - sectionHeaderSize
	if length == 0 || s.err != nil {
		return
	}
	s.buf[0] = kind
	binary.BigEndian.PutUint32(s.buf[1:], s.number)
	binary.BigEndian.PutUint32(s.buf[5:], uint32(length))
	hash := sha256.Sum256(s.buf)
	_, s.err = s.w.Write(append(s.buf, hash[:]...))
	s.buf = s.buf[:sectionHeaderSize]
	s.number++
}

// restorer verifies the sections of a snapshot and builds a state from them. It can leave parts of the snapshot out of
// the state, and verifies those parts all the same.
type restorer struct {
	*state
	Loading
	load   Load // counted only for Fits
	noRoom bool // Fits has refused

	// visit, if set, receives the records. The state then gets neither records nor scopes.
	visit     func(Ref, Record) error
	skipMemos bool        // leave the remembered transactions out of the state
	abridge   bool        // build an Outline
	upload    *partSharer // set if the snapshot is read from staged parts

	skippedSum   sum                // sum of the hashes of the elements that were left out
	skippedMemos []TxnID            // ids of the remembered transactions that were left out
	scopeSizes   map[ScopeID]uint64 // records counted in each scope; an entry is deleted once it is verified

	meta                               []byte // payload of the meta section
	recordCount, scopeCount, memoCount uint64 // counts from the meta section, decremented as items are read
	digest                             [32]byte

	lastType      byte // type of the previous section
	lastKind      Kind
	lastID        ID
	lastMemoStamp [2]int64 // stamp of the previous memo in each queue
}

// readHead reads and checks the magic and version that precede the sections.
func readHead(r io.Reader) error {
	head := make([]byte, len(snapshotMagic)+2)
	if _, err := io.ReadFull(r, head); err != nil {
		return fmt.Errorf("%w: head: %w", ErrSnapshot, err)
	}
	if !bytes.HasPrefix(head, []byte(snapshotMagic)) {
		return fmt.Errorf("%w: the snapshot header is missing", ErrSnapshot)
	}
	if v := binary.BigEndian.Uint16(head[len(snapshotMagic):]); v != snapshotVersion {
		return fmt.Errorf("%w: found version %d, but this release supports version %d", ErrSnapshot, v, snapshotVersion)
	}
	return nil
}

// SnapshotTime returns the log time, in ms, of the state in a snapshot. It reads only the first section.
func SnapshotTime(r io.Reader) (int64, error) {
	if err := readHead(r); err != nil {
		return 0, err
	}
	rs := &restorer{state: newState(0)}
	err := rs.addSection(new(section).read(r, 0).decode())
	if err != nil {
		return 0, fmt.Errorf("%w: section 0: %w", ErrSnapshot, err)
	}
	return rs.logTime, nil
}

// read reads and verifies a whole snapshot.
func (rs *restorer) read(r io.Reader) error {
	if err := readHead(r); err != nil {
		return err
	}
	rs.scopeSizes = map[ScopeID]uint64{}
	spare := new(section)
	sections := func(yield func(*section) bool) {
		for number, more := uint32(0), true; more; number++ {
			s := spare.read(r, number)
			s.withEntries = rs.visit == nil
			spare, more = new(section), s.err == nil && s.kind() != sectionEnd
			more = yield(s) && more
		}
	}
	for s := range parallel.Map(sections, (*section).decode) {
		if err := rs.addSection(s); err != nil {
			return fmt.Errorf("%w: section %d: %w", ErrSnapshot, s.number, err)
		}
		if rs.upload != nil {
			rs.upload.addSection(s)
		}
		spare = s
	}
	if !rs.Followed && !isAtEnd(r) {
		return fmt.Errorf("%w: the data does not end after the last section", ErrSnapshot)
	}
	if err := rs.finish(); err != nil {
		return fmt.Errorf("%w: %w", ErrSnapshot, err)
	}
	if rs.noRoom {
		return ErrNoRoom
	}
	return nil
}

func isAtEnd(r io.Reader) bool {
	_, err := io.ReadFull(r, make([]byte, 1))
	return err == io.EOF
}

// addSection adds a decoded section to the state.
func (rs *restorer) addSection(s *section) error {
	if s.err != nil {
		return s.err
	}
	if s.kind() < rs.lastType || (s.kind() == sectionMeta) != (rs.lastType == 0) {
		return errors.New("the section is out of order")
	}
	rs.lastType = s.kind()
	switch r := s.payload(); s.kind() {
	case sectionMeta:
		return rs.readMeta(r)
	case sectionRecords:
		return each(s.records, rs.addRecord)
	case sectionScopes:
		return r.readUntilEnd(rs.readScope)
	case sectionMemos:
		return each(s.memos, rs.addMemo)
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

func (rs *restorer) readMeta(r *reader) error {
	rs.meta = bytes.Clone(r.data)
	r.tuple(7)
	rs.epoch = r.uint(math.MaxUint64)
	rs.index = r.uint(math.MaxUint64)
	rs.logTime = int64(r.uint(maxTime))
	n := r.array(numKinds)
	for kind := range n {
		rs.floors[kind] = r.uint(maxRevision)
	}
	if r.err == nil && (n < numKindsRelease1 || n > numKindsRelease1 && rs.floors[n-1] == 0) {
		r.fail(errWrongType)
	}
	rs.recordCount = r.uint(math.MaxInt64)
	rs.scopeCount = r.uint(math.MaxInt64)
	rs.memoCount = r.uint(math.MaxInt64)
	return r.end()
}

func (rs *restorer) addRecord(r *decodedRecord) error {
	if r.Stamp > rs.logTime {
		return errBounds
	}
	if r.Kind < rs.lastKind || r.Kind == rs.lastKind && r.ID <= rs.lastID {
		return errors.New("records are out of order")
	}
	rs.lastKind, rs.lastID = r.Kind, r.ID
	rs.recordCount--
	if !r.Deleted {
		for _, id := range r.Scopes {
			rs.scopeSizes[id]++
		}
	}
	if rs.visit != nil {
		rs.skippedSum.add(r.hash)
		return rs.visit(r.Ref, r.Record)
	}
	rs.keep(r)
	return nil
}

func (rs *restorer) readScope(r *reader) error {
	r.tuple(3)
	var id ScopeID
	r.fixed(id[:])
	sc := scope{revision: r.uint(rs.index), members: r.uint(math.MaxUint64)}
	if r.err != nil {
		return r.err
	}
	if sc.members == 0 || rs.scopeSizes[id] != sc.members {
		return fmt.Errorf("the member counts of scope %v do not match (%d and %d)", id, sc.members, rs.scopeSizes[id])
	}
	delete(rs.scopeSizes, id)
	rs.scopeCount--
	if rs.visit != nil {
		rs.skippedSum.add(rs.hashScope(id, sc))
	} else {
		rs.putScope(id, sc)
	}
	return nil
}

func (rs *restorer) addMemo(m *decodedMemo) error {
	if m.index > rs.index || m.stamp > rs.logTime {
		return errBounds
	}
	if m.id == (TxnID{}) || m.stamp < rs.lastMemoStamp[queueIndex(m.long)] {
		return errors.New("the snapshot's list of recent transactions is out of order")
	}
	rs.lastMemoStamp[queueIndex(m.long)] = m.stamp
	rs.memoCount--
	if rs.skipMemos {
		rs.skippedSum.add(m.hash)
		rs.skippedMemos = append(rs.skippedMemos, m.id)
	} else {
		rs.enqueue(m.memo, m.hash)
	}
	return nil
}

// allDistinct sorts ids and reports whether they all differ.
func allDistinct(ids []TxnID) bool {
	slices.SortFunc(ids, func(a, b TxnID) int { return bytes.Compare(a[:], b[:]) })
	return len(slices.Compact(ids)) == len(ids)
}

// indexMemos inserts the remembered transactions from rs.queues into the tree rs.memos, and reports whether their ids
// are all distinct. It sorts the transactions first, because loading a tree in order is faster than searching for each
// position.
func (rs *restorer) indexMemos() bool {
	type ranked struct {
		head uint64 // first 8 bytes of the id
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

// finish checks the computed counts and digest against the values stored in the snapshot.
func (rs *restorer) finish() error {
	if rs.recordCount != 0 || rs.scopeCount != 0 || rs.memoCount != 0 || len(rs.scopeSizes) != 0 {
		return errors.New("the number of entries does not match the counts stored in the snapshot")
	}
	if !rs.indexMemos() || !allDistinct(rs.skippedMemos) {
		return errors.New("the snapshot lists the same transaction twice")
	}
	total := rs.sum
	total.add([32]byte(rs.skippedSum.append(nil)))
	if stateDigest(total, rs.meta) != rs.digest {
		return errors.New("the state digest does not match")
	}
	return nil
}
