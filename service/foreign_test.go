package service_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/servicetest"
)

// requestNaming returns a valid request for op that refers to the key by name everywhere, including as the key of a
// ciphertext.
func requestNaming(op *kms.Operation, s *servicetest.Subject, name string) any {
	other := *s
	other.Name = name
	request := servicetest.ValidRequests[op].Request(&other)
	switch q := request.(type) {
	case *kms.DecryptRequest:
		q.KeyID = name
	case *kms.ReEncryptRequest:
		q.SourceKeyID = name
	case *kms.PutKeyPolicyRequest:
		q.Policy = servicetest.DefaultPolicy(servicetest.AliceID)
	}
	return request
}

// actionsOf returns the policy actions of an operation.
func actionsOf(op *kms.Operation) string {
	switch op {
	case kms.OpReEncrypt:
		return "kms:ReEncryptFrom kms:ReEncryptTo"
	case kms.OpReplicateKey:
		return "kms:ReplicateKey kms:CreateKey"
	}
	return op.Action
}

// Another account's key can be used only for the operations that are documented as cross-account, and only if both
// accounts allow it.
func TestForeignKeys(t *testing.T) {
	w := newWorld(t, servicetest.TwoRegions)
	doraARN := servicetest.IAMARN(servicetest.BobID, "user/dora")
	dora := w.NewUserOf(t, w.Bob, "dora", "")
	foreign := 0
	for i, op := range kms.Operations {
		if op.Resource != kms.ResourceKey || op == kms.OpRetireGrant { // The grant itself decides who may retire it.
			continue
		}
		s := w.NewSubject(t, w.Alice, op, fmt.Sprintf("alias/foreign-%d", i))
		for _, row := range []struct {
			name     string
			key      kms.PolicyDocument
			identity kms.PolicyDocument
			ok       bool
		}{
			{"neither", servicetest.DelegatingPolicy(), servicetest.Permit("kms:None", "*"), false},
			{"the key's account", servicetest.DelegatingPolicy(servicetest.AllowTo(doraARN, "kms:*")),
				servicetest.Permit("kms:None", "*"), false},
			{"the key's account, everyone", servicetest.DelegatingPolicy(servicetest.AllowTo("*", "kms:*")),
				servicetest.Permit("kms:None", "*"), false},
			{"the caller's account", servicetest.DelegatingPolicy(), servicetest.Permit("kms:* iam:*", "*"), false},
			{"both, another action", servicetest.DelegatingPolicy(servicetest.AllowTo(doraARN, "kms:None")),
				servicetest.Permit("kms:*", "*"), false},
			{"both, another key", servicetest.DelegatingPolicy(servicetest.AllowTo(doraARN, "kms:*")),
				servicetest.Permit("kms:*", servicetest.KeyARN("00000000-0000-4000-8000-000000000001")), false},
			{"both, and a Deny", servicetest.DelegatingPolicy(servicetest.AllowTo(servicetest.BobRoot, "kms:*"),
				servicetest.DenyTo(doraARN, "kms:*")), servicetest.Permit("kms:*", "*"), false},
			{"both", servicetest.DelegatingPolicy(servicetest.AllowTo(doraARN, actionsOf(op))),
				servicetest.Permit(actionsOf(op), "*"), true},
			{"both, by the account", servicetest.DelegatingPolicy(servicetest.AllowTo(servicetest.BobRoot,
				actionsOf(op))),
				servicetest.Permit(actionsOf(op), servicetest.KeyARN(s.ID)), true},
		} {
			w.PutKeyPolicy(t, s.ID, row.key)
			w.PutInline(t, w.Bob, kms.OpPutUserPolicy, "dora", row.identity)
			code := kms.CodeAccessDenied
			if row.ok && op.Foreign {
				code = ""
			}
			name := op.Name + ", " + row.name
			_, err := w.Do(dora, op, requestNaming(op, s, servicetest.KeyARN(s.ID)))
			servicetest.Want(t, name, err, code)
			if err == nil && op == kms.OpRevokeGrant {
				servicetest.PrepareGrant(t, w.World, w.Alice, s)
			}
			if code == "" {
				continue
			}
			// A key that does not exist gets the same error message, however it is named.
			nowhere := "00000000-0000-4000-8000-000000000001"
			if strings.HasPrefix(s.ID, "mrk-") {
				nowhere = "mrk-00000000000000000000000000000001"
			}
			_, missing := w.Do(dora, op, requestNaming(op, s, servicetest.KeyARN(nowhere)))
			if missing == nil || strings.ReplaceAll(missing.Error(), nowhere, s.ID) != err.Error() {
				t.Errorf("%s: %v, missing %v", name, err, missing)
			}
			head := strings.TrimSuffix(servicetest.KeyARN(""), "key/")
			_, there := w.Do(dora, op, requestNaming(op, s, head+s.Alias))
			_, not := w.Do(dora, op, requestNaming(op, s, head+"alias/none"))
			if there == nil || not == nil || strings.ReplaceAll(not.Error(), "alias/none", s.Alias) != there.Error() ||
				strings.Contains(there.Error(), s.ID) {
				t.Errorf("%s, by alias: %v, missing %v", name, there, not)
			}
		}
		// The other account's root needs no identity policy.
		w.PutKeyPolicy(t, s.ID, servicetest.DelegatingPolicy(servicetest.AllowTo(servicetest.BobRoot, actionsOf(op))))
		_, err := w.Do(w.Bob, op, requestNaming(op, s, servicetest.KeyARN(s.ID)))
		servicetest.Want(t, op.Name+" by the root", err, map[bool]kms.Code{false: kms.CodeAccessDenied}[op.Foreign])
		if op.Foreign {
			foreign++
			// An ID or alias without an account refers to the caller's own account.
			for _, name := range []string{s.ID, s.Alias} {
				_, err := w.Do(w.Bob, op, requestNaming(op, s, name))
				servicetest.Want(t, op.Name+" by "+name, err, kms.CodeNotFound)
			}
			if op == kms.OpRevokeGrant {
				servicetest.PrepareGrant(t, w.World, w.Alice, s)
			}
			_, err := w.Do(w.Bob, op, requestNaming(op, s, strings.TrimSuffix(servicetest.KeyARN(""), "key/")+s.Alias))
			servicetest.Want(t, op.Name+" by alias ARN", err, "")
		}
	}
	if foreign != 20 {
		t.Errorf("%d operations take keys of other accounts", foreign)
	}
}

// A ciphertext finds its key in any account, if both accounts allow the caller to use the key. Other callers do not
// learn who owns the key.
func TestForeignCiphertexts(t *testing.T) {
	w := newWorld(t, servicetest.Options{})
	second := w.Cluster.Node(servicetest.Options{})
	doraARN, key, own := servicetest.IAMARN(servicetest.BobID, "user/dora"), w.CreateKey(w.Alice), w.CreateKey(w.Bob)
	dora := w.NewUserOf(t, w.Bob, "dora", servicetest.Permit("kms:*", "*"))
	blob := w.Encrypt(t, w.Alice, key, servicetest.Message, nil)
	fake := servicetest.WithKeyID(t, blob, "00000000-0000-4000-8000-000000000001")
	try := func(n *servicetest.Node, who servicetest.Credentials, blob []byte) (decrypt, reencrypt error) {
		_, decrypt = n.Do(who, kms.OpDecrypt, &kms.DecryptRequest{CiphertextBlob: blob})
		_, reencrypt = n.Do(who, kms.OpReEncrypt, &kms.ReEncryptRequest{KeyID: own, CiphertextBlob: blob})
		return decrypt, reencrypt
	}
	alike := func(who servicetest.Credentials) {
		t.Helper()
		for _, n := range []*servicetest.Node{w.Node, second} {
			decrypt, reencrypt := try(n, who, blob)
			none, nowhere := try(n, who, fake)
			for what, pair := range map[string][2]error{"decrypt": {decrypt, none}, "re-encrypt": {reencrypt, nowhere}} {
				servicetest.Want(t, what, pair[0], kms.CodeAccessDenied)
				if pair[1] == nil || pair[0].Error() != pair[1].Error() ||
					strings.Contains(pair[0].Error(), servicetest.AliceID) {
					t.Errorf("%s: %v, of no key %v", what, pair[0], pair[1])
				}
			}
			for _, r := range n.Records()[n.RecordCount()-4:] {
				if text := fmt.Sprint(r["resources"]); strings.Contains(text, key) {
					t.Errorf("the record of a refusal names the key: %s", text)
				}
			}
		}
	}
	alike(dora)
	alike(w.Bob)
	w.PutKeyPolicy(t, key, servicetest.DelegatingPolicy(servicetest.AllowTo(doraARN, "kms:Decrypt kms:ReEncryptFrom")))
	alike(w.Bob)
	for _, n := range []*servicetest.Node{w.Node, second} {
		decrypt, reencrypt := try(n, dora, blob)
		servicetest.Want(t, "decrypt", decrypt, "")
		servicetest.Want(t, "re-encrypt", reencrypt, "")
	}
	w.PutKeyPolicy(t, key, servicetest.DelegatingPolicy(servicetest.AllowTo(doraARN, "kms:Decrypt")))
	decrypt, reencrypt := try(w.Node, dora, blob)
	servicetest.Want(t, "decrypt", decrypt, "")
	servicetest.Want(t, "re-encrypt without the right", reencrypt, kms.CodeAccessDenied)
	// Only callers who may use a key learn that it is disabled.
	w.Must(t, w.Alice, kms.OpDisableKey, &kms.KeyRequest{KeyID: key})
	decrypt, _ = try(w.Node, dora, blob)
	servicetest.Want(t, "a disabled key", decrypt, kms.CodeKeyDisabled)
	alike(w.Bob)
}

// A user without permissions cannot learn which keys exist in the account. A user with permissions is told that a key
// does not exist.
func TestExistenceWithinAnAccount(t *testing.T) {
	w := newWorld(t, servicetest.TwoRegions)
	carl := w.NewUserOf(t, w.Alice, "carl", "")
	nowhere := "00000000-0000-4000-8000-000000000001"
	head := strings.TrimSuffix(servicetest.KeyARN(""), "key/")
	for i, op := range kms.Operations {
		if op.Resource != kms.ResourceKey {
			continue
		}
		s := w.NewSubject(t, w.Alice, op, fmt.Sprintf("alias/within-%d", i))
		nowhere := nowhere
		if strings.HasPrefix(s.ID, "mrk-") {
			nowhere = "mrk-00000000000000000000000000000001"
		}
		for _, identity := range []kms.PolicyDocument{servicetest.Permit("kms:None", "*"),
			servicetest.Policy(servicetest.Statement("Allow", "kms:*", "*"),
				servicetest.Statement("Deny", "kms:*", servicetest.KeyARN("*")))} {
			w.PutInline(t, w.Alice, kms.OpPutUserPolicy, "carl", identity)
			for there, not := range map[string]string{s.ID: nowhere,
				servicetest.KeyARN(s.ID): servicetest.KeyARN(nowhere), s.Alias: "alias/none", head + s.Alias: head +
					"alias/none"} {
				_, err := w.Do(carl, op, requestNaming(op, s, there))
				servicetest.Want(t, op.Name+" of "+there, err, kms.CodeAccessDenied)
				_, missing := w.Do(carl, op, requestNaming(op, s, not))
				if missing == nil {
					t.Fatalf("%s of %s succeeds", op.Name, not)
				}
				text := strings.ReplaceAll(strings.ReplaceAll(missing.Error(), nowhere, s.ID), "alias/none", s.Alias)
				if text != err.Error() {
					t.Errorf("%s of %s: %v, missing %v", op.Name, there, err, missing)
				}
			}
		}
		// Try both ways of granting access to all of the account's keys.
		for _, identity := range []kms.PolicyDocument{servicetest.Permit("kms:*", "*"),
			servicetest.Permit("kms:*", servicetest.KeyARN("*"))} {
			w.PutInline(t, w.Alice, kms.OpPutUserPolicy, "carl", identity)
			for _, name := range []string{nowhere, servicetest.KeyARN(nowhere), "alias/none", head + "alias/none"} {
				_, err := w.Do(carl, op, requestNaming(op, s, name))
				servicetest.Want(t, op.Name+" of "+name+" by who has rights", err, kms.CodeNotFound)
			}
		}
		// Permissions on one key do not extend to other keys.
		w.PutInline(t, w.Alice, kms.OpPutUserPolicy, "carl", servicetest.Permit("kms:*", servicetest.KeyARN(s.ID)))
		_, err := w.Do(carl, op, requestNaming(op, s, nowhere))
		servicetest.Want(t, op.Name+" of another key", err, kms.CodeAccessDenied)
	}
}

// An account that may use or describe another account's key is not told who else uses it. A change made through an
// alias of the key's account succeeds only while the alias still points to that key.
func TestWhatForeignersAreTold(t *testing.T) {
	w := newWorld(t, servicetest.Options{})
	first, second := w.CreateKey(w.Alice), w.CreateKey(w.Alice)
	for _, key := range []string{first, second} {
		w.PutKeyPolicy(t, key, servicetest.DelegatingPolicy(servicetest.AllowTo(servicetest.BobRoot, "kms:*")))
		w.Encrypt(t, w.Alice, key, servicetest.Message, nil)
	}
	if k := w.DescribeAs(t, w.Bob, servicetest.KeyARN(first)); k.LastUse != nil || len(k.RecentCallers) != 0 ||
		k.ARN != servicetest.KeyARN(first) {
		t.Errorf("bob is told %+v", k)
	}
	if k := w.DescribeAs(t, w.Alice, first); k.LastUse == nil || len(k.RecentCallers) == 0 {
		t.Errorf("alice is told %+v", k)
	}
	w.Must(t, w.Alice, kms.OpCreateAlias, &kms.CreateAliasRequest{AliasName: "alias/a", TargetKeyID: first})
	w.Must(t, w.Bob, kms.OpCreateAlias, &kms.CreateAliasRequest{AliasName: "alias/a", TargetKeyID: w.CreateKey(w.Bob)})
	other := w.Cluster.Node(servicetest.Options{})
	w.SetFaults(servicetest.BeforeFirstProposal(func() {
		_, err := other.Do(w.Alice, kms.OpUpdateAlias, &kms.UpdateAliasRequest{AliasName: "alias/a",
			TargetKeyID: second})
		servicetest.Want(t, "move", err, "")
	}))
	q := servicetest.GrantRequest(strings.Replace(servicetest.KeyARN("x"), "key/x", "alias/a", 1))
	w.Must(t, w.Bob, kms.OpCreateGrant, q)
	if a, b := w.Grants(t, &kms.ListGrantsRequest{KeyID: first}),
		w.Grants(t, &kms.ListGrantsRequest{KeyID: second}); len(a) != 0 || len(b) != 1 {
		t.Errorf("the grant came to the key that the alias had left: %v, %v", a, b)
	}
}

// A replica key is created in its own region, so the caller needs permission to create keys in that region.
func TestReplicasAreOfTheirRegion(t *testing.T) {
	w := newWorld(t, servicetest.TwoRegions)
	key := w.NewKey(t, w.Alice, servicetest.RegionalKey).KeyID
	for region, code := range map[string]kms.Code{servicetest.FirstRegion: kms.CodeAccessDenied,
		servicetest.SecondRegion: ""} {
		carl := w.NewUserOf(t, w.Alice, "carl-"+region,
			servicetest.Policy(servicetest.Statement("Allow", "kms:ReplicateKey", "*"),
				servicetest.Statement("Allow", "kms:CreateKey kms:TagResource", "*",
					`{"StringEquals":{"aws:RequestedRegion":"`+region+`"}}`)))
		_, err := w.Do(carl, kms.OpReplicateKey, &kms.ReplicateKeyRequest{KeyID: key,
			ReplicaRegion: servicetest.SecondRegion, Tags: map[string]string{"a": "b"}})
		servicetest.Want(t, "who may make keys in "+region, err, code)
	}
}
