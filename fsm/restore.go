package fsm

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"slices"
)

// A state is replaced in two steps. First a snapshot of the other state is staged: its bytes are put into records of kind staged,
// part by part, through the log like everything else, so that every node has them and nothing reads them. Then one
// transaction writes the record (KindRestore, SwitchID), whose body is a Switch: whoever applies it puts the staged state in the
// place of its own, or refuses the transaction.
//
// What is about the machines stays as it was: nodes, levels, and Raft's configuration, which is no part of the state. The memory of
// transactions goes, and key shares that were to take over when the snapshot was made. Everything else is the staged state's.

// SwitchID is the id of the record of kind restore that replaces the state.
const SwitchID ID = "switch"

// StageID names a staged snapshot. Its parts are the records StageID | number 4, from 0.
type StageID [16]byte

// PartID is the id of a part's record.
func (s StageID) PartID(number uint32) ID {
	return ID(append(s[:len(s):len(s)], byte(number>>24), byte(number>>16), byte(number>>8), byte(number)))
}

// Switch says which staged snapshot becomes the state:
//
//	[epoch, stage 16, parts, hash 32]
type Switch struct {
	Epoch uint64 // above that of the state that it replaces, and above the snapshot's
	Stage StageID
	Parts uint32
	Hash  [32]byte // SHA-256 of the staged snapshot: what was verified is what comes
}

// Encode returns the body of the record.
func (s Switch) Encode() []byte {
	b := appendUint(appendArray(nil, 4), s.Epoch)
	b = appendUint(appendBytes(b, s.Stage[:]), uint64(s.Parts))
	return appendBytes(b, s.Hash[:])
}

// DecodeSwitch reads the body of the record.
func DecodeSwitch(body []byte) (Switch, error) {
	var s Switch
	r := &reader{data: body}
	r.tuple(4)
	s.Epoch = r.uint(maxEpoch)
	r.fixed(s.Stage[:])
	s.Parts = uint32(r.uint(1 << 31))
	r.fixed(s.Hash[:])
	return s, r.end()
}

// An epoch begins with the seconds since 1970 at which a state was restored, and ends in random bits: two clusters that were restored from
// one backup differ. Revisions go on above the epoch, so above whatever somebody who went on with the original, or restored it before, can
// have written: nobody writes one record a million times a second. So no (kind, id, revision) gets another body.
const (
	FirstEpoch  = 1 // of a state that was never restored
	epochRandom = 20
	maxEpoch    = 1<<53 - 1 // a number that every JSON reader has
)

// NextEpoch returns an epoch above those given, at a time in ms. Only the low bits of random are used.
func NextEpoch(at int64, random uint32, epochs ...uint64) uint64 {
	next := uint64(at/1000)<<epochRandom | uint64(random)&(1<<epochRandom-1)
	return max(next, slices.Max(epochs)+1)
}

// beganID is the id of the record that says in which epoch the log began, when that is not the first one. It is of kind node, since a restore
// leaves those alone. To release 1 it is the record of a name that no node can have, which it keeps as it is.
const beganID ID = "*epoch"

// Began returns the epoch in which the log began that the state is of. A restore into a cluster without keys begins one: the cluster of the
// backup goes on in another log than before, as one does that is recovered from a single node. A restore into a cluster with keys does not, and
// its nodes follow by the log. Two states of one cluster whose logs began in different epochs are of two histories.
func (v *View) Began() uint64 {
	e, ok := v.t.records[KindNode].Get(beganID)
	if !ok || e.deleted() {
		return FirstEpoch
	}
	r := reader{data: []byte(e.body())}
	return max(FirstEpoch, r.uint(maxEpoch))
}

// begins notes that the log begins in the epoch of the state.
func (s *state) begins() {
	revision := s.snapshot().NextRevision(KindNode, beganID)
	s.write(&Write{Kind: KindNode, ID: beganID, Revision: revision, Body: appendUint(nil, s.epoch)})
}

// hasKeys reports whether anything in the state is sealed. Without that there is nothing to lose.
func (t *tables) hasKeys() (has bool) {
	t.terms.Ascend(1, func(uint32, uint64) bool { has = true; return false })
	return has
}

// BeginEpoch makes the state the first one of a log that begins in an epoch, for a stopped node that is made a cluster of its own. As in a
// restore, revisions go on above what the nodes that are given up can have written.
func (f *FSM) BeginEpoch(epoch uint64) {
	s := f.state
	s.epoch = epoch
	floor := max(s.highest(), epoch)
	for kind := Kind(1); kind.valid(); kind++ {
		if !kind.Clear() && (kind <= KindAuditAnchor || s.level > FirstLevel) { // release 1 knows no floors of later kinds
			s.floors[kind] = floor
		}
	}
	s.begins()
	s.holdAfterRecovery()
	f.publish(true)
}

// EpochTime returns when an epoch was begun, in seconds since 1970; 0: it is the first one.
func EpochTime(epoch uint64) int64 { return int64(epoch >> epochRandom) }

// Restored returns the switch of the latest restore and the revision of its record, which is 0 if there was no restore.
func (v *View) Restored() (Switch, uint64) {
	r, ok := v.Get(KindRestore, SwitchID)
	if !ok {
		return Switch{}, 0
	}
	s, _ := DecodeSwitch(r.Body) // checked when it was written
	return s, r.Revision
}

// RestoredAt is the log time, in ms, at which the state was restored; 0: it was not.
func (v *View) RestoredAt() int64 {
	e, ok := v.t.records[KindRestore].Get(SwitchID)
	if !ok {
		return 0
	}
	return e.stamp
}

// ReleasedID identifies the restore record that marks a restored state as reviewed, which lets overdue scheduled work run.
const ReleasedID ID = "released"

// Held reports whether the state was restored and not released since.
func (v *View) Held() bool {
	if _, restored := v.Revision(KindRestore, SwitchID); !restored {
		return false
	}
	_, released := v.Revision(KindRestore, ReleasedID)
	return !released
}

// StagedAt returns the log time, in ms, at which the last part of a snapshot was staged; 0: none is.
func (v *View) StagedAt() (last int64) {
	v.t.records[KindStaged].All(func(_ ID, e *entry) bool {
		if !e.deleted() {
			last = max(last, e.stamp)
		}
		return true
	})
	return last
}

// BroughtID is the id of the record of kind restore that is written when staged parts are dropped: its stamp stays when their tombstones are gone.
const BroughtID ID = "brought"

// BroughtAt returns the log time, in ms, up to which records of a backup came into the log, to be restored or for a drill; 0: none did.
func (v *View) BroughtAt() int64 {
	last := max(v.RestoredAt(), v.StagedAt())
	if e, ok := v.t.records[KindRestore].Get(BroughtID); ok {
		last = max(last, e.stamp)
	}
	return last
}

// WithoutStaged returns the view without staged parts, which are of use to the log alone.
func (v *View) WithoutStaged() *View {
	parts := v.t.records[KindStaged]
	if parts.Len() == 0 {
		return v
	}
	s := newState(0)
	terms, tombstones := s.terms, s.tombstones
	v.t.terms.All(func(term uint32, n uint64) bool { terms.Load(term, n); return true })
	v.t.tombstones.All(func(t tombstone, _ struct{}) bool { tombstones.Load(t, struct{}{}); return true })
	none := s.records[KindStaged]
	s.tables = v.t
	s.terms, s.tombstones, s.records[KindStaged] = terms, tombstones, none
	parts.All(func(id ID, e *entry) bool { s.forget(KindStaged, id, e); return true })
	return &View{s.tables}
}

// OpenStaged returns the bytes of a staged snapshot. Reading fails where a part is missing.
func (v *View) OpenStaged(id StageID, parts uint32) io.Reader { return v.t.staged(id, parts) }

func (t *tables) staged(id StageID, parts uint32) io.Reader {
	return &stagedReader{tables: t, id: id, parts: parts}
}

type stagedReader struct {
	tables      *tables
	id          StageID
	next, parts uint32
	rest        string
}

// Read implements io.Reader.
func (r *stagedReader) Read(p []byte) (int, error) {
	if r.rest == "" {
		if r.next == r.parts {
			return 0, io.EOF
		}
		e, ok := r.tables.records[KindStaged].Get(r.id.PartID(r.next))
		if !ok || e.deleted() {
			return 0, fmt.Errorf("part %d of %d is missing", r.next, r.parts)
		}
		r.rest = e.body()
		r.next++
	}
	n := copy(p, r.rest)
	r.rest = r.rest[n:]
	return n, nil
}

// switchOf returns the body of the transaction's switch, nil when it has none.
func (t *Txn) switchOf() []byte {
	for i := range t.Writes {
		if w := &t.Writes[i]; w.Kind == KindRestore && w.ID == SwitchID && !w.Delete {
			return w.Body
		}
	}
	return nil
}

// checkSwitch refuses a record of kind restore that no state could apply.
func checkSwitch(id ID, body []byte) error {
	if id != SwitchID {
		return nil
	}
	_, err := DecodeSwitch(body)
	return err
}

// highest is above every revision that was written.
func (t *tables) highest() uint64 {
	top := max(t.index, slices.Max(t.floors[:]))
	for _, table := range t.records {
		table.All(func(_ ID, e *entry) bool {
			top = max(top, e.revision)
			return true
		})
	}
	return top
}

// replacement returns the state that a switch puts in the place of s.
func (s *state) replacement(body []byte) (*state, error) {
	w, err := DecodeSwitch(body)
	if err != nil {
		return nil, err
	}
	hash := sha256.New()
	from, err := readSnapshot(io.TeeReader(s.staged(w.Stage, w.Parts), hash), s.limit, whole)
	switch {
	case err != nil:
		return nil, err
	case [32]byte(hash.Sum(nil)) != w.Hash:
		return nil, errors.New("the staged state is another one")
	case w.Epoch <= s.epoch || w.Epoch <= from.epoch:
		return nil, errors.New("its epoch is not above both states'")
	case from.level > s.level:
		return nil, fmt.Errorf("the staged state has level %d, and the cluster has not taken it", from.level)
	}
	n := newState(s.limit)
	n.epoch, n.index, n.logTime = w.Epoch, s.index, max(s.logTime, from.logTime)
	floor := max(s.highest(), from.highest(), w.Epoch)
	var scopes []ScopeID // once for each member
	for kind := Kind(1); kind.valid(); kind++ {
		n.floors[kind] = floor
		source := from
		switch kind {
		case KindNode, KindLevel:
			source, n.floors[kind] = s, s.floors[kind]
		case KindStaged, KindRestore, KindRekey:
			continue
		}
		source.records[kind].All(func(id ID, e *entry) bool {
			n.records[kind].Load(id, e)
			n.note(kind, id, e)
			for i := range e.scopes() {
				scopes = append(scopes, e.scope(i))
			}
			return true
		})
	}
	slices.SortFunc(scopes, func(a, b ScopeID) int { return bytes.Compare(a[:], b[:]) })
	for len(scopes) > 0 {
		id, members := scopes[0], 0
		for members < len(scopes) && scopes[members] == id {
			members++
		}
		n.putScope(id, scope{revision: s.index, members: uint64(members)})
		scopes = scopes[members:]
	}
	if !s.hasKeys() {
		n.begins()
	}
	return n, nil
}
