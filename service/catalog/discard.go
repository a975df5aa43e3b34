package catalog

import (
	"math"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/internal/secret"
	"github.com/lockstep-kms/lockstep/kms"
)

// Discard returns the progress of the last rekey that discarded the old keyring.
func (v *View) Discard() fsm.Discard {
	// Its term changes, and its keys are dropped, only together with the seal configuration, which every change guards.
	v.read(fsm.KindSealConfig, SealConfigID)
	return v.state.Discard()
}

// PutDiscard returns the write that stores d.
func (v *View) PutDiscard(d fsm.Discard) fsm.Write { return v.state.PutDiscard(d) }

// isDiscarded reports whether a rekey has ended the tokens of a keyring term. Holders of the old key shares can forge
// such a token with any dates, so only the term is trusted.
func (v *View) isDiscarded(term uint32) bool { return term < v.Discard().Term }

func (v *View) endStoredToken(id fsm.ID) (fsm.Write, error) {
	return v.Delete(fsm.Ref{Kind: fsm.KindStoredToken, ID: id}, &kms.StoredToken{Schema: 1})
}

// resealTombstone keeps the revision, so that the state machine replaces only the body.
func (v *View) resealTombstone(ref fsm.Ref, r fsm.Record) (fsm.Write, error) {
	b := v.session.barrier
	plain, err := b.Open(uint8(ref.Kind), string(ref.ID), r.Revision, r.Body)
	if kms.CodeOf(err) == kms.CodeSealed {
		return fsm.Write{}, err
	}
	if err != nil { // It has no body, or a damaged one that nobody can read anyway.
		return fsm.Write{Kind: ref.Kind, ID: ref.ID, Revision: r.Revision, Term: b.Term(), Delete: true,
			Body: []byte(fsm.BareBody)}, nil
	}
	w, err := encryptRecord(b, ref, r.Revision, plain, nil)
	w.Delete = true
	return w, err
}

// Undecryptable returns the live records that this node cannot decrypt. The only error is CodeSealed.
func (v *View) Undecryptable() (all []fsm.Ref, err error) {
	v.ReadUnguarded("the encrypted records")
	v.state.AscendBefore(math.MaxUint32, fsm.Ref{}, func(ref fsm.Ref, r fsm.Record) bool {
		if r.Deleted {
			return true
		}
		plain, failed := v.session.barrier.Open(uint8(ref.Kind), string(ref.ID), r.Revision, r.Body)
		if secret.Wipe(plain); kms.CodeOf(failed) == kms.CodeSealed {
			err = failed
		} else if failed != nil {
			all = append(all, ref)
		}
		return err == nil
	})
	return all, err
}
