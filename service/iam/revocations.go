package iam

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/lockstep-kms/lockstep/auth"
	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/fsm/level"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/gate"
)

// revokeOwnSession enters the caller's session into one of its account's lists of revoked sessions. See auth/DESIGN.md.
func revokeOwnSession(r *gate.Request, _ *kms.Empty) (*gate.Change, error) {
	s := r.Principal.Session
	if s == nil || s.Certificate {
		return nil, kms.Errorf(kms.CodeValidation, "the token was not revoked: it is an access key, which other "+
			"programs may share. 'lockstep access-key deactivate' ends it for all of them")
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
	sweepBatch = 64 // lists that one transaction deletes
)

// Sweeper deletes the lists in which every revoked session has expired. Other lists lose their expired entries when
// they are next written. The zero value is ready for use.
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
	var from, next fsm.ID
	for more := true; more; from = next {
		more, err = r.Commit(ctx, func() (c *gate.Change, err error) {
			c, next, err = planSweep(r, from, now)
			return c, err
		})
		if err != nil {
			return err
		}
	}
	s.last.Store(now)
	return nil
}

// planSweep returns the change that deletes the next expired lists, or nil if there are none, and the id of the last.
func planSweep(r *gate.Request, from fsm.ID, now int64) (c *gate.Change, last fsm.ID, err error) {
	c = &gate.Change{Event: "session.revocations_expired"}
	all := r.View.Peek("a list that stays is left to the next sweep")
	all.State().Ascend(fsm.KindRevocations, from, func(id fsm.ID, record fsm.Record) bool {
		ref := fsm.Ref{Kind: fsm.KindRevocations, ID: id}
		list, unreadable := all.Revoked(ref)
		// A list that cannot be decrypted ends every session that it might hold, until all of those have expired.
		outlived := now-record.Stamp > 2*maxUserSessionSeconds*1000
		if unreadable == nil && len(list.Unexpired(now)) == 0 || unreadable != nil && outlived {
			last, err = id, c.Delete(r, ref, &kms.Revocations{Schema: 1})
		}
		return err == nil && len(c.Writes) < sweepBatch
	})
	if err != nil || len(c.Writes) == 0 {
		return nil, "", err
	}
	return c, last, nil
}
