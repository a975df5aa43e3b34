package fsm

import "io"

// Summary describes a state without its records.
type Summary struct {
	Epoch, Index uint64
	LogTime      int64
	Level        uint32
	Records      uint64 // tombstones included
	Keys         uint64 // live records of KindKey
	Digest       [32]byte
}

// Summary returns the summary of the view's state.
func (v *View) Summary() Summary {
	s := Summary{Epoch: v.Epoch(), Index: v.Index(), LogTime: v.LogTime(), Level: v.Level(), Digest: v.Digest()}
	for _, table := range v.t.records {
		s.Records += uint64(table.Len())
	}
	v.t.records[KindKey].All(func(_ ID, e *entry) bool {
		if !e.deleted() {
			s.Keys++
		}
		return true
	})
	return s
}

// VerifySnapshot reads a snapshot and verifies every section, every record, the counts and the digest. It keeps no
// record in memory.
func VerifySnapshot(r io.Reader) (Summary, error) {
	return ScanSnapshot(r, func(Ref, Record) error { return nil })
}

// ScanSnapshot is like VerifySnapshot, and calls visit for each record and tombstone, in order of kind and id. The
// record's body is valid only during the call, and the snapshot may still turn out to be damaged. An error from visit
// ends the scan, and is wrapped in the returned error.
func ScanSnapshot(r io.Reader, visit func(Ref, Record) error) (Summary, error) {
	var s Summary
	rs := &restorer{state: newState(0), skipMemos: true, visit: func(ref Ref, r Record) error {
		s.Records++
		switch {
		case ref.Kind == KindKey && !r.Deleted:
			s.Keys++
		case ref.Kind == KindLevel:
			s.Level = max(s.Level, levelOf(ref.ID))
		}
		return visit(ref, r)
	}}
	if err := rs.read(r); err != nil {
		return Summary{}, err
	}
	s.Epoch, s.Index, s.LogTime, s.Digest = rs.epoch, rs.index, rs.logTime, rs.digest
	s.Level = max(s.Level, FirstLevel)
	return s, nil
}
