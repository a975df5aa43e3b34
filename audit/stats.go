package audit

import "time"

// Stats is a snapshot of the state of a Log.
type Stats struct {
	Seq      uint64    // sequence number of the last record that enough sinks have accepted
	HeadSeq  uint64    // sequence number of the last record that a signature covers; 0 if none since startup
	HeadTime time.Time // time of that signature
	Blocked  bool      // Records cannot be written, so all requests are refused.
	Folded   uint64    // refusals since startup that were aggregated into summary records
	Sinks    []SinkStats

	HasFile    bool  // at least one sink is a regular file
	StateError error // why the state file could not be saved, or nil
}

// SinkStats is the state of one sink.
type SinkStats struct {
	Name string
	// Beside is the file that the sink writes because the one in Name is another node's, or "".
	Beside string
	// Healthy is true if the last write succeeded and no write hangs. After the sink has missed records, it is false
	// until the sink has accepted the record that reports the gap.
	Healthy   bool
	Records   uint64 // records acknowledged since startup
	Missed    uint64 // records missed since startup
	Queue     int    // records that are waiting or being written
	LastError error  // error of the last write, or a problem with the sink's files; nil if none
}

// Stats returns the current state of the log.
func (l *Log) Stats() Stats {
	s := Stats{Blocked: l.blocked.Load() != nil, Folded: l.refusals.summarizedCount()}
	l.mu.Lock()
	defer l.mu.Unlock()
	s.Seq, s.HeadSeq, s.HeadTime = l.ackedSeq, l.headSeq, l.headTime
	s.HasFile = l.hasFile()
	if err := l.state.err.Load(); err != nil {
		s.StateError = *err
	}
	for _, m := range l.sinks {
		st := SinkStats{Name: m.name, Healthy: m.lastErr == nil && !m.hung && m.gapStart == 0, Records: m.numAccepted,
			Missed: m.numMissed, LastError: m.lastErr}
		if f, ok := m.sink.(*FileSink); ok && f.insteadOf != "" {
			st.Beside = f.path
		}
		for _, b := range m.queue {
			st.Queue += len(b.Ends)
		}
		if m.writing != nil {
			st.Queue += len(m.writing.Ends)
		}
		if t, ok := m.sink.(interface{ Trouble() error }); ok && st.LastError == nil {
			st.LastError = t.Trouble()
		}
		s.Sinks = append(s.Sinks, st)
	}
	return s
}

// FileIsBehind reports whether the first sink, which searches read, is failing while other sinks accept records.
func (l *Log) FileIsBehind() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	own := l.sinks[0]
	return (own.gapStart != 0 || own.hung) && own.lastAccepted.seq < l.ackedSeq
}
