package service_test

import (
	"bytes"
	"encoding/json"
	"io"
	"net/http"
	"net/url"
	"strings"
	"testing"

	"github.com/lockstep-kms/lockstep/api/rest/resttest"
	"github.com/lockstep-kms/lockstep/api/wire"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/servicetest"
)

// The OpenAPI document matches every operation: a valid request and its response, the rejection of an unauthenticated
// caller, and the optional request fields.
func TestDocumentIsTrue(t *testing.T) {
	first := newFront(t)
	document := resttest.Parse(t, first.ask(t, way{sign: basic}, newRequest("GET", "/v1/openapi.json", ""), servicetest.Credentials{}).body)
	for _, rt := range wire.Routes() {
		if rt.Operation == nil {
			continue // Package integration tests the system routes.
		}
		what := rt.Method + " " + rt.Path
		f, op, described := newFront(t), rt.Operation, document.Operation(t, rt.Method, rt.Path)
		w := restWay(rt)
		request := f.requestOf(t, w, op)
		if r, ok := request.(*kms.DecryptRequest); ok && strings.Contains(rt.Path, "{key}") {
			r.KeyID = "alias/a"
		}
		if request = requestForRoute(rt, request); rt.Name == "RedeemLogin" {
			request = f.LoginCode(t)
		}
		q := w.make(op, request, false)
		body, err := io.ReadAll(q.Body)
		if err != nil {
			t.Fatal(err)
		}
		again := func(query url.Values, body []byte) *http.Request {
			target := *q.URL
			target.RawQuery = query.Encode()
			return newRequest(rt.Method, target.String(), string(body))
		}
		for _, wrong := range document.CheckRequestBody(described, body) {
			t.Errorf("%s: the request %s: %s", what, body, wrong)
		}
		check := func(of string, a doorResult) {
			for _, wrong := range document.CheckResponse(described, a.status, a.header, a.body) {
				t.Errorf("%s, %s: %d %.300s: %s", what, of, a.status, a.body, wrong)
			}
		}
		if !rt.Open {
			check("a stranger", f.ask(t, w, again(q.URL.Query(), body), servicetest.Credentials{}))
		}
		query := q.URL.Query()
		if op.Mutates {
			query.Set("wait", "all")
			query.Set("timeout", "1ms")
		}
		a := f.ask(t, w, again(query, body), f.Root)
		check("the owner", a)
		succeeds := servicetest.ExpectedCode(op) == "" && op != kms.OpRevokeOwnSession // The owner has no session.
		if succeeds != (a.status < 300) {
			t.Errorf("%s: %d %s", what, a.status, a.body)
		}

		// No request is rejected for omitting a field that the document marks optional. Some required fields have a
		// default.
		lacking := func(name string, needed bool, q *http.Request) {
			a := f.ask(t, w, q, f.Root)
			check("without "+name, a)
			if !needed && (strings.Contains(string(a.body), "must not be null") || strings.Contains(string(a.body), "greater than or equal to 1\"")) {
				t.Errorf("%s: without %s: %d %s", what, name, a.status, a.body)
			}
		}
		for _, p := range described.Parameters {
			if all := q.URL.Query(); p.In == "query" && all.Has(p.Name) {
				all.Del(p.Name)
				lacking(p.Name, p.Required, again(all, body))
			}
		}
		var members map[string]any
		if len(bytes.TrimSpace(body)) == 0 || json.Unmarshal(body, &members) != nil {
			continue
		}
		for name, value := range members {
			delete(members, name)
			less, err := json.Marshal(members)
			if err != nil {
				t.Fatal(err)
			}
			lacking(name, len(document.CheckRequestBody(described, less)) > 0, again(q.URL.Query(), less))
			members[name] = value
		}
	}
}
