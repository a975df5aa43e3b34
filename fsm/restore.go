package fsm

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
)

// A restore replaces the state in two steps. First, a snapshot of the new state is staged: its bytes are written part
// by part into KindStaged records. The parts go through the log like any other write, so every node has them, but
// nothing reads them yet. Then one transaction writes the record (KindRestore, SwitchID), whose body is a Switch. Each
// node that applies this transaction either replaces its state with the staged state or refuses the transaction.
//
// A restore keeps the data about the machines: node records, format levels, and Raft's configuration, which is not part
// of the state. It discards the transactions that are remembered for retries, and any rekey that was pending when the
// snapshot was taken. Everything else comes from the staged snapshot. A cluster without keys also takes the bounds of
// the sites from there.

// SiteBoundPrefix begins the id of the KindNode record that holds a site's revocation bound.
const SiteBoundPrefix = "#"

// RestoredBoundsLevel is the first format level at which a restore into a cluster without keys brings those records.
const RestoredBoundsLevel = 4

// SwitchID is the id of the KindRestore record whose write replaces the state.
const SwitchID ID = "switch"

// StageID identifies a staged snapshot, that is, a snapshot that is stored in parts as KindStaged records before a
// restore. The record id of each part is the StageID followed by a 4-byte part number, counted from 0.
type StageID [16]byte

// PartID returns the id of the record that holds the given part.
func (s StageID) PartID(number uint32) ID {
	return ID(append(s[:len(s):len(s)], byte(number>>24), byte(number>>16), byte(number>>8), byte(number)))
}

// Switch is the body of the record that completes a restore. It selects the staged snapshot that becomes the new state.
// It is encoded as
//
//	[epoch, stage 16, parts, hash 32]
type Switch struct {
	Epoch uint64 // must exceed the epochs of both the replaced state and the snapshot
	Stage StageID
	Parts uint32
	// Hash is the SHA-256 of the staged snapshot. It ensures that the installed snapshot is the same one that was
	// verified.
	Hash [32]byte
}

// Encode returns the body of the switch record.
func (s Switch) Encode() []byte {
	b := appendUint(appendArray(nil, 4), s.Epoch)
	b = appendUint(appendBytes(b, s.Stage[:]), uint64(s.Parts))
	return appendBytes(b, s.Hash[:])
}

// DecodeSwitch decodes the body of a switch record.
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

// An epoch is a number that increases with each restore or recovery. Its high bits are the time of the restore, in
// seconds since 1970. Its low bits are random, so that two clusters restored from the same backup get different epochs.
//
// After a restore, every new revision is greater than the epoch. Epochs grow by about a million per second, which is
// faster than any revision grows. New revisions therefore exceed all revisions written by the original cluster or after
// an earlier restore. As a result, the same (kind, id, revision) never has two different bodies.
const (
	FirstEpoch      = 1 // the epoch of a state that was never restored
	epochRandomBits = 20
	maxEpoch        = 1<<53 - 1 // the largest integer that every JSON parser represents exactly
)

// NextEpoch returns an epoch that is greater than all the given epochs. It is built from the given time, in ms, and the
// low bits of the random number.
func NextEpoch(at int64, random uint32, epochs ...uint64) uint64 {
	next := uint64(at/1000)<<epochRandomBits | uint64(random)&(1<<epochRandomBits-1)
	return max(next, slices.Max(epochs)+1)
}

// logEpochID is the id of the record that holds the epoch in which the Raft log began. There is no such record if the
// log began in FirstEpoch. The record has kind KindNode, because a restore does not replace that kind. Its id is not a
// valid node name, so release 1 keeps the record and ignores it.
const logEpochID ID = "*epoch"

// Began returns the epoch in which the state's log began. Two states of one cluster whose logs began in different
// epochs belong to different histories.
//
// A new log begins when a backup is restored into a cluster that has no keys, because the backed-up state moves to the
// Raft log of another cluster. A new log also begins when a cluster is recovered from a single node. Restoring into a
// cluster that has keys does not begin a new log: the nodes apply the restore as an entry of their existing log.
func (v *View) Began() uint64 {
	e, ok := v.t.records[KindNode].Get(logEpochID)
	if !ok || e.deleted() {
		return FirstEpoch
	}
	r := reader{data: []byte(e.body())}
	return max(FirstEpoch, r.uint(maxEpoch))
}

// markLogStart records that the log begins in the state's current epoch.
func (s *state) markLogStart() {
	revision := s.snapshot().NextRevision(KindNode, logEpochID)
	s.write(&Write{Kind: KindNode, ID: logEpochID, Revision: revision, Body: appendUint(nil, s.epoch)})
}

// hasKeys reports whether the state contains any encrypted record. A state without such records has nothing to lose.
func (t *tables) hasKeys() (has bool) {
	t.recordsByTerm.Ascend(1, func(uint32, uint64) bool { has = true; return false })
	return has
}

// BeginEpoch makes the state the start of a new log in the given epoch. It is used to recover a cluster from a single
// stopped node. As after a restore, new revisions exceed every revision that the old cluster's other nodes may have
// written. The given writes of node records are applied with it.
func (f *FSM) BeginEpoch(epoch uint64, writes ...Write) {
	f.state.beginEpoch(epoch)
	for i := range writes {
		f.state.write(&writes[i])
	}
	f.publish(true)
}

func (s *state) beginEpoch(epoch uint64) {
	s.keepLineage(s.lineage(epoch))
	s.beginAncestors()
	s.epoch = epoch
	floor := max(s.highestRevision(), epoch)
	for kind := Kind(1); kind.valid(); kind++ {
		// A release has no floors for kinds that were added later.
		if !kind.Clear() && max(s.level, FirstLevel) >= kind.level() {
			s.floors[kind] = floor
		}
	}
	s.markLogStart()
	s.countEpoch(0)
	s.holdAfterRecovery()
}

// EpochTime returns the time at which an epoch began, in seconds since 1970, or 0 for FirstEpoch.
func EpochTime(epoch uint64) int64 { return int64(epoch >> epochRandomBits) }

// Restored returns the Switch that completed the latest restore, and the revision of its record. The revision is 0 if
// there was no restore.
func (v *View) Restored() (Switch, uint64) {
	r, ok := v.Get(KindRestore, SwitchID)
	if !ok {
		return Switch{}, 0
	}
	s, _ := DecodeSwitch(r.Body) // The body was validated when it was written.
	return s, r.Revision
}

// RestoredAt returns the log time, in ms, at which the state was restored, or 0 if it never was.
func (v *View) RestoredAt() int64 {
	e, ok := v.t.records[KindRestore].Get(SwitchID)
	if !ok {
		return 0
	}
	return e.stamp
}

// ReleasedID is the id of the KindRestore record that is written when an operator has reviewed a restored state.
// Overdue scheduled work, such as deleting keys, waits for this record.
const ReleasedID ID = "released"

// Held reports whether the state was restored and still awaits an operator's review (see ReleasedID).
func (v *View) Held() bool {
	if _, restored := v.Revision(KindRestore, SwitchID); !restored {
		return false
	}
	_, released := v.Revision(KindRestore, ReleasedID)
	return !released
}

// ExceptDeletions is the body of the ReleasedID record if the operator has kept deletions on hold.
const ExceptDeletions = "\x01"

// DeletionsHeld is like Held, but is also true while only the deletions of a restored state remain on hold.
func (v *View) DeletionsHeld() bool {
	released, _ := v.Get(KindRestore, ReleasedID)
	return v.Held() || string(released.Body) == ExceptDeletions && v.Clock().Recovered > 0
}

// StagedAt returns the log time, in ms, at which the newest KindStaged record was written. Such records hold the parts
// of a backup that is about to be restored. It returns 0 if there are none.
func (v *View) StagedAt() (last int64) {
	v.t.records[KindStaged].All(func(_ ID, e *entry) bool {
		if !e.deleted() {
			last = max(last, e.stamp)
		}
		return true
	})
	return last
}

// StagedBytes returns the size of the backups that are staged for a restore, in full or in part.
func (v *View) StagedBytes() int64 { return v.t.stagedBytes }

// BroughtID is the id of the KindRestore record that is written when the KindStaged records with the parts of a backup
// are deleted. Its timestamp lets BroughtAt report that time even after the parts' tombstones have been dropped.
const BroughtID ID = "brought"

// BroughtAt returns the latest log time, in ms, at which a backup's contents were written to the Raft log. Both a
// restore and its drill write them. It returns 0 if that never happened.
func (v *View) BroughtAt() int64 {
	last := max(v.RestoredAt(), v.StagedAt())
	if e, ok := v.t.records[KindRestore].Get(BroughtID); ok {
		last = max(last, e.stamp)
	}
	return last
}

// WithoutStaged returns a copy of the view without the KindStaged records. They hold the parts of a backup that is
// about to be restored, and serve only to carry that backup to all nodes.
func (v *View) WithoutStaged() *View {
	parts := v.t.records[KindStaged]
	if parts.Len() == 0 {
		return v
	}
	s := newState(0)
	terms, tombstones := s.recordsByTerm, s.tombstones
	v.t.recordsByTerm.All(func(term uint32, n uint64) bool { terms.Load(term, n); return true })
	v.t.tombstones.All(func(t tombstone, _ struct{}) bool { tombstones.Load(t, struct{}{}); return true })
	none := s.records[KindStaged]
	s.tables = v.t
	s.recordsByTerm, s.tombstones, s.records[KindStaged] = terms, tombstones, none
	parts.All(func(id ID, e *entry) bool { s.removeDerived(KindStaged, id, e); return true })
	return &View{s.tables}
}

// OpenStaged returns a reader for a staged snapshot. Reading fails at the first missing part.
func (v *View) OpenStaged(id StageID, parts uint32) io.Reader { return v.t.openStaged(id, parts) }

func (t *tables) openStaged(id StageID, parts uint32) io.Reader {
	return &stagedReader{tables: t, id: id, parts: parts}
}

type stagedReader struct {
	tables      *tables
	id          StageID
	next, parts uint32
	unread      string
}

// Read implements io.Reader.
func (r *stagedReader) Read(p []byte) (int, error) {
	if r.unread == "" {
		if r.next == r.parts {
			return 0, io.EOF
		}
		e, ok := r.tables.records[KindStaged].Get(r.id.PartID(r.next))
		if !ok || e.deleted() {
			return 0, fmt.Errorf("part %d of %d is missing", r.next, r.parts)
		}
		r.unread = e.body()
		r.next++
	}
	n := copy(p, r.unread)
	r.unread = r.unread[n:]
	return n, nil
}

// switchBody returns the encoded Switch if the transaction completes a restore, and otherwise nil.
func (t *Txn) switchBody() []byte {
	for i := range t.Writes {
		if w := &t.Writes[i]; w.Kind == KindRestore && w.ID == SwitchID && !w.Delete {
			return w.Body
		}
	}
	return nil
}

// checkSwitch rejects a switch record whose body cannot be decoded. It accepts all other KindRestore records.
func checkSwitch(id ID, body []byte) error {
	if id != SwitchID {
		return nil
	}
	_, err := DecodeSwitch(body)
	return err
}

// highestRevision returns an upper bound on all revisions that were ever written.
func (t *tables) highestRevision() uint64 {
	top := max(t.index, slices.Max(t.floors[:]))
	for _, table := range t.records {
		table.All(func(_ ID, e *entry) bool {
			top = max(top, e.revision)
			return true
		})
	}
	return top
}

// buildRestoredState builds the restored state that replaces s. The argument is an encoded Switch, which names the
// snapshot to restore.
func (s *state) buildRestoredState(body []byte) (*state, error) {
	w, err := DecodeSwitch(body)
	if err != nil {
		return nil, err
	}
	hash := sha256.New()
	n := newState(s.maxMemos)
	rs := &restorer{state: n, skipMemos: true, upload: s.shareParts(w.Stage)}
	rs.Shared = []*View{{t: s.tables}}
	err = rs.read(io.TeeReader(s.openStaged(w.Stage, w.Parts), hash))
	switch {
	case err != nil:
		return nil, err
	case [32]byte(hash.Sum(nil)) != w.Hash:
		return nil, errors.New("the uploaded state is not the one that this restore expects")
	case w.Epoch <= s.epoch || w.Epoch <= n.epoch:
		return nil, errors.New("the restore's epoch (generation number) must be greater than both the cluster's " +
			"epoch and the backup's epoch")
	case n.level > s.level:
		return nil, fmt.Errorf("the uploaded state needs level %d, which the cluster has not reached", n.level)
	}
	floor := max(s.highestRevision(), n.highestRevision(), w.Epoch)
	epochs, _ := n.epochCount()
	lineage := n.lineage(floor)
	known := max(n.level, KindRestore.level())
	n.epoch, n.index, n.logTime, n.level = w.Epoch, s.index, max(s.logTime, n.logTime), 0
	for kind := Kind(1); kind.valid(); kind++ {
		// A later kind gets a floor only if the cluster has used it, or an earlier release would compute another state.
		if kind.level() <= known || s.floors[kind] > 0 || s.records[kind].Len() > 0 {
			n.floors[kind] = floor
		}
		switch kind {
		case KindNode, KindLevel:
			n.floors[kind] = s.floors[kind]
			n.dropKind(kind, s.takesFromBackup)
			n.copyKind(kind, s)
		case KindApprovers: // While approvals are on, a restore neither turns them off nor changes the approvers.
			if e, ok := s.records[kind].Get(ApproversID); ok && !e.deleted() {
				n.dropKind(kind, func(Kind, ID) bool { return false })
				n.copyKind(kind, s)
			}
		case KindStaged, KindRestore, KindRekey, KindApproval:
			n.dropKind(kind, func(Kind, ID) bool { return false })
		}
	}
	n.floors[0] = 0 // A snapshot has a floor for this number, although no kind has it.
	n.scopes.Snapshot().All(func(id ScopeID, _ scope) bool { n.updateScope(id, 0); return true })
	n.countEpoch(epochs)
	n.keepLineage(lineage)
	if !s.hasKeys() {
		n.markLogStart()
	}
	return n, nil
}

// takesFromBackup reports whether a restore into s brings a record about the machines. A cluster that has keys keeps
// its own bounds, because leases may be running under them.
func (s *state) takesFromBackup(kind Kind, id ID) bool {
	_, own := s.records[kind].Get(id)
	return kind == KindNode && strings.HasPrefix(string(id), SiteBoundPrefix) && !own && !s.hasKeys() &&
		s.level >= RestoredBoundsLevel
}

// dropKind removes the records and tombstones of a kind, except those to keep.
func (s *state) dropKind(kind Kind, keep func(Kind, ID) bool) {
	s.records[kind].Snapshot().All(func(id ID, e *entry) bool {
		if keep(kind, id) {
			return true
		}
		s.records[kind].Delete(id)
		s.removeDerived(kind, id, e)
		for i := range e.numMemberships() {
			s.updateScope(e.scope(i), -1)
		}
		return true
	})
}

// copyKind adds the records and tombstones of a kind from another state. s must have none with the same ids.
func (s *state) copyKind(kind Kind, from *state) {
	from.records[kind].All(func(id ID, e *entry) bool {
		s.records[kind].Load(id, e)
		s.addDerived(kind, id, e)
		for i := range e.numMemberships() {
			s.updateScope(e.scope(i), 1)
		}
		return true
	})
}
