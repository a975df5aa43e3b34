package crypto_test

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/gate"
	"github.com/lockstep-kms/lockstep/service/servicetest"
)

// batchOn runs a batch, checks that its items end with the given codes, and returns the results.
func batchOn(t *testing.T, n *servicetest.Node, who servicetest.Credentials, op *kms.Operation, request any, codes ...kms.Code) []kms.BatchResult {
	t.Helper()
	answer, err := n.Do(who, op, request)
	if err != nil {
		t.Fatal(err)
	}
	results := answer.(*kms.BatchAnswer).Results
	got := make([]kms.Code, len(results))
	for i, r := range results {
		if r.Error != nil {
			if got[i] = r.Error.Code; r.KeyID != "" || r.Plaintext != nil || r.CiphertextBlob != nil {
				t.Errorf("item %d failed, and has a result", i)
			}
		}
	}
	if !slices.Equal(got, codes) {
		t.Fatalf("the items end with %q, want %q", got, codes)
	}
	return results
}

func textOfRecord(v any) string {
	text, _ := json.Marshal(v)
	return string(text)
}

func TestBatchItemsAreDecidedByTheirContexts(t *testing.T) {
	w := newWorld(t, servicetest.Options{})
	key := w.CreateKey(w.Alice)
	shop := w.NewUser(t, "shop", `{"Version":"2012-10-17","Statement":[{"Effect":"Allow","Action":["kms:Encrypt",`+
		`"kms:Decrypt"],"Resource":"*",
		"Condition":{"StringEquals":{"kms:EncryptionContext:tenant":"a","kms:EncryptionAlgorithm":"SYMMETRIC_DEFAULT"}}}]}`)
	a, b := map[string]string{"tenant": "a"}, map[string]string{"tenant": "b"}
	item := func(text string, context map[string]string) kms.EncryptItem {
		return kms.EncryptItem{Plaintext: []byte(text), EncryptionContext: context}
	}
	before := w.RecordCount()
	made := batchOn(t, w.Node, shop, kms.OpEncrypt, &kms.EncryptBatchRequest{KeyID: key, Items: []kms.EncryptItem{
		item("one", a), item("two", b), item("", a), item("four", a), item("five", map[string]string{"k": strings.Repeat("v", 9000)}),
	}}, "", kms.CodeAccessDenied, kms.CodeValidation, "", kms.CodeValidation)
	records := w.Records()[before:]
	shown := `{"contexts":[{"encryptionContext":{"tenant":"a"},"items":2},` +
		`{"encryptionContext":{"tenant":"a"},"errors":{"validation":1},"items":1},{"errors":{"validation":1},"items":1}],"failed":2,"items":4,"keyId":"` + key + `"}`
	if len(records) != 2 || records[1]["errorCode"] != "access_denied" || textOfRecord(records[0]["requestParameters"]) != shown || records[0]["eventName"] != "Encrypt" {
		t.Errorf("records: %s", textOfRecord(records))
	}
	if last := textOfRecord(w.Must(t, w.Alice, kms.OpGetKeyLastUsage, &kms.KeyRequest{KeyID: key})); !strings.Contains(
		last, records[0]["eventID"].(string)) {
		t.Errorf("the last use is not the batch: %s", last)
	}
	opened := batchOn(t, w.Node, shop, kms.OpDecrypt, &kms.DecryptBatchRequest{Items: []kms.DecryptItem{
		{CiphertextBlob: made[3].CiphertextBlob, EncryptionContext: a},
		{CiphertextBlob: w.Encrypt(t, w.Alice, key, "theirs", b), EncryptionContext: b},
		{CiphertextBlob: servicetest.FlipBit(made[0].CiphertextBlob, 60), EncryptionContext: a},
		{CiphertextBlob: w.Encrypt(t, w.Alice, key, "single", a), EncryptionContext: a},
	}}, "", kms.CodeAccessDenied, kms.CodeInvalidCiphertext, "")
	if string(opened[0].Plaintext) != "four" || string(opened[3].Plaintext) != "single" {
		t.Error("the plaintexts came back changed")
	}
	for _, n := range []int{0, 501} {
		_, err := w.Do(shop, kms.OpEncrypt, &kms.EncryptBatchRequest{KeyID: key, Items: make([]kms.EncryptItem, n)})
		servicetest.Want(t, fmt.Sprint(n, " items"), err, kms.CodeValidation)
	}
}

// A decision is reused for other contexts only if it did not read the context in any way.
func TestBatchLendsNoDecisionThatSawTheContext(t *testing.T) {
	w := newWorld(t, servicetest.Options{})
	key := w.CreateKey(w.Alice)
	good, bad := map[string]string{"tenant": "000"}, map[string]string{"tenant": "111", "more": "m"}
	const use = `"Action":["kms:Encrypt","kms:Decrypt","kms:GenerateDataKey"],"Resource":"*"`
	denied := func(condition string) string {
		return `{"Effect":"Allow",` + use + `},{"Effect":"Deny",` + use + `,"Condition":` + condition + `}`
	}
	for name, statements := range map[string]string{
		"value":    denied(`{"StringEquals":{"kms:EncryptionContext:tenant":"111"}}`),
		"absence":  denied(`{"Null":{"kms:EncryptionContext:more":"false"}}`),
		"names":    denied(`{"ForAnyValue:StringEquals":{"kms:EncryptionContextKeys":"more"}}`),
		"variable": denied(`{"StringLike":{"aws:username":"*-${kms:EncryptionContext:tenant}"}}`),
		"grant":    `{"Effect":"Allow","Action":"kms:ListKeys","Resource":"*"}`,
	} {
		user := w.NewUser(t, name+"-111", kms.PolicyDocument(`{"Version":"2012-10-17","Statement":[`+statements+`]}`))
		if name == "grant" {
			w.Must(t, w.Alice, kms.OpCreateGrant, &kms.CreateGrantRequest{KeyID: key,
				GranteePrincipal: servicetest.IAMARN(servicetest.AliceID, "user/grant-111"),
				Operations:       []kms.GrantOperation{"Encrypt", "Decrypt", "GenerateDataKey"}, Constraints: &kms.GrantConstraints{EncryptionContextSubset: good}})
		}
		t.Run(name, func(t *testing.T) {
			batchOn(t, w.Node, user, kms.OpEncrypt, &kms.EncryptBatchRequest{KeyID: key, Items: []kms.EncryptItem{
				{Plaintext: []byte("p"), EncryptionContext: good}, {Plaintext: []byte("p"), EncryptionContext: bad}}}, "", kms.CodeAccessDenied)
			batchOn(t, w.Node, user, kms.OpGenerateDataKey, &kms.GenerateDataKeyBatchRequest{KeyID: key, Items: []kms.DataKeyItem{
				{KeySpec: "AES_256", EncryptionContext: good}, {KeySpec: "AES_256", EncryptionContext: bad}}}, "", kms.CodeAccessDenied)
			batchOn(t, w.Node, user, kms.OpDecrypt, &kms.DecryptBatchRequest{Items: []kms.DecryptItem{
				{CiphertextBlob: w.Encrypt(t, w.Alice, key, "p", good), EncryptionContext: good},
				{CiphertextBlob: w.Encrypt(t, w.Alice, key, "p", bad), EncryptionContext: bad}}}, "",
				kms.CodeAccessDenied)
		})
	}
}

func TestBatchHasARecordForEachKey(t *testing.T) {
	w := newWorld(t, servicetest.Options{})
	keys, foreign := []string{w.CreateKey(w.Alice), w.CreateKey(w.Alice), w.CreateKey(w.Alice)}, w.CreateKey(w.Bob)
	var q kms.DecryptBatchRequest
	for _, key := range keys {
		q.Items = append(q.Items, kms.DecryptItem{CiphertextBlob: w.Encrypt(t, w.Alice, key, "p", nil)})
	}
	q.Items = append(q.Items, kms.DecryptItem{CiphertextBlob: w.Encrypt(t, w.Bob, foreign, "p", nil)},
		kms.DecryptItem{CiphertextBlob: []byte("nonsense")})
	w.Must(t, w.Alice, kms.OpDisableKey, &kms.KeyRequest{KeyID: keys[2]})
	before := w.RecordCount()
	batchOn(t, w.Node, w.Alice, kms.OpDecrypt, &q, "", "", kms.CodeKeyDisabled, kms.CodeAccessDenied,
		kms.CodeInvalidCiphertext)
	records := w.Records()[before:]
	if all := textOfRecord(records); len(records) != 4 || strings.Contains(all, foreign) || strings.Count(all, "keyUnknown") != 2 {
		t.Fatal(all)
	}
	for i, key := range keys {
		if !strings.Contains(textOfRecord(records[i]["resources"]), key) || (records[i]["errorCode"] != nil) != (i == 2) {
			t.Errorf("record %d: %v", i, records[i])
		}
	}
}

// Long contexts do not displace other contexts from the audit trail.
func TestBatchRecordsEveryContext(t *testing.T) {
	w := newWorld(t, servicetest.Options{})
	q := kms.EncryptBatchRequest{KeyID: w.CreateKey(w.Alice)}
	for i := range 500 {
		q.Items = append(q.Items, kms.EncryptItem{Plaintext: []byte("p"), EncryptionContext: map[string]string{"row": strings.Repeat("\x7f", 4*i) + "end of a row"}})
	}
	batchOn(t, w.Node, w.Alice, kms.OpEncrypt, &q, make([]kms.Code, 500)...)
	if n := bytes.Count(w.Lines(), []byte("end of a row")); n != 500 {
		t.Errorf("the trail has %d whole contexts", n)
	}
}

func TestBatchOnANodeThatIsBehind(t *testing.T) {
	w := newWorld(t, servicetest.Options{})
	q := kms.DecryptBatchRequest{Items: []kms.DecryptItem{{CiphertextBlob: w.Encrypt(t, w.Alice, w.CreateKey(w.Alice),
		"old", nil)}}}
	n := w.LaggingNode(t)
	q.Items = append(q.Items, kms.DecryptItem{CiphertextBlob: w.Encrypt(t, w.Alice, w.CreateKey(w.Alice), "new", nil)})
	n.SetFaults(servicetest.Faults{Confirm: func() error { return kms.Errorf(kms.CodeCannotConfirm, "no leader") }})
	batchOn(t, n, w.Alice, kms.OpDecrypt, &q, "", kms.CodeCannotConfirm)
	_, err := n.Do(w.NewUser(t, "late", ""), kms.OpDecrypt, &q)
	servicetest.Want(t, "a caller whom the node does not know yet", err, kms.CodeCannotConfirm)
	n.SetFaults(servicetest.Faults{})
	results := batchOn(t, n, w.Alice, kms.OpDecrypt, &q, "", "")
	if gate.WipeAnswer(&kms.BatchAnswer{Results: results}); !bytes.Equal(results[1].Plaintext, make([]byte, 3)) {
		t.Error("an answer that is withheld keeps its plaintexts")
	}
	n.SetFaults(servicetest.Faults{Lease: func() error { return kms.Errorf(kms.CodeNoLease, "over") }})
	_, err = n.Do(w.Alice, kms.OpDecrypt, &q)
	servicetest.Want(t, "without a lease", err, kms.CodeNoLease)
	n.SetFaults(servicetest.Faults{Audit: func([]byte) error { return errors.New("full") }})
	_, err = n.Do(w.Alice, kms.OpDecrypt, &q)
	servicetest.Want(t, "without a record", err, kms.CodeAuditBlocked)
}

// A revocation that arrives while a batch waits unsuccessfully for the leader applies to all of its items.
func TestBatchSeesWhatCameWhileItWaited(t *testing.T) {
	w := newWorld(t, servicetest.Options{})
	key := w.CreateKey(w.Alice)
	ciphertext := w.Encrypt(t, w.Alice, key, "p", nil)
	n := w.LaggingNode(t)
	w.Must(t, w.Alice, kms.OpDisableKey, &kms.KeyRequest{KeyID: key})
	n.SetFaults(servicetest.Faults{Confirm: func() error {
		return cmp.Or(n.CatchUp(t.Context()), error(kms.Errorf(kms.CodeCannotConfirm, "no leader")))
	}})
	batchOn(t, n, w.Alice, kms.OpDecrypt,
		&kms.DecryptBatchRequest{Items: []kms.DecryptItem{{CiphertextBlob: ciphertext},
			{CiphertextBlob: servicetest.FlipBit(ciphertext, 60)}}},
		kms.CodeCannotConfirm, kms.CodeCannotConfirm)
}

// expiringContext is a context that ends after Err has been called a given number of times.
type expiringContext struct {
	context.Context
	stays int
}

func (l *expiringContext) Err() error {
	if l.stays--; l.stays < 0 {
		return context.Canceled
	}
	return nil
}

func TestBatchThatEndsHalfwayServesNothing(t *testing.T) {
	w := newWorld(t, servicetest.Options{})
	q := kms.EncryptBatchRequest{KeyID: w.CreateKey(w.Alice)}
	for i := range 20 {
		q.Items = append(q.Items, kms.EncryptItem{Plaintext: []byte("p"), EncryptionContext: map[string]string{"row": fmt.Sprint(i)}})
	}
	_, err := w.Service.Do(&expiringContext{t.Context(), 10}, servicetest.Call(w.Alice, kms.OpEncrypt, &q))
	servicetest.Want(t, "a caller who went away", err, kms.CodeUnavailable)
	records := w.Records()
	if shown := records[len(records)-1]["requestParameters"].(map[string]any); shown["failed"] != shown["items"] || len(shown["contexts"].([]any)) < 2 {
		t.Errorf("recorded: %v", shown)
	}
}

func TestBatchHasABudgetForItsDecisions(t *testing.T) {
	w := newWorld(t, servicetest.Options{})
	q, dora := kms.EncryptBatchRequest{KeyID: w.CreateKey(w.Alice)}, w.NewUser(t, "dora", "")
	w.FillGroups(t, "dora", servicetest.FullPolicy(servicetest.HostileValue))
	for i := range 6 {
		q.Items = append(q.Items,
			kms.EncryptItem{Plaintext: []byte("p"),
				EncryptionContext: map[string]string{"x": servicetest.LongContext["x"][i:],
					"d": servicetest.LongContext["d"]}})
	}
	results := batchOn(t, w.Node, dora, kms.OpEncrypt, &q, slices.Repeat([]kms.Code{kms.CodeLimitExceeded}, 6)...)
	if last := results[5].Error.Message; !strings.Contains(last, "in another batch") {
		t.Errorf("the last item was still decided: %s", last)
	}
}

func TestBatchOfDataKeys(t *testing.T) {
	w := newWorld(t, servicetest.Options{})
	q := kms.GenerateDataKeyBatchRequest{KeyID: w.CreateKey(w.Alice), Items: []kms.DataKeyItem{
		{}, {KeySpec: kms.DataKeyAES128}, {NumberOfBytes: new(7)}, {NumberOfBytes: new(-1)}, {KeySpec: "DES"},
		{KeySpec: kms.DataKeyAES128, NumberOfBytes: new(7)}}}
	results := batchOn(t, w.Node, w.Alice, kms.OpGenerateDataKey, &q, "", "", "", kms.CodeValidation,
		kms.CodeValidation, kms.CodeValidation)
	for i, length := range []int{32, 16, 7} {
		if w.WantDecrypts(t, results[i].CiphertextBlob,
			string(results[i].Plaintext)); len(results[i].Plaintext) != length {
			t.Errorf("data key %d has %d bytes", i, len(results[i].Plaintext))
		}
	}
	blind := w.NewUser(t, "blind",
		`{"Version":"2012-10-17","Statement":[{"Effect":"Allow","Action":"kms:GenerateDataKeyWithoutPlaintext",`+
			`"Resource":"*"}]}`)
	q.Items = q.Items[:1]
	batchOn(t, w.Node, blind, kms.OpGenerateDataKey, &q, kms.CodeAccessDenied)
	q.WithoutPlaintext = true
	if r := batchOn(t, w.Node, blind, kms.OpGenerateDataKey, &q, "")[0]; r.Plaintext != nil || r.CiphertextBlob == nil {
		t.Error("a data key without its plaintext has one, or no ciphertext")
	}
}

// hookContext is a context that calls a function whenever Err is called. A batch calls Err before it waits for its
// turn.
type hookContext struct {
	context.Context
	do func()
}

func (m hookContext) Err() error { m.do(); return nil }

func TestRevocationReachesWhoWaitsForATurn(t *testing.T) {
	w := newWorld(t, servicetest.Options{})
	key := w.CreateKey(w.Alice)
	q := &kms.DecryptBatchRequest{Items: []kms.DecryptItem{{CiphertextBlob: w.Encrypt(t, w.Alice, key, "p", nil)}}}
	n := w.LaggingNode(t)
	w.Must(t, w.Alice, kms.OpDisableKey, &kms.KeyRequest{KeyID: key})
	result, err := n.Service.Do(hookContext{t.Context(), func() { _ = n.CatchUp(t.Context()) }},
		servicetest.Call(w.Alice, kms.OpDecrypt, q))
	servicetest.Want(t, "the batch", err, "")
	if e := result.Answer.(*kms.BatchAnswer).Results[0].Error; e == nil || e.Code != kms.CodeKeyDisabled {
		t.Errorf("the item: %v", e)
	}
}
