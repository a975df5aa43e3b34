package iam

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/lockstep-kms/lockstep/auth"
	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/fsm/level"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/catalog"
	"github.com/lockstep-kms/lockstep/service/gate"
)

// revokeOwnSession enters the caller's session into one of its account's lists of revoked sessions. See auth/DESIGN.md.
func revokeOwnSession(r *gate.Request, _ *kms.Empty) (*gate.Change, error) {
	s := r.Principal.Session
	if s == nil || s.Certificate {
		return nil, kms.Errorf(kms.CodeValidation, "the token was not revoked: it is an access key, which other "+
			"programs may share. 'lockstep access-key deactivate' ends it for all of them")
	}
	if s.OwnsRecord() {
		c := &gate.Change{Event: "session.revoked", Answer: &kms.Empty{}}
		return c, c.Delete(r, r.View.IDs().StoredToken(s.AccessKeyID), &kms.StoredToken{Schema: 1})
	}
	remedy := "'lockstep role revoke-sessions " + s.Role + "' ends all sessions of its role"
	if s.OfKey != "" {
		remedy = "'lockstep access-key deactivate' of " + s.OfKey + " ends all sessions of that access key"
	}
	if err := r.View.RequireLevel(level.RevokedSessions); err != nil {
		return nil, kms.Errorf(kms.CodeLevelNotTaken, "the token was not revoked; %s. %s", remedy,
			kms.AsError(err).Message)
	}
	ref := r.View.IDs().Revocations(s.Account, auth.RevocationList(s.AccessKeyID))
	list, err := r.View.Revoked(ref)
	if err != nil {
		return nil, err
	}
	list, fits := list.Unexpired(r.LogNow()).With(s)
	if !fits {
		return nil, kms.Errorf(kms.CodeLimitExceeded, "the token was not revoked: too many revoked sessions like it "+
			"have not expired yet; %s", remedy)
	}
	c := &gate.Change{Event: "session.revoked", Answer: &kms.Empty{}}
	return c, c.Put(r, ref, &kms.Revocations{Schema: 1, Entries: list})
}

const (
	sweepEvery = 10 * time.Minute
	sweepBatch = 64 // records that one transaction deletes
)

// Sweeper deletes the lists in which every revoked session has expired. Other lists lose their expired entries when
// they are next written. It also deletes the secret ids and stored tokens that have ended.
// The zero value is ready for use.
type Sweeper struct {
	last atomic.Int64 // the time of the last complete sweep, in Unix ms
}

// Sweep does nothing if it completed less than sweepEvery ago.
func (s *Sweeper) Sweep(ctx context.Context, g *gate.Gate) error {
	r, err := g.Background(ctx)
	if err != nil {
		return err
	}
	defer r.Release()
	now := r.LogNow()
	if kms.Time(now).Sub(kms.Time(s.last.Load())).Abs() < sweepEvery {
		return nil
	}
	for _, kind := range []fsm.Kind{fsm.KindRevocations, fsm.KindSecretID, fsm.KindStoredToken} {
		var from, next fsm.ID
		for more := true; more; from = next {
			more, err = r.Commit(ctx, func() (c *gate.Change, err error) {
				c, next, err = planSweep(r, kind, from, now)
				return c, err
			})
			if err != nil {
				return err
			}
		}
	}
	s.last.Store(now)
	return nil
}

// planSweep returns the change that deletes the next ended records, or nil if there are none, and the id of the last.
func planSweep(r *gate.Request, kind fsm.Kind, from fsm.ID, now int64) (c *gate.Change, last fsm.ID, err error) {
	c = &gate.Change{Event: "login.expired"}
	if kind == fsm.KindRevocations {
		c.Event = "session.revocations_expired"
	}
	all := r.View.Peek("a record that stays is left to the next sweep")
	all.State().Ascend(kind, from, func(id fsm.ID, record fsm.Record) bool {
		ref := fsm.Ref{Kind: kind, ID: id}
		if tombstone, ended := hasEnded(all, ref, record, now); ended {
			last, err = id, c.Delete(r, ref, tombstone)
		}
		return err == nil && len(c.Writes) < sweepBatch
	})
	if err != nil || len(c.Writes) == 0 {
		return nil, "", err
	}
	return c, last, nil
}

func hasEnded(v *catalog.View, ref fsm.Ref, record fsm.Record, now int64) (tombstone any, ended bool) {
	roleIsGone := func(account, name string, differs func(*catalog.Identity) bool) bool {
		i, err := v.Identity(account, kms.IdentityKey(kms.TypeRole, name))
		return errors.Is(err, catalog.ErrNotFound) || err == nil && differs(i)
	}
	switch ref.Kind {
	case fsm.KindSecretID:
		s, err := v.SecretID(ref, now)
		return &kms.SecretID{Schema: 1}, errors.Is(err, catalog.ErrNotFound) ||
			err == nil && roleIsGone(s.Account, s.Role, func(i *catalog.Identity) bool { return i.ID != s.Identity })
	case fsm.KindStoredToken:
		_, s, err := v.StoredToken(ref)
		revoked := func(i *catalog.Identity) bool {
			return i.ID != s.RoleID || i.Generation != s.Generation || s.Issued < i.ValidFrom
		}
		return &kms.StoredToken{Schema: 1}, errors.Is(err, catalog.ErrNotFound) ||
			err == nil && (s.Expires <= now || roleIsGone(s.Account, s.Role, revoked))
	}
	list, err := v.Revoked(ref)
	// A list that cannot be decrypted ends every session that it might hold, until all of those have expired.
	outlived := now-record.Stamp > 2*maxUserSessionSeconds*1000
	return &kms.Revocations{Schema: 1}, err == nil && len(list.Unexpired(now)) == 0 || err != nil && outlived
}
