package integration

import (
	"bytes"
	"context"
	"crypto/tls"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net/http"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/integration/testcluster"
	"github.com/lockstep-kms/lockstep/kms"
)

// transcript records read-only requests to a cluster's REST door, as programs send them, and the responses. A later
// release must give the same responses. In testdata it is stored as JSON, one question per line.
type transcript struct {
	Callers   map[string]caller // by name
	Questions []question

	clients map[string]*http.Client // by the caller's name
}

// caller holds the credentials of a request.
type caller struct {
	Authorization string `json:"authorization,omitempty"`
	Certificate   string `json:"certificate,omitempty"` // client certificate and its key, in PEM
	Account       string `json:"account,omitempty"`     // account of the role that the certificate is for
	Vault         bool   `json:"vault,omitempty"`       // whether the caller uses the Vault door
}

// question is a request and the values that its response must contain.
type question struct {
	As     string          `json:"as"`
	Region string          `json:"region,omitempty"`
	Call   string          `json:"call"` // "POST /v1/decrypt", or "KMIP Get"
	Body   json.RawMessage `json:"body,omitempty"`
	Status int             `json:"status"`
	Answer json.RawMessage `json:"answer,omitempty"`
}

// volatileFields lists the fields that can change without a write, such as times of last use and human-readable
// messages.
var volatileFields = []string{"expiration",
	"last_use", "recent_callers", "last_used_at", "operations", "message", "request_id",
	"tracking_start_date"}

// client returns the HTTP client for a caller.
func (s *transcript) client(t *testing.T, c *testcluster.Cluster, as string) *http.Client {
	t.Helper()
	if s.clients[as] != nil {
		return s.clients[as]
	}
	config := c.ClientTLS()
	if text := []byte(s.Callers[as].Certificate); len(text) > 0 {
		pair, err := tls.X509KeyPair(text, text)
		if err != nil {
			t.Fatal(err)
		}
		config.Certificates = []tls.Certificate{pair}
	}
	if s.clients == nil {
		s.clients = map[string]*http.Client{}
	}
	transport := &http.Transport{TLSClientConfig: config}
	t.Cleanup(transport.CloseIdleConnections)
	s.clients[as] = &http.Client{Transport: transport}
	return s.clients[as]
}

// send sends a question's request to a node. Like a client, it retries while the node cannot confirm that it is up to
// date.
func (s *transcript) send(t *testing.T, c *testcluster.Cluster, n *testcluster.Node, q *question) (
	status int, answer any) {
	t.Helper()
	unconfirmed := map[string]any{"error": map[string]any{"code": "cannot_confirm"}}
	c.Eventually(time.Minute, q.Call+" to "+n.Name, func(context.Context) error {
		if status, answer = s.sendOnce(t, c, n, q); findMissing(unconfirmed, answer, "") == "" {
			return notYet("%v", answer)
		}
		return nil
	})
	return status, answer
}

func (s *transcript) sendOnce(t *testing.T, c *testcluster.Cluster, n *testcluster.Node, q *question) (
	status int, answer any) {
	t.Helper()
	method, path, _ := strings.Cut(q.Call, " ")
	if method == "KMIP" {
		return http.StatusOK, s.sendKMIP(t, c, n, q)
	}
	as, door := s.Callers[q.As], n.APIAddr
	if as.Vault {
		door = "https://" + n.Config.VaultListen
	}
	h, err := http.NewRequestWithContext(background(t), method, door+path, bytes.NewReader(q.Body))
	if err != nil {
		t.Fatal(err)
	}
	for name, value := range map[string]string{"Authorization": as.Authorization, "Lockstep-Account": as.Account, "Lockstep-Region": q.Region} {
		if value != "" {
			h.Header.Set(name, value)
		}
	}
	w, err := s.client(t, c, q.As).Do(h)
	if err != nil {
		t.Fatalf("%s to %s: %v", q.Call, n.Name, err)
	}
	defer w.Body.Close()
	raw, err := io.ReadAll(w.Body)
	if err != nil {
		t.Fatalf("%s to %s: %v", q.Call, n.Name, err)
	}
	if len(bytes.TrimSpace(raw)) == 0 {
		return w.StatusCode, nil
	}
	return w.StatusCode, decodeJSON(t, raw)
}

// decodeJSON decodes JSON and keeps numbers as they are written.
func decodeJSON(t *testing.T, raw []byte) (v any) {
	t.Helper()
	d := json.NewDecoder(bytes.NewReader(raw))
	d.UseNumber()
	if err := d.Decode(&v); err != nil {
		t.Fatalf("%v: %s", err, raw)
	}
	return v
}

// commonParts returns the parts that two responses to the same question share. Fields that differ in every response are
// not part of the contract.
func commonParts(a, b any) (any, bool) {
	switch a := a.(type) {
	case map[string]any:
		b, ok := b.(map[string]any)
		if !ok {
			return nil, false
		}
		both := map[string]any{}
		for name, value := range a {
			if v, ok := commonParts(value, b[name]); ok && !slices.Contains(volatileFields, name) {
				both[name] = v
			}
		}
		return both, true
	case []any:
		b, ok := b.([]any)
		if !ok || len(a) != len(b) {
			return nil, false
		}
		both := make([]any, len(a))
		for i := range a {
			if both[i], ok = commonParts(a[i], b[i]); !ok {
				return nil, false
			}
		}
		return both, true
	default:
		return a, reflect.DeepEqual(a, b)
	}
}

// findMissing returns the place where a new response lacks something that the old response had, or "" if it lacks
// nothing. Additions are allowed.
func findMissing(was, is any, at string) string {
	switch was := was.(type) {
	case map[string]any:
		is, ok := is.(map[string]any)
		if !ok {
			return at + " is no object any more"
		}
		for _, name := range slices.Sorted(maps.Keys(was)) {
			value, there := is[name]
			if !there {
				return at + "." + name + " is gone"
			}
			if m := findMissing(was[name], value, at+"."+name); m != "" {
				return m
			}
		}
	case []any:
		is, ok := is.([]any)
		if !ok || len(is) != len(was) {
			return fmt.Sprintf("%s was %v and is %v", at, was, is)
		}
		for i := range was {
			if m := findMissing(was[i], is[i], fmt.Sprintf("%s[%d]", at, i)); m != "" {
				return m
			}
		}
	default:
		if !reflect.DeepEqual(was, is) {
			return fmt.Sprintf("%s was %v and is %v", at, was, is)
		}
	}
	return ""
}

// askAgain sends every question to a node and checks that the responses still contain the recorded values.
func (s *transcript) askAgain(t *testing.T, c *testcluster.Cluster, n *testcluster.Node) {
	t.Helper()
	for _, q := range s.Questions {
		status, answer := s.send(t, c, n, &q)
		if status != q.Status {
			t.Errorf("%s asked %s as %s, %s: was %d, is %d %v", n.Name, q.Call, q.As, q.Body, q.Status, status, answer)
			continue
		}
		if len(q.Answer) == 0 {
			continue
		}
		if m := findMissing(decodeJSON(t, q.Answer), answer, "answer"); m != "" {
			t.Errorf("%s asked %s as %s, %s: %s", n.Name, q.Call, q.As, q.Body, m)
		}
	}
}

// malformed is the response to an invalid request.
var malformed = map[string]any{"error": map[string]any{"code": string(kms.CodeInvalidRequest)}}

// author creates objects through a cluster's REST door and records questions about them. Each request goes to a
// different node than the previous request.
type author struct {
	transcript
	t    *testing.T
	c    *testcluster.Cluster
	next int
}

// value is a part of a response.
type value struct {
	t  *testing.T
	in any
}

// at returns the string at a dotted path such as "key.key_id".
func (v value) at(path string) string {
	v.t.Helper()
	in := v.in
	for name := range strings.SplitSeq(path, ".") {
		object, _ := in.(map[string]any)
		in = object[name]
	}
	text, ok := in.(string)
	if !ok {
		v.t.Fatalf("%v has no text at %s", v.in, path)
	}
	return text
}

func (a *author) node() *testcluster.Node {
	a.next = (a.next + 1) % len(a.c.Nodes)
	return a.c.Nodes[a.next]
}

func body(format string, args ...any) json.RawMessage {
	for i, arg := range args {
		text, err := json.Marshal(arg)
		if err != nil {
			panic(err) // Strings, numbers and bytes always marshal.
		}
		args[i] = text
	}
	if format == "" {
		return nil
	}
	return json.RawMessage(fmt.Sprintf(format, args...))
}

// do makes a request that must succeed. In format, %s stands for a JSON-encoded argument.
func (a *author) do(as, call, format string, args ...any) value {
	a.t.Helper()
	return a.doInRegion("", as, call, format, args...)
}

// doInRegion is like do in another region.
func (a *author) doInRegion(region, as, call, format string, args ...any) value {
	a.t.Helper()
	q := question{As: as, Region: region, Call: call, Body: body(format, args...)}
	status, answer := a.send(a.t, a.c, a.node(), &q)
	if status > 299 {
		a.t.Fatalf("%s as %s, %s: %d %v", call, as, q.Body, status, answer)
	}
	return value{a.t, answer}
}

// ask records a question and its response, even if that is an error.
func (a *author) ask(as, call, format string, args ...any) {
	a.t.Helper()
	a.askInRegion("", as, call, format, args...)
}

// askInRegion is like ask in another region.
func (a *author) askInRegion(region, as, call, format string, args ...any) {
	a.t.Helper()
	q := question{As: as, Region: region, Call: call, Body: body(format, args...)}
	first, one := a.send(a.t, a.c, a.node(), &q)
	second, other := a.send(a.t, a.c, a.node(), &q)
	if first != second || first >= http.StatusInternalServerError || first == http.StatusBadRequest &&
		findMissing(malformed, one, "") == "" {
		a.t.Fatalf("%s as %s, %s: %d %v, then %d %v", call, as, q.Body, first, one, second, other)
	}
	q.Status = first
	if both, ok := commonParts(one, other); ok && both != nil {
		raw, err := json.Marshal(both)
		if err != nil {
			a.t.Fatal(err)
		}
		q.Answer = raw
	}
	a.Questions = append(a.Questions, q)
}

// basic returns a caller that uses an access key.
func basic(id, secret string) caller {
	h := http.Request{Header: http.Header{}}
	h.SetBasicAuth(id, secret)
	return caller{Authorization: h.Header.Get("Authorization")}
}

// bearer returns a caller that uses a session token.
func bearer(token string) caller { return caller{Authorization: "Bearer " + token} }
