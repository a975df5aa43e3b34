package service_test

import (
	"net/http"
	"strings"
	"testing"

	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/servicetest"
)

// rest calls the REST door as alice, and checks the status and that the body contains says.
func (f *front) rest(t *testing.T, method, path, body string, status int, says string) {
	t.Helper()
	a := f.ask(t, way{sign: basic}, newRequest(method, path, body), f.Alice)
	if a.status != status || !strings.Contains(string(a.body), says) {
		t.Errorf("%s %s: %d %s, want %d and %q", method, path, a.status, a.body, status, says)
	}
}

// A path can name an alias without "alias/" or in full, as responses spell it. If both readings match an existing
// alias, nothing is changed.
func TestAliasesAsTheyAreAnswered(t *testing.T) {
	f := newFront(t)
	key, other := f.CreateKey(f.Alice), f.CreateKey(f.Alice)
	create := func(name string) {
		t.Helper()
		_, err := f.Do(f.Alice, kms.OpCreateAlias, &kms.CreateAliasRequest{AliasName: name, TargetKeyID: key})
		servicetest.Want(t, name, err, "")
	}
	const whole, twice, thrice = "/v1/aliases/alias%2Fteam%2Fapp", "/v1/aliases/alias%2Falias%2Fteam%2Fapp", "/v1/aliases/team%2Fapp"
	to := `{"target_key_id":"` + other + `"}`

	create("alias/team/app")
	f.rest(t, "PUT", whole, to, 200, `"name":"alias/team/app"`)
	f.rest(t, "DELETE", whole, "", 200, "{}")
	f.rest(t, "DELETE", whole, "", 404, "alias/team/app is not found")

	create("alias/alias/team/app") // Release 1 creates names like this.
	f.rest(t, "PUT", whole, to, 200, `"name":"alias/alias/team/app"`)
	f.rest(t, "PUT", twice, to, 200, `"name":"alias/alias/team/app"`)
	create("alias/team/app")
	f.rest(t, "DELETE", whole, "", 400,
		"End the path with team%2Fapp for the first alias or alias%2Falias%2Fteam%2Fapp for the second.")
	f.rest(t, "DELETE", twice, "", 200, "{}")
	f.rest(t, "DELETE", thrice, "", 200, "{}")

	f.rest(t, "DELETE", "/v1/aliases/alias%2Faws%2Fs3", "", 400, "reserved")
}

// The REST door accepts upper-case key IDs everywhere, unlike AWS KMS.
func TestKeyIDsInCapitalLetters(t *testing.T) {
	f := newFront(t)
	id := f.CreateKey(f.Alice)
	loud := strings.ToUpper(id)
	for _, tt := range []struct{ method, path, body string }{
		{"GET", "/v1/keys/" + loud, ""},
		{"GET", "/v1/keys/arn:aws:kms:us-east-1:" + servicetest.AliceID + ":key%2F" + loud, ""},
		{"POST", "/v1/keys/" + loud + "/encrypt", `{"plaintext":"aGk="}`},
		{"GET", "/v1/aliases?key_id=" + loud, ""},
		{"PUT", "/v1/aliases/a", `{"target_key_id":"` + loud + `"}`},
	} {
		if tt.method == "PUT" {
			f.rest(t, "POST", "/v1/aliases", `{"name":"alias/a","target_key_id":"`+loud+`"}`, http.StatusCreated, id)
		}
		f.rest(t, tt.method, tt.path, tt.body, http.StatusOK, "")
	}
	f.rest(t, "GET", "/v1/keys/NONE", "", http.StatusBadRequest, "Invalid key identifier 'NONE'")
	// This is a different alias from alias/a.
	f.rest(t, "GET", "/v1/keys/alias%2FA", "", http.StatusNotFound, "alias/A is not found")
}

// The error for an oversized message says to send a digest instead.
func TestLongMessagesAreSignedByTheirDigest(t *testing.T) {
	w := newWorld(t, servicetest.Options{})
	long := make([]byte, 4097)
	w.RunErrorCases(t, []servicetest.ErrorCase{
		{"long", kms.OpSign, &kms.SignRequest{KeyID: "alias/a", Message: long, SigningAlgorithm: kms.ECDSASHA256}, kms.CodeValidation, "send the digest"},
		{"long", kms.OpVerify, &kms.VerifyRequest{KeyID: "alias/a", Message: long, Signature: long[:64], SigningAlgorithm: kms.ECDSASHA256}, kms.CodeValidation, "message_type DIGEST"},
		{"long", kms.OpGenerateMac, &kms.GenerateMacRequest{KeyID: "alias/a", Message: long, MacAlgorithm: kms.HMACSHA256}, kms.CodeValidation, "less than or equal to 4096"},
	})
}
