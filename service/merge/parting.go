package merge

import (
	"bytes"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/kms"
)

// parting tells which history has written a record since the two parted. "Here" is the cluster, and "there" the backup.
type parting struct {
	start       *fsm.View // the cluster's state before the merge, whose own writes are no changes here
	backup      *fsm.View
	here, there fsm.Lineage
	at          int64 // the log time of the last common write, in ms
}

func newParting(now, backup *fsm.View) *parting {
	p := &parting{start: now, backup: backup, here: now.Lineage(backup), there: backup.Lineage(now)}
	p.at = p.here.Parted(p.there)
	return p
}

// changedThere reports whether the backup's record or tombstone is from a write that the cluster never had.
func (p *parting) changedThere(ref fsm.Ref) bool {
	now := p.start
	ours, _ := now.GetAny(ref.Kind, ref.ID)
	theirs, found := p.backup.GetAny(ref.Kind, ref.ID)
	switch {
	case !found || now.Epoch() == p.backup.Epoch():
		return false
	case ours.Revision == theirs.Revision:
		return diverges(ours, theirs)
	case ours.Revision > 0 && ours.Revision < theirs.Revision:
		return true
	}
	return !p.here.Includes(ref.ID, theirs)
}

// changedHere reports whether the cluster's record or tombstone is from a write that the backup never had. A record
// whose only write in this epoch came after a rekey was re-encrypted, not changed.
func (p *parting) changedHere(ref fsm.Ref) bool {
	now := p.start
	ours, found := now.GetAny(ref.Kind, ref.ID)
	theirs, shared := p.backup.GetAny(ref.Kind, ref.ID)
	// Accounts are never deleted, so their floor is the one with which the epoch began.
	resealed := shared && !ours.Deleted && ours.Term > theirs.Term && ours.Revision == now.Floor(fsm.KindAccount)+1
	return found && !resealed && (diverges(ours, theirs) || !p.there.Includes(ref.ID, ours))
}

// diverges reports whether two different writes have one revision. A failover also commits the last entries of a
// leader that was cut off, which the other nodes have replaced.
func diverges(a, b fsm.Record) bool {
	return a.Revision == b.Revision && (a.Deleted != b.Deleted || !a.Deleted && !bytes.Equal(a.Body, b.Body))
}

// common returns the last version of a record that both histories had. It has no body if the record did not exist.
func (p *parting) common(ref fsm.Ref) (r fsm.Record, known bool) {
	ours, found := p.start.GetAny(ref.Kind, ref.ID)
	first, _ := p.start.Ancestors()
	overwritten := !found || fsm.EpochTime(ours.Revision) > fsm.EpochTime(p.backup.Epoch()) &&
		ours.Revision > p.start.Index() // In the first epoch, revisions are log indexes.
	if first != 0 && first <= p.backup.Epoch() && overwritten {
		r, found = p.start.Ancestor(ref, p.backup.Epoch())
		theirs, _ := p.backup.GetAny(ref.Kind, ref.ID)
		// The other history may be behind the epoch's first state.
		return r, !found || p.there.Includes(ref.ID, r) && !diverges(r, theirs)
	}
	r, _ = p.start.Get(ref.Kind, ref.ID)
	return r, !p.changedHere(ref)
}

// mayHaveForgotten reports whether the backup may have dropped the tombstone of a deletion since the histories parted.
func (p *parting) mayHaveForgotten(kind fsm.Kind) bool {
	return p.backup.LogTime()-p.at > fsm.TombstoneAge || len(p.backup.Deleted(kind)) >= fsm.MaxTombstones
}

// checkLeftBehind rejects a backup unless the cluster has gone on without its log, by a failover or a recovery.
func checkLeftBehind(now, backup *fsm.View) error {
	restored, _ := now.Restored()
	if began := now.Began(); began == fsm.FirstEpoch || began == backup.Began() || began == restored.Epoch {
		return kms.Errorf(kms.CodeConflict, "This data is not from a node that was excluded by a failover or "+
			"recovery, so its revocations cannot be applied automatically. Nothing was changed. Merge it without "+
			"--repeat-revocations. The merge then lists any revocations that the cluster lacks.")
	}
	return nil
}
