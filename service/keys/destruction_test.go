package keys_test

import (
	"fmt"
	"reflect"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/catalog"
	"github.com/lockstep-kms/lockstep/service/gate"
	"github.com/lockstep-kms/lockstep/service/servicetest"
)

// liveRecords lists every record that is not a tombstone.
func liveRecords(v *fsm.View) map[string]bool {
	all := map[string]bool{}
	for kind := fsm.KindSealConfig; kind <= fsm.KindAuditAnchor; kind++ {
		v.Ascend(kind, "", func(id fsm.ID, _ fsm.Record) bool {
			all[fsm.Ref{Kind: kind, ID: id}.String()] = true
			return true
		})
	}
	return all
}

func (w *world) describeKey(t testing.TB, key string) kms.KeyMetadata {
	t.Helper()
	return w.Must(t, w.Alice, kms.OpDescribeKey, &kms.DescribeKeyRequest{KeyID: key}).(*kms.KeyAnswer).Key
}

// wantGone fails the test if the key can still be found or used in any way.
func wantGone(t testing.TB, w *servicetest.World, key string, ciphertext []byte) {
	t.Helper()
	for op, request := range map[*kms.Operation]any{
		kms.OpDescribeKey: &kms.DescribeKeyRequest{KeyID: key}, kms.OpEncrypt: &kms.EncryptRequest{KeyID: key, Plaintext: []byte("p")},
		kms.OpDecrypt: &kms.DecryptRequest{CiphertextBlob: ciphertext}, kms.OpCancelKeyDeletion: &kms.KeyRequest{KeyID: key},
	} {
		if ciphertext == nil && op == kms.OpDecrypt {
			continue
		}
		if _, err := w.Do(w.Alice, op, request); kms.CodeOf(err) != kms.CodeNotFound &&
			kms.CodeOf(err) != kms.CodeAccessDenied {
			t.Errorf("%s of a destroyed key: %v", op.Name, err)
		}
	}
	if servicetest.KeyOn(t, w.Node, key) != nil {
		t.Error("the catalog has the key")
	}
}

// The waiting period starts now. It is 30 days by default, and must be between 7 and 30 days.
func TestDeletionWindow(t *testing.T) {
	w := newWorld(t, servicetest.Options{})
	for _, row := range []struct {
		window *int
		days   int
		code   kms.Code
	}{
		{nil, 30, ""}, {new(7), 7, ""}, {new(30), 30, ""},
		{new(6), 0, kms.CodeValidation}, {new(31), 0, kms.CodeValidation}, {new(0), 0, kms.CodeValidation},
		{new(-7), 0, kms.CodeValidation},
	} {
		key := w.CreateKey(w.Alice)
		before := w.State().LogTime()
		answer, err := w.Do(w.Alice, kms.OpScheduleKeyDeletion, &kms.ScheduleKeyDeletionRequest{KeyID: key,
			PendingWindowInDays: row.window})
		servicetest.Want(t, fmt.Sprint(row.days), err, row.code)
		if err != nil {
			if got := w.describeKey(t, key); got.KeyState != kms.StateEnabled || got.DeletionDate != nil {
				t.Errorf("a refusal left the key %s, to be deleted %v", got.KeyState, got.DeletionDate)
			}
			continue
		}
		got := answer.(*kms.KeyAnswer).Key
		if got.KeyState != kms.StatePendingDeletion || got.Enabled || got.PendingDeletionWindowInDays != int32(row.days) || got.DeletionDate == nil ||
			got.DeletionDate.UnixMilli() < before+int64(row.days)*servicetest.Day.Milliseconds() ||
			got.DeletionDate.UnixMilli() > w.State().LogTime()+int64(row.days)*servicetest.Day.Milliseconds() {
			t.Errorf("%d days: %+v, scheduled at %d", row.days, got, before)
		}
		if described := w.describeKey(t, key); described.DeletionDate == nil || !described.DeletionDate.Equal(*got.DeletionDate) {
			t.Errorf("described: %v, answered: %v", described.DeletionDate, got.DeletionDate)
		}
	}
}

// A key that is pending deletion cannot be used. Cancelling the deletion leaves it disabled and intact.
func TestDeletionIsCancelled(t *testing.T) {
	p := servicetest.NewPair(t)
	key := p.CreateKey(p.Alice)
	ciphertext := p.Encrypt(t, p.Alice, key, servicetest.Message, nil)
	p.Must(t, p.Alice, kms.OpEnableKeyRotation, &kms.EnableKeyRotationRequest{KeyID: key})
	p.ScheduleDeletion(t, key, 7)
	for _, n := range []*servicetest.Node{p.Node, p.Second} {
		servicetest.KeyOn(t, n, key) // Wait until the catalog shows the scheduled deletion.
		_, err := n.Do(p.Alice, kms.OpEncrypt, &kms.EncryptRequest{KeyID: key, Plaintext: []byte("p")})
		servicetest.Want(t, "encrypt", err, kms.CodeInvalidState)
		_, err = n.Do(p.Alice, kms.OpDecrypt, &kms.DecryptRequest{CiphertextBlob: ciphertext})
		servicetest.Want(t, "decrypt", err, kms.CodeInvalidState)
		_, err = n.Do(p.Alice, kms.OpScheduleKeyDeletion, &kms.ScheduleKeyDeletionRequest{KeyID: key})
		servicetest.Want(t, "schedule again", err, kms.CodeInvalidState)
	}
	if p.Must(t, p.Alice, kms.OpGetKeyRotationStatus,
		&kms.KeyRequest{KeyID: key}).(*kms.KeyRotationStatusAnswer).KeyRotationEnabled {
		t.Error("a key that waits for its deletion is to be rotated")
	}
	p.Advance(6 * servicetest.Day)
	p.MustRunDue(t, p.Node, p.Second)
	got := p.On(t, kms.OpCancelKeyDeletion, &kms.KeyRequest{KeyID: key}).(*kms.KeyAnswer).Key
	if got.KeyState != kms.StateDisabled || got.DeletionDate != nil || got.PendingDeletionWindowInDays != 0 {
		t.Errorf("cancelled: %+v", got)
	}
	p.Advance(40 * servicetest.Day)
	p.MustRunDue(t, p.Node, p.Second)
	_, err := p.Do(p.Alice, kms.OpDecrypt, &kms.DecryptRequest{CiphertextBlob: ciphertext})
	servicetest.Want(t, "decrypt with a disabled key", err, kms.CodeKeyDisabled)
	p.Must(t, p.Alice, kms.OpEnableKey, &kms.KeyRequest{KeyID: key})
	p.WantDecrypts(t, ciphertext, servicetest.Message)
	if !p.Must(t, p.Alice, kms.OpGetKeyRotationStatus,
		&kms.KeyRequest{KeyID: key}).(*kms.KeyRotationStatusAnswer).KeyRotationEnabled {
		t.Error("the rotation did not come back")
	}
}

// Scheduling a deletion reports who used the key on any node. The usage is stored, so later descriptions and retries
// report the same.
func TestDeletionTellsWhoUsedTheKey(t *testing.T) {
	p := servicetest.NewPair(t)
	key := p.CreateKey(p.Alice)
	at := p.State().LogTime()
	user := func(name string) string { return "arn:aws:iam::" + servicetest.AliceID + ":user/" + name }
	servicetest.KeyOn(t, p.Node, key).NoteUse("Encrypt", at+1000, user("first"), "request-1", [16]byte{1})
	servicetest.KeyOn(t, p.Second, key).NoteUse("Decrypt", at+3000, user("second"), "request-2", [16]byte{2})
	servicetest.KeyOn(t, p.Second, key).NoteUse("Encrypt", at+2000, user("third"), "request-3", [16]byte{3})
	p.Advance(time.Minute)

	told := func(what string, got kms.KeyMetadata) {
		t.Helper()
		if u := got.LastUse; u == nil || u.Operation != "Decrypt" || u.PrincipalARN != user("second") || u.At.UnixMilli() != at+3000 || u.RequestID != "request-2" {
			t.Errorf("%s: the last use is %+v", what, u)
		}
		var callers []string
		for _, u := range got.RecentCallers {
			callers = append(callers, u.PrincipalARN)
		}
		if !slices.Equal(callers, []string{user("second"), user("third"), user("first")}) {
			t.Errorf("%s: the callers are %v", what, callers)
		}
	}
	call := servicetest.Call(p.Alice, kms.OpScheduleKeyDeletion, &kms.ScheduleKeyDeletionRequest{KeyID: key,
		PendingWindowInDays: new(9)})
	call.IdempotencyKey = "revoke"
	first, err := p.Service.Do(t.Context(), call)
	servicetest.Want(t, "schedule", err, "")
	told("the answer", first.Answer.(*kms.KeyAnswer).Key)
	third := p.Cluster.Node(servicetest.TwoRegions)
	for _, n := range []*servicetest.Node{p.Node, p.Second, third} {
		again, err := n.Service.Do(t.Context(), call)
		servicetest.Want(t, "the retry", err, "")
		if !reflect.DeepEqual(again.Answer, first.Answer) {
			t.Errorf("the retry on %s is answered\n%+v, the first was answered\n%+v", n.Name, again.Answer, first.Answer)
		}
		described, err := n.Do(p.Alice, kms.OpDescribeKey, &kms.DescribeKeyRequest{KeyID: key})
		servicetest.Want(t, "describe", err, "")
		told("described on "+n.Name, described.(*kms.KeyAnswer).Key)
	}
}

// newFullKey creates a key with every kind of record that a key can have, and returns its ID and a ciphertext. All
// other live records stay as they were.
func newFullKey(t *testing.T, w *servicetest.World, q *kms.CreateKeyRequest, name string, grants int) (
	key string, ciphertext []byte) {
	t.Helper()
	key = w.NewKey(t, w.Alice, q).KeyID
	for _, alias := range []string{"alias/" + name + "-a", "alias/" + name + "-b"} {
		w.Must(t, w.Alice, kms.OpCreateAlias, &kms.CreateAliasRequest{AliasName: alias, TargetKeyID: key})
	}
	for i := range grants {
		q := servicetest.GrantRequest(key)
		q.Name = fmt.Sprint("grant-", i)
		w.Must(t, w.Alice, kms.OpCreateGrant, q)
	}
	w.Must(t, w.Alice, kms.OpTagResource, &kms.TagResourceRequest{KeyID: key, Tags: map[string]string{"a": "b"}})
	answer := w.Must(t, w.Alice, kms.OpEncrypt, &kms.EncryptRequest{KeyID: key, Plaintext: []byte(servicetest.Message)})
	w.Must(t, w.Alice, kms.OpRotateKeyOnDemand, &kms.KeyRequest{KeyID: key})
	if err := w.WriteUsage(t.Context()); err != nil {
		t.Fatal(err)
	}
	return key, answer.(*kms.EncryptAnswer).CiphertextBlob
}

// A key and all its records are destroyed on the deletion date and not before. The key cannot be brought back, and no
// copy of its material remains in the state or decrypted on a node.
func TestDestruction(t *testing.T) {
	p := servicetest.NewPair(t)
	other := p.CreateKey(p.Alice)
	kept := p.Encrypt(t, p.Alice, other, servicetest.Message, nil)
	if err := p.WriteUsage(t.Context()); err != nil {
		t.Fatal(err)
	}
	before := recordsOfUsers(t, p)
	key, ciphertext := newFullKey(t, p.World, servicetest.SymmetricKey, "full", 3)
	var handles []interface {
		Decrypt(dst, ciphertext []byte, context map[string]string) ([]byte, error)
	}
	for _, n := range []*servicetest.Node{p.Node, p.Second} {
		m, err := n.Catalog.View().Material(servicetest.KeyOn(t, n, key), 1)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := m.Decrypt(nil, ciphertext, nil); err != nil {
			t.Fatal(err)
		}
		handles = append(handles, m)
	}
	var materials []string
	for _, m := range servicetest.KeyOn(t, p.Node, key).Materials {
		materials = append(materials, m.ID)
	}
	p.ScheduleDeletion(t, key, 7)

	p.Advance(7*servicetest.Day - time.Minute)
	p.MustRunDue(t, p.Node, p.Second)
	if got := p.DescribeAs(t, p.Alice, key).KeyState; got != kms.StatePendingDeletion {
		t.Fatalf("before its day the key is %s", got)
	}
	p.Advance(2 * time.Minute)
	p.SetFaults(servicetest.Faults{Due: func(int64) bool { return false }})
	p.MustRunDue(t)
	if servicetest.KeyOn(t, p.Node, key) == nil {
		t.Fatal("the key was destroyed though no majority said that it is time")
	}
	p.SetFaults(servicetest.Faults{})
	p.MustRunDue(t)

	wantGone(t, p.World, key, ciphertext)
	if after := liveRecords(p.State()); !reflect.DeepEqual(after, before) {
		for ref := range after {
			if !before[ref] {
				t.Errorf("there is still %s", ref)
			}
		}
		for ref := range before {
			if !after[ref] {
				t.Errorf("%s went too", ref)
			}
		}
	}
	for i, n := range []*servicetest.Node{p.Node, p.Second} {
		if servicetest.KeyOn(t, n, key) != nil {
			t.Errorf("%s has the key", n.Name)
		}
		if _, err := handles[i].Decrypt(nil, ciphertext, nil); kms.CodeOf(err) != kms.CodeSealed {
			t.Errorf("the opened material on %s still serves: %v", n.Name, err)
		}
		v := n.Catalog.View()
		if left := len(v.AliasesOf(servicetest.AliceScope, servicetest.RawKeyID(t, key), "", 10)) +
			len(v.Grants(servicetest.AliceScope, servicetest.RawKeyID(t, key), "", 10)) +
			len(v.Due(1<<60, 10)); left != 0 {
			t.Errorf("%s has %d aliases, grants and things due", n.Name, left)
		}
		for _, name := range []string{"alias/full-a", "alias/full-b"} {
			if _, err := v.Alias(servicetest.AliceScope, name); err != catalog.ErrNotFound {
				t.Errorf("%s has %s: %v", n.Name, name, err)
			}
		}
		for _, id := range materials {
			body, err := v.Open(v.IDs().Material(id))
			if err != nil {
				t.Fatal(err)
			}
			if m := body.(*catalog.Material); len(m.Plain) != 0 {
				t.Errorf("the tombstone of %s holds %d bytes", id, len(m.Plain))
			}
		}
	}
	if all, failed := servicetest.CountAudited("DeleteKey", key, p.Node, p.Second); all != 1 || failed != 0 {
		t.Errorf("%d audit records of the destruction, %d of errors", all, failed)
	}
	p.WantDecrypts(t, kept, servicetest.Message)
}

// A large number of grants is destroyed in several transactions. Another node continues where the first node stopped,
// and the deletion cannot be cancelled in between.
func TestDestructionInParts(t *testing.T) {
	p := servicetest.NewPair(t)
	before := recordsOfUsers(t, p)
	key, ciphertext := newFullKey(t, p.World, servicetest.SymmetricKey, "many", 450)
	p.ScheduleDeletion(t, key, 7)
	p.Advance(8 * servicetest.Day)
	parts := 0
	p.SetFaults(servicetest.Faults{Propose: func(txn *fsm.Txn) error {
		if txn.Event == "grant.deleted" {
			if parts++; parts > 1 {
				return kms.Errorf(kms.CodeNoQuorum, "The test stops it.")
			}
			if len(txn.Writes) != 200 {
				t.Errorf("a part has %d writes", len(txn.Writes))
			}
		}
		return nil
	}})
	servicetest.Want(t, "the first node", p.RunDue(t.Context()), kms.CodeNoQuorum)
	p.SetFaults(servicetest.Faults{})
	if n := len(p.Catalog.View().Grants(servicetest.AliceScope, servicetest.RawKeyID(t, key), "", 1000)); n != 250 {
		t.Errorf("%d grants are left", n)
	}
	if all, _ := servicetest.CountAudited("DeleteKey", key, p.Node); all != 0 {
		t.Errorf("%d audit records of a destruction that is not done", all)
	}
	p.MustRunDue(t, p.Second)
	wantGone(t, p.World, key, ciphertext)
	if after := liveRecords(p.State()); !reflect.DeepEqual(after, before) {
		t.Errorf("%d records are left, there were %d", len(after), len(before))
	}
	if all, failed := servicetest.CountAudited("DeleteKey", key, p.Node, p.Second); all != 1 || failed != 0 {
		t.Errorf("%d audit records, %d of errors", all, failed)
	}
}

// A record that is added to a key between planning and committing its destruction does not survive.
func TestDestructionLeavesNothingThatCameLate(t *testing.T) {
	late := map[string]func(v *catalog.View, key string) (fsm.Ref, any, []fsm.ScopeID){
		"alias": func(v *catalog.View, key string) (fsm.Ref, any, []fsm.ScopeID) {
			ids := v.IDs()
			return ids.Alias(servicetest.AliceScope, "alias/late"), &kms.Alias{Schema: 1, Scope: servicetest.AliceScope,
				Name: "alias/late", KeyID: key}, []fsm.ScopeID{ids.AliasesOf(servicetest.AliceScope, key)}
		},
		"usage": func(v *catalog.View, key string) (fsm.Ref, any, []fsm.ScopeID) {
			return v.IDs().Usage(servicetest.AliceScope, key), &kms.Usage{Schema: 1, Scope: servicetest.AliceScope,
				KeyID: key, Operations: []kms.KeyUse{{Operation: "Encrypt", At: 1}}}, nil
		},
	}
	for name, make := range late {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t, servicetest.Options{})
			before := liveRecords(w.State())
			key := w.CreateKey(w.Alice)
			w.ScheduleDeletion(t, key, 7)
			w.Advance(8 * servicetest.Day)
			var once sync.Once
			w.SetFaults(servicetest.Faults{BeforePropose: func(txn *fsm.Txn) {
				once.Do(func() {
					v := w.Catalog.View()
					ref, body, scopes := make(v, key)
					write, err := v.Put(ref, body, scopes...)
					if err != nil {
						t.Fatal(err)
					}
					o := w.Commit(&fsm.Txn{ID: servicetest.NewTxnID(), Event: "test.late", Based: txn.Based, Writes: []fsm.Write{write}})
					if o[0].Status != fsm.Applied {
						t.Fatal(o[0].Status)
					}
				})
			}})
			w.MustRunDue(t)
			wantGone(t, w.World, key, nil)
			if after := liveRecords(w.State()); !reflect.DeepEqual(after, before) {
				t.Errorf("%d records are left, there were %d", len(after), len(before))
			}
		})
	}
}

// A primary key waits for its replica keys, and its waiting period starts when the last of them is gone. Shared
// material is destroyed with the last key that uses it.
func TestDestructionOfRegionalKeys(t *testing.T) {
	p := servicetest.NewPair(t)
	before := recordsOfUsers(t, p)
	key, ciphertext := newFullKey(t, p.World, servicetest.RegionalKey, "regional", 1)
	p.Must(t, p.Alice, kms.OpReplicateKey,
		&kms.ReplicateKeyRequest{KeyID: key, ReplicaRegion: servicetest.SecondRegion})
	there := "arn:aws:kms:" + servicetest.SecondRegion + ":" + servicetest.AliceID + ":key/" + key
	in := func(call *gate.Call) *gate.Call { call.Region = servicetest.SecondRegion; return call }
	if got := p.ScheduleDeletion(t, key, 7); got.KeyState != kms.StatePendingReplicaDeletion ||
		got.DeletionDate != nil || got.PendingDeletionWindowInDays != 7 {
		t.Errorf("the primary key: %+v", got)
	}
	p.Advance(40 * servicetest.Day)
	p.MustRunDue(t, p.Node, p.Second)
	if got := p.DescribeAs(t, p.Alice, key).KeyState; got != kms.StatePendingReplicaDeletion {
		t.Fatalf("without its replica's deletion the primary key is %s", got)
	}
	_, err := p.Service.Do(t.Context(), in(servicetest.Call(p.Alice, kms.OpScheduleKeyDeletion,
		&kms.ScheduleKeyDeletionRequest{KeyID: there, PendingWindowInDays: new(7)})))
	servicetest.Want(t, "the replica", err, "")
	p.Advance(8 * servicetest.Day)
	p.MustRunDue(t)
	got := p.DescribeAs(t, p.Alice, key)
	if got.KeyState != kms.StatePendingDeletion || got.DeletionDate == nil ||
		got.DeletionDate.UnixMilli() < p.State().LogTime()+6*servicetest.Day.Milliseconds() {
		t.Fatalf("after its replica the primary key: %+v", got)
	}
	p.Must(t, p.Alice, kms.OpCancelKeyDeletion, &kms.KeyRequest{KeyID: key})
	p.Must(t, p.Alice, kms.OpEnableKey, &kms.KeyRequest{KeyID: key})
	p.WantDecrypts(t, ciphertext, servicetest.Message) // The shared material was not destroyed with the replica key.
	p.ScheduleDeletion(t, key, 7)
	p.Advance(8 * servicetest.Day)
	p.MustRunDue(t, p.Second)
	wantGone(t, p.World, key, ciphertext)
	if after := liveRecords(p.State()); !reflect.DeepEqual(after, before) {
		t.Errorf("%d records are left, there were %d", len(after), len(before))
	}
}
