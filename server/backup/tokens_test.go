package backup_test

import (
	"fmt"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
	"github.com/lockstep-kms/lockstep/server/backup/archive"
	"github.com/lockstep-kms/lockstep/service/catalog"
	"github.com/lockstep-kms/lockstep/service/iam"
	st "github.com/lockstep-kms/lockstep/service/servicetest"
)

type restoreOptions = ceremony.RestoreSnapshotRequest

func (w *world) restoreWith(f *archive.File, o restoreOptions, wantRestored bool) *ceremony.RestoreSnapshotAnswer {
	w.t.Helper()
	q := w.stageForRestore(f)
	q.Revive, q.Agreed, q.EndTokens = o.Revive, o.Agreed, o.EndTokens
	a, _, err := w.keeper.RestoreSnapshot(w.t.Context(), q, nil)
	if w.must(err); a.Restored != wantRestored {
		w.t.Fatalf("%+v", a)
	}
	if a.Restored {
		for !w.node.Catalog.Sealed() {
			runtime.Gosched()
		}
		w.node.Unseal()
	}
	return a
}

func (w *world) acceptsOnly(valid kms.SensitiveString, ended ...kms.SensitiveString) {
	w.t.Helper()
	w.callsWith(valid, kms.OpGetCallerIdentity, "")
	for _, token := range ended {
		if _, ok := w.node.Catalog.View().Session(string(token)); ok {
			w.t.Error("an ended token has a session")
		}
	}
}

func TestTokensSurviveRestoresAndFailovers(t *testing.T) {
	w, _ := newAppRoleWorld(t)
	kept := w.logsIn("kept", "")
	for uses := range 3 {
		w.do(kms.OpUpdateRole, &kms.UpdateRoleRequest{Name: "ci", TokenUses: new(uses + 1)})
		counted := w.logsIn("kept", "")
		w.do(kms.OpUpdateRole, &kms.UpdateRoleRequest{Name: "ci", TokenUses: new(0)})
		f := w.save()
		later := w.logsIn("kept", "")
		a := w.restoreWith(f, restoreOptions{Revive: true}, true)
		lists(t, a.Lost, "(2): restart")
		w.acceptsOnly(kept, counted, later)
		w.beginFailoverEpoch()
		w.acceptsOnly(kept, counted, later)
	}
	var scanned catalog.TokenEpochs // as in a restore into empty nodes
	f := w.save()
	w.must(f.Manifest.Scan(f.Snapshot(), func(ref fsm.Ref, r fsm.Record) error { scanned.Add(ref, r); return nil }))
	if got := scanned.Oldest(f.Manifest.Epoch); got != fsm.FirstEpoch {
		t.Errorf("the oldest epoch is %d", got)
	}
	if recovered := f.Manifest.Epoch + 1; scanned.Oldest(recovered) != recovered {
		t.Error("tokens survive a recovery")
	}
}

func TestRevivedTokensNeedConsent(t *testing.T) {
	for _, how := range []string{"revoke-self", "revoke-sessions", "end-tokens"} {
		w, _ := newAppRoleWorld(t)
		old := w.logsIn("kept", "")
		w.do(kms.OpRevokeSessions, &kms.RevokeSessionsRequest{Name: "ci"})
		w.Advance(day)
		token := w.logsIn("kept", "")
		f := w.save()
		want := []string{"is valid again"}
		switch how {
		case "revoke-self":
			w.callsWith(token, kms.OpRevokeOwnSession, "")
		case "revoke-sessions":
			w.do(kms.OpRevokeSessions, &kms.RevokeSessionsRequest{Name: "ci"})
			want = append(want, "Role ci")
		case "end-tokens":
			w.restoreWith(f, restoreOptions{Revive: true, EndTokens: true}, true)
		}
		a := w.restoreWith(f, restoreOptions{}, false)
		lists(t, a.Revived, want...)
		later := w.logsIn("kept", "") // A login does not invalidate the consent.
		w.restoreWith(f, restoreOptions{Agreed: a.List}, true)
		w.acceptsOnly(token, later)
		w.callsWith(old, kms.OpGetCallerIdentity, kms.CodeUnauthenticated)
	}
}

func TestTokensThatEndedBeforeTheBackupStayEnded(t *testing.T) {
	for _, level := range []uint32{4, fsm.NewestLevel} {
		w := worldAt(t, level)
		w.addAppRole()
		ended := w.logsIn("kept", "")
		a := w.restoreWith(w.save(), restoreOptions{Revive: true, EndTokens: true}, true) // Level 4 always did.
		if lists(t, a.Lost, "(1): restart"); !strings.Contains(fmt.Sprint(a.Notes), "All login sessions") {
			t.Error(a.Notes)
		}
		kept := w.logsIn("kept", "")
		f := w.save()
		w.raiseToFloor()
		lists(t, w.restoreWith(f, restoreOptions{Revive: true}, true).Lost)
		w.acceptsOnly(kept, ended)
	}
}

func TestRestoreReportsLostRenewals(t *testing.T) {
	w, _ := newAppRoleWorld(t)
	w.do(kms.OpUpdateRole, &kms.UpdateRoleRequest{Name: "ci", TokenPeriodic: new(true)})
	renewed, revoked := w.logsIn("kept", ""), w.logsIn("kept", "")
	f := w.save()
	w.Advance(20 * day)
	w.callsWith(revoked, kms.OpRevokeOwnSession, "")
	_, err := st.DoWithProof(w.node, st.Bearer(renewed), kms.OpRenewOwnSession, &iam.Renewal{})
	w.must(err)
	lists(t, w.restoreWith(f, restoreOptions{}, false).Lost, "(1): restart")
	w.Advance(20 * day) // Both have now expired in the backup.
	lists(t, w.restoreWith(f, restoreOptions{Revive: true}, true).Lost, "(1): restart")
}

func TestRejoinRevokesARestoredToken(t *testing.T) {
	w, _ := newAppRoleWorld(t)
	kept, revoked := w.logsIn("kept", ""), w.logsIn("kept", "")
	w.restoreWith(w.save(), restoreOptions{Revive: true}, true)
	lost := w.leaveBehind()
	lost.callsWith(revoked, kms.OpRevokeOwnSession, "")
	w.repeatRevocations(lost.save())
	w.acceptsOnly(kept, revoked)
}

func TestMergeOffersNoTokenFromBeforeADiscard(t *testing.T) {
	for _, discards := range []bool{false, true} {
		w, _ := newAppRoleWorld(t)
		lost := w.leaveBehind()
		lost.logsIn("kept", "")
		if w.Advance(time.Second); discards {
			write := w.State().PutDiscard(fsm.Discard{Term: 1, Began: lost.Now() + 1, Dropped: w.Now(), Done: true})
			w.Commit(&fsm.Txn{ID: st.NewTxnID(), Event: "test", Based: w.Now(), Writes: []fsm.Write{write}})
		}
		if open := w.mergeRepeating(lost.save()).Open; len(open) != 1 || open[0].Acceptable == discards {
			t.Errorf("with a discard (%v), the open items are %+v", discards, open)
		}
	}
}
