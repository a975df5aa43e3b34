package fsm

import (
	"fmt"
	"math"
	"slices"
)

// Limits on the cleanup work of one command, so that no command is slow after an idle period. The next command
// continues the remaining work.
const (
	maxExpiredPerCommand = 4096 // remembered transactions that one command forgets
	maxDroppedPerCommand = 4096 // tombstones that one command drops
)

// beginCommand starts applying a command. It advances the state's index and log time, forgets the transactions that are
// too old to be retried, and drops surplus tombstones.
func (s *state) beginCommand(index uint64, stamp int64) {
	s.index = index
	if s.level >= ClockLevel && stamp-s.logTime > ClockSlack {
		// Log time is about to advance by a large step, which may be a jump of the clocks. In that case callers are
		// still retrying recent transactions. Give all remembered transactions the new timestamp, so that they do not
		// expire at once.
		s.restampMemos(func(int64) int64 { return stamp })
	}
	s.logTime = max(s.logTime, stamp)
	long := &s.queues[queueIndex(true)]
	remembered := long.n
	s.expire()
	s.dropValueTombstones()
	if s.level < StorageLevel {
		return
	}
	// After a leap of log time, every tombstone looks old while retries are still possible. The expiry of a transaction
	// shows that LongMemory has passed without a leap.
	if long.n == 0 || long.n < remembered {
		s.dropOldBodies()
	}
	s.capTombstones()
}

// expire forgets the remembered transactions that are too old to be retried, oldest first. It removes at most
// maxExpiredPerCommand of them. Any that are left over still deduplicate retries, which is harmless.
func (s *state) expire() {
	left := maxExpiredPerCommand
	for i := range s.queues {
		q := &s.queues[i]
		for m := q.first(); m != nil && left > 0 && s.logTime-m.stamp >= memoRetention(m.long); m = q.first() {
			q.pop()
			s.memos.Delete(m.id)
			s.sum.sub(s.hashMemo(m))
			left--
		}
	}
}

// commit applies one validated transaction, completely or not at all. stamp is the timestamp of its command.
func (s *state) commit(t *Txn, stamp int64) Outcome {
	if m, ok := s.memos.Get(t.ID); ok {
		return m.repeatOutcome(t.Request, s.index)
	}
	if status, detail := s.checkApplicable(t); status != Applied {
		return Outcome{Status: status, Index: s.index, Detail: detail}
	}
	if body := t.switchBody(); body != nil {
		next, err := s.buildRestoredState(body)
		if err != nil {
			return Outcome{Status: Conflict, Index: s.index, Detail: err.Error()}
		}
		next.replaced = true
		*s = *next
	} else if !s.failOver(t) {
		return Outcome{Status: Conflict, Index: s.index, Detail: "the failover does not continue this state"}
	}
	if t.setsBack() {
		s.setBack(stamp)
	}
	var refs []Ref
	if len(t.Writes) > 0 {
		refs = make([]Ref, 0, len(t.Writes))
	}
	for i := range t.Writes {
		w := &t.Writes[i]
		if e := s.reencrypted(w); e != nil { // No subscriber needs to hear of it.
			s.setEntry(w.Kind, w.ID, e)
			continue
		}
		refs = append(refs, Ref{w.Kind, w.ID})
		s.write(w)
	}
	s.remember(&memo{id: t.ID, request: t.Request, index: s.index, stamp: s.logTime, long: t.Long, refs: refs})
	return Outcome{Status: Applied, Index: s.index, Refs: refs}
}

// InWindow reports whether the transaction may be applied at a log time. Until its window ends, the state remembers
// whether it was.
func (t *Txn) InWindow(logTime int64) bool {
	age := logTime - t.Based
	return age >= -BasedAhead && age < memoRetention(t.Long)-BasedAhead
}

// checkApplicable returns the reason why the transaction cannot be applied to this state, or Applied if it can.
func (s *state) checkApplicable(t *Txn) (Status, string) {
	if !t.InWindow(s.logTime) {
		return Stale, fmt.Sprintf("based on a log time %d ms old, out of its window", s.logTime-t.Based)
	}
	if s.memos.Len() >= s.memoLimit(t) {
		return Full, "the retry memory is full"
	}
	for i := range t.Guards {
		g := &t.Guards[i]
		var revision uint64
		if e, ok := s.records[g.Kind].Get(g.ID); ok && !e.deleted() {
			revision = e.revision
		}
		if revision != g.Revision {
			return Conflict, fmt.Sprintf("%v is at revision %d, guarded %d", Ref{g.Kind, g.ID}, revision, g.Revision)
		}
	}
	for i := range t.ScopeGuards {
		g := &t.ScopeGuards[i]
		sc, _ := s.scopes.Get(g.Scope)
		if g.Exact && sc.revision != g.Revision {
			return Conflict, fmt.Sprintf("scope %v is at revision %d, guarded %d", g.Scope, sc.revision, g.Revision)
		}
		if !g.Exact && sc.members >= g.Below {
			return Conflict, fmt.Sprintf("scope %v has %d members, guarded below %d", g.Scope, sc.members, g.Below)
		}
	}
	for i := range t.Writes {
		w := &t.Writes[i]
		if s.reencrypted(w) != nil {
			continue
		}
		if e, ok := s.records[w.Kind].Get(w.ID); ok && w.Revision <= e.revision {
			return Stale, fmt.Sprintf("%v is at revision %d, written %d", Ref{w.Kind, w.ID}, e.revision, w.Revision)
		}
		if floor := s.floor(w.Kind); w.Revision <= floor {
			return Stale, fmt.Sprintf("%v: written revision %d, floor %d", Ref{w.Kind, w.ID}, w.Revision, floor)
		}
	}
	if s.blocksForRestore(t) {
		return Conflict, "a restore is about to replace the state"
	}
	if why := s.termConflict(t); why != "" {
		return Conflict, why
	}
	return Applied, ""
}

// memoLimit returns the number of remembered transactions at which the state refuses t as Full. The limit is an eighth
// lower if t.Long is set, which keeps room for the transactions that are remembered only briefly. Membership changes
// have no limit, because they are rare and must always be possible.
func (s *state) memoLimit(t *Txn) int {
	switch {
	case len(t.Writes) > 0 && !slices.ContainsFunc(t.Writes, func(w Write) bool { return w.Kind != KindNode }):
		return math.MaxInt
	case t.Long:
		return s.maxMemos - s.maxMemos/8
	}
	return s.maxMemos
}

// write stores one record and updates its scopes.
func (s *state) write(w *Write) {
	e := newEntry(w.Revision, w.Term, w.Delete, s.logTime, w.Body, w.Scopes).forKind(w.Kind)
	old, replaced := s.setEntry(w.Kind, w.ID, e)
	s.updateAncestors(w, old)
	if replaced {
		for i := range old.numMemberships() {
			if id := old.scope(i); !e.inScope(id) {
				s.updateScope(id, -1)
			}
		}
	}
	for _, id := range w.Scopes[:e.numMemberships()] {
		if replaced && old.inScope(id) {
			s.updateScope(id, 0)
		} else {
			s.updateScope(id, 1)
		}
	}
}

// updateScope adds delta to a scope's record count and sets the scope's revision to the command's index.
func (s *state) updateScope(id ScopeID, delta int) {
	sc, _ := s.scopes.Get(id)
	s.putScope(id, scope{revision: s.index, members: sc.members + uint64(delta)})
}

// dropTombstones drops the tombstones that are older than TombstoneAge, oldest first.
func (s *state) dropTombstones() Dropped {
	var d Dropped
	for {
		t, _, ok := s.tombstones.Min()
		if !ok || s.logTime-t.stamp <= TombstoneAge {
			return d
		}
		if d.Count == maxDroppedPerCommand {
			d.More = true
			return d
		}
		s.dropTombstone(t)
		d.Count++
	}
}

// dropTombstone drops one tombstone. It raises the kind's floor (see View.Floor) to the tombstone's revision, so that a
// record that is created again never reuses a revision.
func (s *state) dropTombstone(t tombstone) {
	e, _ := s.records[t.kind].Delete(t.id)
	s.removeDerived(t.kind, t.id, e)
	s.floors[t.kind] = max(s.floors[t.kind], e.revision)
}
