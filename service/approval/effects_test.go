package approval_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
	"github.com/lockstep-kms/lockstep/service/catalog"
	"github.com/lockstep-kms/lockstep/service/gate"
	"github.com/lockstep-kms/lockstep/service/keys"
	st "github.com/lockstep-kms/lockstep/service/servicetest"
)

// These writes stand for a future operation that knows nothing of approvals.
func TestUnrecognizedLossesNeedApproval(t *testing.T) {
	w := newGuardedWorld(t)
	key := st.KeyOn(t, w.Node, w.CreateKey(w.Alice))
	object := w.As(w.NewKMIPClient(t, w.Alice, "db", st.KMIPScope)).Register(t, "")
	r, err := w.BackgroundIn(t.Context(), st.AliceScope)
	st.Want(t, "background", err, "")
	defer r.Release()
	ids := r.View.IDs()
	for ref, damage := range map[fsm.Ref]func(any){
		ids.Key(st.AliceScope, key.ID):             func(b any) { b.(*kms.Key).Destroying = true },
		ids.Material(key.Current().ID):             func(b any) { b.(*catalog.Material).Plain[0]++ },
		ids.Secret(st.AliceScope, "kv/db"):         func(b any) { b.(*kms.Secret).Versions = nil },
		ids.SecretValue(st.AliceScope, "kv/db", 1): func(b any) { b.(*kms.SecretValue).Ciphertext[0]++ },
		ids.Object(st.AliceID, object):             func(b any) { b.(*kms.Object).Value[0]++ },
	} {
		for _, how := range []string{"delete", "overwrite"} {
			_, err := r.Commit(t.Context(), func() (*gate.Change, error) {
				body, err := r.View.Open(ref)
				st.Want(t, "open", err, "")
				c := &gate.Change{Event: "test.lost"}
				if how == "delete" {
					return c, c.Destroy(r, ref, body)
				}
				damage(body)
				return c, c.Put(r, ref, body)
			})
			st.Want(t, how+" "+ref.Kind.String(), err, kms.CodeApprovalRequired)
		}
	}
}

func TestResealNeedsNoApproval(t *testing.T) {
	w := newEstate(t)
	w.NewScheduledTasks(t)
	w.alice.Must(t, kms.OpUpdateSecret, keep("kv/db", 1))
	for i := range 130 { // A batch of these has more enclosing paths than a transaction has guards.
		w.alice.Must(t, kms.OpCreateMount, &kms.CreateMountRequest{Type: kms.MountKV, KVVersion: new(1),
			Path: fmt.Sprint(i, strings.Repeat("/a", kms.MaxMountDepth-1))})
	}
	w.EnableApprovals(t)
	w.approve(w.root, kms.OpDestroySecretVersions, versions("kv/old", 1))
	rekey := w.root.Must(t, kms.OpRekey, &ceremony.RekeyRequest{Shares: 3, Threshold: 2,
		KeyShares: []kms.SensitiveString{w.KeyShare()}}).(*ceremony.RekeyAnswer)
	w.root.Must(t, kms.OpRekeyFinish, &ceremony.KeySharesRequest{KeyShares: rekey.Shares})
	for old := uint64(1); old > 0; _, old = w.Catalog.View().SealedRecords() {
		st.Want(t, "reseal", w.Reseal(t.Context()), "")
	}
	w.root.Must(t, kms.OpDestroySecretVersions, versions("kv/old", 1))
}

func TestOneApprovalDeletesALargeKeyOrSecret(t *testing.T) {
	w := newGuardedWorld(t)
	key := w.CreateKey(w.Alice)
	for range 210 {
		w.Grant(t, st.GrantRequest(key))
		w.alice.Must(t, kms.OpRotateKeyOnDemand, &keys.TransitRotateRequest{KeyID: key})
	}
	w.ScheduleDeletion(t, key, 7)
	w.pass(8 * st.Day)
	if st.KeyOn(t, w.Node, key).Destroying {
		t.Fatal("the deletion began without approval")
	}
	w.signAll("a", "b")
	w.pass(0)
	w.wantKey(key, false)

	w.put("kv/db", 248)
	w.approve(w.alice, kms.OpDestroySecret, db)
	w.alice.Must(t, kms.OpDestroySecret, db)
}

func TestEachRegionOfAKeyNeedsItsOwnApproval(t *testing.T) {
	w := newGuardedWorld(t)
	key := w.alice.NewKey(t, st.RegionalKey).KeyID
	w.alice.Replicate(t, key, st.SecondRegion)
	w.In(st.SecondRegion).Must(t, kms.OpScheduleKeyDeletion, &kms.ScheduleKeyDeletionRequest{KeyID: key})
	w.signAll("a", "b")
	w.alice.Must(t, kms.OpRotateKeyOnDemand, &kms.KeyRequest{KeyID: key})
	w.ScheduleDeletion(t, key, 7)
	w.pass(31 * st.Day)
	w.pass(31 * st.Day)
	w.alice.WantState(t, key, kms.StatePendingDeletion)
	w.signAll("a", "b")
	w.pass(0)
	w.wantKey(key, false)
}

func TestOnlyLowerRetentionLimitsNeedApproval(t *testing.T) {
	w := newGuardedWorld(t)
	tune := func(n int) any { return &kms.UpdateMountRequest{Path: "v1", MaxVersions: &n} }
	w.alice.Must(t, kms.OpCreateMount, &kms.CreateMountRequest{Path: "v1", Type: kms.MountKV, KVVersion: new(1)})
	w.put("v1/db", 11)
	w.refused(w.alice, kms.OpUpdateMount, tune(9))
	w.refused(w.alice, kms.OpUpdateSecret, keep("v1/db", 9)) // It would apply once the mount's limit is removed.
	w.refused(w.alice, kms.OpUpdateMount, &kms.UpdateMountRequest{Path: "v1", KVVersion: new(2)})
	w.approve(w.alice, kms.OpUpdateSecret, keep("v1/db", 20))
	w.alice.Must(t, kms.OpUpdateSecret, keep("v1/db", 20))
	w.refused(w.alice, kms.OpUpdateSecret, keep("v1/db", 19))
	w.refused(w.alice, kms.OpUpdateSecret, keep("v1/db", 0))
	w.alice.Must(t, kms.OpUpdateMount, tune(30))
	w.rejectAll()
	w.refused(w.alice, kms.OpUpdateMount, tune(0))
	if effect := w.root.Approvals(t).Requests[0].Effects[0]; !strings.Contains(effect, "each secret's own") {
		t.Errorf("the effect does not say which limit applies: %s", effect)
	}
	w.alice.Must(t, kms.OpUpdateSecret, keep("v1/db", 0))
	w.alice.Must(t, kms.OpUpdateMount, tune(0))
}

func TestAnEnclosingMountCannotLowerALimit(t *testing.T) {
	e := newEstate(t)
	e.try(kms.OpUpdateMount, &kms.UpdateMountRequest{Path: "team", MaxVersions: new(1)})
	e.EnableApprovals(t)
	e.disableFullMount()
	st.Want(t, "read", e.losses(), "")
}
