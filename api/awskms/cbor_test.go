package awskms

import (
	"bytes"
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"reflect"
	"strings"
	"testing"

	"github.com/fxamacker/cbor/v2"

	"github.com/lockstep-kms/lockstep/api/aws"
	"github.com/lockstep-kms/lockstep/api/door"
	"github.com/lockstep-kms/lockstep/kms"
)

type members = map[string]any

func inCBOR(v any) []byte {
	b, err := cbor.Marshal(v)
	if err != nil {
		panic(err)
	}
	return b
}

// serveCBOR returns the status and the decoded response. The headers are alternating names and values.
func serveCBOR(t *testing.T, f *fake, body []byte, headers ...string) (status int, response members) {
	t.Helper()
	d := door.New(door.Config{})
	q := httptest.NewRequest("POST", CBORPath, bytes.NewReader(body))
	q.Header.Set("Smithy-Protocol", "rpc-v2-cbor")
	for i := 0; i < len(headers); i += 2 {
		q.Header.Set(headers[i], headers[i+1])
	}
	w := httptest.NewRecorder()
	d.Handler(http.HandlerFunc(New(aws.New(aws.Config{Service: f, Door: d})).ServeCBOR)).ServeHTTP(w, q)
	if h := w.Header(); h.Get("Smithy-Protocol") != "rpc-v2-cbor" || h.Get("Content-Type") != "application/cbor" {
		t.Errorf("the response has the headers %v", h)
	}
	decoder, _ := cbor.DecOptions{DefaultMapType: reflect.TypeFor[members]()}.DecMode()
	if err := decoder.Unmarshal(w.Body.Bytes(), &response); err != nil {
		t.Fatal(err)
	}
	return w.Code, response
}

func TestCBORMeansTheSameAsJSON(t *testing.T) {
	page := &kms.GetResourcesAnswer{PaginationToken: "m",
		ResourceTagMappingList: []kms.ResourceTagMapping{{ResourceARN: "arn", Tags: []kms.Tag{{Key: "a"}}}}}
	for _, request := range []members{
		{}, {"PaginationToken": ""}, {"ResourcesPerPage": 0}, {"ResourcesPerPage": 100, "TagsPerPage": 500},
		{"ResourceARNList": []string{}}, {"ResourceARNList": nil}, {"IncludeComplianceDetails": true},
		{"TagFilters": []members{{"Key": "a", "Values": []string{"", "é"}}}, "ResourceTypeFilters": []string{"kms"}},
		{"TagFilters": []members{{"Key": ""}}}, {"TagFilters": []members{{"Values": []string{"a"}}}},
	} {
		for _, service := range []fake{{}, {answer: page}, {err: kms.Errorf(kms.CodeThrottled, "Why.")}} {
			viaJSON, viaCBOR := service, service
			text, _ := json.Marshal(request)
			w := serve(&viaJSON, "GetResources", string(text))
			var want members
			if err := json.Unmarshal(w.Body.Bytes(), &want); err != nil {
				t.Fatal(err)
			}
			if name, ok := want["__type"].(string); ok {
				want["__type"] = "com.amazonaws.resourcegroupstaggingapi#" + name
			}
			status, got := serveCBOR(t, &viaCBOR, inCBOR(request))
			if status != w.Code || !reflect.DeepEqual(got, want) {
				t.Errorf("%s: %d %v, want %d %v", text, status, got, w.Code, want)
			}
			if got, want := viaCBOR.calls[0].Request, viaJSON.calls[0].Request; !reflect.DeepEqual(got, want) {
				t.Errorf("%s: the service got %+v, want %+v", text, got, want)
			}
		}
	}
}

var invalidCBOR = map[string][]byte{
	"JSON":           []byte("{}"),
	"unknown member": inCBOR(members{"Other": 1}),
	"other case":     inCBOR(members{"tagsPerPage": 100}),
	"wrong type":     inCBOR(members{"PaginationToken": []byte("a")}),
	"invalid UTF-8":  inCBOR(members{"PaginationToken": "\xff"}),
	"tag":            inCBOR(members{"TagsPerPage": cbor.Tag{Number: 99, Content: 100}}),
	"null":           inCBOR(nil),
	"member twice":   []byte("\xa2\x6bTagsPerPage\x18\x64\x6bTagsPerPage\x18\x64"),
	"trailing data":  append(inCBOR(members{}), 0),
}

func TestInvalidCBOR(t *testing.T) {
	for name, body := range invalidCBOR {
		status, got := serveCBOR(t, &fake{}, body)
		message, _ := got["Message"].(string)
		if status != http.StatusBadRequest || !strings.Contains(message, "CBOR") {
			t.Errorf("%s: %d %v", name, status, got)
		}
	}
	_, got := serveCBOR(t, &fake{}, inCBOR(members{"ResourceTypeFilters": make([]string, maxCBORItems+1)}))
	if got["__type"] != "com.amazonaws.resourcegroupstaggingapi#InvalidParameterException" {
		t.Errorf("a long list: %v", got)
	}
	for _, header := range []string{"Smithy-Protocol", "X-Amz-Target", "X-Amzn-Target"} {
		f := &fake{}
		status, got := serveCBOR(t, f, inCBOR(members{}), header, "TrentService.Encrypt")
		if status != http.StatusBadRequest || len(f.calls) > 0 {
			t.Errorf("with %s: %d %v", header, status, got)
		}
	}
}

func FuzzCBOR(f *testing.F) {
	f.Add([]byte("\xbf\x6aTagFilters\x9f\xbf\x63Key\x61a\xff\xff\xff")) // with indefinite lengths
	for _, body := range invalidCBOR {
		f.Add(body)
	}
	a := taggingActions()[0]
	f.Fuzz(func(t *testing.T, body []byte) {
		q, err := rpcCBOR{}.decode(a, body)
		if (q == nil) == (err == nil) || (err != nil && kms.CodeOf(err).Class() != kms.ClassInvalid) {
			t.Fatalf("%v beside %v", q, err)
		}
	})
}
