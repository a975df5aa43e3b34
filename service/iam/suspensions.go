package iam

import (
	"cmp"
	"iter"
	"slices"
	"strings"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/fsm/level"
	"github.com/lockstep-kms/lockstep/internal/limits"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/catalog"
	"github.com/lockstep-kms/lockstep/service/gate"
	"github.com/lockstep-kms/lockstep/service/paging"
)

func suspensionHandlers(all map[*kms.Operation]*gate.Handler) {
	replay := func(r *gate.Request, _ *gate.Records) (any, error) {
		t, err := findTarget(r, r.Call.Request.(*kms.AccessRequest))
		if err != nil {
			return nil, err
		}
		return inventoryAfterChange(r, t), nil
	}
	all[kms.OpDescribeAccess] = gate.Read(nil, describeAccess)
	all[kms.OpSuspendAccess] = gate.Write(nil, suspendAccess, replay)
	all[kms.OpResumeAccess] = gate.Write(nil, resumeAccess, replay)
	all[kms.OpListSuspensions] = gate.Read(nil, listSuspensions)
}

func suspendAccess(r *gate.Request, q *kms.AccessRequest) (*gate.Change, error) {
	t, err := findTarget(r, q)
	if err != nil {
		return nil, err
	}
	if t.Type == kms.AccessRoot {
		return nil, kms.Errorf(kms.CodeValidation, "The root user cannot be suspended. If its access key has leaked, "+
			"run 'lockstep operator root-access-key', which also ends its sessions. Without key shares, "+
			"create another with 'lockstep access-key create --root', delete the old one, and run "+
			"'lockstep role revoke-sessions' for the roles that it may have assumed.")
	}
	if scope := r.View.IDs().SuspensionsOf(r.Scope.Account); !r.View.Has(t.ref(r)) {
		if err := r.RequireBelow(scope, limits.Suspensions, "The account"); err != nil {
			return nil, err
		}
	}
	s, _ := r.View.Suspension(t.ref(r)) // An unreadable record is replaced.
	s.Generation = nextGeneration(r, s)
	if t.identity != nil || t.Issuer != "" { // A later user or role with a deleted one's name is someone else.
		s.Since = cmp.Or(s.Since, r.LogNow())
	}
	return planSuspension(r, t, s, "access.suspended")
}

// nextGeneration uses the time to keep generations distinct if the sweeper has deleted an earlier record.
func nextGeneration(r *gate.Request, s kms.Suspension) int64 { return max(s.Generation+1, r.LogNow()) }

func resumeAccess(r *gate.Request, q *kms.AccessRequest) (*gate.Change, error) {
	t, err := findTarget(r, q)
	if err != nil {
		return nil, err
	}
	s, err := r.View.Suspension(t.ref(r))
	if err != nil {
		return nil, err
	}
	if s.Since == 0 && (t.identity == nil || !t.identity.Disabled) {
		return &gate.Change{Event: "access.resumed", Answer: &kms.AccessAnswer{}, AnswerAfter: func() any {
			answer := takeInventory(r, t)
			answer.Unchanged = true
			return answer
		}}, nil
	}
	s.Since = 0
	return planSuspension(r, t, s, "access.resumed")
}

// planSuspension stores s. It also flags a user's or role's own record, which listings and reviews read.
func planSuspension(r *gate.Request, t *accessTarget, s kms.Suspension, event string) (c *gate.Change, err error) {
	if c = (&gate.Change{Event: event}); t.identity != nil {
		c, err = editAuthorizedIdentity(r, t.identity, event, func(_ *gate.Change, i *kms.Identity) error {
			i.Disabled = s.Since != 0
			return nil
		})
		if err != nil {
			return nil, err
		}
	}
	// The identity can create credentials until the change is applied, so they are listed afterwards.
	c.Answer, c.AnswerAfter = &kms.AccessAnswer{}, func() any { return inventoryAfterChange(r, t) }
	s.Schema, s.Account, s.Issuer, s.Name = 1, r.Scope.Account, t.Issuer, t.key
	return c, c.Put(r, t.ref(r), &s, r.View.IDs().SuspensionsOf(s.Account))
}

// endDerivedSessions ends the sessions that are derived from a user or role that is being deleted, and frees its name.
func endDerivedSessions(r *gate.Request, c *gate.Change, i *kms.Identity) error {
	if i.Type == kms.TypeGroup {
		return nil
	}
	return endSessions(r, c, &kms.Suspension{Account: i.Account, Name: i.Key()}, i.ID)
}

// endSessions raises the generation of a name that is being deleted. The parameter id is that of a user or role. The
// record belongs to no scope, so that deletions neither need nor use up the room for suspensions.
func endSessions(r *gate.Request, c *gate.Change, s *kms.Suspension, id string) error {
	ref := r.View.IDs().Suspension(s.Account, s.Issuer, s.Name)
	old, _ := r.View.Suspension(ref) // An unreadable record is replaced.
	s.Schema, s.Generation = 1, nextGeneration(r, old)
	if r.View.Taken(level.Bindings) {
		s.FirstID, s.LastID = cmp.Or(old.FirstID, id), id
	}
	return c.Put(r, ref, s)
}

// releaseName ends the suspension of a name whose identity is being created. Its sessions remain revoked.
func releaseName(r *gate.Request, c *gate.Change, i *kms.Identity) error {
	ref := r.View.IDs().Suspension(i.Account, "", i.Key())
	s, err := r.View.Suspension(ref)
	if err != nil || s.Since == 0 {
		return err
	}
	s.Since = 0
	return c.Put(r, ref, &s, r.View.IDs().SuspensionsOf(i.Account))
}

// recordsIn yields the records of a kind that belong to a scope, starting at an ID. It decrypts none.
func recordsIn(v *catalog.View, kind fsm.Kind, scope fsm.ScopeID, from fsm.ID) iter.Seq[fsm.Ref] {
	return func(yield func(fsm.Ref) bool) {
		v.State().Ascend(kind, from, func(id fsm.ID, record fsm.Record) bool {
			return !slices.Contains(record.Scopes, scope) || yield(fsm.Ref{Kind: kind, ID: id})
		})
	}
}

func listSuspensions(r *gate.Request, q *kms.ListRequest) (any, error) {
	if err := r.AllowOperation(); err != nil {
		return nil, err
	}
	p, err := paging.Of(r, q.Marker, q.Limit, defaultPageSize)
	if err != nil {
		return nil, err
	}
	var all []*accessTarget
	scope := r.View.IDs().SuspensionsOf(r.Scope.Account)
	for ref := range recordsIn(r.View, fsm.KindSuspension, scope, fsm.ID(p.After+"\x00")) {
		t, err := suspendedTarget(r, ref)
		if err != nil {
			return nil, err
		}
		if t.Suspended {
			all = append(all, t)
		}
		if len(all) == p.ReadLimit {
			break
		}
	}
	shown, next := paging.Cut(p, all, func(t *accessTarget) string { return string(t.ref(r).ID) })
	return &kms.ListSuspensionsAnswer{NextMarker: next,
		Identities: paging.Each(shown, func(t *accessTarget) kms.AccessIdentity { return t.AccessIdentity })}, nil
}

func suspendedTarget(r *gate.Request, ref fsm.Ref) (*accessTarget, error) {
	s, err := r.View.Suspension(ref)
	if err != nil {
		return nil, err
	}
	t := federatedTarget(s.Issuer, s.Name)
	if kind, name, _ := strings.Cut(s.Name, "/"); s.Issuer == "" && kind == kms.TypeUser {
		t, err = identityTarget(r, user, name)
	} else if s.Issuer == "" {
		t, err = identityTarget(r, role, name)
	}
	if err == nil {
		t.setStatus(s)
	}
	return t, err
}

func (t *accessTarget) setStatus(s kms.Suspension) {
	t.Suspended, t.SuspendedAt = s.Since != 0 || t.identity != nil && t.identity.Disabled, kms.When(s.Since)
}
