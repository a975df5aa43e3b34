package fsm

// MaxPauses is the number of pauses that an FSM remembers.
const MaxPauses = 128

// Pause is the log time between two consecutive commands. A state whose log time lies inside it belongs to another
// history. Pauses are one node's observations, and no part of the state.
type Pause struct {
	Epoch         uint64
	After, Before int64
	SetBack       uint64 // the revision of SetBackID; once that changes, log time may pass through the pause again
}

// Pauses returns the latest pauses that this process has applied, oldest first. The caller must not change them.
func (f *FSM) Pauses() []Pause {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.pauses
}

// notePause records the pause before the command just applied, if the machines may have been reverted during it: a
// leader has taken office, or log time has leapt. It also records the start of an epoch.
func (f *FSM) notePause(term uint64, after int64) {
	s := f.state
	if term == f.lastTerm && s.epoch == f.lastEpoch && s.logTime-after <= 2*ClockStep {
		return
	}
	f.lastTerm, f.lastEpoch = term, s.epoch
	p := Pause{Epoch: s.epoch, After: after, Before: s.logTime}
	if e, ok := s.records[KindRestore].Get(SetBackID); ok {
		p.SetBack = e.revision
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.pauses = append(f.pauses[max(0, len(f.pauses)+1-MaxPauses):], p)
}
