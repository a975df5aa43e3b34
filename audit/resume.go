package audit

import (
	"errors"
	"slices"
)

// These errors explain the gaps that are found at startup.
var (
	errBehind    = errors.New("the file ended before the chain when the node started")
	errDiverged  = errors.New("the sink has other records than another one")
	errUnsynced  = errors.New("the file lost records that were not yet synced, as in a power failure")
	errRestarted = errors.New("the node restarted, and the sink had not confirmed all earlier records")
)

// resumeChain makes the hash chain continue from the highest record in any file or in the saved state. On a tie, the
// first file wins. It is called before the first batch, and the caller must hold mu or have exclusive access to l.
func (l *Log) resumeChain() {
	var end Found
	var files []*sinkQueue
	for _, m := range l.sinks {
		if _, open := m.sink.(chainEndFinder); open && m.file {
			files = append(files, m)
			if found := l.resumeFile(m); found.Seq > end.Seq {
				end = found
			}
		}
	}
	if saved := l.state.previous.end; saved.Seq > end.Seq {
		end = saved
	}
	l.resumedFrom, l.seq, l.hash = end, end.Seq, end.Hash
	for _, m := range files {
		saved := l.state.previous.sink(m.name)
		before := m.sink.(chainEndFinder).Last().beforeNotices
		switch last := m.lastAccepted; {
		case m.index > 0 && before != nil && saved.confirmed <= before.seq && before.seq < saved.accepted.seq &&
			last.seq < end.Seq:
			// A power failure may have kept another sink's notice, and lost the one about this file's gap.
			m.lastAccepted, m.gapStart, m.gapErr = *before, before.seq+1, errBehind
		case !l.hasSingleSink() && saved.accepted.seq < last.seq && last.seq < end.Seq &&
			slices.Contains(l.state.previous.sinks, saved):
			// The file ends within a failed batch, perhaps before the notice of its gap, so the gap is still open.
			m.lastAccepted, m.gapStart, m.gapErr = saved.accepted, saved.accepted.seq+1, errBehind
		case last.seq < saved.accepted.seq:
			m.gapStart, m.gapErr = last.seq+1, errUnsynced
		case last.seq < end.Seq:
			m.gapStart, m.gapErr = last.seq+1, errBehind
		case last.hash != end.Hash: // It is not known where the two chains diverge.
			m.gapStart, m.gapErr, m.lastAccepted = 1, errDiverged, chainPos{}
		}
	}
}

// resumeFile sets and returns the last record that a file sink accepted before this run. That is the end of its files,
// unless they have lost synced records. The log then continues as if those were still there, so that no notice excuses
// their absence.
func (l *Log) resumeFile(m *sinkQueue) Found {
	found, saved := m.sink.(chainEndFinder).Last(), l.state.previous.sink(m.name)
	if found.Seq > l.foundChainEnd.Seq {
		l.foundChainEnd = found
	}
	rewritten := found.Seq == saved.confirmed && found.Seq == saved.accepted.seq && found.Hash != saved.accepted.hash
	if found.Seq < saved.confirmed || rewritten {
		l.logger.Error("synced audit records were removed or changed; verification fails without the original files",
			"sink", m.name, "last_found", found.Seq, "last_synced", saved.confirmed)
		found = Found{Seq: saved.accepted.seq, Hash: saved.accepted.hash}
	}
	m.lastAccepted, m.gapStart, m.gapErr = chainPos{found.Seq, found.Hash}, 0, nil
	return found
}

// resumeStreams restores the progress of the sinks that cannot be read back. Each gets a notice, unless it confirmed
// the last record. The caller must hold mu.
func (l *Log) resumeStreams() {
	l.cleanStart = l.seq + 1
	for _, m := range l.sinks {
		if _, opening := m.sink.(*Opening); m.file && !opening || l.state.path == "" {
			continue
		}
		saved := l.state.previous.sink(m.name)
		m.lastAccepted = saved.accepted
		m.buffered.confirmed = saved.confirmed
		if l.state.previous.end.Seq == 0 { // Without a state, no record is known to be missed, and none is confirmed.
			m.lastAccepted = chainPos{l.seq, l.hash}
		}
		if saved.confirmed < l.seq {
			m.gapStart, m.gapErr = m.lastAccepted.seq+1, errRestarted
			if m.chosen { // Its notice precedes AuditStarted, but says nothing about how the node stopped.
				l.cleanStart++
			}
		}
	}
}

// writeAndSave writes a batch to a sink, and saves what the next start could not learn from the node's own file. It
// runs under the write's timeout and without mu.
func (l *Log) writeAndSave(m *sinkQueue, b *batch) error {
	end := Found{Seq: b.lastPos.seq, Hash: b.lastPos.hash, Clean: b.stops}
	if m.file && m.reportingGap {
		l.mu.Lock()
		last := m.lastAccepted
		l.mu.Unlock()
		l.state.rewind(end, m.index, last)
	}
	own := m.index == 0 && m.file
	if !own || l.hasSingleSink() && !l.state.synced.Load() {
		l.state.advance(end, m.index, chainPos{}, 0)
		// Even after a power failure, the next start must know of this run, and must not reuse a signed number.
		if b.head.Seq != 0 || !l.state.synced.Load() {
			l.state.sync()
		}
	}
	err := m.sink.Write(&b.Batch)
	if err == nil && own && l.hasSingleSink() && !m.reportingGap {
		return nil
	}
	if err == nil && !m.file {
		m.buffered.add(b, m.reportingGap)
	}
	accepted := b.lastPos
	if err != nil {
		accepted = l.acceptedInThisRun(m)
	}
	confirmed := m.buffered.confirmed
	if f, ok := m.sink.(interface{ syncsEachWrite() bool }); ok && m.file && f.syncsEachWrite() {
		confirmed = accepted.seq
	}
	l.state.advance(end, m.index, accepted, confirmed)
	return err
}

func (l *Log) acceptedInThisRun(m *sinkQueue) chainPos {
	l.mu.Lock()
	defer l.mu.Unlock()
	if m.numAccepted == 0 {
		return chainPos{}
	}
	return m.lastAccepted
}
