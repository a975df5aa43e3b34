package index

import (
	"github.com/lockstep-kms/lockstep/audit/chain"
)

// A change has several lines: its intent, and then its record (a late one perhaps twice) or a withdrawal. Each is
// indexed as the change's event, and a search uses only the last.

// eventReader parses lines, and replaces intents and withdrawals with the events that they hold.
type eventReader struct {
	chain.Record
	held, withdrawn bool // about the last line that was read
	buf             []byte
}

// read returns the line of the event, or nil if there is none. It is valid until the next call.
func (r *eventReader) read(line []byte) []byte {
	if r.Read(line) != nil {
		return nil
	}
	if r.held = r.HoldsEvent(); !r.held {
		return line
	}
	r.withdrawn = string(r.Name) == chain.EventWithdrawn
	if r.buf = chain.AppendIntended(r.buf[:0], line); r.Read(r.buf) != nil {
		return nil
	}
	return r.buf
}

// readEvent parses a line into s.rec. It returns the line of the event, or nil if there is nothing to show.
func (s *search) readEvent(line []byte) []byte {
	line = s.rec.read(line)
	if line != nil && s.rec.held && (s.rec.withdrawn || s.running != nil && s.running(s.rec.EventID)) {
		return nil
	}
	return line
}

// eventKey identifies an event by its columns alone, so that pairing reads no lines.
type eventKey struct {
	id, request, name uint32
	time              int64
}

func (w *columnReader) eventKey(row int) (eventKey, error) {
	var v [4]uint32
	for i, number := range [...]int{colEventID, colRequestID, colEvent, colTime} {
		column, err := w.column(number)
		if err != nil {
			return eventKey{}, err
		}
		v[i] = columnValue(column, row)
	}
	return eventKey{v[0], v[1], v[2], w.c.baseTime + int64(int32(v[3]))}, nil
}

// hasEvent reports whether the open chunk has the event at or after the given row.
func (w *columnReader) hasEvent(key eventKey, from int) (bool, error) {
	ids, err := w.column(colEventID)
	if err != nil {
		return false, err
	}
	for row := from; row < w.c.rows; row++ {
		if columnValue(ids, row) != key.id {
			continue
		}
		if other, err := w.eventKey(row); err != nil || other == key {
			return err == nil, err
		}
	}
	return false, nil
}

// superseded reports whether a later line has the same event as a row of the open chunk c.
func (s *search) superseded(c *chunk, row int) (bool, error) {
	key, err := s.columnReader.eventKey(row)
	if err != nil || key.id == 0 {
		return false, err
	}
	if readOnly := key.name&1 != 0; readOnly { // Among these, only logins that store a token have an intent.
		codes, err := s.columnReader.column(colError)
		if err != nil || columnValue(codes, row) != hashText([]byte(chain.UnknownOutcome)) {
			return false, err
		}
	}
	if found, err := s.columnReader.hasEvent(key, row+1); found || err != nil {
		return found, err
	}
	for _, f := range s.files {
		// Files are sorted by the time of their first record, which a slow call can put out of order.
		if f != s.log && f.seq <= s.log.seq {
			continue
		}
		for _, chunks := range [][]*chunk{f.chunks, {f.tailChunk}} {
			for _, d := range chunks {
				if d == nil || key.time < d.minTime || key.time > d.maxTime || f == s.log && d.start <= c.start {
					continue
				}
				if found, err := s.laterChunkHas(f, d, key); found || err != nil {
					return found, err
				}
			}
		}
	}
	return false, nil
}

func (s *search) laterChunkHas(f *logFile, c *chunk, key eventKey) (found bool, err error) {
	if s.ahead == nil {
		s.ahead = new(search)
	}
	s.ahead.log = f
	defer s.ahead.close()
	if err = s.ahead.openChunk(c); err == nil {
		found, err = s.ahead.columnReader.hasEvent(key, 0)
	}
	if err != nil {
		s.log = f // The search ends, and this is the index to rebuild.
	}
	return found, err
}
