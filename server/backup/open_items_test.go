package backup_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
	st "github.com/lockstep-kms/lockstep/service/servicetest"
)

func (w *world) listItems() []ceremony.OpenItem {
	return w.do(kms.OpListOpenItems, &ceremony.ListOpenItemsRequest{}).(*ceremony.ListOpenItemsAnswer).Items
}

// closeItems accepts or dismisses the items, and returns those that fail.
func (w *world) closeItems(op *kms.Operation, items []ceremony.OpenItem) []ceremony.OpenItem {
	q := &ceremony.OpenItemsRequest{}
	for _, item := range items {
		q.IDs = append(q.IDs, item.ID)
	}
	return w.do(op, q).(*ceremony.OpenItemsAnswer).Failed
}

func TestRaisedLimitKeepsTheMergedVersions(t *testing.T) {
	for _, level := range []uint32{4, fsm.NewestLevel} {
		w := worldAt(t, level)
		w.write("kv/a", "1")
		w.do(kms.OpUpdateSecret, &kms.UpdateSecretRequest{Name: "kv/a", MaxVersions: new(3)})
		lost := w.leaveBehind()
		lost.do(kms.OpUpdateSecret, &kms.UpdateSecretRequest{Name: "kv/a", MaxVersions: new(100)})
		lost.write("kv/a", "2", "3", "4", "5", "6")
		w.write("kv/a", "here")
		w.mergeRepeating(lost.save())
		w.write("kv/a", "7", "8", "9", "10")
		for version := 1; version <= 6; version++ {
			w.do(kms.OpGetSecret, &kms.GetSecretRequest{Name: "kv/a", Version: version})
		}
	}
}

func TestUnrelatedStatementsOfOnePolicyAreMerged(t *testing.T) {
	w := newWorld(t)
	var users []st.Credentials
	var may []string
	for _, name := range []string{"revoked-here", "revoked-there", "new-here", "new-there"} {
		users = append(users, w.tenants().NewUser(t, name, ""))
		may = append(may, st.AllowTo(ownARN("user/"+name), "kms:Encrypt"))
	}
	allowed := func(want ...bool) {
		t.Helper()
		if !slices.EqualFunc(users, want, func(u st.Credentials, ok bool) bool { return w.encryptsAs(u) == ok }) {
			t.Errorf("not %v; open: %v", want, w.listItems())
		}
	}
	w.putKeyPolicy(may[0], may[1])
	lost := w.leaveBehind()
	lost.putKeyPolicy(may[0], may[3])
	w.putKeyPolicy(may[1], may[2])
	w.mergeRepeating(lost.save())
	allowed(false, false, true, false)
	lists(t, w.closeItems(kms.OpAcceptOpenItems, w.listItems()))
	allowed(false, false, true, true)
}

func TestItemIsRefusedAfterALaterChangeHere(t *testing.T) {
	w := newWorld(t)
	u := w.tenants().NewUser(t, "u", maySign)
	w.do(kms.OpCreateUser, &kms.CreateUserRequest{Name: "gone"})
	lost := w.leaveBehind()
	lost.tenants().PutPolicy(t, "user/", "u", st.AllowAll)
	lost.tenants().NewAccessKey(t, "gone")
	lost.do(kms.OpCreateUser, &kms.CreateUserRequest{Name: "twice"})
	items := w.mergeRepeating(lost.save()).Open
	w.Advance(time.Second)
	w.tenants().PutPolicy(t, "user/", "u", noEncrypt)
	w.do(kms.OpDeleteUser, &kms.IdentityRequest{Name: "gone"})
	w.do(kms.OpCreateUser, &kms.CreateUserRequest{Name: "gone"})
	w.do(kms.OpCreateUser, &kms.CreateUserRequest{Name: "twice"})
	w.do(kms.OpDeleteUser, &kms.IdentityRequest{Name: "twice"})
	lists(t, w.closeItems(kms.OpAcceptOpenItems, items), "user/u The resource was changed here", "depends on the user",
		"user/twice The resource was changed here")
	if w.encryptsAs(u) {
		t.Error("an item has undone a later revocation")
	}
}

func TestLaterDirectoryWithdrawsARevokedCredential(t *testing.T) {
	w := newWorld(t)
	w.tenants().NewUser(t, "u", mayEncrypt)
	lost := w.leaveBehind()
	leaked := lost.tenants().NewAccessKey(t, "u")
	lists(t, w.mergeRepeating(lost.save()).Open, leaked.AccessKeyID)
	lost.do(kms.OpDeleteAccessKey, &kms.DeleteAccessKeyRequest{Name: "u", AccessKeyID: leaked.AccessKeyID})
	w.mergeRepeating(lost.save())
	lists(t, w.listItems())
}

func TestManyItemsAreStoredAndStayDismissed(t *testing.T) {
	w := newWorld(t)
	var versions []int
	for i := range 41 {
		versions = append(versions, w.write("kv/a", fmt.Sprint(i)))
	}
	lost := w.leaveBehind()
	lost.do(kms.OpDestroySecretVersions, &kms.SecretVersionsRequest{Name: "kv/a", Versions: versions[:40]})
	if done := w.mergeRepeating(lost.save()); len(done.Open) != 40 || len(done.Repeated) != 40 {
		t.Fatalf("%d items, %d revocations", len(done.Open), len(done.Repeated))
	}
	w.do(kms.OpDestroySecretVersions, &kms.SecretVersionsRequest{Name: "kv/a", Versions: versions[:10]})
	w.must(w.node.SweepOpenItems(t.Context()))
	if closed := len(w.State().Deleted(fsm.KindOpenItem)); closed != 10 || len(w.listItems()) != 30 {
		t.Fatalf("%d items are closed, and %d open", closed, len(w.listItems()))
	}
	lists(t, w.closeItems(kms.OpDismissOpenItems, w.listItems()))
	lists(t, w.mergeRepeating(lost.save()).Open)
}

func TestItemIsRefusedIfItsAccessWasClosedAgain(t *testing.T) {
	w := newWorld(t)
	w.tenants().NewUser(t, "u", maySign)
	disable := &kms.KeyRequest{KeyID: w.key}
	w.do(kms.OpDisableKey, disable)
	w.putKeyPolicy()
	open := func(w *world) {
		w.enable(w.key)
		w.putKeyPolicy(st.AllowTo(ownARN("user/u"), "kms:Encrypt"))
		w.tenants().PutPolicy(t, "user/", "u", st.AllowAll)
	}
	lost := w.leaveBehind()
	open(lost)
	items := w.mergeRepeating(lost.save()).Open
	w.Advance(time.Second)
	open(w)
	w.do(kms.OpDisableKey, disable)
	w.putKeyPolicy()
	w.tenants().PutPolicy(t, "user/", "u", maySign)
	const changed = "changed here after the rejoin"
	lists(t, w.closeItems(kms.OpAcceptOpenItems, items), changed, changed, changed)
}

func TestMountOfAnotherTypeIsAnItem(t *testing.T) {
	w := newWorld(t)
	lost := w.leaveBehind()
	lost.do(kms.OpCreateMount, &kms.CreateMountRequest{Path: "m", Type: kms.MountKV})
	w.do(kms.OpCreateMount, &kms.CreateMountRequest{Path: "m", Type: kms.MountTransit})
	lists(t, w.mergeRepeating(lost.save()).Open, `type is "kv" there`)
}

// mergeDirectory merges the lost history's state, and records that as a cluster does.
func (w *world) mergeDirectory(lost *world) *ceremony.MergeSnapshotAnswer {
	defer w.node.SetFaults(st.Faults{ReadStaged: w.keeper.ReadStaged, MergedUpTo: lost.State().Index()})
	return w.mergeRepeating(lost.save())
}

func TestUndoneRevocationIsNotRepeatedAgain(t *testing.T) {
	w := newWorld(t)
	lost := w.leaveBehind()
	lost.do(kms.OpDisableKey, &kms.KeyRequest{KeyID: w.key})
	lists(t, w.mergeDirectory(lost).Repeated, "is disabled here")
	w.enable(w.key)
	lists(t, w.mergeDirectory(lost).Missing, "was disabled there")
	w.encrypt(w.key)
}

func TestLaterDirectoryReportsWhatWasChangedBack(t *testing.T) {
	w := newWorld(t)
	w.tenants().NewUser(t, "u", "")
	w.putKeyPolicy()
	lost := w.leaveBehind()
	lost.putKeyPolicy(st.AllowTo(ownARN("user/u"), "kms:Encrypt"))
	lost.do(kms.OpDisableKey, &kms.KeyRequest{KeyID: w.key})
	w.do(kms.OpUpdateKeyDescription, &kms.UpdateKeyDescriptionRequest{KeyID: w.key, Description: "only here"})
	lists(t, w.closeItems(kms.OpAcceptOpenItems, w.mergeDirectory(lost).Open))
	lost.enable(w.key)
	lost.putKeyPolicy()
	lists(t, w.mergeDirectory(lost).Open, "key policy", "state is Enabled there")
}

func TestMergeAfterARestoreCancelsADeletion(t *testing.T) {
	w := newWorld(t)
	w.tenants().ScheduleDeletion(t, w.key, 7)
	w.saved = w.save()
	w.do(kms.OpCancelKeyDeletion, &kms.KeyRequest{KeyID: w.key})
	lists(t, w.merge(w.rollBack()).Added, "has its deletion cancelled, and is Disabled")
	w.enable(w.key)
}

// Detaching a policy that denies would give access, so a merge never repeats that. It is a missing revocation only if
// the policy also allows something.
func TestDetachedPolicyThatDenies(t *testing.T) {
	deny := st.Statement("Deny", "kms:Decrypt", "*")
	for document, missing := range map[kms.PolicyDocument][]string{
		st.Policy(deny): nil,
		st.Policy(deny, st.Statement("Allow", "kms:Encrypt", "*")): {"could also give access"},
	} {
		w := newWorld(t)
		w.tenants().NewUser(t, "u", "")
		q := &kms.AttachPolicyRequest{Name: "u", PolicyARN: w.tenants().NewPolicy(t, "p", document)}
		w.do(kms.OpAttachUserPolicy, q)
		lost := w.leaveBehind()
		lost.do(kms.OpDetachUserPolicy, q)
		response := w.mergeRepeating(lost.save())
		lists(t, response.Missing, missing...)
		lists(t, response.Repeated)
		lists(t, response.Open, "policy/p")
	}
}
