package catalog

import (
	"slices"

	"github.com/lockstep-kms/lockstep/fsm"
)

// Key material that is deleted or replaced in the records must not stay in memory. The catalog's follow goroutine first
// calls session.follow with the state that it is about to publish. It then drops the material that this state no longer
// has. This order ensures that a request on an older view cannot decrypt deleted material between the two steps.

// follow sets the state from which key material is decrypted from now on.
func (s *session) follow(state *fsm.View) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.latest = state
}

// dropMaterial discards the material decrypted from a record that has since been deleted or rewritten. The material is
// wiped once it is no longer in use. The next caller decrypts the current record.
func (s *session) dropMaterial(state *fsm.View, record fsm.ID) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.dropRecord(state, record)
}

// dropRecord is like dropMaterial, but the caller must hold mu.
func (s *session) dropRecord(state *fsm.View, record fsm.ID) {
	all := s.handlesByRecord[record]
	if all == nil {
		return
	}
	now, live := state.Get(fsm.KindMaterial, record)
	left := all[:0]
	for _, h := range all {
		h.drop(func(one *handle) bool { return one.record == record && !(live && one.revision == now.Revision) })
		if h.holds(record) {
			left = append(left, h)
		}
	}
	s.setOpened(record, left)
}

// setOpened records which keys have cached material that was decrypted from the given record. The caller must hold mu.
func (s *session) setOpened(record fsm.ID, all []*handles) {
	if len(all) == 0 {
		delete(s.handlesByRecord, record)
	} else {
		s.handlesByRecord[record] = all
	}
}

// dropHandles wipes the materials of a deleted key once they are no longer in use.
func (s *session) dropHandles(h *handles) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for one := h.first.Load(); one != nil; one = one.next {
		s.setOpened(one.record, slices.DeleteFunc(s.handlesByRecord[one.record], func(other *handles) bool {
			return other == h
		}))
	}
	h.wipe()
}

// keepOnly runs after a full reload. It wipes the decrypted material of every key whose handles were not kept. It also
// wipes material whose record was changed or deleted in state.
func (s *session) keepOnly(state *fsm.View, kept map[*handles]struct{}) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for record, all := range s.handlesByRecord {
		left := all[:0]
		for _, h := range all {
			if _, is := kept[h]; is {
				left = append(left, h)
			} else {
				h.wipe()
			}
		}
		s.setOpened(record, left)
		s.dropRecord(state, record)
	}
}

// drop removes and wipes the handles that the filter function selects. It builds a new list in the same order, because
// readers hold no lock.
func (h *handles) drop(gone func(*handle) bool) {
	old := h.first.Load()
	var kept *handle
	end := &kept
	for one := old; one != nil; one = one.next {
		if !gone(one) {
			again := *one
			again.next, *end = nil, &again
			end = &again.next
		}
	}
	h.first.Store(kept)
	for one := old; one != nil; one = one.next {
		if gone(one) {
			one.wipe()
		}
	}
}

// holds reports whether h contains material decrypted from the record.
func (h *handles) holds(record fsm.ID) bool {
	for one := h.first.Load(); one != nil; one = one.next {
		if one.record == record {
			return true
		}
	}
	return false
}
