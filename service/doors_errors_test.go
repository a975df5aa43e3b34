package service_test

import (
	"encoding/json"
	"net/http"
	"reflect"
	"regexp"
	"strings"
	"testing"

	"github.com/lockstep-kms/lockstep/api/wire"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/servicetest"
)

// namedField matches a word where messages put a field's name, and any word in camel case or snake case.
var namedField = regexp.MustCompile(`at '([\w.]+)' failed|parameters? '(\w+)'|` +
	`(?:^|[ (])([A-Za-z][a-z]+(?:[A-Z][a-z]+)+|[a-z]+(?:_[a-z]+)+|Origin|Recipient\))`)

// notFields matches the parts of messages that list enumeration values or settings.
var notFields = regexp.MustCompile(`\[.*\]|There is no setting .*|The setting \w+`)

// acceptedNames adds the JSON members, path variables and query parameters of t, alone and with their parents.
func acceptedNames(all map[string]bool, prefix string, t reflect.Type) {
	for t.Kind() == reflect.Pointer || t.Kind() == reflect.Slice {
		t = t.Elem()
	}
	if t.Kind() != reflect.Struct {
		return
	}
	for _, f := range reflect.VisibleFields(t) {
		for _, tag := range []string{"json", "path", "query"} {
			if name, _, _ := strings.Cut(f.Tag.Get(tag), ","); name != "" && name != "-" {
				all[name], all[prefix+name] = true, true
				acceptedNames(all, prefix+name+".", f.Type)
			}
		}
	}
}

// messagesOf returns the messages of an error response, or of the failed items of a batch.
func messagesOf(t *testing.T, body []byte) (all []string) {
	t.Helper()
	var answer struct {
		Error   wire.ErrorDetail
		Results []kms.BatchResult
	}
	if err := json.Unmarshal(body, &answer); err != nil {
		t.Fatalf("%v in %.200s", err, body)
	}
	for _, item := range answer.Results {
		if item.Error != nil {
			all = append(all, item.Error.Message)
		}
	}
	if answer.Error.Code != kms.CodeDryRun { // CheckOnly ends every valid request with this error.
		all = append(all, answer.Error.Message)
	}
	return all
}

// Every route gets wrong values in each of its fields. No error may name a field that the route does not accept.
func TestRESTErrorsNameAcceptedFields(t *testing.T) {
	t.Parallel()
	checks, batches := newFront(t), newFront(t)
	checks.CheckOnly()
	key := batches.CreateKey(batches.Root)
	requests := servicetest.Requests(key, "alias/a", batches.Encrypt(t, batches.Root, key, "p", nil))

	named := 0
	for _, rt := range wire.Routes() {
		if rt.Operation == nil {
			continue // System routes have no counterpart at AWS.
		}
		f := checks
		if rt.Answer == reflect.TypeFor[kms.BatchAnswer]() {
			f = batches // Items are checked only when they are served.
		}
		accepted, seen := map[string]bool{}, map[string]bool{}
		acceptedNames(accepted, "", rt.Request)

		valid := rightOf(t, requests, rt.Operation)
		fixRequest(valid)
		for _, request := range wrongRequests(reflect.ValueOf(requestForRoute(rt, valid)).Elem()) {
			w := restWay(rt)
			a := f.ask(t, w, w.make(rt.Operation, request.Addr().Interface(), false), f.Root)
			for _, message := range messagesOf(t, a.body) {
				for _, m := range namedField.FindAllStringSubmatch(notFields.ReplaceAllString(message, ""), -1) {
					name := m[1] + m[2] + m[3]
					named++
					if !accepted[name] && !seen[name] {
						t.Errorf("%s does not accept %s, see validate.Errorf: %.200s", rt.Name, name, message)
					}
					seen[name] = true
				}
			}
		}
	}
	if named < 500 {
		t.Errorf("the errors named %d fields, want at least 500", named)
	}
}

// wrongRequests returns an empty request, a full one, and copies of a valid one with another value in one field.
func wrongRequests(valid reflect.Value) []reflect.Value {
	clone := func() reflect.Value {
		q := reflect.New(valid.Type()).Elem()
		q.Set(valid)
		return q
	}
	empty, full := reflect.New(valid.Type()).Elem(), clone()
	all := []reflect.Value{empty, full}
	for _, field := range reflect.VisibleFields(valid.Type()) {
		if field.Tag.Get("path") != "" { // An empty variable would not reach the route.
			empty.FieldByIndex(field.Index).Set(valid.FieldByIndex(field.Index))
		}
		fillField(full, field)
		for _, v := range valuesOf(field.Name, full.FieldByIndex(field.Index)) {
			q := clone()
			q.FieldByIndex(field.Index).Set(v.Value)
			all = append(all, q)
		}
	}
	return all
}

func TestRESTErrorsSayWhatToSend(t *testing.T) {
	f := newFront(t)
	key := "/v1/keys/" + f.CreateKey(f.Alice)
	const secret, base64 = "/v1/secrets/kv%2Fdb", "has the wrong type or value. Encode the text of the secret's JSON " +
		"object in standard base64"
	for _, tt := range []struct {
		path, body string
		code       kms.Code
		says       string
	}{
		{"/v1/decrypt", `{}`, kms.CodeValidation, "Value at 'ciphertext' failed"},
		{key + "/encrypt", `{"plaintext":"aGk=","dry_run":true}`, kms.CodeDryRun, "the dry_run option"},
		{"/v1/keys", `{"key_usage":"SIGN_VERIFY"}`, kms.CodeValidation,
			"key_usage SIGN_VERIFY is not compatible with key_spec SYMMETRIC_DEFAULT"},
		{"/v1/keys", `{"origin":"EXTERNAL_KEY_STORE","custom_key_store_id":"cks-1","xks_key_id":".."}`,
			kms.CodeValidation, `xks_key_id cannot be ".."`},

		// The caller's text is never respelled.
		{"/v1/decrypt", `{"ciphertextBlob":"aGk="}`, kms.CodeInvalidRequest, `unknown member "ciphertextBlob".`},
		{"/v1/keys/%7BKeyId%7D/encrypt", `{"plaintext":"aGk="}`, kms.CodeInvalidKeyID, "identifier '{KeyId}'."},
		{"/v1/assume-role", `{"role_arn":"Invalid keyId 'RoleArn'","role_session_name":"ab"}`, kms.CodeInvalidARN,
			"Invalid keyId 'RoleArn' is not the ARN of a role."},

		{"/v1/keys/orders/encrypt", `{"plaintext":"aGk="}`, kms.CodeInvalidKeyID, "write alias/NAME"},
		{secret + "/value", `{"value":"e30=","key_id":"orders"}`, kms.CodeInvalidKeyID, "write alias/NAME"},

		{secret + "/value", `{"value":{"password":"a"}}`, kms.CodeInvalidRequest, `"value" ` + base64},
		{secret + "/value", `{"value":7}`, kms.CodeInvalidRequest, base64},
		{secret + "/value", `{"value":"{}"}`, kms.CodeInvalidRequest, "is not standard base64"},
		{secret + "/import", `{"versions":[{"value":{}}]}`, kms.CodeInvalidRequest, base64},
	} {
		var got wire.ErrorBody
		a := f.ask(t, way{sign: basic}, newRequest("POST", tt.path, tt.body), f.Alice)
		err := json.Unmarshal(a.body, &got)
		if err != nil || got.Error.Code != tt.code || !strings.Contains(got.Error.Message, tt.says) {
			t.Errorf("%s %s: got %s, want %s and %q", tt.path, tt.body, a.body, tt.code, tt.says)
		}
	}

	f.rest(t, "GET", "/v1/aliases?key_id=alias/orders", "", http.StatusBadRequest, "does not accept an alias")

	// Other members get no advice about base64.
	f.rest(t, "POST", secret+"/value", `{"cas":{}}`, 400, `has the wrong type or value."`)
	f.rest(t, "POST", secret+"/import", `{"metadata":{"value":1}}`, 400, `has the wrong type or value."`)
}
