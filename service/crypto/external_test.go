package crypto_test

import (
	"bytes"
	hashes "crypto"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/crypto"
	"github.com/lockstep-kms/lockstep/service/keystore"
	"github.com/lockstep-kms/lockstep/service/keystore/keystoretest"
	"github.com/lockstep-kms/lockstep/service/material"
	"github.com/lockstep-kms/lockstep/service/servicetest"
)

func newExternalKey(t *testing.T) (*servicetest.World, servicetest.Caller, string) {
	w, do := servicetest.AliceWorld(t, servicetest.Options{})
	return w, do, do.NewKey(t, servicetest.KeyIn(do.NewStore(t, "hsm"), "k")).KeyID
}

// TestExternalKeyHasBothLayers checks that each way to encrypt, and each decryption, is one call to the proxy.
func TestExternalKeyHasBothLayers(t *testing.T) {
	w, do, key := newExternalKey(t)
	once := func(op *kms.Operation, request any) any {
		t.Helper()
		before := w.Proxy.Calls.Load()
		answer := do.Must(t, op, request)
		if calls := w.Proxy.Calls.Load() - before; calls != 1 {
			t.Fatalf("%T makes %d calls", request, calls)
		}
		return answer
	}
	opens := func(ciphertext, want []byte) {
		t.Helper()
		got := once(kms.OpDecrypt, &kms.DecryptRequest{CiphertextBlob: ciphertext}).(*kms.DecryptAnswer)
		if !bytes.Equal(got.Plaintext, want) {
			t.Error("another plaintext")
		}
	}
	text, most := []byte(servicetest.Message), make([]byte, material.MaxExternalPlaintext)
	largest := &kms.EncryptRequest{KeyID: key, Plaintext: most}
	opens(once(kms.OpEncrypt, largest).(*kms.EncryptAnswer).CiphertextBlob, most)
	dataKey := once(kms.OpGenerateDataKey,
		&kms.GenerateDataKeyRequest{KeyID: key, NumberOfBytes: new(32)}).(*kms.GenerateDataKeyAnswer)
	opens(dataKey.CiphertextBlob, dataKey.Plaintext)
	move := &kms.ReEncryptRequest{CiphertextBlob: do.Encrypt(t, w.CreateKey(w.Alice)), KeyID: key}
	opens(once(kms.OpReEncrypt, move).(*kms.ReEncryptAnswer).CiphertextBlob, text)
	batch := &kms.EncryptBatchRequest{KeyID: key, Items: []kms.EncryptItem{{Plaintext: text}}}
	opens(once(kms.OpEncrypt, batch).(*kms.BatchAnswer).Results[0].CiphertextBlob, text)
	opens(once(kms.OpEncrypt, &crypto.TransitRequest{KeyID: key, Plaintext: text}).(*crypto.TransitAnswer).Bytes, text)
}

func TestExternalKeyHasNoUseForOneLayer(t *testing.T) {
	w, do, key := newExternalKey(t)
	var seen []byte
	w.Proxy.SetFault(func(e *keystoretest.Exchange) { seen = e.Plaintext })
	ciphertext := do.Encrypt(t, key)
	if bytes.Contains(seen, []byte(servicetest.Message)) || bytes.Contains(ciphertext, seen) {
		t.Fatal("a layer is missing")
	}
	inner := slices.Concat([]byte{1, 1}, ciphertext[2:material.HeaderSize], seen)
	for what, q := range map[string]*kms.DecryptRequest{
		"the inner layer": {CiphertextBlob: inner},
		"a changed tag":   {CiphertextBlob: servicetest.FlipBit(ciphertext, len(ciphertext)-1)},
		"another context": {CiphertextBlob: ciphertext, EncryptionContext: map[string]string{"a": "b"}},
	} {
		w.WantRefused(t, what, do, kms.OpDecrypt, q, kms.CodeInvalidCiphertext)
	}
	for op, request := range map[*kms.Operation]any{
		kms.OpEncrypt:                &crypto.XKSEncryptRequest{KeyID: key, Plaintext: []byte("a")},
		kms.OpGenerateMac:            &crypto.TransitSignRequest{KeyID: key, Hash: hashes.SHA256},
		kms.OpGenerateDataKeyPair:    &kms.GenerateDataKeyPairRequest{KeyID: key, KeyPairSpec: kms.ECCNISTP256},
		kms.OpPutSecret:              servicetest.PutSecretRequest("kv/a", key, 1),
		kms.OpRotateKeyOnDemand:      &kms.KeyRequest{KeyID: key},
		kms.OpEnableKeyRotation:      &kms.EnableKeyRotationRequest{KeyID: key},
		kms.OpGetParametersForImport: servicetest.ParametersRequest(&servicetest.Subject{Name: key}),
	} {
		w.WantRefused(t, op.Name, do, op, request, kms.CodeUnsupported)
	}
}

func TestExternalKeyBehindALyingProxy(t *testing.T) {
	w, do, key := newExternalKey(t)
	items := []kms.DecryptItem{{CiphertextBlob: do.Encrypt(t, key)},
		{CiphertextBlob: do.Encrypt(t, w.CreateKey(w.Alice))}}
	flip := func(name string) func(*keystoretest.Exchange) {
		return func(e *keystoretest.Exchange) { e.Response[name].([]byte)[0] ^= 1 }
	}
	for i, fault := range []func(*keystoretest.Exchange){
		flip("ciphertext"), flip("initializationVector"), flip("authenticationTag"),
		keystoretest.Set("ciphertextMetadata", []byte{1}), keystoretest.Set("ciphertextDataIntegrityValue", nil),
		keystoretest.Set("padding", make([]byte, 32<<10)), keystoretest.Fail(403, "AccessDeniedException"),
		func(e *keystoretest.Exchange) { // The integrity value does not show where the parts end.
			iv := e.Response["initializationVector"].([]byte)
			e.Response["ciphertextMetadata"], e.Response["initializationVector"] = iv[:1], iv[1:]
		},
	} {
		w.Proxy.SetFault(fault)
		err := servicetest.TryEncrypt(w.Node, w.Alice, key)
		if kms.CodeOf(err) != kms.CodeKeyStoreFailed || strings.Contains(err.Error(), "own words") {
			t.Errorf("fault %d: %v", i, err)
		}
	}
	w.Proxy.SetFault(flip("plaintext"))
	got := do.Must(t, kms.OpDecrypt, &kms.DecryptBatchRequest{Items: items}).(*kms.BatchAnswer).Results
	if got[0].Error == nil || got[0].Error.Code != kms.CodeKeyStoreFailed || got[1].Error != nil {
		t.Errorf("a batch with a wrong plaintext: %+v", got)
	}
}

func TestExternalKeyBehindAHangingProxy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, do, key := newExternalKey(t)
		ordinary := w.CreateKey(w.Alice)
		batch := func(key string) {
			items := slices.Repeat([]kms.EncryptItem{{Plaintext: []byte("a")}}, 50)
			answer, err := do(kms.OpEncrypt, &kms.EncryptBatchRequest{KeyID: key, Items: items})
			if served := err == nil && answer.(*kms.BatchAnswer).Results[49].Error == nil; served != (key == ordinary) {
				t.Errorf("served: %t, %v", served, err)
			}
		}
		within := func(limit time.Duration, what string, f func()) {
			began := time.Now()
			if f(); time.Since(began) > limit+100*time.Millisecond {
				t.Errorf("%s takes %s", what, time.Since(began))
			}
		}
		w.Proxy.SetFault(keystoretest.Hang)
		var hanging sync.WaitGroup
		for range 2 * runtime.GOMAXPROCS(0) {
			hanging.Go(func() { batch(key) })
		}
		synctest.Wait()
		within(0, "a batch of an ordinary key", func() { batch(ordinary) })
		within(3*keystore.Timeout, "a batch of the external key", hanging.Wait)
		hanging.Go(func() { batch(key) })
		synctest.Wait()
		within(keystore.Timeout, "sealing", w.Catalog.Seal)
		hanging.Wait()
	})
}

func TestExternalKeyBehindAProxyThatMixesUpResponses(t *testing.T) {
	w, do, key := newExternalKey(t)
	other := &kms.DecryptRequest{CiphertextBlob: do.Encrypt(t, key)}
	var earlier *keystoretest.Exchange
	w.Proxy.SetFault(func(e *keystoretest.Exchange) { earlier = e })
	do.Encrypt(t, key)
	w.Proxy.SetFault(keystoretest.Set("plaintext", earlier.Plaintext))
	w.WantRefused(t, "decrypt", do, kms.OpDecrypt, other, kms.CodeKeyStoreFailed)
	w.Proxy.SetFault(func(e *keystoretest.Exchange) { e.Response = earlier.Response })
	again := &kms.EncryptRequest{KeyID: key, Plaintext: []byte(servicetest.Message)}
	w.WantRefused(t, "encrypt", do, kms.OpEncrypt, again, kms.CodeKeyStoreFailed)
}
