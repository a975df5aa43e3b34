package catalog

import (
	"cmp"
	"errors"
	"slices"

	"github.com/lockstep-kms/lockstep/auth"
	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/fsm/level"
	"github.com/lockstep-kms/lockstep/kms"
)

// readSet holds what a change has read from its view. DESIGN.md says which read becomes which guard.
type readSet struct {
	records   []fsm.Ref // found or not; may have duplicates
	scopes    []fsm.ScopeGuard
	unguarded string // a read that no guard covers, or ""
}

// Recording returns a view of the same state that records its reads for Guard. Only one goroutine may use it.
func (v *View) Recording() *View {
	return &View{snapshot: v.snapshot, reads: &readSet{records: make([]fsm.Ref, 0, 16)}}
}

// Peek returns a view of the same state whose reads do not become guards. The reason says why a concurrent change of
// what is read does no harm. A test lists every reason.
func (v *View) Peek(reason string) *View {
	if v.reads == nil {
		return v
	}
	return &View{snapshot: v.snapshot}
}

// SameState reports whether both views show the same snapshot.
func (v *View) SameState(other *View) bool { return v.snapshot == other.snapshot }

// ReadUnguarded records a read that no guard can cover, so that the gate confirms the view. A test lists every one.
func (v *View) ReadUnguarded(what string) {
	if v.reads != nil {
		v.reads.unguarded = what
	}
}

// Unguarded names a recorded read that no guard covers, or returns "" if there is none.
func (v *View) Unguarded() string {
	if v.reads == nil {
		return ""
	}
	return v.reads.unguarded
}

// read records that a record was looked up, whether or not it exists.
func (v *View) read(kind fsm.Kind, id fsm.ID) {
	if v.reads != nil && id != "" {
		v.reads.records = append(v.reads.records, fsm.Ref{Kind: kind, ID: id})
	}
}

// readScope records a scan of a scope. It takes a function because the id costs an HMAC, which only changes need.
func (v *View) readScope(scope func(IDs) fsm.ScopeID) {
	if v.reads != nil {
		v.reads.addScope(v.unchanged(scope(v.IDs())))
	}
}

// readScopeOfKey is like readScope, for a scope that is named after a key.
func (v *View) readScopeOfKey(s kms.Scope, raw [16]byte, scope func(IDs, kms.Scope, string) fsm.ScopeID) {
	v.readScope(func(ids IDs) fsm.ScopeID {
		if k, err := v.Key(s, raw); err == nil {
			return scope(ids, s, k.ID)
		}
		return scope(ids, s, kms.KeyIDFromBytes(raw))
	})
}

// readPrincipal records the records from which a principal was assembled, also if it comes from a cache.
func (v *View) readPrincipal(p *auth.Principal) {
	if v.reads == nil {
		return
	}
	for _, ref := range p.Refs {
		v.read(fsm.Kind(ref.Kind), fsm.ID(ref.ID))
	}
}

func (s *readSet) addScope(g fsm.ScopeGuard) {
	if s != nil && !slices.Contains(s.scopes, g) {
		s.scopes = append(s.scopes, g)
	}
}

func (v *View) unchanged(scope fsm.ScopeID) fsm.ScopeGuard {
	revision, _ := v.state.Scope(scope)
	return fsm.ScopeGuard{Scope: scope, Exact: true, Revision: revision}
}

// Guard sets the guards of a transaction that was decided on this view, which must come from Recording. The transaction
// then fails if anything that was read, or that it overwrites, has changed.
func (v *View) Guard(t *fsm.Txn) error {
	if v.reads == nil {
		return errors.New("catalog: cannot check the change for conflicts, because its view does not record reads")
	}
	v.readKeyringAndLevel()
	v.readWritten(t.Writes)
	// In a fixed order, the transactions of one caller share their guards in the log.
	slices.SortFunc(v.reads.records, func(a, b fsm.Ref) int {
		return cmp.Or(cmp.Compare(a.Kind, b.Kind), cmp.Compare(a.ID, b.ID))
	})
	v.reads.records = slices.Compact(v.reads.records)
	v.widen()
	if len(v.reads.records) > fsm.MaxGuards || len(v.reads.scopes) > fsm.MaxScopeGuards {
		return kms.Errorf(kms.CodeLimitExceeded, "The change depends on more records than one transaction can check; "+
			"nothing was changed.")
	}
	t.ScopeGuards = slices.Clone(v.reads.scopes)
	t.Guards = make([]fsm.Guard, len(v.reads.records))
	for i, ref := range v.reads.records {
		t.Guards[i] = fsm.Guard{Kind: ref.Kind, ID: ref.ID}
		if revision, live := v.state.Revision(ref.Kind, ref.ID); live {
			t.Guards[i].Revision = revision
		}
	}
	return nil
}

// readKeyringAndLevel records what every change depends on: the keys that sealed its writes, which a rekey or a restore
// replaces, and the level. No level after the newest is taken while this release is a member.
func (v *View) readKeyringAndLevel() {
	v.read(fsm.KindSealConfig, SealConfigID)
	v.read(fsm.KindRestore, fsm.SwitchID)
	if taken := v.state.Level(); taken < level.Newest {
		v.read(fsm.KindLevel, fsm.LevelID(level.Next(taken)))
	}
}

// readWritten records the records that a change writes, so that it overwrites nothing that its view lacks.
func (v *View) readWritten(writes []fsm.Write) {
	writesSecret := slices.ContainsFunc(writes, func(w fsm.Write) bool { return w.Kind == fsm.KindSecret })
	for i := range writes {
		w := &writes[i]
		switch w.Kind {
		case fsm.KindSecretValue: // The secret's record stands for its values, which can be too many to guard.
			if writesSecret {
				continue
			}
		case fsm.KindKey, fsm.KindMaterial, fsm.KindPolicy:
			// A new one has a random id, or belongs to a key that was read. Its guard would only lengthen the log.
			if revision, _ := v.state.Revision(w.Kind, w.ID); revision == 0 {
				continue
			}
		}
		v.read(w.Kind, w.ID)
	}
}

// widen makes a read set fit into a transaction, if it can, by guarding whole scopes in place of their records. That
// causes more conflicts, and misses none. A key policy that names hundreds of roles needs it.
func (v *View) widen() {
	scopesOf := func(ref fsm.Ref) []fsm.ScopeID {
		r, _ := v.state.Get(ref.Kind, ref.ID)
		return r.Scopes
	}
	for len(v.reads.records) > fsm.MaxGuards {
		var largest fsm.ScopeID
		counts := map[fsm.ScopeID]int{}
		for _, ref := range v.reads.records {
			for _, scope := range scopesOf(ref) {
				counts[scope]++
				if counts[scope] > counts[largest] {
					largest = scope
				}
			}
		}
		if len(counts) == 0 {
			return
		}
		v.reads.addScope(v.unchanged(largest))
		v.reads.records = slices.DeleteFunc(v.reads.records, func(ref fsm.Ref) bool {
			return slices.Contains(scopesOf(ref), largest)
		})
	}
}
