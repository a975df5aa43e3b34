package fsm

import (
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"io"
	"math"
	"slices"
)

// section is one section of a snapshot that is being read. A section can be decoded from its bytes alone, so several
// sections are decoded in parallel.
type section struct {
	number  uint32
	raw     []byte // head | payload | hash
	err     error
	records []decodedRecord
	memos   []decodedMemo
	hasher

	withEntries bool // whether to copy each record into an entry
}

type decodedRecord struct {
	Ref
	Record          // The body points into the section's bytes.
	entry  *entry   // nil unless section.withEntries is set
	hash   [32]byte // the record's contribution to the state digest
	bodyAt int      // the offset of the body in the section
}

type decodedMemo struct {
	*memo
	hash [32]byte
}

func (s *section) kind() byte { return s.raw[0] }

func (s *section) payload() *reader {
	return &reader{data: s.raw[sectionHeaderSize : len(s.raw)-sha256.Size]}
}

// read reads the next section from r into s, reusing s's buffers.
func (s *section) read(r io.Reader, number uint32) *section {
	s.number, s.records, s.memos = number, s.records[:0], s.memos[:0]
	s.raw = slices.Grow(s.raw[:0], sectionHeaderSize)[:sectionHeaderSize]
	if _, s.err = io.ReadFull(r, s.raw); s.err != nil {
		return s
	}
	length := binary.BigEndian.Uint32(s.raw[5:])
	if binary.BigEndian.Uint32(s.raw[1:]) != number || length == 0 || length > maxSectionSize {
		s.err = errors.New("its header is damaged")
		return s
	}
	rest := int(length) + sha256.Size
	s.raw = slices.Grow(s.raw, rest)[:sectionHeaderSize+rest]
	_, s.err = io.ReadFull(r, s.raw[sectionHeaderSize:])
	return s
}

// decode verifies the section's hash, and decodes the records or remembered transactions in the section.
func (s *section) decode() *section {
	switch end := len(s.raw) - sha256.Size; {
	case s.err != nil:
	case sha256.Sum256(s.raw[:end]) != [32]byte(s.raw[end:]):
		s.err = errors.New("its hash does not match")
	case s.kind() == sectionRecords:
		s.err = s.payload().readUntilEnd(s.decodeRecord)
	case s.kind() == sectionMemos:
		s.err = s.payload().readUntilEnd(s.decodeMemo)
	}
	return s
}

// readUntilEnd calls read repeatedly until the input is consumed.
func (r *reader) readUntilEnd(read func(*reader) error) error {
	for len(r.data) > 0 {
		if err := read(r); err != nil {
			return err
		}
	}
	return r.err
}

func (s *section) decodeRecord(r *reader) error {
	start := r.data
	r.tuple(8)
	kind := Kind(r.uint(math.MaxUint8))
	id := ID(r.bytes(1, MaxID))
	revision := r.uint(maxRevision)
	term := uint32(r.uint(math.MaxUint32))
	deleted := r.bool()
	stamp := int64(r.uint(maxTime))
	body := r.bytes(1, kind.maxBody())
	bodyAt := len(s.raw) - sha256.Size - len(r.data) - len(body)
	scopes := readList(r, MaxScopes, (*ScopeID).read)
	if r.err != nil {
		return r.err
	}
	if err := checkRecord(kind, id, revision, term, body, scopes); err != nil {
		return err
	}
	if deleted && len(scopes) > 1 {
		return errors.New("a tombstone has several owners")
	}
	d := decodedRecord{
		Ref:    Ref{kind, id},
		Record: Record{Revision: revision, Term: term, Deleted: deleted, Stamp: stamp, Body: body, Scopes: scopes},
		hash:   s.hashEncodedRecord(start[:len(start)-len(r.data)]),
		bodyAt: bodyAt,
	}
	if s.withEntries {
		d.entry = newEntry(revision, term, deleted, stamp, body, scopes).forKind(kind)
	}
	s.records = append(s.records, d)
	return nil
}

func (s *section) decodeMemo(r *reader) error {
	r.tuple(6)
	m := new(memo)
	r.fixed(m.id[:])
	r.fixed(m.request[:])
	m.index = r.uint(math.MaxUint64)
	m.stamp = int64(r.uint(maxTime))
	m.long = r.bool()
	m.refs = readList(r, MaxWrites, (*Ref).read)
	if r.err != nil {
		return r.err
	}
	s.memos = append(s.memos, decodedMemo{m, s.hashMemo(m)})
	return each(m.refs, func(ref *Ref) error { return checkRef(ref.Kind, ref.ID) })
}

func (r *Ref) read(d *reader) {
	d.tuple(2)
	r.Kind = Kind(d.uint(math.MaxUint8))
	r.ID = ID(d.bytes(1, MaxID))
}
