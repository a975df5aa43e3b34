package iam_test

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/catalog"
	"github.com/lockstep-kms/lockstep/service/servicetest"
)

// A secret access key is returned only at creation, and on a retry with the same idempotency key while the access key
// exists.
func TestAccessKeySecret(t *testing.T) {
	w := newWorld(t, servicetest.Options{})
	second := w.Cluster.Node(servicetest.Options{})
	w.Must(t, w.Alice, kms.OpCreateUser, &kms.CreateUserRequest{Name: "u"})
	byName := &kms.IdentityRequest{Name: "u"}
	create := func(n *servicetest.Node) (*kms.AccessKeyAnswer, error) {
		call := servicetest.Call(w.Alice, kms.OpCreateAccessKey, byName)
		call.IdempotencyKey = "id"
		result, err := n.Service.Do(t.Context(), call)
		if err != nil {
			return nil, err
		}
		return result.Answer.(*kms.AccessKeyAnswer), nil
	}
	first, err := create(w.Node)
	servicetest.Want(t, "create", err, "")
	who := servicetest.Credentials{AccessKeyID: first.AccessKey.AccessKeyID, Secret: string(first.SecretAccessKey)}
	if len(who.Secret) != 43 || first.AccessKey.Status != kms.AccessKeyActive {
		t.Fatalf("made %+v", first)
	}
	again, err := create(second)
	servicetest.Want(t, "again", err, "")
	if *again != *first {
		t.Error("the same request makes another access key")
	}
	update := &kms.UpdateAccessKeyRequest{Name: "U", AccessKeyID: who.AccessKeyID, Status: kms.AccessKeyInactive}
	for op, q := range map[*kms.Operation]any{kms.OpListAccessKeys: byName, kms.OpUpdateAccessKey: update, kms.OpGetAccessKeyLastUsed: &kms.AccessKeyRequest{AccessKeyID: who.AccessKeyID}, kms.OpGetUser: byName} {
		text, err := json.Marshal(w.Must(t, w.Alice, op, q))
		servicetest.Want(t, op.Name, err, "")
		if servicetest.ContainsSecret(text, who.Secret) || strings.Contains(string(text), `"secret`) {
			t.Errorf("%s answers %s", op.Name, text)
		}
	}
	_, err = w.Do(who, kms.OpGetCallerIdentity, &kms.Empty{})
	servicetest.Want(t, "inactive", err, kms.CodeUnauthenticated)
	w.Must(t, w.Alice, kms.OpDeleteAccessKey, &kms.DeleteAccessKeyRequest{Name: "u", AccessKeyID: who.AccessKeyID})
	for _, n := range []*servicetest.Node{w.Node, second} {
		_, err = create(n)
		servicetest.Want(t, "again, when it is deleted", err, kms.CodeNotFound)
		if servicetest.ContainsSecret(n.Lines(), who.Secret) {
			t.Error("the audit records show the secret")
		}
	}
	b := w.Barrier()
	defer b.Wipe()
	body, err := w.Catalog.View().Open(catalog.NewIDs(b).Credential(who.AccessKeyID))
	servicetest.Want(t, "the tombstone", err, "")
	if c := body.(*kms.Credential); len(c.Secret) != 0 || c.AccessKeyID != who.AccessKeyID {
		t.Errorf("the tombstone holds a secret of %d bytes", len(c.Secret))
	}
	_, err = w.Do(w.Alice, kms.OpUpdateAccessKey, update)
	servicetest.Want(t, "update what is gone", err, kms.CodeNotFound)
}

// Secrets are overwritten when the node is sealed.
func TestAccessKeySecretIsWiped(t *testing.T) {
	w := newWorld(t, servicetest.Options{})
	who := w.NewUser(t, "u", "")
	known, ok := w.Catalog.View().Credential(who.AccessKeyID)
	if !ok || string(known.Secret) != who.Secret {
		t.Fatal("the access key is not there")
	}
	w.Catalog.Seal()
	for _, b := range known.Secret {
		if b != 0 {
			t.Fatal("the secret outlives the seal")
		}
	}
	_, err := w.Do(who, kms.OpGetCallerIdentity, &kms.Empty{})
	servicetest.Want(t, "sealed", err, kms.CodeSealed)
}

// A recreated user inherits nothing from the earlier user with the same name, not even a leftover access key.
func TestAccessKeyOfAnotherOfTheName(t *testing.T) {
	w := newWorld(t, servicetest.Options{})
	old := w.NewUser(t, "u", "")
	byName := &kms.IdentityRequest{Name: "u"}
	was := entryOf(w.Must(t, w.Alice, kms.OpGetUser, byName))
	w.Must(t, w.Alice, kms.OpDeleteAccessKey, &kms.DeleteAccessKeyRequest{Name: "u", AccessKeyID: old.AccessKeyID})
	w.Must(t, w.Alice, kms.OpDeleteUser, byName)
	w.Must(t, w.Alice, kms.OpCreateUser, &kms.CreateUserRequest{Name: "u"})
	w.PutPolicy(t, "user/", "u", servicetest.AllowAll)
	_, err := w.Do(old, kms.OpListKeys, &kms.ListRequest{})
	servicetest.Want(t, "the old access key", err, kms.CodeUnauthenticated)
	left := servicetest.Credentials{AccessKeyID: "AKIALEFTLEFTLEFTLEFT", Secret: strings.Repeat("s", 40)}
	w.fill(t, 1, func(ids catalog.IDs) fsm.ScopeID { return ids.CredentialsOf(servicetest.AliceID, was.ID) },
		func(ids catalog.IDs, _ int) (fsm.Ref, any) {
			return ids.Credential(left.AccessKeyID), &kms.Credential{Schema: 1, AccessKeyID: left.AccessKeyID,
				Account: servicetest.AliceID, Identity: was.ID, Holder: kms.IdentityKey(kms.TypeUser, "u"),
				Secret: kms.Sensitive(left.Secret)}
		})
	_, err = w.Do(left, kms.OpListKeys, &kms.ListRequest{})
	servicetest.Want(t, "an access key that was left", err, kms.CodeUnauthenticated)
	if a := w.Must(t, w.Alice, kms.OpListAccessKeys, byName).(*kms.ListAccessKeysAnswer); len(a.AccessKeys) != 0 {
		t.Errorf("the new user has %+v", a.AccessKeys)
	}
	_, err = w.Do(w.Alice, kms.OpDeleteAccessKey, &kms.DeleteAccessKeyRequest{Name: "u", AccessKeyID: left.AccessKeyID})
	servicetest.Want(t, "as the new user's", err, kms.CodeNotFound)
}

// A root can delete one of its own access keys without affecting the others.
func TestAccessKeysOfTheRoot(t *testing.T) {
	w := newWorld(t, servicetest.Options{})
	root := &kms.IdentityRequest{Name: kms.RootName}
	a := w.Must(t, w.Alice, kms.OpCreateAccessKey, root).(*kms.AccessKeyAnswer)
	second := servicetest.Credentials{AccessKeyID: a.AccessKey.AccessKeyID, Secret: string(a.SecretAccessKey)}
	_, err := w.Do(w.Alice, kms.OpCreateAccessKey, root)
	servicetest.Want(t, "a third", err, kms.CodeLimitExceeded)
	w.Must(t, second, kms.OpDeleteAccessKey, &kms.DeleteAccessKeyRequest{Name: kms.RootName,
		AccessKeyID: w.Alice.AccessKeyID})
	_, err = w.Do(w.Alice, kms.OpListKeys, &kms.ListRequest{})
	servicetest.Want(t, "the first", err, kms.CodeUnauthenticated)
	w.Must(t, second, kms.OpListKeys, &kms.ListRequest{})
	who := w.CreateAccount("333333333333")
	w.Must(t, who, kms.OpListAccessKeys, root)
}

// Every node reports the last use of an access key, as far as the other members respond.
func TestAccessKeyLastUsed(t *testing.T) {
	w := newWorld(t, servicetest.TwoRegions)
	second, third := w.Cluster.Node(servicetest.TwoRegions), w.Cluster.Node(servicetest.TwoRegions)
	who := w.NewUser(t, "u", servicetest.AllowAll)
	key := w.CreateKey(w.Alice)
	ask := func(n *servicetest.Node) *kms.AccessKeyLastUsedAnswer {
		t.Helper()
		a, err := n.Do(w.Alice, kms.OpGetAccessKeyLastUsed, &kms.AccessKeyRequest{AccessKeyID: who.AccessKeyID})
		servicetest.Want(t, "last used", err, "")
		return a.(*kms.AccessKeyLastUsedAnswer)
	}
	if a := ask(w.Node); a.LastUsedDate != nil || a.ServiceName != "" || a.UserName != "u" || a.SilentNodes != 0 {
		t.Errorf("before: %+v", a)
	}
	servicetest.Want(t, "catch up", second.CatchUp(t.Context()), "")
	call := servicetest.Call(who, kms.OpEncrypt, &kms.EncryptRequest{KeyID: w.alias(t, key), Plaintext: []byte("p")})
	call.Region = servicetest.FirstRegion
	_, err := second.Service.Do(t.Context(), call)
	servicetest.Want(t, "use", err, "")
	for _, n := range []*servicetest.Node{w.Node, second, third} {
		if a := ask(n); a.LastUsedDate == nil || a.ServiceName != "kms" || a.Region != servicetest.FirstRegion ||
			a.SilentNodes != 0 {
			t.Errorf("on %s: %+v", n.Name, a)
		}
	}
	third.Catalog.Seal()
	if a := ask(w.Node); a.SilentNodes != 1 || a.ServiceName != "kms" {
		t.Errorf("with a sealed member: %+v", a)
	}
	second.Catalog.Seal()
	if a := ask(w.Node); a.SilentNodes != 2 || a.LastUsedDate != nil {
		t.Errorf("with silent members: %+v", a)
	}
	w.Must(t, who, kms.OpListUsers, &kms.ListRequest{})
	if a := ask(w.Node); a.ServiceName != "iam" {
		t.Errorf("after another use: %+v", a)
	}
}

// alias creates an alias for one of alice's keys.
func (w *world) alias(t testing.TB, key string) string {
	t.Helper()
	w.Must(t, w.Alice, kms.OpCreateAlias, &kms.CreateAliasRequest{AliasName: "alias/used", TargetKeyID: key})
	return "alias/used"
}

// A root always keeps one usable access key, even if two concurrent requests each remove one.
func TestTheLastAccessKeyOfARootStays(t *testing.T) {
	w := newWorld(t, servicetest.Options{})
	first := w.Alice.AccessKeyID
	drop := func(id string) *kms.DeleteAccessKeyRequest {
		return &kms.DeleteAccessKeyRequest{Name: kms.RootName, AccessKeyID: id}
	}
	off := func(id string) *kms.UpdateAccessKeyRequest {
		return &kms.UpdateAccessKeyRequest{Name: kms.RootName, AccessKeyID: id, Status: kms.AccessKeyInactive}
	}
	_, err := w.Do(w.Alice, kms.OpDeleteAccessKey, drop(first))
	servicetest.Want(t, "delete the last", err, kms.CodeInvalidState)
	_, err = w.Do(w.Alice, kms.OpUpdateAccessKey, off(first))
	servicetest.Want(t, "deactivate the last", err, kms.CodeInvalidState)
	made := w.Must(t, w.Alice, kms.OpCreateAccessKey, &kms.IdentityRequest{Name: kms.RootName}).(*kms.AccessKeyAnswer)
	second := servicetest.Credentials{AccessKeyID: made.AccessKey.AccessKeyID, Secret: string(made.SecretAccessKey)}
	met := false
	w.SetFaults(servicetest.Faults{BeforePropose: func(*fsm.Txn) {
		if !met { // The interfering request makes a proposal too.
			met = true
			_, err := w.Do(second, kms.OpUpdateAccessKey, off(second.AccessKeyID))
			servicetest.Want(t, "deactivate the other meanwhile", err, "")
		}
	}})
	_, err = w.Do(w.Alice, kms.OpDeleteAccessKey, drop(first))
	servicetest.Want(t, "delete one", err, kms.CodeInvalidState)
	w.SetFaults(servicetest.Faults{})
	w.Must(t, w.Alice, kms.OpUpdateAccessKey, &kms.UpdateAccessKeyRequest{Name: kms.RootName,
		AccessKeyID: second.AccessKeyID, Status: kms.AccessKeyActive})
	w.Must(t, second, kms.OpDeleteAccessKey, drop(first))
	_, err = w.Do(w.Alice, kms.OpListKeys, &kms.ListRequest{})
	servicetest.Want(t, "the deleted one", err, kms.CodeUnauthenticated)
}

// The stored usage of an access key survives the loss of every node's memory, and is deleted with the access key.
func TestLastUseOfAnAccessKeyIsWritten(t *testing.T) {
	w := newWorld(t, servicetest.Options{})
	var ids []string
	for i := range 70 { // more than fit into one transaction
		name := fmt.Sprintf("u%d", i/2)
		if i%2 == 0 {
			w.Must(t, w.Alice, kms.OpCreateUser, &kms.CreateUserRequest{Name: name})
		}
		made := w.Must(t, w.Alice, kms.OpCreateAccessKey, &kms.IdentityRequest{Name: name}).(*kms.AccessKeyAnswer)
		w.Must(t, servicetest.Credentials{AccessKeyID: made.AccessKey.AccessKeyID,
			Secret: string(made.SecretAccessKey)}, kms.OpGetCallerIdentity, &kms.Empty{})
		ids = append(ids, made.AccessKey.AccessKeyID)
	}
	servicetest.Want(t, "write", w.WriteUsage(t.Context()), "")
	written := w.Counts().Proposals
	servicetest.Want(t, "write again", w.WriteUsage(t.Context()), "")
	if n := w.Counts().Proposals - written; n != 0 {
		t.Errorf("%d proposals for what is written", n)
	}
	w.Catalog.Seal()
	w.Unseal()
	for _, id := range ids {
		a := w.Must(t, w.Alice, kms.OpGetAccessKeyLastUsed,
			&kms.AccessKeyRequest{AccessKeyID: id}).(*kms.AccessKeyLastUsedAnswer)
		if a.LastUsedDate == nil || a.ServiceName != "sts" || a.Region != servicetest.FirstRegion {
			t.Fatalf("%s: %+v", id, a)
		}
	}
	usage := func() fsm.Ref { return w.Catalog.View().IDs().AccessKeyUsage(servicetest.AliceID, ids[0]) }
	if !w.Catalog.View().Has(usage()) {
		t.Fatal("there is no record")
	}
	w.Must(t, w.Alice, kms.OpDeleteAccessKey, &kms.DeleteAccessKeyRequest{Name: "u0", AccessKeyID: ids[0]})
	servicetest.Want(t, "write", w.WriteUsage(t.Context()), "")
	if w.Catalog.View().Has(usage()) {
		t.Error("the record is left")
	}

	// An access key that is deleted while its usage is being written leaves no record either.
	w.Must(t, w.Alice, kms.OpCreateUser, &kms.CreateUserRequest{Name: "late"})
	late := w.NewAccessKey(t, "late")
	w.Must(t, late, kms.OpGetCallerIdentity, &kms.Empty{})
	met := false
	w.SetFaults(servicetest.Faults{BeforePropose: func(txn *fsm.Txn) {
		if txn.Event == "access_key.usage_noted" && !met {
			met = true
			w.Must(t, w.Alice, kms.OpDeleteAccessKey,
				&kms.DeleteAccessKeyRequest{Name: "late", AccessKeyID: late.AccessKeyID})
		}
	}})
	servicetest.Want(t, "write", w.WriteUsage(t.Context()), "")
	w.SetFaults(servicetest.Faults{})
	if v := w.Catalog.View(); !met || v.Has(v.IDs().AccessKeyUsage(servicetest.AliceID, late.AccessKeyID)) {
		t.Error("the record of a deleted access key is left")
	}

	w.CorruptRecord(t, func(i catalog.IDs) fsm.Ref { return i.AccessKeyUsage(servicetest.AliceID, ids[1]) })
	a := w.Must(t, w.Alice, kms.OpGetAccessKeyLastUsed,
		&kms.AccessKeyRequest{AccessKeyID: ids[1]}).(*kms.AccessKeyLastUsedAnswer)
	if a.LastUsedDate != nil {
		t.Errorf("of a record that does not open: %+v", a)
	}
}
