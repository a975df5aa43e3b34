package fsm

import "slices"

// SetBackID is the id of the record of kind restore whose write sets log time back to the stamp of its command. A
// switch does so, too. Both have this effect from ClockLevel on, since earlier releases would go on with another state.
const SetBackID ID = "set back"

// TimeAhead is how far log time may be ahead of the clocks, in ms, before it counts as wrong.
const TimeAhead = 60_000

// setsBack reports whether the transaction asks for log time to be set back.
func (t *Txn) setsBack() bool {
	return slices.ContainsFunc(t.Writes, func(w Write) bool {
		return w.Kind == KindRestore && (w.ID == SetBackID || w.ID == SwitchID) && !w.Delete
	})
}

// setBack lowers log time, and every stamp in the state that is later, to now. A transaction that was forgotten
// meanwhile cannot apply twice: its revisions are taken.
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
				s.forget(Kind(kind), id, e)
				s.note(Kind(kind), id, lowered)
			}
			return true
		})
	}
	s.restampMemos(func(stamp int64) int64 { return min(stamp, now) })
}

// restampMemos gives every remembered transaction another stamp. The function must keep the order of stamps.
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
