package iam

import (
	"iter"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/internal/limits"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/catalog"
	"github.com/lockstep-kms/lockstep/service/gate"
)

const (
	// rescanAfter is the least time, in ms, for which a search for ended records is reused. A search decrypts
	// thousands of records, which must not happen at each login to a full role.
	rescanAfter = 1000
	// lastUseTimeWhenFull replaces lastUseTime when a login needs the room.
	lastUseTimeWhenFull = 2000
)

// makeRoom checks that a role and its account can take another token or secret id. Ended records do not count. If they
// are in the way, it returns the deletion of one, which the caller must commit with the new record.
func makeRoom(r *gate.Request, kind fsm.Kind, account, roleID string, ofRole, ofAccount *limits.Limit) (
	[]fsm.Write, error) {
	v := r.View.Peek("a token or secret id that has ended stays so, and replacing it adds no record")
	scopes := v.IDs().LoginsOf(kind, account, roleID)
	var c gate.Change
	for i, l := range []*limits.Limit{ofRole, ofAccount} {
		excess := int(v.Members(scopes[i])) + 1 - l.Max
		if excess <= 0 {
			r.View.HasFewer(scopes[i], uint64(l.Max)) // This guards against concurrent logins.
			continue
		}
		for old := range EndedLogins(v, kind, account, scopes[i], r.LogNow()) {
			if len(c.Writes) == 0 {
				tombstone, ended := isReplaceable(v, old, r.LogNow()) // The search may be from another view.
				if !ended {
					continue
				}
				if err := c.Delete(r, old, tombstone); err != nil {
					return nil, err
				}
			}
			if excess--; excess == 0 {
				break
			}
		}
		if excess > 0 {
			return nil, l.Reached("The "+l.Per, int64(l.Max))
		}
	}
	return c.Writes, r.CheckGrowth()
}

// isReplaceable is like hasEnded, but waits less for the last request of a used-up token.
func isReplaceable(v *catalog.View, ref fsm.Ref, now int64) (tombstone any, ended bool) {
	record, _ := v.State().Get(ref.Kind, ref.ID)
	tombstone, ended = hasEnded(v, ref, record, now, nil) // It is no suspension.
	if age := now - record.Stamp; !ended && ref.Kind == fsm.KindStoredToken && age >= lastUseTimeWhenFull &&
		age <= lastUseTime {
		t, s, err := v.StoredToken(ref)
		ended = err == nil && s.Counted && t.UsesLeft == 0
	}
	return tombstone, ended
}

// endedSearch is the result of searching one scope for ended records.
type endedSearch struct {
	mu       sync.Mutex
	at, took int64     // ms
	causes   [3]uint64 // changes with whatever ends many records at once
	found    []fsm.Ref
}

// EndedLogins yields the tokens or secret ids in a scope of IDs.LoginsOf that have ended but are not swept yet. It
// starts at a random one, so that concurrent logins seldom replace the same.
func EndedLogins(v *catalog.View, kind fsm.Kind, account string, scope fsm.ScopeID, now int64) iter.Seq[fsm.Ref] {
	roles, _ := v.State().Scope(v.IDs().IdentitiesOf(account, kms.TypeRole))
	suspensions, _ := v.State().Scope(v.IDs().SuspensionsOf(account))
	causes := [3]uint64{v.Epoch(), roles, suspensions}
	cached, _ := v.Searches().LoadOrStore(scope, new(endedSearch))
	s := cached.(*endedSearch)
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.causes != causes || max(now-s.at, s.at-now) >= max(rescanAfter, 5*s.took) {
		began := time.Now()
		s.at, s.causes, s.found = now, causes, nil
		v.State().Ascend(kind, "", func(id fsm.ID, record fsm.Record) bool {
			if ref := (fsm.Ref{Kind: kind, ID: id}); slices.Contains(record.Scopes, scope) {
				if _, ended := isReplaceable(v, ref, now); ended {
					s.found = append(s.found, ref)
				}
			}
			return true
		})
		s.took = time.Since(began).Milliseconds()
	}
	found, start := s.found, rand.IntN(len(s.found)+1)
	return func(yield func(fsm.Ref) bool) {
		for i := range found {
			if ref := found[(start+i)%len(found)]; v.Has(ref) && !yield(ref) {
				return
			}
		}
	}
}
