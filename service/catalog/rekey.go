package catalog

import (
	"math"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/seal"
)

// SealConfigID is the id of the only record of kind fsm.KindSealConfig.
const SealConfigID fsm.ID = seal.RecordID

// OnKeysLost sets a callback that runs on its own goroutine when the cluster switches to keys that this node does not
// have, or is restored from a backup (ErrRestored). The catalog then stops following the state machine and must be
// sealed. Call OnKeysLost before the first Unseal.
func (c *Catalog) OnKeysLost(f func(error)) { c.onKeysLost = f }

// followKeys makes s.barrier use the keyring of the state's seal configuration. It must run before any record of that
// state is decrypted, on the goroutine that loads the state.
func (s *session) followKeys(state *fsm.View) error {
	if revision, _ := state.Revision(fsm.KindSealConfig, SealConfigID); revision != s.keysRevision {
		c, err := sealConfig(state)
		if err == nil {
			err = s.barrier.Follow(c)
		}
		if err != nil {
			return err
		}
		s.keysRevision = revision
	}
	ref := NewIDs(s.barrier).Rekey()
	_, pending := state.Revision(ref.Kind, ref.ID)
	if s.rekeying && !pending {
		s.barrier.Forget()
	}
	s.rekeying = pending
	return nil
}

func sealConfig(state *fsm.View) (seal.Config, error) {
	r, _ := state.Get(fsm.KindSealConfig, SealConfigID)
	return seal.DecodeConfig(r.Body)
}

// SealConfig returns the cluster's seal configuration.
func (v *View) SealConfig() (seal.Config, error) {
	v.read(fsm.KindSealConfig, SealConfigID)
	return sealConfig(v.state)
}

// PutSealConfig returns the write that stores an encoded seal configuration.
func (v *View) PutSealConfig(body []byte) fsm.Write {
	return fsm.Write{Kind: fsm.KindSealConfig, ID: SealConfigID, Revision: v.state.NextRevision(fsm.KindSealConfig, SealConfigID), Body: body}
}

// StagedAt returns the log time at which the latest part of a backup was staged for restoring, or 0 if nothing is
// staged.
func (v *View) StagedAt() int64 {
	v.ReadUnguarded("the parts of staged backups")
	return v.state.StagedAt()
}

// Barrier returns the barrier that decrypts the view's records. The catalog owns the barrier and wipes it.
func (v *View) Barrier() *seal.Barrier { return v.session.barrier }

// Rekey returns the pending rekey, which describes the new set of key shares, or nil if no rekey is pending.
func (v *View) Rekey() (*kms.Rekey, error) {
	ref := v.IDs().Rekey()
	r, ok := v.get(ref)
	if !ok {
		return nil, nil
	}
	body, err := recordCodec.open(v.session.barrier, ref, r)
	if err != nil {
		return nil, unavailable(err)
	}
	return body.(*kms.Rekey), nil
}

// termEndSlack is the longest time, in ms, for which a node may still issue sessions under the previous keyring after a
// rekey has finished.
const termEndSlack = 60_000

// termEnds returns the times at which rekeys replaced earlier terms (generations) of the keyring. They are read from
// the record of the last rekey, or from its tombstone. The result is nil once the tombstone is gone, by which time all
// sessions of those terms have expired.
func (v *View) termEnds() []kms.TermEnd {
	body, err := v.Open(v.IDs().Rekey())
	if err != nil {
		return nil
	}
	return body.(*kms.Rekey).Terms
}

// ReplacingTerm returns the list of keyring terms (generations) to store in the record of a new rekey. The list has the
// terms replaced earlier, followed by the active term, which has no end time yet.
func (v *View) ReplacingTerm() []kms.TermEnd {
	return append(v.EndedTerms(0), kms.TermEnd{Term: v.session.barrier.Term(), Until: math.MaxInt64})
}

// EndedTerms returns the list of replaced keyring terms (generations) to store when a rekey ends, oldest first. The
// parameter replaced is the time, in Unix ms, at which the rekey replaced the active term, or 0 if it did not. A term
// is omitted if it ended more than fsm.TombstoneAge ago.
func (v *View) EndedTerms(replaced int64) (all []kms.TermEnd) {
	for _, t := range v.termEnds() {
		if t.Until == math.MaxInt64 && replaced > 0 {
			t.Until = replaced + termEndSlack
		}
		if t.Until != math.MaxInt64 && t.Until > v.LogTime()-fsm.TombstoneAge {
			all = append(all, t)
		}
	}
	return all
}
