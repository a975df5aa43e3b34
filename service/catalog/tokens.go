package catalog

import (
	"bytes"
	"iter"
	"sync"

	"github.com/fxamacker/cbor/v2"

	"github.com/lockstep-kms/lockstep/auth"
	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/kms"
)

// keptTokensRef is the clear record by which a restore keeps the backup's uncounted stored tokens. Its CBOR body is
//
//	[epoch of the restore, oldest epoch whose tokens stay valid]
var keptTokensRef = fsm.Ref{Kind: fsm.KindRestore, ID: "tokens"}

// KeepTokens returns that record, for the transaction that completes a restore.
func KeepTokens(v *fsm.View, epoch, oldest uint64) (fsm.Write, error) {
	ref := keptTokensRef
	body, err := cbor.Marshal([]uint64{epoch, oldest})
	return fsm.Write{Kind: ref.Kind, ID: ref.ID, Revision: v.NextRevision(ref.Kind, ref.ID), Body: body}, err
}

// TokenEpochs holds the records of a state's last failover and restore. Each links its epoch to an earlier one.
type TokenEpochs struct{ failover, restore []byte }

// Add takes any record of a state that is read as a stream.
func (e *TokenEpochs) Add(ref fsm.Ref, r fsm.Record) {
	switch ref {
	case fsm.Ref{Kind: fsm.KindNode, ID: fsm.FailoverID}:
		e.failover = bytes.Clone(r.Body)
	case keptTokensRef:
		e.restore = bytes.Clone(r.Body)
	}
}

// Oldest is OldestTokenEpoch for the streamed state, whose epoch is given.
func (e *TokenEpochs) Oldest(epoch uint64) uint64 {
	return linkedEpoch(e.restore, linkedEpoch(e.failover, epoch))
}

// OldestTokenEpoch returns the oldest epoch whose uncounted stored tokens are valid.
func OldestTokenEpoch(v *fsm.View) uint64 {
	r, _ := v.Get(keptTokensRef.Kind, keptTokensRef.ID)
	return linkedEpoch(r.Body, v.RestoreEpoch())
}

// linkedEpoch returns epoch itself if the link is missing or outdated, as it is after a recovery.
func linkedEpoch(link []byte, epoch uint64) uint64 {
	var pair []uint64
	if cbor.Unmarshal(link, &pair) == nil && len(pair) == 2 && pair[0] == epoch {
		return pair[1]
	}
	return epoch
}

// LiveTokens yields, by access key ID, the stored sessions that have not ended. It includes those of disabled accounts.
func (v *View) LiveTokens(now int64) iter.Seq2[string, *auth.Session] {
	state := v.State()
	return func(yield func(string, *auth.Session) bool) {
		state.Ascend(fsm.KindStoredToken, "", func(id fsm.ID, _ fsm.Record) bool {
			t, s, err := v.StoredToken(fsm.Ref{Kind: fsm.KindStoredToken, ID: id})
			if err != nil || s.Expires <= now || s.Counted && t.UsesLeft == 0 || v.CheckSuspensions(s) != nil {
				return true
			}
			role, err := v.Identity(s.Account, kms.IdentityKey(kms.TypeRole, s.Role))
			return err != nil || role.ID != s.RoleID || role.Generation != s.Generation || s.Issued < role.ValidFrom ||
				yield(s.AccessKeyID, s)
		})
	}
}

// TokenEpoch returns the epoch to which a new stored session is bound. Every new epoch ends the counted sessions,
// because their last uses may have been lost. For the others, see OldestTokenEpoch.
func (v *View) TokenEpoch(counted bool) uint64 {
	if counted {
		return v.Epoch()
	}
	return v.RestoreEpoch()
}

// TokenEpochEnded reports whether the stored sessions that are bound to an epoch have ended.
func (v *View) TokenEpochEnded(epoch uint64, counted bool) bool {
	current := v.TokenEpoch(counted)
	return epoch > current || epoch < current && (counted || epoch < OldestTokenEpoch(v.state))
}

// StoredToken returns a token's record and its session, which may have expired. The error is ErrNotFound if the token
// was revoked, or ended with its epoch or keyring.
func (v *View) StoredToken(ref fsm.Ref) (*kms.StoredToken, *auth.Session, error) {
	if r, live := v.get(ref); !live || v.isDiscarded(r.Term) {
		return nil, nil, ErrNotFound
	}
	body, err := v.Open(ref)
	if err != nil {
		return nil, nil, err
	}
	t := body.(*kms.StoredToken)
	s, err := auth.DecodeSession(t.Session)
	if err != nil {
		return nil, nil, unavailable(err)
	}
	if v.TokenEpochEnded(t.Epoch, s.Counted) {
		return nil, nil, ErrNotFound
	}
	s.Expires = t.Expires
	return t, s, nil
}

// TokenRecord returns a stored token's record or tombstone, whether or not the token is valid.
func (v *View) TokenRecord(accessKeyID string) (*kms.StoredToken, error) {
	body, err := v.Open(v.IDs().StoredToken(accessKeyID))
	if err != nil {
		return nil, err
	}
	return body.(*kms.StoredToken), nil
}

// keepsRecord reports whether the record is still there on which a stored session or its child depends.
func (v *View) keepsRecord(p *auth.Principal, s *auth.Session) bool {
	id := s.AccessKeyID
	if len(s.Parents) > 0 {
		id = s.Parents[0]
	}
	ref := v.IDs().StoredToken(id)
	revision, live := v.state.Revision(ref.Kind, ref.ID)
	p.Refs = append(p.Refs, auth.Ref{Kind: uint8(ref.Kind), ID: string(ref.ID), Revision: revision})
	return live
}

// SecretID returns ErrNotFound unless a secret id can still log in. A new epoch ends those with counted
// uses, because the history that was lost may have used them up.
func (v *View) SecretID(ref fsm.Ref, now int64) (*kms.SecretID, error) {
	if !v.Has(ref) {
		return nil, ErrNotFound
	}
	body, err := v.Open(ref)
	if err != nil {
		return nil, err
	}
	s := body.(*kms.SecretID)
	if s.Expires != 0 && s.Expires <= now || s.UsesLeft > 0 && s.Epoch != v.Epoch() {
		return nil, ErrNotFound
	}
	return s, nil
}

// Searches caches the searches for ended tokens and secret ids, by scope, until the node is sealed.
func (v *View) Searches() *sync.Map { return &v.session.searches }
