package fsm

import "slices"

// SetBackID is the id of the KindRestore record whose write resets log time to the stamp of its command. Writing a
// switch record does the same. Both take effect only from ClockLevel on, because earlier releases would otherwise
// compute a different state.
const SetBackID ID = "set back"

// TimeAhead is how far log time may be ahead of the clocks, in ms, before it counts as wrong.
const TimeAhead = 60_000

// setsBack reports whether the transaction asks for log time to be set back.
func (t *Txn) setsBack() bool {
	return slices.ContainsFunc(t.Writes, func(w Write) bool {
		return w.Kind == KindRestore && (w.ID == SetBackID || w.ID == SwitchID) && !w.Delete
	})
}

// setBack lowers log time to now, along with every later stamp in the state. A transaction that has already left the
// retry memory still cannot be applied twice, because its revisions are already used.
func (s *state) setBack(now int64) {
	if s.level < ClockLevel || s.logTime-now <= TimeAhead {
		return
	}
	s.logTime = now
	for kind, table := range s.records {
		table.Snapshot().All(func(id ID, e *entry) bool {
			if e.stamp > now {
				lowered := &entry{revision: e.revision, stamp: now, data: e.data}
				table.Set(id, lowered)
				s.removeDerived(Kind(kind), id, e)
				s.addDerived(Kind(kind), id, lowered)
			}
			return true
		})
	}
	s.restampMemos(func(stamp int64) int64 { return min(stamp, now) })
}

// restampMemos replaces the stamp of every remembered transaction with to(stamp). The function must preserve the order
// of stamps.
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
