package backup_test

import (
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
	st "github.com/lockstep-kms/lockstep/service/servicetest"
)

// The cluster destroys its own secret of a name that both sides made. It never had the other side's value.
func TestDestroyedNamesakeLeavesTheMergeIncomplete(t *testing.T) {
	w := newWorld(t)
	if answer := w.mergeRepeating(w.diverge("", "t", "o destroy-all")); !answer.Incomplete {
		t.Errorf("the last copy of a value would expire: %+v", answer)
	}
}

func TestReplicaOfADestroyedKeyStaysAway(t *testing.T) {
	w := newWorld(t)
	key := w.tenants().NewKey(t, w.Root, st.RegionalKey).KeyID
	lost := w.leaveBehind()
	lost.do(kms.OpReplicateKey, &kms.ReplicateKeyRequest{KeyID: key, ReplicaRegion: st.SecondRegion})
	w.tenants().ScheduleDeletion(t, key, 7)
	w.Advance(8 * day)
	w.do(kms.OpRelease, &ceremony.ReleaseRequest{Destroy: true})
	w.must(w.node.RunDue(t.Context()))
	answer := w.mergeRepeating(lost.save())
	lists(t, answer.Added)
	lists(t, answer.Left, key+" was destroyed on purpose", "has the material of a key that was destroyed")
}

func TestKeyWithoutItsDenyingAliasComesBackDisabled(t *testing.T) {
	w := newWorld(t)
	w.tenants().NewUser(t, "u", st.Policy(st.Statement("Deny", "kms:Decrypt", "*",
		`{"ForAnyValue:StringEquals":{"kms:ResourceAliases":"alias/payroll"}}`)))
	lost := w.leaveBehind()
	for _, side := range []*world{lost, w} {
		side.do(kms.OpCreateKey, &kms.CreateKeyRequest{AliasName: "alias/payroll"})
	}
	lists(t, w.mergeRepeating(lost.save()).Added, "is restored, Disabled")
}

func TestDeletedUserIsNamedAfterARekeyAtLevel3(t *testing.T) {
	w := worldAt(t, 3)
	w.Advance(time.Second)
	w.do(kms.OpCreateUser, &kms.CreateUserRequest{Name: "u"})
	lost := w.leaveBehind()
	lost.do(kms.OpDeleteUser, &kms.IdentityRequest{Name: "u"})
	w.reseal()
	lists(t, w.merge(lost.save()).Missing, "user/u was deleted there")
}

func TestFirstKeyPolicyHereIsNotReverted(t *testing.T) {
	w := newWorld(t)
	w.tenants().NewUser(t, "u", "")
	lost := w.leaveBehind()
	w.putKeyPolicy(st.AllowTo(ownARN("user/u"), "kms:Encrypt"))
	lost.Advance(8 * day)
	lost.rotate(w.key)
	lists(t, w.mergeRepeating(lost.save()).Repeated)
}

func TestDestructionOfADisabledKeyIsNamed(t *testing.T) {
	w := newWorld(t)
	w.do(kms.OpDisableKey, &kms.KeyRequest{KeyID: w.key})
	lost := w.leaveBehind()
	lost.destroy(w.key)
	lists(t, w.mergeRepeating(lost.save()).Open, "was deleted there")
}

func TestVersionUndeletedHereIsNotHiddenAgain(t *testing.T) {
	w := worldAt(t, 3)
	w.play("a delete:1")
	w.rotate(w.key)
	lost := w.leaveBehind()
	w.play("undelete:1")
	w.mergeRepeating(lost.save())
	w.reads("a")
}

func TestImportIntoAGapIsRefused(t *testing.T) {
	w := newWorld(t)
	w.diverge("a", "", "o")
	_, err := w.asRoot()(kms.OpImportSecret, &kms.ImportSecretRequest{Name: contested,
		Versions: []kms.ImportedSecretVersion{{Version: 2, CreatedAt: kms.Time(w.Now()), Value: []byte("{}")}}})
	if kms.CodeOf(err) != kms.CodeInvalidState {
		t.Errorf("a value was dropped with %v", err)
	}
}

// The alias now names a key that the other side never had, so it did not just go with its key.
func TestAliasThatWasDeletedThereAndMovedHereIsNamed(t *testing.T) {
	w := newWorld(t)
	w.do(kms.OpCreateAlias, &kms.CreateAliasRequest{AliasName: "alias/a", TargetKeyID: w.key})
	lost := w.leaveBehind()
	lost.do(kms.OpDeleteAlias, &kms.DeleteAliasRequest{AliasName: "alias/a"})
	w.do(kms.OpUpdateAlias, &kms.UpdateAliasRequest{AliasName: "alias/a", TargetKeyID: w.tenants().CreateKey(w.Root)})
	lists(t, w.mergeRepeating(lost.save()).Missing, "alias/a was deleted there")
}
