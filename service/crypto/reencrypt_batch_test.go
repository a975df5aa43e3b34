package crypto_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/servicetest"
)

// storedRow encrypts servicetest.Message with a context that names a row.
func storedRow(t *testing.T, do servicetest.Caller, key, row string) kms.DecryptItem {
	t.Helper()
	context := map[string]string{"row": row}
	a := do.Must(t, kms.OpEncrypt, &kms.EncryptRequest{KeyID: key, Plaintext: []byte(servicetest.Message),
		EncryptionContext: context}).(*kms.EncryptAnswer)
	return kms.DecryptItem{CiphertextBlob: a.CiphertextBlob, EncryptionContext: context}
}

func rotateKey(t *testing.T, do servicetest.Caller, key string) kms.KeyMetadata {
	t.Helper()
	return do.Must(t, kms.OpRotateKeyOnDemand, &kms.KeyRequest{KeyID: key}).(*kms.KeyAnswer).Key
}

func TestReEncryptBatchKeepsContextsAndFailsItemsAlone(t *testing.T) {
	w, alice := servicetest.AliceWorld(t, servicetest.Options{})
	key, other, foreign := w.CreateKey(w.Alice), w.CreateKey(w.Alice), w.CreateKey(w.Bob)
	items := []kms.DecryptItem{storedRow(t, alice, key, "1"), storedRow(t, alice, other, "2"),
		storedRow(t, alice, key, "3"), storedRow(t, w.As(w.Bob), foreign, "4"), {CiphertextBlob: []byte("cut")}}
	items[2].EncryptionContext = map[string]string{"row": "wrong"}
	rotateKey(t, alice, key)

	job := w.NewUser(t, "job", servicetest.Permit("kms:ReEncrypt*", "*"))
	results := batchOn(t, w.Node, job, kms.OpReEncrypt, &kms.ReEncryptBatchRequest{KeyID: key, Items: items},
		"", "", kms.CodeInvalidCiphertext, kms.CodeAccessDenied, kms.CodeInvalidCiphertext)
	for i, result := range results[:2] {
		a := alice.Must(t, kms.OpDecrypt, &kms.DecryptRequest{KeyID: key, CiphertextBlob: result.CiphertextBlob,
			EncryptionContext: items[i].EncryptionContext}).(*kms.DecryptAnswer)
		if string(a.Plaintext) != servicetest.Message || a.KeyVersion != 2 || result.KeyVersion != 2 {
			t.Errorf("item %d has version %d and decrypts as %+v, want version 2", i, result.KeyVersion, a)
		}
		if result.Plaintext != nil {
			t.Errorf("item %d reveals its plaintext", i)
		}
	}

	uses := servicetest.LastUsage(t, w.Node, w.Alice, other).Operations
	if !slices.ContainsFunc(uses, func(u kms.UseEntry) bool { return u.Operation == "ReEncrypt" }) {
		t.Errorf("the source key was used for %v, want ReEncrypt too", uses)
	}
}

func TestReEncryptBatchDecidesAsSingleCalls(t *testing.T) {
	w, alice := servicetest.AliceWorld(t, servicetest.Options{})
	key, other := w.CreateKey(w.Alice), w.CreateKey(w.Alice)
	items := []kms.DecryptItem{storedRow(t, alice, key, "1"), storedRow(t, alice, other, "1"),
		storedRow(t, alice, key, "2"), storedRow(t, alice, other, "2")}
	const onlyRow1 = `{"StringEquals":{"kms:EncryptionContext:row":"1"}}`
	allow := func(action, resource string, condition ...string) string {
		return servicetest.Statement("Allow", action, resource, condition...)
	}

	for name, row := range map[string]struct {
		statements []string
		allowed    []int
	}{
		"only from":  {[]string{allow("kms:ReEncryptFrom", "*")}, nil},
		"only to":    {[]string{allow("kms:ReEncryptTo", "*")}, nil},
		"decryption": {[]string{allow("kms:Decrypt kms:Encrypt", "*")}, nil},
		"one key":    {[]string{allow("kms:ReEncrypt*", servicetest.KeyARN(key))}, []int{0, 2}},
		"same key": {[]string{allow("kms:ReEncrypt*", "*", `{"Bool":{"kms:ReEncryptOnSameKey":"true"}}`)},
			[]int{0, 2}},
		"source context": {[]string{allow("kms:ReEncryptTo", "*"), allow("kms:ReEncryptFrom", "*", onlyRow1)},
			[]int{0, 1}},
		"destination context": {[]string{allow("kms:ReEncryptFrom", "*"), allow("kms:ReEncryptTo", "*", onlyRow1)},
			[]int{0, 1}},
	} {
		job := w.NewUser(t, strings.ReplaceAll(name, " ", "-"), servicetest.Policy(row.statements...))
		codes := make([]kms.Code, len(items))
		for i, item := range items {
			_, err := w.Do(job, kms.OpReEncrypt, &kms.ReEncryptRequest{KeyID: key, CiphertextBlob: item.CiphertextBlob,
				SourceEncryptionContext: item.EncryptionContext, DestinationEncryptionContext: item.EncryptionContext})
			codes[i] = kms.CodeOf(err)
			if (err == nil) != slices.Contains(row.allowed, i) {
				t.Errorf("%s: item %d alone got %v, want only %v allowed", name, i, err, row.allowed)
			}
		}
		batchOn(t, w.Node, job, kms.OpReEncrypt, &kms.ReEncryptBatchRequest{KeyID: key, Items: items}, codes...)
	}
}

func TestResponsesAndAuditRecordsNameTheVersion(t *testing.T) {
	w, alice := servicetest.AliceWorld(t, servicetest.Options{})
	key := w.CreateKey(w.Alice)
	first, old := alice.Describe(t, key).CurrentKeyMaterialID, storedRow(t, alice, key, "1")
	second := rotateKey(t, alice, key).CurrentKeyMaterialID
	items := []kms.DecryptItem{old, storedRow(t, alice, key, "2")}
	made, read := `"keyMaterialId":"`+second, `"keyMaterialId":"`+first
	both := fmt.Sprintf(`MaterialIds":[%q,%q]`, first, second)

	for _, row := range []struct {
		op      *kms.Operation
		request any
		version int
		audited []string
	}{
		{kms.OpEncrypt, &kms.EncryptRequest{KeyID: key, Plaintext: []byte("a")}, 2, []string{made}},
		{kms.OpGenerateDataKey, &kms.GenerateDataKeyRequest{KeyID: key, KeySpec: kms.DataKeyAES128}, 2, []string{made}},
		{kms.OpGenerateDataKeyPair, &kms.GenerateDataKeyPairRequest{KeyID: key, KeyPairSpec: kms.ECCNISTP256}, 2,
			[]string{made}},
		{kms.OpDecrypt, &kms.DecryptRequest{CiphertextBlob: old.CiphertextBlob,
			EncryptionContext: old.EncryptionContext}, 1, []string{read}},
		{kms.OpReEncrypt, &kms.ReEncryptRequest{KeyID: key, CiphertextBlob: old.CiphertextBlob,
			SourceEncryptionContext:      old.EncryptionContext,
			DestinationEncryptionContext: noContext}, 2,
			[]string{`"sourceKeyMaterialId":"` + first, `"destinationKeyMaterialId":"` + second}},
		{kms.OpGenerateDataKey, &kms.GenerateDataKeyBatchRequest{KeyID: key, Items: make([]kms.DataKeyItem, 2)}, 2,
			[]string{made}},
		{kms.OpDecrypt, &kms.DecryptBatchRequest{Items: items}, 1, []string{`"key` + both}},
		{kms.OpReEncrypt, &kms.ReEncryptBatchRequest{KeyID: key, Items: items}, 2,
			[]string{`"sourceKey` + both, `"destinationKeyMaterialId":"` + second}},
	} {
		response := textOfRecord(alice.Must(t, row.op, row.request))
		if want := fmt.Sprintf(`"key_version":%d`, row.version); !strings.Contains(response, want) {
			t.Errorf("%T: got %s, want %s", row.request, response, want)
		}

		records := w.Records()
		additional := textOfRecord(records[len(records)-1]["additionalEventData"])
		for _, want := range row.audited {
			if !strings.Contains(additional, want) {
				t.Errorf("%T is audited with %s, want %s", row.request, additional, want)
			}
		}
	}
}

func TestKeysWithoutVersionsReportNone(t *testing.T) {
	w, alice := servicetest.AliceWorld(t, servicetest.Options{})
	for algorithm, q := range map[kms.EncryptionAlgorithm]*kms.CreateKeyRequest{
		kms.RSAESOAEPSHA256:           {KeySpec: kms.RSA2048, KeyUsage: kms.EncryptDecrypt},
		kms.AlgorithmSymmetricDefault: servicetest.KeyIn(alice.NewStore(t, "hsm"), "k"),
	} {
		k := alice.NewKey(t, q)
		made := alice.Must(t, kms.OpEncrypt, &kms.EncryptRequest{KeyID: k.KeyID, Plaintext: []byte("a"),
			EncryptionAlgorithm: algorithm}).(*kms.EncryptAnswer)
		read := alice.Must(t, kms.OpDecrypt, &kms.DecryptRequest{KeyID: k.KeyID, CiphertextBlob: made.CiphertextBlob,
			EncryptionAlgorithm: algorithm})
		if text := textOfRecord([]any{k, made, read}); strings.Contains(text, "key_version") {
			t.Errorf("got %s, want no version", text)
		}
	}
	if lines := string(w.Lines()); strings.Contains(lines, "MaterialId") {
		t.Errorf("got the audit records %s, want no material", lines)
	}
}

func TestBatchRecordsBoundTheirMaterialsAndNameOnlyTheirKey(t *testing.T) {
	w, alice := servicetest.AliceWorld(t, servicetest.Options{})
	key, other := w.CreateKey(w.Alice), w.CreateKey(w.Alice)
	items := []kms.DecryptItem{storedRow(t, alice, other, "0")}
	for range 20 {
		items = append(items, storedRow(t, alice, key, "1"))
		rotateKey(t, alice, key)
	}

	before := w.RecordCount()
	alice.Must(t, kms.OpDecrypt, &kms.DecryptBatchRequest{Items: items})
	records := w.Records()[before:]
	ofOther := records[0]["additionalEventData"].(map[string]any)
	ofKey := records[1]["additionalEventData"].(map[string]any)
	if want := alice.Describe(t, other).CurrentKeyMaterialID; ofOther["keyMaterialId"] != want {
		t.Errorf("got %v, want only the material %s", ofOther, want)
	}
	if listed, _ := ofKey["keyMaterialIds"].([]any); len(listed) != 16 || ofKey["keyMaterialIdsOmitted"] != 4.0 {
		t.Errorf("got %v, want 16 materials and 4 omitted", ofKey)
	}
}
