package rest

import (
	"net/http"
	"reflect"
	"strings"
	"testing"

	"github.com/lockstep-kms/lockstep/api/wire"
	"github.com/lockstep-kms/lockstep/kms"
)

func TestLineBreaksAreIgnoredOnlyInBinaryFields(t *testing.T) {
	f := &fake{}
	w := send(handler(f, Config{}), "POST", "/v1/keys/k/encrypt",
		`{"plaintext":"aGVs\r\nbG8=\n","encryption_context":{"a":"b\r\n"}}`)
	if w.Code != http.StatusOK {
		t.Fatalf("got %d %s, want 200", w.Code, w.Body)
	}
	r := f.call.Request.(*kms.EncryptRequest)
	if string(r.Plaintext) != "hello" || r.EncryptionContext["a"] != "b\r\n" {
		t.Errorf("got %q and %q, want hello and an unchanged context", string(r.Plaintext), r.EncryptionContext)
	}
}

func TestACutCiphertextDoesNotFailItsBatch(t *testing.T) {
	const items = `{"items":[{"ciphertext":"aGVs\nbG8="},{"ciphertext":"aGVsbG","encryption_context":{"row":"2"}},%s]}`
	want := []kms.DecryptItem{{CiphertextBlob: []byte("hello")},
		{CiphertextBlob: []byte{0}, EncryptionContext: map[string]string{"row": "2"}}, {}}
	for _, rt := range wire.Routes() {
		if !strings.HasSuffix(rt.Path, "/decrypt-batch") && !strings.HasSuffix(rt.Path, "/re-encrypt-batch") {
			continue
		}
		f := &fake{}
		withLast := func(item string) int {
			return send(handler(f, Config{}), "POST", samplePath(rt), strings.Replace(items, "%s", item, 1)).Code
		}
		if status := withLast(`{"ciphertext":null}`); status != http.StatusOK {
			t.Fatalf("%s: got %d, want 200", rt.Path, status)
		}
		got := reflect.ValueOf(f.call.Request).Elem().FieldByName("Items").Interface()
		if !reflect.DeepEqual(got, want) {
			t.Errorf("%s: got %v, want %v", rt.Path, got, want)
		}

		for _, malformed := range []string{`{"ciphertext":1}`, `{"cipher":""}`, `{"ciphertext":"","ciphertext":""}`} {
			if status := withLast(malformed); status != http.StatusBadRequest {
				t.Errorf("%s with %s: got %d, want 400", rt.Path, malformed, status)
			}
		}
	}
}

func TestAnUnknownOperationOfAKeyIsNamed(t *testing.T) {
	for path, want := range map[string]string{
		"/v1/keys/alias%2Fapp/encrpyt":                           `Keys have no operation "encrpyt"`,
		"/v1/keys/" + exampleKeyID + "/rotation/enable":          `Keys have no operation "rotation/enable"`,
		"/v1/keys/alias/app/encrypt":                             "path. A slash in a name",
		"/v1/keys/" + exampleKeyARN + "/encrypt":                 "path. A slash in a name",
		"/v1/keys/arn:aws:kms:us-east-1:1:alias/app/team/verify": "path. A slash in a name",
		"/v1/keys/alias/app/encrpyt":                             `If "encrpyt" is meant as an operation`,
	} {
		e := errorOf(t, send(handler(&fake{}, Config{}), "POST", path, "{}"))
		unknown := strings.HasPrefix(want, "Keys")
		if !strings.Contains(e.Message, want) || strings.Contains(e.Message, "%2F") == unknown {
			t.Errorf("%s: got %q, want %q", path, e.Message, want)
		}

		// A newer command must be able to tell that this node lacks the operation.
		if (e.Reason == kms.ReasonUnknownRoute) != unknown {
			t.Errorf("%s: got the reason %q, want an unknown route: %t", path, e.Reason, unknown)
		}
	}
}
