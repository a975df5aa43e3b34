package backup_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
	"github.com/lockstep-kms/lockstep/server/backup/archive"
	"github.com/lockstep-kms/lockstep/service/catalog"
	"github.com/lockstep-kms/lockstep/service/keys/schedule"
	st "github.com/lockstep-kms/lockstep/service/servicetest"
)

// objectWorld returns a world whose backup has a KMIP client, and its object named "a".
func objectWorld(t *testing.T) (w *world, id string) {
	w = newWorld(t)
	(&st.World{Cluster: w.Cluster, Node: w.node}).NewKMIPClient(t, w.Root, "mysql", "db")
	id = w.client().Register(t, "a")
	w.saved = w.save()
	return w, id
}

func (w *world) client() st.Caller {
	return w.tenants().As(st.Credentials{KMIP: st.KMIPCertificate(st.Operator, "mysql", st.KMIPExpiry)})
}

func (w *world) destroyObject(id string) {
	w.client().Must(w.t, kms.OpDestroyObject, &kms.ObjectRequest{ObjectID: id})
}

func (w *world) restoreObject(id string) {
	w.do(kms.OpRestoreObject, &kms.RestoreObjectRequest{ObjectID: id})
}

func (w *world) renameObject(id, name string) {
	w.do(kms.OpRenameObject, &kms.RenameObjectRequest{ObjectID: id, Name: name})
}

// objectsAfter returns how many objects the scheduler leaves once d has passed.
func (w *world) objectsAfter(d time.Duration) int {
	w.Advance(d)
	w.must(w.node.RunDue(w.t.Context()))
	return len(w.asRoot().Objects(w.t))
}

func TestObjectsOutlastARekey(t *testing.T) {
	w, id := objectWorld(t)
	hidden := w.client().Register(t, "b")
	w.destroyObject(hidden)
	made, err := w.rekey()
	w.must(err)
	w.must(w.finish(made))
	w.must(w.node.Reseal(t.Context()))
	w.State().Ascend(fsm.KindObject, "", func(_ fsm.ID, r fsm.Record) bool {
		if r.Term == 1 {
			t.Error("an object is still under the old keyring term")
		}
		return true
	})
	w.node.Catalog.Seal()
	w.must(w.node.UnsealWith(made.Shares...))
	w.client().WantLocated(t, "a", id)
	w.restoreObject(hidden)
	w.client().WantObject(t, hidden, "")
}

func TestRestoreReportsObjectsAndMergeBringsThemBack(t *testing.T) {
	w, revived := objectWorld(t)
	hidden := w.client().Register(t, "hidden")
	w.client().Register(t, "unchanged")
	w.destroyObject(hidden)
	w.saved = w.save()
	w.restoreObject(hidden)
	w.destroyObject(revived)
	lost, clashing := w.client().Register(t, "lost"), w.client().Register(t, "a")
	report, _, err := w.keeper.RestoreSnapshot(t.Context(), w.stageForRestore(w.saved), nil)
	w.must(err)
	lists(t, report.Lost, lost+" is not in the backup", clashing, hidden+" is destroyed again")
	lists(t, report.Revived, revived+" is no longer destroyed")

	w.beforeSwitch = func() {
		_, err := w.client()(kms.OpRegisterObject, st.RegisterRequest("late"))
		st.Want(t, "behind the fence", err, kms.CodeUnavailable)
	}
	previous := w.rollBack()
	w.client().WantObject(t, lost, kms.CodeNotFound)
	lists(t, w.mergeNamed(previous, nil, []string{"db/" + lost}).Added, lost)
	answer := w.merge(previous)
	lists(t, answer.Added, clashing+" is restored")
	lists(t, answer.Repeated, revived+" was destroyed there", hidden+` is named "hidden" there`)
	w.client().WantObject(t, revived, kms.CodeNotFound)
	for name, id := range map[string]string{"a": clashing, "hidden": hidden, "lost": lost} {
		w.client().WantLocated(t, name, id)
	}
}

func TestNamesFollowEachNewerBackupUnlessChangedHere(t *testing.T) {
	w, id := objectWorld(t)
	b := w.client().Register(t, "b")
	w.saved = w.save()
	w.Advance(time.Minute)
	second := w.client().RekeyObject(t, id)
	w.client().RekeyObject(t, b)
	newer := w.save()
	w.Advance(time.Minute)
	third := w.client().RekeyObject(t, second)
	w.Advance(time.Minute)
	newest := w.rollBack()
	w.Advance(time.Minute)
	own := w.client().RekeyObject(t, b)
	for i, f := range []*archive.File{newer, newest, newer} {
		w.merge(f)
		w.client().WantLocated(t, "a", []string{second, third, third}[i])
		w.client().WantLocated(t, "b", own)
	}
}

func TestErasureIsHeldAfterARestore(t *testing.T) {
	w, id := objectWorld(t)
	w.destroyObject(id)
	w.saved = w.save()
	w.rollBack()
	held := schedule.HeldDeletions(w.node.Catalog.View(), w.State().Clock(), w.Now(), 9)
	if len(held) != 1 || !strings.HasSuffix(held[0].ARN, id) || w.objectsAfter(31*day) != 1 {
		t.Fatalf("the object is erased, or not among %v", held)
	}
	w.do(kms.OpRelease, &ceremony.ReleaseRequest{HoldDeletions: true})
	a := w.do(kms.OpRelease, &ceremony.ReleaseRequest{}).(*ceremony.ReleaseAnswer)
	if !strings.Contains(fmt.Sprint(a), id) || w.objectsAfter(0) != 1 {
		t.Fatalf("a release without a yes: %+v", a)
	}
	w.do(kms.OpRelease, &ceremony.ReleaseRequest{Destroy: true})
	if w.objectsAfter(0) != 0 {
		t.Error("the object outlasts the release")
	}
}

func TestErasedObjectIsMergedOnlyByName(t *testing.T) {
	w, id := objectWorld(t)
	w.destroyObject(id)
	w.objectsAfter(31 * day)
	lists(t, w.merge(w.saved).Left, "was destroyed on purpose")
	w.Advance(8 * day)
	w.DropTombstones()
	lists(t, w.merge(w.saved).Left, "may have been destroyed on purpose")
	w.client().WantObject(t, id, kms.CodeNotFound)
	w.mergeNamed(w.saved, nil, []string{id})
	w.client().WantObject(t, id, "")
}

func TestMergedDestroyedObjectWaitsAnew(t *testing.T) {
	w, _ := objectWorld(t)
	lost := w.leaveBehind()
	id := lost.client().Register(t, "b")
	lost.destroyObject(id)
	w.Advance(20 * day)
	lists(t, w.merge(lost.save()).Added, "kmip restore "+id)
	if until := w.asRoot().Objects(t)[1].RestorableUntil; until.Sub(kms.Time(w.Now())) < 29*day {
		t.Errorf("the object is kept only until %v", until)
	}
	w.client().WantObject(t, id, kms.CodeNotFound)
	w.restoreObject(id)
	w.client().WantObject(t, id, "")
}

func TestRejoinPassesANameWithoutAGap(t *testing.T) {
	for name, replace := range map[string]func(w, lost *world, id string) string{
		"two ReKeys": func(_, l *world, id string) string {
			return l.client().RekeyObject(l.t, l.client().RekeyObject(l.t, id))
		},
		"a ReKey and a plain merge": func(w, l *world, id string) string {
			next := l.client().RekeyObject(l.t, id)
			lists(w.t, w.merge(l.save()).Added, "without its name")
			return next
		},
		"a destruction": func(_, l *world, id string) string {
			l.destroyObject(id)
			return l.client().Register(l.t, "a")
		},
	} {
		t.Run(name, func(t *testing.T) {
			w, id := objectWorld(t)
			lost := w.leaveBehind()
			next := replace(w, lost, id)
			preview, err := w.tryMerge(lost.save(),
				ceremony.MergeSnapshotRequest{RepeatRevocations: true, DryRun: true})
			if err != nil || strings.Contains(fmt.Sprint(preview.Added), "without its name") {
				t.Errorf("the preview: %+v, %v", preview, err)
			}
			holders := w.node.Catalog.View().IDs().ObjectsNamed(st.Operator, "db", "a")
			w.node.SetFaults(st.Faults{ReadStaged: w.keeper.ReadStaged, BeforePropose: func(*fsm.Txn) {
				if n := w.node.Catalog.View().Members(holders); n != 1 {
					t.Errorf("for a moment, %d objects have the name", n)
				}
			}})
			done := w.repeatRevocations(lost.save())
			if len(done.Added) != len(preview.Added) || len(done.Missing) > 0 {
				t.Errorf("%+v after the preview %+v", done, preview)
			}
			w.client().WantLocated(t, "a", next)
		})
	}
}

func TestRejoinKeepsTheNamesThatItCannotPass(t *testing.T) {
	w, id := objectWorld(t)
	b, c := w.client().Register(t, "b"), w.client().Register(t, "c")
	lost := w.leaveBehind()
	theirs, ours := lost.client().RekeyObject(t, id), w.client().RekeyObject(t, id)
	lost.renameObject(b, "old")
	lost.renameObject(c, "b")
	done := w.repeatRevocations(lost.save())
	lists(t, done.Added, theirs+" is restored without its name")
	lists(t, done.Open, id+" replacement is", theirs+` it is named "a" there`)
	w.client().WantLocated(t, "a", ours)
	w.client().WantLocated(t, "b", c)
	w.client().WantLocated(t, "old", b)
}

func TestRejoinRepeatsADestructionUntilItIsUndone(t *testing.T) {
	for _, days := range []time.Duration{0, 31} {
		w, id := objectWorld(t)
		lost := w.leaveBehind()
		lost.destroyObject(id)
		lost.objectsAfter(days * day)
		w.Advance(days * day)
		own := w.client().Register(t, "own")
		lists(t, w.repeatRevocations(lost.save()).Repeated, "kmip restore "+id)
		w.client().WantLocated(t, "", own)
		w.objectsAfter(90 * day)
		w.restoreObject(id)
		lists(t, w.repeatRevocations(lost.save()).Repeated)
		w.client().WantObject(t, id, "")
	}
}

func TestRejoinRevokesOnlyCommonCertificates(t *testing.T) {
	w, id := objectWorld(t)
	lost := w.leaveBehind()
	lost.do(kms.OpRevokeKMIPClient, &kms.RevokeKMIPClientRequest{Name: "mysql"})
	next := st.KMIPCertificate(st.Operator, "mysql", st.KMIPExpiry.Add(day))
	w.do(kms.OpRenewKMIPClient, &kms.RenewKMIPClientRequest{Name: "mysql", Certificate: st.CertificatePEM(next)})
	lists(t, w.merge(lost.save()).Missing, "revoked there")
	w.client().WantObject(t, id, "")
	lists(t, w.repeatRevocations(lost.save()).Repeated, "revoked there")
	w.client().WantObject(t, id, kms.CodeUnauthenticated)
	w.tenants().As(st.Credentials{KMIP: next}).WantObject(t, id, "")
}

func TestRestoreReportsCertificates(t *testing.T) {
	w, _ := objectWorld(t)
	w.do(kms.OpRevokeKMIPClient, &kms.RevokeKMIPClientRequest{Name: "mysql"})
	next := st.KMIPCertificate(st.Operator, "mysql", st.KMIPExpiry.Add(day))
	w.do(kms.OpRenewKMIPClient, &kms.RenewKMIPClientRequest{Name: "mysql", Certificate: st.CertificatePEM(next)})
	report, _, err := w.keeper.RestoreSnapshot(t.Context(), w.stageForRestore(w.saved), nil)
	w.must(err)
	lists(t, report.Lost, "loses the KMIP certificate")
	lists(t, report.Revived, "the revoked KMIP certificate")
}

func TestMergeReplacesADamagedObjectThatIsNamed(t *testing.T) {
	w, id := objectWorld(t)
	w.tenants().CorruptRecord(t, func(ids catalog.IDs) fsm.Ref { return ids.Object(st.Operator, id) })
	lists(t, w.merge(w.saved).Left, "cannot be decrypted")
	lists(t, w.mergeNamed(w.saved, nil, []string{id}).Added, id)
	w.client().WantLocated(t, "a", id)
	w.client().WantObject(t, id, "")
}

func (w *world) importObject(id, value string) {
	w.client().Must(w.t, kms.OpRegisterObject, &kms.RegisterObjectRequest{Type: kms.OpaqueObject, ImportedID: id,
		Value: []byte(value)})
}

func TestMergeOfImportedObjects(t *testing.T) {
	w, _ := objectWorld(t)
	lost := w.leaveBehind()
	lost.importObject("1", st.Message)
	lost.importObject("2", "another value")
	w.importObject("2", st.Message)
	lists(t, w.repeatRevocations(lost.save()).Left, "has another value here")
	w.client().WantObject(t, "1", "")
	w.client().WantObject(t, "2", "")
}

func TestMergeLeavesAnotherValueOfAnImportedID(t *testing.T) {
	for name, change := range map[string]func(lost *world, named string){
		"destroyed": func(l *world, _ string) { l.destroyObject("1") },
		"erased":    func(l *world, _ string) { l.destroyObject("1"); l.objectsAfter(31 * day) },
		"named": func(l *world, named string) {
			l.renameObject(named, "old")
			l.renameObject(l.asRoot().Objects(l.t)[1].ID, "a")
		},
	} {
		t.Run(name, func(t *testing.T) {
			w, named := objectWorld(t)
			lost := w.leaveBehind()
			lost.Advance(time.Minute)
			lost.importObject("1", "another value")
			change(lost, named)
			w.Advance(31 * day)
			w.importObject("1", st.Message)
			w.repeatRevocations(lost.save())
			if o := w.asRoot().Objects(t)[1]; o.State != "PreActive" || o.Name != "" {
				t.Errorf("%+v", o)
			}
		})
	}
}

func TestRestoreReportsAnotherValueOfAnImportedID(t *testing.T) {
	w, _ := objectWorld(t)
	w.importObject("1", "another value")
	w.saved = w.save()
	w.destroyObject("1")
	w.objectsAfter(31 * day)
	w.importObject("1", st.Message)
	report, _, err := w.keeper.RestoreSnapshot(t.Context(), w.stageForRestore(w.saved), nil)
	w.must(err)
	lists(t, report.Lost, "has another value in the backup")
	lists(t, report.Revived, "exists again")
}
