package keys_test

import (
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/gate"
	"github.com/lockstep-kms/lockstep/service/keys"
	"github.com/lockstep-kms/lockstep/service/servicetest"
)

// A managed key is created on first use, through any node, and all other nodes then use the same key.
func TestManagedKeyComesIntoBeing(t *testing.T) {
	w := newWorld(t, servicetest.Options{})
	second := w.Cluster.Node(servicetest.Options{})
	blob := w.Encrypt(t, w.Alice, w.CreateKey(w.Alice), servicetest.Message, nil)
	for i, row := range []struct {
		op      *kms.Operation
		request func(alias string) any
	}{
		{kms.OpEncrypt, func(a string) any {
			return &kms.EncryptRequest{KeyID: a, Plaintext: []byte(servicetest.Message)}
		}},
		{kms.OpReEncrypt, func(a string) any { return &kms.ReEncryptRequest{KeyID: a, CiphertextBlob: blob} }},
		{kms.OpGenerateDataKey, func(a string) any { return &kms.GenerateDataKeyRequest{KeyID: a, KeySpec: kms.DataKeyAES256} }},
		{kms.OpGenerateDataKeyWithoutPlaintext, func(a string) any { return &kms.GenerateDataKeyRequest{KeyID: a, KeySpec: kms.DataKeyAES256} }},
		{kms.OpGenerateDataKeyPair, func(a string) any { return &kms.GenerateDataKeyPairRequest{KeyID: a, KeyPairSpec: kms.ECCNISTP256} }},
		{kms.OpGenerateDataKeyPairWithoutPlaintext, func(a string) any { return &kms.GenerateDataKeyPairRequest{KeyID: a, KeyPairSpec: kms.ECCNISTP256} }},
		{kms.OpDescribeKey, func(a string) any { return &kms.DescribeKeyRequest{KeyID: a} }},
	} {
		for j, n := range []*servicetest.Node{w.Node, second} {
			alias := fmt.Sprintf("%s%d-%d", kms.ManagedAliasPrefix, i, j)
			before, keys := n.RecordCount(), len(w.Keys(t, w.Alice))
			_, err := n.Do(w.Alice, row.op, row.request(alias))
			servicetest.Want(t, row.op.Name, err, "")
			k := w.DescribeAs(t, w.Alice, alias)
			if k.KeyManager != kms.ManagerAWS || k.Description != "Default key of "+alias+"." || k.KeySpec != kms.SymmetricDefault || k.KeyState != kms.StateEnabled {
				t.Errorf("%s made %+v", row.op.Name, k)
			}
			if n := len(w.Keys(t, w.Alice)) - keys; n != 1 {
				t.Errorf("%s made %d keys", row.op.Name, n)
			}
			made := 0
			for _, r := range n.Records()[before:] {
				if r["eventName"] != kms.OpCreateKey.Name {
					continue
				}
				made++
				if text := fmt.Sprint(r); !strings.Contains(text, k.ARN) ||
					!strings.Contains(text, w.Alice.AccessKeyID) || !strings.Contains(text, "192.0.2.1") {
					t.Errorf("%s: the making is audited as %v", row.op.Name, r)
				}
			}
			if made != 1 {
				t.Errorf("%s: the making is audited %d times", row.op.Name, made)
			}
			for _, other := range []*servicetest.Node{w.Node, second} {
				_, err := other.Do(w.Alice, row.op, row.request(alias))
				servicetest.Want(t, row.op.Name+" again", err, "")
			}
			if n := len(w.Keys(t, w.Alice)) - keys; n != 1 {
				t.Errorf("%s: there are %d keys after more uses", row.op.Name, n)
			}
		}
	}

	// Another account has a key of its own.
	if mine, theirs := w.DescribeAs(t, w.Alice, servicetest.ManagedAlias), w.DescribeAs(t, w.Bob,
		servicetest.ManagedAlias); mine.KeyID == theirs.KeyID || theirs.AccountID != servicetest.BobID {
		t.Errorf("%s has %s, %s has %s", mine.AccountID, mine.KeyID, theirs.AccountID, theirs.KeyID)
	}
	sealed := w.Encrypt(t, w.Alice, servicetest.ManagedAlias, servicetest.Message, nil)
	answer, err := second.Do(w.Alice, kms.OpDecrypt, &kms.DecryptRequest{CiphertextBlob: sealed})
	servicetest.Want(t, "decrypt on another node", err, "")
	if got := string(answer.(*kms.DecryptAnswer).Plaintext); got != servicetest.Message {
		t.Errorf("decrypted %q", got)
	}
	_, err = w.Do(w.Bob, kms.OpDecrypt, &kms.DecryptRequest{CiphertextBlob: sealed, KeyID: servicetest.ManagedAlias})
	if err == nil {
		t.Error("another account decrypted it under its own managed key")
	}
}

// A request that could not use a newly created key does not create a managed key.
func TestManagedKeyIsNotMade(t *testing.T) {
	w := newWorld(t, servicetest.TwoRegions)
	key := w.CreateKey(w.Alice)
	blob := w.Encrypt(t, w.Alice, key, servicetest.Message, nil)
	enc := func(alias string) *kms.EncryptRequest {
		return &kms.EncryptRequest{KeyID: alias, Plaintext: []byte(servicetest.Message)}
	}
	rsa := enc(servicetest.ManagedAlias)
	rsa.EncryptionAlgorithm = kms.RSAESOAEPSHA256
	dryEncrypt := enc(servicetest.ManagedAlias)
	dryEncrypt.DryRun = true
	rows := []servicetest.ErrorCase{
		{"decrypt", kms.OpDecrypt, &kms.DecryptRequest{KeyID: servicetest.ManagedAlias, CiphertextBlob: blob},
			kms.CodeNotFound, ""},
		{"source", kms.OpReEncrypt, &kms.ReEncryptRequest{KeyID: key, SourceKeyID: servicetest.ManagedAlias,
			CiphertextBlob: blob}, kms.CodeNotFound, ""},
		{"RSA", kms.OpEncrypt, rsa, kms.CodeNotFound, ""},
		{"dry run", kms.OpEncrypt, dryEncrypt, kms.CodeDryRun, ""},
		{"dry run", kms.OpReEncrypt, &kms.ReEncryptRequest{KeyID: servicetest.ManagedAlias, CiphertextBlob: blob,
			DryRun: true}, kms.CodeDryRun, ""},
		{"dry run", kms.OpGenerateDataKey, &kms.GenerateDataKeyRequest{KeyID: servicetest.ManagedAlias,
			KeySpec: kms.DataKeyAES256, DryRun: true}, kms.CodeDryRun, ""},
		{"dry run", kms.OpGenerateDataKeyPair, &kms.GenerateDataKeyPairRequest{KeyID: servicetest.ManagedAlias,
			KeyPairSpec: kms.ECCNISTP256, DryRun: true}, kms.CodeDryRun, ""},
	}
	for _, op := range kms.Operations {
		if op.Resource == kms.ResourceKey && !op.Crypto && op != kms.OpDescribeKey {
			request := servicetest.Requests(servicetest.ManagedAlias, "alias/a", nil)[op]
			switch q := request.(type) {
			case *kms.PutKeyPolicyRequest:
				q.Policy = servicetest.DefaultPolicy(servicetest.AliceID)
			case *kms.RevokeGrantRequest:
				q.GrantID = strings.Repeat("0", 64)
			case *kms.RetireGrantRequest:
				q.GrantID = strings.Repeat("0", 64)
			}
			rows = append(rows, servicetest.ErrorCase{"control", op, request, kms.CodeNotFound, ""})
		}
	}
	for _, name := range []string{"A", "a_b", "-a", "a-", "a/b", strings.Repeat("a", 33)} {
		rows = append(rows, servicetest.ErrorCase{name, kms.OpEncrypt, enc(kms.ManagedAliasPrefix + name),
			kms.CodeNotFound, ""})
	}
	index := w.State().Index()
	w.RunErrorCases(t, rows)
	if w.State().Index() != index || len(w.Keys(t, w.Alice)) != 1 {
		t.Error("something was made")
	}
	w.Encrypt(t, w.Alice, kms.ManagedAliasPrefix+strings.Repeat("a", 32), servicetest.Message, nil)
}

// Concurrent first uses on two nodes create a single key.
func TestManagedKeyMadeByTwo(t *testing.T) {
	w := newWorld(t, servicetest.Options{})
	second := w.Cluster.Node(servicetest.Options{})
	var once sync.Once
	var theirs any
	w.SetFaults(servicetest.Faults{BeforePropose: func(*fsm.Txn) {
		once.Do(func() {
			var err error
			if theirs, err = second.Do(w.Alice, kms.OpDescribeKey,
				&kms.DescribeKeyRequest{KeyID: servicetest.ManagedAlias}); err != nil {
				t.Error(err)
			}
		})
	}})
	mine := w.DescribeAs(t, w.Alice, servicetest.ManagedAlias)
	if other, ok := theirs.(*kms.KeyAnswer); !ok || other.Key.KeyID != mine.KeyID || len(w.Keys(t, w.Alice)) != 1 {
		t.Errorf("one has %s, the other %v; there are %d keys", mine.KeyID, theirs, len(w.Keys(t, w.Alice)))
	}
	for _, n := range w.Records() {
		if n["eventName"] == kms.OpCreateKey.Name {
			t.Errorf("the node that did not make the key says that it did: %v", n)
		}
	}

	w.SetFaults(servicetest.Faults{})
	var wg sync.WaitGroup
	for i := range 8 {
		wg.Go(func() {
			n := []*servicetest.Node{w.Node, second}[i%2]
			if _, err := n.Do(w.Alice, kms.OpEncrypt, &kms.EncryptRequest{KeyID: "alias/aws/many",
				Plaintext: []byte(servicetest.Message)}); err != nil {
				t.Error(err)
			}
		})
	}
	wg.Wait()
	if n := len(w.Keys(t, w.Alice)); n != 2 {
		t.Errorf("%d keys", n)
	}
}

// A managed key can only be rotated, and a customer's alias cannot point to it.
func TestManagedKeyIsChangedByNobody(t *testing.T) {
	w := newWorld(t, servicetest.TwoRegions)
	k := w.DescribeAs(t, w.Alice, servicetest.ManagedAlias)
	own := w.CreateKey(w.Alice)
	w.Must(t, w.Alice, kms.OpCreateAlias, &kms.CreateAliasRequest{AliasName: "alias/a", TargetKeyID: own})
	index, walked := w.State().Index(), 0
	for _, op := range kms.Operations {
		// A managed key has no grants to revoke or retire, and DeleteAlias does not name a key.
		if !op.Mutates || op.Resource != kms.ResourceKey && op != kms.OpCreateAlias && op != kms.OpUpdateAlias || op == kms.OpRevokeGrant || op == kms.OpRetireGrant {
			continue
		}
		if op == kms.OpRotateKeyOnDemand {
			continue
		}
		walked++
		request := servicetest.Requests(k.KeyID, "alias/a", nil)[op]
		if q, ok := request.(*kms.PutKeyPolicyRequest); ok {
			q.Policy = servicetest.DefaultPolicy(servicetest.AliceID)
		}
		_, err := w.Do(w.Alice, op, request)
		servicetest.Want(t, op.Name, err, kms.CodeAccessDenied)
		if !strings.Contains(err.Error(), "managed") {
			t.Errorf("%s: %v", op.Name, err)
		}
	}
	if walked < 15 || w.State().Index() != index {
		t.Errorf("%d operations were walked, the log went from %d to %d", walked, index, w.State().Index())
	}
	w.RunErrorCases(t, []servicetest.ErrorCase{
		{"moved", kms.OpUpdateAlias, &kms.UpdateAliasRequest{AliasName: servicetest.ManagedAlias, TargetKeyID: own},
			kms.CodeInvalidAliasName, ""},
		{"deleted", kms.OpDeleteAlias, &kms.DeleteAliasRequest{AliasName: servicetest.ManagedAlias},
			kms.CodeInvalidAliasName, ""},
		{"made", kms.OpCreateAlias, &kms.CreateAliasRequest{AliasName: "alias/aws/other", TargetKeyID: own}, kms.CodeInvalidAliasName, ""},
	})
}

// A managed key rotates yearly, and still decrypts its earlier ciphertexts.
func TestManagedKeyRotates(t *testing.T) {
	w := newWorld(t, servicetest.Options{})
	blob := w.Encrypt(t, w.Alice, servicetest.ManagedAlias, servicetest.Message, nil)
	before := w.DescribeAs(t, w.Alice, servicetest.ManagedAlias)
	status := w.Must(t, w.Alice, kms.OpGetKeyRotationStatus,
		&kms.KeyRequest{KeyID: servicetest.ManagedAlias}).(*kms.KeyRotationStatusAnswer)
	if !status.KeyRotationEnabled || status.RotationPeriodInDays != 365 {
		t.Errorf("its rotation is %+v", status)
	}
	for _, days := range []int{364, 2} {
		w.Advance(time.Duration(days) * 24 * time.Hour)
		servicetest.Want(t, "run", w.RunDue(t.Context()), "")
		if rotated := w.DescribeAs(t, w.Alice,
			servicetest.ManagedAlias).CurrentKeyMaterialID != before.CurrentKeyMaterialID; rotated != (days == 2) {
			t.Errorf("after %d days more it is rotated: %v", days, rotated)
		}
	}
	if got := w.Must(t, w.Alice, kms.OpDecrypt, &kms.DecryptRequest{CiphertextBlob: blob}).(*kms.DecryptAnswer); string(
		got.Plaintext) != servicetest.Message {
		t.Errorf("decrypted %q", got.Plaintext)
	}
}

// An account can have 64 managed keys in a region. The next key is refused, and the existing keys keep working.
func TestManagedKeysAreLimited(t *testing.T) {
	w := newWorld(t, servicetest.TwoRegions)
	for i := range 64 {
		w.DescribeAs(t, w.Alice, fmt.Sprintf("alias/aws/%d", i))
	}
	_, err := w.Do(w.Alice, kms.OpDescribeKey, &kms.DescribeKeyRequest{KeyID: "alias/aws/more"})
	servicetest.Want(t, "one more", err, kms.CodeLimitExceeded)
	w.Encrypt(t, w.Alice, "alias/aws/0", servicetest.Message, nil)
	w.DescribeAs(t, w.Bob, "alias/aws/more")
	call := servicetest.Call(w.Alice, kms.OpDescribeKey, &kms.DescribeKeyRequest{KeyID: "alias/aws/more"})
	call.Region = servicetest.SecondRegion
	_, err = w.Service.Do(t.Context(), call)
	servicetest.Want(t, "in another region", err, "")
}

// Neither the limit on managed keys nor the limit on all keys keeps an account from storing its first secret.
func TestKeyOfSecretsAlwaysHasItsPlace(t *testing.T) {
	for _, maxKeys := range []uint64{64, 100} {
		w, do := servicetest.AliceWorld(t, servicetest.Options{Limits: gate.Limits{MaxKeys: maxKeys}})
		for i := range 64 {
			w.DescribeAs(t, w.Alice, fmt.Sprintf("alias/aws/x%d", i))
		}
		do.Must(t, kms.OpPutSecret, servicetest.PutSecretRequest("kv/a", "", 1))
		do.WantSecret(t, "kv/a", 1, 1)
		_, err := w.Do(w.Alice, kms.OpDescribeKey, &kms.DescribeKeyRequest{KeyID: "alias/aws/more"})
		servicetest.Want(t, "one more", err, kms.CodeLimitExceeded)
	}
}

// A ciphertext that cannot be decrypted creates no managed key, neither as the destination key nor as the source key.
func TestManagedKeysAreNotMadeForNothing(t *testing.T) {
	w := newWorld(t, servicetest.Options{})
	ciphertext := w.Encrypt(t, w.Alice, w.CreateKey(w.Alice), "x", nil)
	before := len(w.Keys(t, w.Alice))
	changed := append([]byte(nil), ciphertext...)
	changed[len(changed)-1] ^= 1
	_, err := w.Do(w.Alice, kms.OpReEncrypt, &kms.ReEncryptRequest{KeyID: "alias/aws/ebs", CiphertextBlob: changed})
	servicetest.Want(t, "changed", err, kms.CodeInvalidCiphertext)
	_, err = w.Do(w.Alice, kms.OpReEncrypt, &kms.ReEncryptRequest{KeyID: "alias/aws/ebs", SourceKeyID: "alias/aws/ebs",
		CiphertextBlob: ciphertext})
	servicetest.Want(t, "from itself", err, kms.CodeNotFound)
	if after := len(w.Keys(t, w.Alice)); after != before {
		t.Errorf("%d keys were made", after-before)
	}
}

func TestManagedKeyRotatesOnDemand(t *testing.T) {
	w := newWorld(t, servicetest.Options{})
	blob := w.Encrypt(t, w.Alice, keys.SecretsAlias, servicetest.Message, nil)
	before := w.DescribeAs(t, w.Alice, keys.SecretsAlias)
	key := &kms.KeyRequest{KeyID: keys.SecretsAlias}

	call := servicetest.Call(w.Alice, kms.OpRotateKeyOnDemand, &kms.KeyRequest{KeyID: before.KeyID})
	call.Door = gate.AWSDoor
	_, err := w.Service.Do(t.Context(), call)
	servicetest.Want(t, "through the AWS API", err, kms.CodeAccessDenied)
	_, err = w.Do(w.NewUser(t, "nobody", ""), kms.OpRotateKeyOnDemand, key)
	servicetest.Want(t, "without the permission", err, kms.CodeAccessDenied)

	w.Must(t, w.Alice, kms.OpRotateKeyOnDemand, key)
	if after := w.DescribeAs(t, w.Alice, keys.SecretsAlias); after.KeyManager != kms.ManagerAWS ||
		after.CurrentKeyMaterialID == before.CurrentKeyMaterialID {
		t.Errorf("after the rotation: %+v", after)
	}
	w.WantDecrypts(t, blob, servicetest.Message)
}
