package iam

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/catalog"
	"github.com/lockstep-kms/lockstep/service/gate"
)

const (
	sweepEvery = 10 * time.Minute
	sweepBatch = 64 // records that one transaction deletes
	// keepSuspension is how long the record of an ended suspension stays. It far outlasts every sealed session, and the
	// stored tokens that it ended are deleted before it.
	keepSuspension = 30 * 24 * time.Hour
	searchEvery    = 24 * time.Hour
)

// Sweeper deletes the lists in which every revoked session has expired. Other lists lose their expired entries when
// they are next written. It also deletes the secret ids, stored tokens and suspensions that have ended.
// The zero value is ready for use.
type Sweeper struct {
	last atomic.Int64 // the time of the last complete sweep, in Unix ms
	// lastSearch is the time of the last search of all policies, which the records of deleted names need.
	lastSearch atomic.Int64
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

	mayGo := func(fsm.Ref) bool { return false }
	if kms.Time(now).Sub(kms.Time(s.lastSearch.Load())).Abs() >= searchEvery {
		// A policy that is written after the search can lose only a principal that does not exist yet.
		needed := sync.OnceValue(func() map[fsm.Ref]bool {
			s.lastSearch.Store(now)
			return catalog.NamesAwaitingHolders(r.View.Peek("a later policy awaits no deleted identity"))
		})
		mayGo = func(ref fsm.Ref) bool { return !needed()[ref] }
	}
	for _, kind := range []fsm.Kind{fsm.KindRevocations, fsm.KindSecretID, fsm.KindStoredToken, fsm.KindSuspension} {
		var from, next fsm.ID
		for more := true; more; from = next {
			more, err = r.Commit(ctx, func() (c *gate.Change, err error) {
				c, next, err = planSweep(r, kind, from, now, mayGo)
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
// The record of a deleted user or role has ended only if mayGo says so.
func planSweep(r *gate.Request, kind fsm.Kind, from fsm.ID, now int64, mayGo func(fsm.Ref) bool) (
	c *gate.Change, last fsm.ID, err error) {
	c = &gate.Change{Event: "login.expired"}
	if kind == fsm.KindRevocations {
		c.Event = "session.revocations_expired"
	}
	all := r.View.Peek("a record that stays is left to the next sweep")
	all.State().Ascend(kind, from, func(id fsm.ID, record fsm.Record) bool {
		ref := fsm.Ref{Kind: kind, ID: id}
		if tombstone, ended := hasEnded(all, ref, record, now, mayGo); ended {
			last, err = id, c.Delete(r, ref, tombstone)
		}
		return err == nil && len(c.Writes) < sweepBatch
	})
	if err != nil || len(c.Writes) == 0 {
		return nil, "", err
	}
	return c, last, nil
}

func hasEnded(v *catalog.View, ref fsm.Ref, record fsm.Record, now int64, mayGo func(fsm.Ref) bool) (
	tombstone any, ended bool) {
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
			err == nil && (s.Expires <= now || roleIsGone(s.Account, s.Role, revoked) ||
				errors.Is(v.CheckSuspensions(s), catalog.ErrSuspended))
	case fsm.KindSuspension:
		if now-record.Stamp < keepSuspension.Milliseconds() {
			return nil, false
		}
		s, err := v.Suspension(ref)
		return &kms.Suspension{Schema: 1}, err == nil && s.Since == 0 && (s.LastID == "" || mayGo(ref))
	}
	list, err := v.Revoked(ref)
	// A list that cannot be decrypted ends every session that it might hold, until all of those have expired.
	outlived := now-record.Stamp > 2*maxUserSessionSeconds*1000
	return &kms.Revocations{Schema: 1}, err == nil && len(list.Unexpired(now)) == 0 || err != nil && outlived
}
