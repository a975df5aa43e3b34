package audit

import "errors"

const (
	// maxBuffered is how many bytes a stream is assumed to hold without having stored them: the socket buffers of both
	// hosts, which Linux grows to 4 and 32 MiB, and the collector's queue. Time is no bound, because the kernel of a
	// hung collector keeps acknowledging data.
	maxBuffered = 64 << 20
	markEvery   = 1 << 20 // bytes
)

var errDisconnected = errors.New("the collector closed the connection")

// connected is a Sink that sends records over a connection, whose end can lose records that Write had accepted. After
// such an end, the sink must either fail a Write or report it through Disconnected, so that it gets a notice.
type connected interface {
	// Disconnected reports, once, that the connection has ended and that the next Write will make a new one. It is not
	// called during a Write, and must not block.
	Disconnected() bool
	// Drain ends the connection, and reports whether the receiver has read everything. Only Close follows it.
	Drain() bool
}

// isFile reports whether a sink stores records in a regular file. Every other sink is a stream.
func isFile(s Sink) bool {
	if f, ok := s.(interface{ isFile() bool }); ok {
		return f.isFile()
	}
	_, ok := s.(chainEndFinder)
	return ok
}

// streamBuffer tracks which records may still be in a stream's buffers.
type streamBuffer struct {
	confirmed uint64   // the last record that has left them
	marks     []uint64 // later records, at least markEvery bytes apart
	bytes     int      // written since the last mark
}

// add accounts for an accepted batch. After a gap, the count starts again: the notice can be lost too, and the next
// notice must then cover both losses.
func (s *streamBuffer) add(b *batch, afterGap bool) {
	if afterGap {
		s.marks, s.bytes = nil, 0
	}
	if s.bytes += len(b.Lines); s.bytes >= markEvery {
		s.marks, s.bytes = append(s.marks, b.lastPos.seq), 0
	}
	if len(s.marks) > maxBuffered/markEvery {
		s.confirmed, s.marks = s.marks[0], s.marks[1:]
	}
}

// noteDisconnects opens an empty gap for each idle sink whose connection has ended. Its next batch then begins with a
// notice instead of failing. The caller must hold mu.
func (l *Log) noteDisconnects() {
	for _, m := range l.sinks {
		if c, ok := m.sink.(connected); ok && m.writing == nil && len(m.queue) == 0 && c.Disconnected() {
			m.markMissedFrom(l.seq+1, errDisconnected)
		}
	}
}
