package fsm

import (
	"bytes"
	"fmt"
	"io"
)

// This file writes and reads snapshots that only carry records, and that no node ever holds as its state.

// RecordWriter writes a snapshot of the first level, one record at a time. It keeps no more than a section in memory.
type RecordWriter struct {
	sections sectionWriter
	hasher   hasher
	meta     []byte
	sum      sum
}

// NewRecordWriter begins a snapshot with the epoch, index and log time of s. The caller must add exactly s.Records
// records, in order of kind and id.
func NewRecordWriter(w io.Writer, s Summary) *RecordWriter {
	meta := appendArray(nil, 7)
	meta = appendUint(meta, s.Epoch)
	meta = appendUint(meta, s.Index)
	meta = appendUint(meta, uint64(s.LogTime))
	meta = new(tables).appendFloors(meta)
	meta = appendUint(meta, s.Records)
	meta = appendUint(meta, 0) // scopes
	meta = appendUint(meta, 0) // remembered transactions

	_, err := w.Write(snapshotHead())
	sections := sectionWriter{w: w, buf: append(make([]byte, sectionHeaderSize), meta...), err: err}
	sections.flush(sectionMeta)
	return &RecordWriter{sections: sections, meta: meta}
}

// Add writes a live record at its first revision.
func (w *RecordWriter) Add(ref Ref, term uint32, body []byte) error {
	e := newEntry(1, term, false, 0, body, nil)
	w.sum.add(w.hasher.hashRecord(ref.Kind, ref.ID, e))
	w.sections.buf = e.append(w.sections.buf, ref.Kind, ref.ID)
	w.sections.flushIfFull(sectionRecords)
	return w.sections.err
}

// Finish ends the snapshot, and returns its digest.
func (w *RecordWriter) Finish() ([32]byte, error) {
	w.sections.flush(sectionRecords)
	digest := stateDigest(w.sum, w.meta)
	w.sections.buf = appendBytes(w.sections.buf, digest[:])
	w.sections.flush(sectionEnd)
	return digest, w.sections.err
}

// LocateBodies returns a reader for the body of each record of a kind, in the order of the snapshot. It checks the hash
// of each section, which is less than VerifySnapshot does.
func LocateBodies(snapshot *io.SectionReader, kind Kind) ([]*io.SectionReader, error) {
	r := io.NewSectionReader(snapshot, 0, snapshot.Size())
	if err := readHead(r); err != nil {
		return nil, err
	}
	var bodies []*io.SectionReader
	var s section
	start := int64(len(snapshotMagic) + 2)
	for number := uint32(0); start < r.Size(); number++ {
		s.read(r, number).decode()
		if s.err != nil {
			return nil, fmt.Errorf("%w: section %d: %w", ErrSnapshot, number, s.err)
		}
		at := 0
		for _, record := range s.records {
			if record.Kind == kind {
				at += bytes.Index(s.raw[at:], record.Body) // An earlier occurrence of the same bytes would do as well.
				bodies = append(bodies, io.NewSectionReader(snapshot, start+int64(at), int64(len(record.Body))))
			}
		}
		start += int64(len(s.raw))
	}
	return bodies, nil
}
