package vault

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http/httptest"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/auth/limit"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/servicetest"
)

// batchOf returns a batch_input with n copies of an item that has the given members.
func batchOf(n int, members string) string {
	return `"batch_input":[` + series(n, func(int) string { return "{" + members + "}" }) + "]"
}

// recordsOf returns the audit records that do leaves, each as JSON with sorted names.
func (c caller) recordsOf(do func()) (records []string) {
	before := c.node.RecordCount()
	do()
	for _, record := range c.node.Records()[before:] {
		line, _ := json.Marshal(record)
		records = append(records, string(line))
	}
	return records
}

// wantRecords checks that do leaves one record for each list of texts, and that the record contains them.
func (c caller) wantRecords(do func(), want ...[]string) {
	c.t.Helper()
	records := c.recordsOf(do)
	if len(records) != len(want) {
		c.t.Fatalf("%d records, want %d: %.3000s", len(records), len(want), strings.Join(records, "\n"))
	}
	for i, texts := range want {
		for _, text := range texts {
			if !strings.Contains(records[i], text) {
				c.t.Errorf("no %s in %.3000s", text, records[i])
			}
		}
	}
}

// allocated returns the number of bytes that the process allocates during do.
func allocated(do func()) int {
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	do()
	runtime.ReadMemStats(&after)
	return int(after.TotalAlloc - before.TotalAlloc)
}

func TestEveryKindOfBatchHasOneRecord(t *testing.T) {
	root := newCaller(t)
	text := fmt.Sprintf(`"ciphertext":%q`, root.transit("encrypt/k", hello).text("data.ciphertext"))
	root.transit("keys/s", `"type":"ed25519"`).is(200)
	root.transit("keys/h", `"type":"hmac"`).is(200)
	stranger := root.as(root.user("stranger", "", "ListKeys"))
	for _, tt := range []struct{ path, members, event, detail string }{
		{"encrypt/k", hello + `,"key_version":1`, "Encrypt", `"keyVersion":1`},
		{"decrypt/k", text, "Decrypt", `"encryptionAlgorithm":"SYMMETRIC_DEFAULT"`},
		{"rewrap/k", text, "ReEncrypt", `"failed":0`},
		{"datakey/plaintext/k", `"bits":128`, "GenerateDataKey", `"numberOfBytes":16`},
		{"datakey/wrapped/k", `"context":"YQ=="`, "GenerateDataKeyWithoutPlaintext", `"vault:context":"[not`},
		{"sign/s", `"input":""`, "Sign", `"signingAlgorithm":"ED25519_SHA_512"`},
		{"verify/s", `"input":"","signature":"vault:v1:"`, "Verify", `"errors":{"invalid_signature":5}`},
		{"hmac/h", `"input":""`, "GenerateMac", `"macAlgorithm":"HMAC_SHA_256"`},
		{"verify/h", `"input":"","hmac":"vault:v1:"`, "VerifyMac", `"errors":{"invalid_mac":5}`},
	} {
		event, body := `"eventName":"`+tt.event+`"`, batchOf(5, tt.members)
		root.wantRecords(func() { root.transit(tt.path, "%s", body).is(200) },
			[]string{event, `"items":5`, "AWS::KMS::Key", tt.detail})
		root.wantRecords(func() { stranger.transit(tt.path, "%s", body).is(403) },
			[]string{event, `"errorCode":"access_denied"`, `"failed":5`, `{"items":4,"notTried":true}`})
	}
	root.wantRecords(func() { stranger.transit("encrypt/k", "%s", batchOf(maxBatch, "")).is(400, "missing plaintext") },
		[]string{`"contexts":[{"errors":{"validation":1000},"items":1000}]`})
	root.transit("datakey/wrapped/k", `"batch_input":[{},{"bits":99999}]`).is(400, "vault:v1:", "bits must be")
	// An HMAC among signatures needs another permission.
	root.as(root.user("verifier", "", "Verify")).
		transit("verify/s", `"batch_input":[{},{"input":"","signature":"vault:v1:"},{"input":"","hmac":"vault:v1:"}]`).
		is(403, "kms:VerifyMac")
}

func TestContextValuesAreNotRecorded(t *testing.T) {
	c := newCaller(t)
	c.transit("keys/k", "").is(200)
	const data = `"associated_data":"c2VjcmV0"`
	items := series(maxBatch, func(i int) string { return fmt.Sprintf(`{"context":"c2VjcmV0%04d"}`, i) })
	for _, body := range []string{data + `,"context":"c2VjcmV0"`, data + `,"batch_input":[` + items + "]"} {
		records := c.recordsOf(func() { c.transit("datakey/wrapped/k", "%s", body).is(200) })
		trail := strings.Join(records, "")
		if strings.Contains(trail, "c2VjcmV0") || strings.Count(trail, `":"[not recorded]"`) != 2 {
			t.Errorf("got %.2000s, want both names once, without their values", trail)
		}
	}
}

func TestInheritedFieldsAreParsedOnce(t *testing.T) {
	c := newCaller(t).withToken("")
	long := strings.Repeat("A", 8000)
	body := fmt.Sprintf(`"context":%q,"associated_data":"%[1]s!","type":"%[1]s\n",%s`, long, batchOf(maxBatch, ""))
	if n := allocated(func() { c.transit("encrypt/k", "%s", body).is(403) }); n > 2<<20 {
		t.Errorf("a request of %d bytes allocated %d", len(body), n)
	}
}

func TestEachItemIsDecidedByItsOwnParameters(t *testing.T) {
	root := newCaller(t)
	root.transit("keys/k", "").is(200)
	root.transit("keys/s", `"type":"ecdsa-p256"`).is(200)
	for i, tt := range []struct{ path, key, value, allowed, denied string }{
		{"datakey/wrapped/k", "EncryptionContext:vault:context", "YQ==", `"context":"YQ=="`, `"context":"Yg=="`},
		{"datakey/wrapped/k", "EncryptionContext:vault:associated_data", "YQ==", `"associated_data":"YQ=="`, ""},
		{"sign/s", "MessageType", "RAW", `"input":""`, `"input":"","prehashed":true`},
		{"sign/s", "MessageType", "RAW", `"input":""`, `"input":"","hash_algorithm":"sha2-512"`},
	} {
		condition := fmt.Sprintf(`{"StringEquals":{"kms:%s":%q}}`, tt.key, tt.value)
		c := root.as(root.user(fmt.Sprint("u", i), condition, "*"))
		c.transit(tt.path, "%s", batchOf(2, tt.allowed)).is(200)
		c.wantRecords(func() { c.transit(tt.path, `"batch_input":[{%s},{%s}]`, tt.allowed, tt.denied).is(403) },
			[]string{`"errorCode":"access_denied"`, `"failed":2`})
	}
}

func TestABatchIsNotRefusedFromOutdatedState(t *testing.T) {
	c := newCaller(t)
	c.transit("keys/k", "").is(200)
	behind := c.at(servicetest.Options{})
	behind.node.Lag(true)
	c.transit("keys/k/rotate", "").is(200)
	behind.transit("datakey/wrapped/k", `"batch_input":[{},{"key_version":2}]`).is(200)
}

func TestABatchCreatesItsKey(t *testing.T) {
	c := newCaller(t)
	c.wantRecords(func() {
		c.transit("encrypt/k", `"type":"ed25519",%s`, batchOf(3, hello)).is(400, "batch_results", "creates only")
	}, []string{`"errorCode":"not_found"`}, []string{`"errors":{"validation":3}`})
	c.transit("encrypt/k", `"context":"YQ==","batch_input":[{},{%s}]`, hello).is(400, "missing plaintext", "vault:v1:")
	c.get("transit/keys/k").is(200, `"derived":true`)
}

// withQuota returns a caller at a new node that allows burst requests, and calls counted before it counts each.
func (c caller) withQuota(burst int, counted func(n int)) caller {
	n, now := 0, time.Now()
	var quota *limit.Quota
	quota = limit.NewQuota(limit.QuotaConfig{PerSecond: 1, Burst: burst, Now: func() time.Time {
		if quota != nil {
			n++
			counted(n)
		}
		return now
	}})
	return c.at(servicetest.Options{Quota: quota})
}

func TestEachItemCountsOnceAgainstTheQuota(t *testing.T) {
	root := newCaller(t)
	root.transit("keys/k", "").is(200)
	const refusedLast = `"batch_input":[{},{},{"key_version":9}]` // The refusal makes the gate run the batch again.
	root.withQuota(3, func(int) {}).transit("datakey/wrapped/k", refusedLast).is(400, "no version 9")
	root.withQuota(2, func(int) {}).transit("datakey/wrapped/k", refusedLast).is(429)
}

func TestABatchEndsWhenItsCallerIsGone(t *testing.T) {
	root := newCaller(t)
	root.transit("keys/k", "").is(200)
	ctx, hangUp := context.WithCancel(t.Context())
	defer hangUp()
	c := root.withQuota(10, func(int) { hangUp() })
	q := httptest.NewRequestWithContext(ctx, "PUT", "/v1/transit/datakey/wrapped/k",
		strings.NewReader("{"+batchOf(3, "")+"}"))
	q.Header = c.header
	c.wantRecords(func() { c.door.ServeHTTP(httptest.NewRecorder(), q) }, []string{`{"items":2,"notTried":true}`})
}

func TestARevocationEndsASlowBatch(t *testing.T) {
	root := newCaller(t)
	root.transit("keys/s", `"type":"ed25519"`).is(200)
	signer := root.user("signer", "", "Sign")
	during := func(who caller, op *kms.Operation, request any) reply {
		return who.withQuota(10, func(n int) {
			if n == 3 {
				root.direct(op, request)
			}
		}).transit("sign/s", "%s", batchOf(5, `"input":""`))
	}
	deletion := &kms.DeleteAccessKeyRequest{Name: "signer", AccessKeyID: signer.AccessKeyID}
	during(root.as(signer), kms.OpDeleteAccessKey, deletion).is(403)
	during(root, kms.OpDisableKey, &kms.KeyRequest{KeyID: "alias/s"}).is(400, "disabled")
}

func TestABatchAllocatesLikeOneAtTheRESTDoor(t *testing.T) {
	viaREST, viaVault := batchRequests(t, true)
	if rest, vault := testing.AllocsPerRun(3, viaREST), testing.AllocsPerRun(3, viaVault); vault > 1.5*rest {
		t.Errorf("%v allocations, and %v at the REST door", vault, rest)
	}
}
