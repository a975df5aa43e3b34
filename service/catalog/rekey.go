package catalog

import (
	"math"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/seal"
)

// SealConfigID names the one record of kind seal config.
const SealConfigID fsm.ID = seal.RecordID

// KeysLost sets the function that is called, on a goroutine of its own, when the cluster changes to keys that this node does not have, or to
// another state (ErrRestored). The catalog then stops following and has to be sealed. Call KeysLost before the first Unseal.
func (c *Catalog) KeysLost(f func(error)) { c.keysLost = f }

// followKeys makes the barrier change to the keys of the state's seal configuration, before anything of that state is opened. Only the
// goroutine that opens it calls followKeys.
func (s *session) followKeys(state *fsm.View) error {
	if revision, _ := state.Revision(fsm.KindSealConfig, SealConfigID); revision != s.keysOf {
		c, err := sealConfig(state)
		if err == nil {
			err = s.barrier.Follow(c)
		}
		if err != nil {
			return err
		}
		s.keysOf = revision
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

// SealConfig returns the cluster's seal configuration, and a guard that it is still the latest.
func (v *View) SealConfig() (seal.Config, fsm.Guard, error) {
	c, err := sealConfig(v.state)
	return c, v.Guard(fsm.Ref{Kind: fsm.KindSealConfig, ID: SealConfigID}), err
}

// PutSealConfig makes the write of an encoded seal configuration.
func (v *View) PutSealConfig(body []byte) fsm.Write {
	return fsm.Write{Kind: fsm.KindSealConfig, ID: SealConfigID, Revision: v.state.NextRevision(fsm.KindSealConfig, SealConfigID), Body: body}
}

// StagedAt returns the log time of the last part of a backup that is being restored; 0: there is none.
func (v *View) StagedAt() int64 { return v.state.StagedAt() }

// Barrier is the one that opens the view's records. The catalog wipes it.
func (v *View) Barrier() *seal.Barrier { return v.session.barrier }

// Rekey returns the set of key shares that is to take over, and nil when there is none.
func (v *View) Rekey() (*kms.Rekey, error) {
	ref := v.IDs().Rekey()
	r, ok := v.state.Get(ref.Kind, ref.ID)
	if !ok {
		return nil, nil
	}
	body, err := records.open(v.session.barrier, ref, r)
	if err != nil {
		return nil, unavailable(err)
	}
	return body.(*kms.Rekey), nil
}

// A rekey that is finished takes this long, in ms, at most until no node issues sessions under the term before it.
const termEndSlack = 60_000

// termEnds returns when the replaced keyring terms end, as the record of the last rekey says. Once that record is gone, all their sessions have
// ended, too.
func (v *View) termEnds() []kms.TermEnd {
	body, err := v.Open(v.IDs().Rekey())
	if err != nil {
		return nil
	}
	return body.(*kms.Rekey).Terms
}

// ReplacingTerm is the terms in the record of a rekey that is to replace the active one.
func (v *View) ReplacingTerm() []kms.TermEnd {
	return append(v.EndedTerms(0), kms.TermEnd{Term: v.session.barrier.Term(), Until: math.MaxInt64})
}

// EndedTerms is the terms in the record of a rekey that has ended, at a log time in ms if it replaced the active one and else at 0. The last
// one was replaced last. Terms of which nothing can be left are left out.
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
