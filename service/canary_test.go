package service_test

import (
	"context"
	"encoding/base64"
	"fmt"
	"net/http"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/lockstep-kms/lockstep/api/door"
	"github.com/lockstep-kms/lockstep/api/rest"
	"github.com/lockstep-kms/lockstep/api/wire"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/gate"
	"github.com/lockstep-kms/lockstep/service/servicetest"
)

// panicking is a service that panics with the whole content of the request.
type panicking struct{}

func (panicking) Do(_ context.Context, c *gate.Call) (*gate.Result, error) {
	panic(fmt.Sprintf("%+v %s", c, secretsOf(reflect.ValueOf(c.Request))))
}

// secrets returns the values in a request, a response and their credentials that must not appear in any output.
func (f *front) secrets(values ...any) []string {
	all := []string{f.Root.Secret}
	for _, v := range values {
		if v != nil {
			all = append(all, secretsOf(reflect.ValueOf(v))...)
		}
	}
	return slices.DeleteFunc(all, func(s string) bool { return len(s) < 8 })
}

// No audit record, log line (even at debug level) or error contains a plaintext, ciphertext, key material, secret or
// token. This holds for every operation through every door, whether the request is allowed, denied or malformed, or its
// handler panics.
func TestNothingSecretIsShown(t *testing.T) {
	if testing.Short() {
		t.Skip("long, and nothing runs beside anything: the run without -short has it")
	}
	looked := 0
	try := func(t *testing.T, op *kms.Operation) {
		g := newFront(t)
		typed := servicetest.ValidRequests[op].Request(g.NewSubject(t, g.Root, op, "alias/a"))
		// Call the service directly to get the typed response that the doors encode.
		answer, err := g.Do(g.Root, op, typed)
		servicetest.Want(t, op.Name, err, servicetest.ExpectedCode(op))
		for _, w := range ways(op) {
			f := newFront(t)
			request := f.requestOf(t, w, op)
			var refusals []byte
			stranger := servicetest.Credentials{AccessKeyID: f.Root.AccessKeyID, Secret: "canary of a secret that is wrong"}
			malformed := w.make(op, request, true)
			if canary := base64.StdEncoding.EncodeToString([]byte(servicetest.Message)); malformed.Body != nil &&
				w.door != "rest" {
				// Errors may name fields, but never their values.
				malformed = newRequest(malformed.Method, malformed.URL.String(),
					`{"Nonsense":"`+servicetest.Message+`","More":"`+canary+`"}`+canary)
				malformed.Header.Set("X-Amz-Target", "TrentService."+op.Name)
			}
			bearer := w.make(op, request, false)
			bearer.Header.Set("Authorization", "Bearer "+stranger.Secret)
			for _, a := range []doorResult{
				f.ask(t, w, w.make(op, request, false), stranger),
				f.ask(t, w, w.make(op, request, true), f.Root),
				f.ask(t, w, malformed, f.Root),
				f.ask(t, w, bearer, servicetest.Credentials{}),
				f.ask(t, w, w.make(op, request, false), f.Root),
			} {
				if a.status >= 300 {
					refusals = append(refusals, a.body...)
				}
			}
			secrets := append(append(f.secrets(request), g.secrets(typed, answer)...), stranger.Secret,
				servicetest.Message)
			slices.Sort(secrets)
			texts := map[string][]byte{"the audit records": slices.Concat(f.Lines(), g.Lines()), "the log": slices.Concat(f.log.Bytes(), g.log.Bytes()), "a refusal": refusals}
			for _, secret := range slices.Compact(secrets) {
				looked++
				for where, text := range texts {
					if servicetest.ContainsSecret(text, secret) {
						t.Errorf("%s by %s: %s show %q", op.Name, w.door, where, secret)
					}
				}
			}
		}
	}
	for _, op := range kms.Operations { // A subtest frees its nodes when it ends.
		t.Run(op.Name, func(t *testing.T) { try(t, op) })
	}
	if looked < 1000 {
		t.Errorf("looked for %d secrets only", looked)
	}
}

// A handler's panic value appears neither in the response nor in the log.
func TestPanicsShowNothing(t *testing.T) {
	f := newFront(t)
	router := f.door.Router()
	rest.New(rest.Config{Service: panicking{}, Door: f.door}).Mount(router)
	f.http = f.door.Handler(router)
	for _, rt := range wire.Routes() {
		if rt.Operation == nil || rt.Operation == kms.OpDecrypt && strings.Contains(rt.Path, "{key}") {
			continue
		}
		w := restWay(rt)
		request := requestForRoute(rt,
			servicetest.Requests("k", "alias/a", []byte("canary of a ciphertext"))[rt.Operation])
		if request == nil {
			continue
		}
		q := w.make(rt.Operation, request, false)
		q.Header.Set("Authorization", "Bearer canary of a token")
		a := f.ask(t, w, q, servicetest.Credentials{})
		if a.status != http.StatusInternalServerError || !strings.Contains(string(a.body), door.RequestID(recorded(a.header))) {
			t.Errorf("%s: %d %s", rt.Name, a.status, a.body)
		}
		for _, secret := range append(f.secrets(request), "canary of a token", servicetest.Message) {
			if servicetest.ContainsSecret(a.body, secret) || servicetest.ContainsSecret(f.log.Bytes(), secret) {
				t.Errorf("%s: a panic shows %q", rt.Name, secret)
			}
		}
	}
	if !strings.Contains(f.log.String(), "panic in a handler") {
		t.Error("no panic is logged")
	}
}

// recordedHeader is a ResponseWriter that only keeps a header.
type recordedHeader http.Header

func (h recordedHeader) Header() http.Header       { return http.Header(h) }
func (h recordedHeader) Write([]byte) (int, error) { return 0, nil }
func (h recordedHeader) WriteHeader(int)           {}
func recorded(h http.Header) http.ResponseWriter   { return recordedHeader(h) }
