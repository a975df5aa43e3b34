package fsm

import (
	"bytes"
	"fmt"
	"io"
)

// This file writes and reads snapshots that only carry records, and that no node ever holds as its state.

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
