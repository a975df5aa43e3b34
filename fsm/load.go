package fsm

import (
	"errors"
	"io"
	"slices"
)

// Loading says how to build a state in a process that holds others.
type Loading struct {
	// Shared lists states whose records take no further memory if the new state has them too. The first is the node's.
	Shared []*View
	// Fits, if set, is asked after each record whether there is memory for the load so far.
	Fits func(Load) bool
	// Followed says that other data follows the snapshot. That data is left unread.
	Followed bool
}

// Load is the size of a state beside others.
type Load struct {
	Whole  Size
	Own    Size // Its Bytes leave out the shared records.
	Lacked Size // the live records that the node neither has nor has deleted
}

// ErrNoRoom means that a snapshot is whole, but that Loading.Fits has refused it.
var ErrNoRoom = errors.New("fsm: there is not enough memory for the state")

// Load replaces the state with that of a snapshot. Once Fits has refused, Load keeps no further records, but reads on,
// so that Fits learns the whole load.
func (f *FSM) Load(r io.Reader, how Loading) error {
	return f.restore(r, &restorer{Loading: how})
}

// keep adds a record to the new state, or takes an equal one from a shared state.
func (rs *restorer) keep(r *decodedRecord) {
	shared := rs.findShared(r)
	if rs.Fits != nil {
		rs.count(r, shared != nil)
		rs.noRoom = !rs.Fits(rs.load) || rs.noRoom
	}

	switch {
	case rs.noRoom:
		rs.skippedSum.add(r.hash)
		return
	case shared != nil:
		r.entry = shared
	case rs.abridge:
		r.entry = r.entry.abridged(r.Kind)
	}
	rs.records[r.Kind].Load(r.ID, r.entry)
	rs.addDerivedHashed(r.Kind, r.ID, r.entry, r.hash)
}

// findShared returns the entry of a shared state that equals r, or nil.
func (rs *restorer) findShared(r *decodedRecord) *entry {
	for _, v := range rs.Shared {
		e, ok := v.t.records[r.Kind].Get(r.ID)
		if ok && e.revision == r.Revision && e.stamp == r.Stamp && e.sameContent(r.entry) {
			return e
		}
	}
	return nil
}

func (rs *restorer) count(r *decodedRecord, isShared bool) {
	rs.load.Whole.add(r.Kind, r.ID, r.entry)
	before := rs.load.Own.Bytes
	rs.load.Own.add(r.Kind, r.ID, r.entry)
	if isShared {
		rs.load.Own.Bytes = before
	}

	knows := func(v *View) bool {
		_, known := v.t.records[r.Kind].Get(r.ID)
		return known
	}
	if !r.Deleted && !slices.ContainsFunc(rs.Shared[:min(1, len(rs.Shared))], knows) {
		rs.load.Lacked.add(r.Kind, r.ID, r.entry)
	}
}
