// Package schedule decides when keys are rotated and destroyed, when imported material expires, and when a version has
// arrived at the other sites. It runs on the leader. Package keys plans the changes, and has the tests of both.
//
// The due time is stored in the key's record, and a step commits only if that record is unchanged. So no step is done
// twice, even if there are two leaders or a response is lost. A step waits until a majority of the voters agree that
// its time has come. A destruction also waits until the cluster has observed its whole waiting period; see held.go.
package schedule

import (
	"cmp"
	"context"
	"errors"
	"iter"
	"slices"
	"time"

	"github.com/lockstep-kms/lockstep/audit"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/catalog"
	"github.com/lockstep-kms/lockstep/service/gate"
	"github.com/lockstep-kms/lockstep/service/keys"
)

const (
	// dueBatch is the number of keys that one call of RunDue examines, earliest due time first. Keys whose work keeps
	// failing stay at the front of that order. The number is large so that they cannot crowd out the other keys.
	dueBatch = 1 << 17

	// rsaBudget is the time after which one call of RunDue begins no further rotation of an RSA key. Each takes up to
	// seconds, and the leader's other jobs wait until RunDue returns.
	rsaBudget = 10 * time.Second
)

// RunDue performs the scheduled work that is due, except for rotations of RSA keys beyond rsaBudget. The leader calls
// it periodically, and on other nodes it does nothing. If work on a key fails, RunDue tries the remaining keys and then
// returns the first error.
func RunDue(ctx context.Context, s *gate.Gate) error {
	view := s.Catalog.View()
	if view == nil || view.Held() {
		return nil
	}
	var first error
	now := s.Node.Clock()
	refused := refusedRotations(view, s.Limits)
	due := view.DueExcept(now, dueBatch, func(k *catalog.Key) bool { return !view.HasDueWork(k, now) || refused(k) })
	for k := range inTurn(due, s.Node.Clock) {
		if ctx.Err() != nil {
			return ctx.Err()
		}
		if !s.Node.Due(k.Due()) {
			continue
		}
		if err := runKey(ctx, s, k.Scope, k.Raw); err != nil {
			if affectsAllKeys(err) {
				return err
			}
			s.Logger.WarnContext(ctx, "scheduled work on a key failed and will be retried", "key", k.ARN, "error", err)
			if first == nil {
				first = err
			}
		}
	}
	err := eraseObjects(ctx, s)
	return cmp.Or(first, err)
}

// refusedRotations returns a filter that selects the rotations of full accounts, which would otherwise crowd out all
// later work. It lets each account's first one through, whose failure tells the operator.
func refusedRotations(view *catalog.View, limits gate.Limits) func(*catalog.Key) bool {
	refused := map[string]int{}
	return func(k *catalog.Key) bool {
		if k.Rotation == nil || k.State != kms.StateEnabled ||
			limits.CountedKeyBytes(view, k.Scope.Account) < limits.MaxKeyBytes {
			return false
		}
		refused[k.Scope.Account]++
		return refused[k.Scope.Account] > 1
	}
}

// inTurn yields the keys that are due in the order in which to work on them. Rotations of RSA keys come last, and only
// until rsaBudget has passed on the clock. Accounts take turns at them, so that one's backlog does not starve another.
func inTurn(due []*catalog.Key, clock func() int64) iter.Seq[*catalog.Key] {
	return func(yield func(*catalog.Key) bool) {
		var rounds [][]*catalog.Key // Round n has the nth RSA rotation of each account.
		counts := map[string]int{}
		for _, k := range due {
			if k.Spec.IsRSA() && k.Rotation != nil && k.State == kms.StateEnabled {
				n := counts[k.Scope.Account]
				if counts[k.Scope.Account]++; n == len(rounds) {
					rounds = append(rounds, nil)
				}
				rounds[n] = append(rounds[n], k)
			} else if !yield(k) {
				return
			}
		}
		end := clock() + rsaBudget.Milliseconds()
		for _, k := range slices.Concat(rounds...) {
			if clock() >= end || !yield(k) {
				return
			}
		}
	}
}

// affectsAllKeys reports whether the work on every other key would fail with the same error.
func affectsAllKeys(err error) bool {
	switch kms.CodeOf(err) {
	case kms.CodeSealed, kms.CodeAuditBlocked: // CodeUnavailable may concern only one key's record.
		return true
	}
	_, all := errors.AsType[*gate.NodeWideError](err)
	return all
}

// runKey performs all due steps for one key, in order.
func runKey(ctx context.Context, s *gate.Gate, scope kms.Scope, raw [16]byte) error {
	for {
		if err := s.Audit.Healthy(); err != nil {
			return err
		}
		r, err := s.BackgroundIn(ctx, scope)
		if err != nil {
			return err
		}
		done, err := runStep(ctx, r, raw)
		r.Release()
		if err != nil || !done {
			return err
		}
	}
}

// runStep performs and audits the first due step for a key, if there is one.
func runStep(ctx context.Context, r *gate.Request, raw [16]byte) (done bool, err error) {
	var next keys.Step
	done, err = r.Commit(ctx, func() (*gate.Change, error) {
		if next, err = nextStep(r, raw); err != nil || next.Plan == nil {
			return nil, err
		}
		c := &gate.Change{Event: next.Change}
		err := next.Plan(r, c, next.Key)
		c.Audit = append(c.Audit, stepEvent(r, next, c))
		return c, err
	})
	r.WipeGenerated()
	if next.Event != "" {
		r.ObserveScheduled(next.Event, err)
	} else if err != nil && next.Plan != nil {
		// An intermediate step of a deletion failed, so the deletion cannot continue.
		r.ObserveScheduled(kms.EventDeleteKey, err)
	}
	if done && next.Event != "" {
		r.Logger.InfoContext(r.Ctx, "scheduled work is done", "event", next.Event, "key", next.Key.ARN)
	}
	return done, err
}

// stepEvent returns the audit event of a step.
func stepEvent(r *gate.Request, s keys.Step, c *gate.Change) *audit.Record {
	details := c.Details
	switch s.Event {
	case "":
		return r.StateChanged(c, audit.Resource{ARN: s.Key.ARN, AccountID: r.Scope.Account, Type: gate.TypeKey})
	case kms.EventDeleteKey:
		// With the keyring term (the number of the current keyring key), an operator can later find out whether
		// encrypted copies of the deleted key may remain, even after the key's tombstone is gone.
		details = append(details, audit.Int(kms.DetailKeyringTerm, int64(r.View.Term())))
	}
	return r.ResourceEvent(s.Event, r.Scope, gate.TypeKey, s.Key.ARN, details...)
}

// nextStep returns the first step that is due for a key in the request's view.
func nextStep(r *gate.Request, raw [16]byte) (keys.Step, error) {
	k, err := r.View.Key(r.Scope, raw)
	if errors.Is(err, catalog.ErrNotFound) {
		return keys.Step{}, nil
	}
	if err != nil {
		return keys.Step{}, err
	}
	due := func(at int64) bool { return at > 0 && r.LogNow() >= at && r.Node.Due(at) }
	over := func(w waitPeriod) bool { return w.isOver(r) }
	switch m := findExpiredMaterial(k, over); {
	case k.State == kms.StatePendingDeletion && over(deletionWait(&k.Key)) &&
		!r.View.LacksApproval(r.View.KeyDeletion(&k.Key), k.Note):
		return keys.DestroyStep(r, k), nil
	case m != nil:
		return keys.ExpireStep(k, m.ID), nil
	case k.Rotation != nil && k.State == kms.StateEnabled && due(k.Rotation.Next):
		return keys.RotateStep(k), nil
	}
	return keys.Step{}, nil
}

// findExpiredMaterial returns an imported material of k that has expired, or nil if there is none. The given function
// decides whether a material's lifetime has ended.
func findExpiredMaterial(k *catalog.Key, over func(waitPeriod) bool) *kms.Material {
	all := k.AllMaterials()
	for i := range all {
		if !all[i].Missing && all[i].Expires > 0 && over(expiryWait(&all[i])) {
			return &all[i]
		}
	}
	return nil
}
