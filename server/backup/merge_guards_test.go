package backup_test

import (
	"context"
	"testing"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
	"github.com/lockstep-kms/lockstep/service"
	st "github.com/lockstep-kms/lockstep/service/servicetest"
)

func TestUnreadableRecordBecomesAnItem(t *testing.T) {
	w := newWorld(t)
	lost := w.leaveBehind()
	ciphertext := lost.rotate(w.key)
	lost.Commit(&fsm.Txn{ID: st.NewTxnID(), Event: "test", Based: lost.Now(), Writes: []fsm.Write{
		{Kind: fsm.KindAlias, ID: "damaged", Revision: 1 << 20, Term: 1, Body: []byte("no ciphertext")}}})
	w.mergeRepeating(lost.save())
	lists(t, w.listItems(), "cannot be decrypted")
	w.decrypts("", ciphertext)
}

func TestCombinedKeyPolicyKeepsAnAdministrator(t *testing.T) {
	w := newWorld(t)
	ann, bea := w.tenants().NewUser(t, "ann", ""), w.tenants().NewUser(t, "bea", "")
	annMay, beaMay := st.AllowTo(ownARN("user/ann"), "kms:*"), st.AllowTo(ownARN("user/bea"), "kms:*")
	put := func(w *world, who st.Credentials, statements ...string) {
		t.Helper()
		w.tenants().Must(t, who, kms.OpPutKeyPolicy, &kms.PutKeyPolicyRequest{KeyID: w.key,
			Policy:                         st.Policy(append(statements, st.AllowTo(ownARN("root"), "kms:Encrypt"))...),
			BypassPolicyLockoutSafetyCheck: true})
	}
	put(w, w.Root, annMay, beaMay)
	lost := w.leaveBehind()
	put(lost, bea, beaMay)
	put(w, ann, annMay)
	items := w.mergeRepeating(lost.save()).Open
	lists(t, w.closeItems(kms.OpAcceptOpenItems, items), w.key)
	put(w, ann, annMay)
}

func TestShorterDirectoryKeepsTheItemsOfALongerOne(t *testing.T) {
	w := newWorld(t)
	lost := w.leaveBehind()
	lost.do(kms.OpCreateUser, &kms.CreateUserRequest{Name: "early"})
	shorter := lost.save()
	lost.do(kms.OpCreateUser, &kms.CreateUserRequest{Name: "late"})
	w.mergeRepeating(lost.save())
	w.mergeRepeating(shorter)
	lists(t, w.listItems(), "user/early", "user/late")
}

func TestAncestorOfARetiredTerm(t *testing.T) {
	retire := func(w *world) []kms.SensitiveString {
		made, err := w.rekey()
		w.must(err)
		w.must(w.finish(made))
		w.must(w.node.Reseal(t.Context()))
		w.Advance(8 * day)
		w.DropTombstones()
		seen, _ := w.State().PutClock(w.State().Clock().Noted(w.Now(), w.Now()))
		w.Commit(&fsm.Txn{ID: st.NewTxnID(), Event: "test", Based: w.Now(), Writes: []fsm.Write{seen}})
		w.must(w.node.CatchUp(t.Context()))
		w.must(w.node.Reseal(t.Context()))
		if end, _ := w.node.Catalog.View().TermsEnd(); end != 0 {
			t.Fatal("the old term is not retired")
		}
		return made.Shares
	}
	for _, alsoThere := range []bool{false, true} {
		w := newWorld(t)
		untouched := w.node.CreateKey(w.Root) // It needs no ancestor if only this side has rekeyed.
		lost := w.leaveBehind()
		lost.do(kms.OpUpdateKeyDescription, &kms.UpdateKeyDescriptionRequest{KeyID: w.key, Description: "there"})
		w.rotate(w.key)
		lost.do(kms.OpUpdateKeyDescription, &kms.UpdateKeyDescriptionRequest{KeyID: untouched, Description: "there"})
		retire(w)
		q := ceremony.MergeSnapshotRequest{RepeatRevocations: true, Yes: true}
		items := []string{"unknown which side"}
		if alsoThere { // That rekey is reported although its tombstone has expired.
			q.KeyShares, items = retire(lost), append(items, "key shares", untouched)
		}
		_, err := w.tryMerge(lost.save(), q)
		w.must(err)
		lists(t, w.listItems(), items...)
	}
}

func TestCertificateIsRefusedAfterItsClientWasRevoked(t *testing.T) {
	w := newWorld(t)
	(&walkSide{world: w}).newKMIPClient("db")
	lost := w.leaveBehind()
	renewed := st.KMIPCertificate(st.Operator, "db", st.KMIPExpiry.Add(day))
	lost.do(kms.OpRenewKMIPClient, &kms.RenewKMIPClientRequest{Name: "db", Certificate: st.CertificatePEM(renewed)})
	items := w.mergeRepeating(lost.save()).Open
	w.do(kms.OpRevokeKMIPClient, &kms.RevokeKMIPClientRequest{Name: "db"})
	lists(t, w.closeItems(kms.OpAcceptOpenItems, items), "changed here after the rejoin")
	if succeeds(w.node.Do(st.Credentials{KMIP: renewed}, kms.OpQueryKMIP, &kms.Empty{})) {
		t.Error("the revoked client works again")
	}
}

// A mount's first limit is not applied, because it would also limit the secrets that have none.
func TestMountsFirstLimitKeepsTheMergedVersions(t *testing.T) {
	w := newWorld(t)
	w.do(kms.OpCreateMount, &kms.CreateMountRequest{Path: "team", Type: kms.MountKV})
	w.write("team/a", "1")
	w.do(kms.OpUpdateSecret, &kms.UpdateSecretRequest{Name: "team/a", MaxVersions: new(3)})
	lost := w.leaveBehind()
	lost.do(kms.OpUpdateMount, &kms.UpdateMountRequest{Path: "team", MaxVersions: new(100)})
	lost.write("team/a", "2", "3", "4", "5")
	lists(t, w.mergeRepeating(lost.save()).Open, "mount team max_versions")
	w.write("team/a", "6", "7", "8", "9")
	w.secretIs("team/a", "1", "2", "3", "4", "5", "6", "7", "8", "9")
}

func TestTagsThatDifferOnlyInCaseAreNotCombined(t *testing.T) {
	w := newWorld(t)
	w.do(kms.OpCreateUser, &kms.CreateUserRequest{Name: "u"})
	lost := w.leaveBehind()
	lost.do(kms.OpTagUser, &kms.TagIdentityRequest{Name: "u", Tags: tagged("Env", "prod")})
	w.do(kms.OpTagUser, &kms.TagIdentityRequest{Name: "u", Tags: tagged("env", "test")})
	lists(t, w.mergeRepeating(lost.save()).Open, "tag Env")
	if tags := ask[kms.UserAnswer](w, kms.OpGetUser, &kms.IdentityRequest{Name: "u"}).User.Tags; len(tags) != 1 {
		t.Errorf("tags: %v", tags)
	}
}

// mergeRecorder records whether a merge ended the reminder of a data directory.
type mergeRecorder struct {
	service.Cluster
	merged bool
}

func (m *mergeRecorder) NoteMerged(context.Context, []byte) error { m.merged = true; return nil }

func TestPlainMergeKeepsTheReminderWhileChangesAreMissing(t *testing.T) {
	w := newWorld(t)
	lost := w.leaveBehind()
	ends := func(repeat bool) bool {
		recorder := &mergeRecorder{Cluster: w.node.Service.Controls.Cluster}
		w.node.Service.Controls.Cluster = recorder
		_, err := w.tryMerge(lost.save(),
			ceremony.MergeSnapshotRequest{Unsigned: true, Yes: true, RepeatRevocations: repeat})
		w.must(err)
		return recorder.merged
	}
	lost.rotate(w.key)
	if !ends(false) {
		t.Error("the reminder stays although nothing is missing")
	}
	lost.do(kms.OpDisableKey, &kms.KeyRequest{KeyID: w.key})
	if ends(false) || !ends(true) {
		t.Error("only a merge that repeats the revocation may end the reminder")
	}
}
