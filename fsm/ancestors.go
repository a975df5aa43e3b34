package fsm

import (
	"crypto/sha256"
	"encoding/binary"
	"strings"
)

// After a failover or recovery, a merge needs the epoch's first state as the common ancestor of two histories. The
// state keeps it by copy-on-write: the first write of a record in a new epoch moves the previous version to a
// KindAncestor record. That has the version's revision, stamp and encrypted body, under the id
//
//	kind 1 | SHA-256 of the id 32 | revision 8 | keyring term 4

// AncestorLevel is the format level from which a failover or recovery begins to keep ancestors.
const AncestorLevel = 5

// keepingID is the id of the KindAncestor record that exists while ancestors are kept. Its body is the first epoch
// whose records they cover.
const keepingID ID = "\x00keeping"

// hasAncestors is false for the kinds whose fields no merge compares, which includes key material and secret values.
func (k Kind) hasAncestors() bool {
	switch k {
	case KindMaterial, KindSecretValue, KindUsage, KindAuditAnchor, KindRekey, KindRevocations, KindOpenItem:
		return false
	}
	return !k.Clear()
}

func ancestorPrefix(kind Kind, id ID) ID {
	sum := sha256.Sum256([]byte(id))
	return ID(append([]byte{byte(kind)}, sum[:]...))
}

// Ancestors returns the first epoch whose records are kept as ancestors, and the log time in ms at which that began.
// Both are 0 if none are kept.
func (v *View) Ancestors() (epoch uint64, since int64) { return v.t.ancestors() }

func (t *tables) ancestors() (epoch uint64, since int64) {
	e, ok := t.records[KindAncestor].Get(keepingID)
	if !ok || e.deleted() {
		return 0, 0
	}
	r := reader{data: []byte(e.body())}
	return r.uint(maxEpoch), e.stamp
}

// Ancestor returns the version that a record had at the end of the given epoch, if it was overwritten and kept. Its
// body cannot be decrypted once its keyring term has been retired.
func (v *View) Ancestor(ref Ref, epoch uint64) (last Record, found bool) {
	if first, _ := v.Ancestors(); epoch < first {
		return last, false
	}
	for _, id := range v.t.ancestorsOf(ref.Kind, ref.ID) {
		if r, _ := v.Get(KindAncestor, id); epochOf(r.Revision) <= EpochTime(epoch) {
			last, found = r, true
		}
	}
	return last, found
}

// DropAncestors returns the write that removes all ancestors and stops keeping them.
func (v *View) DropAncestors() Write {
	return Write{Kind: KindAncestor, ID: keepingID, Revision: v.NextRevision(KindAncestor, keepingID), Delete: true,
		Body: []byte(bareBody)}
}

// ancestorsOf returns the ids of a record's ancestors, oldest first.
func (t *tables) ancestorsOf(kind Kind, id ID) (all []ID) {
	prefix := ancestorPrefix(kind, id)
	t.records[KindAncestor].Ascend(prefix, func(id ID, _ *entry) bool {
		suffix, ok := strings.CutPrefix(string(id), string(prefix))
		if ok && len(suffix) == 8+4 {
			all = append(all, id)
		}
		return ok
	})
	return all
}

// beginAncestors must be called before the state's epoch changes.
func (s *state) beginAncestors() {
	if first, _ := s.ancestors(); first == 0 && s.level >= AncestorLevel {
		revision := s.snapshot().NextRevision(KindAncestor, keepingID)
		s.write(&Write{Kind: KindAncestor, ID: keepingID, Revision: revision, Body: appendUint(nil, s.epoch)})
	}
}

// updateAncestors is called when w has replaced old, which is nil for a new record.
func (s *state) updateAncestors(w *Write, old *entry) {
	switch first, _ := s.ancestors(); {
	case w.Kind == KindAncestor && w.Delete:
		s.dropKind(KindAncestor, func(_ Kind, id ID) bool { return id == keepingID })
	case w.Kind == KindOldestTerm:
		s.retireAncestors()
	case first == 0 || old == nil || !w.Kind.hasAncestors():
	case w.Delete && w.Kind.Irreplaceable(): // An erased value must not survive in an ancestor.
		for _, id := range s.ancestorsOf(w.Kind, w.ID) {
			e, _ := s.records[KindAncestor].Delete(id)
			s.removeDerived(KindAncestor, id, e)
		}
	case old.revision <= s.epoch && !old.deleted():
		suffix := binary.BigEndian.AppendUint32(binary.BigEndian.AppendUint64(nil, old.revision), old.term())
		id := ancestorPrefix(w.Kind, w.ID) + ID(suffix)
		s.setEntry(KindAncestor, id, newEntry(old.revision, 0, false, old.stamp, []byte(old.body()), nil))
	}
}

// retireAncestors removes the bodies that retired keys encrypted, so that a leaked keyring opens no later backup.
func (s *state) retireAncestors() {
	s.records[KindAncestor].Snapshot().All(func(id ID, _ *entry) bool {
		if len(id) > 8+4 && binary.BigEndian.Uint32([]byte(id[len(id)-4:])) < s.oldestTerm {
			s.dropBody(KindAncestor, id)
		}
		return true
	})
}
