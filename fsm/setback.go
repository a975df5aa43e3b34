package fsm

import "slices"

// SetBackID is the id of the KindRestore record that corrects log time when it is too far ahead. A command that writes
// the record lowers log time to the command's own timestamp. Completing a restore (see SwitchID) does the same.
// Lowering log time needs at least the format level ClockLevel. Nodes of earlier releases would keep their log time,
// and the states would diverge.
const SetBackID ID = "set back"

// TimeAhead is how far log time may be ahead of the clocks, in ms, before it counts as wrong.
const TimeAhead = 60_000

// setsBack reports whether the transaction asks for log time to be set back.
func (t *Txn) setsBack() bool {
	return slices.ContainsFunc(t.Writes, func(w Write) bool {
		return w.Kind == KindRestore && (w.ID == SetBackID || w.ID == SwitchID) && !w.Delete
	})
}

// setBack lowers log time to the given time, and does the same to every later timestamp in the state. An old
// transaction that the state has already forgotten may then look recent again. It still cannot be applied twice,
// because the revisions that it writes are already used.
func (s *state) setBack(now int64) {
	if s.level < ClockLevel || s.logTime-now <= TimeAhead {
		return
	}
	s.logTime = now
	for kind, table := range s.records {
		table.Snapshot().All(func(id ID, e *entry) bool {
			if e.stamp > now {
				s.setEntry(Kind(kind), id, &entry{revision: e.revision, stamp: now, data: e.data, part: e.part})
			}
			return true
		})
	}
	s.restampMemos(func(stamp int64) int64 { return min(stamp, now) })
}

// restampMemos passes the stamp of every remembered transaction through the callback, and stores the result. The
// callback must preserve the order of stamps.
func (s *state) restampMemos(to func(stamp int64) int64) {
	queues := s.queues
	s.queues = [2]queue{}
	for _, q := range queues {
		q.all(func(m *memo) bool {
			s.sum.sub(s.hashMemo(m))
			moved := *m
			moved.stamp = to(m.stamp)
			s.remember(&moved)
			return true
		})
	}
}
