// Package costtest walks the routes of a door with large and awkward requests, and holds what each request costs to a
// multiple of its size. Every door's tests call Walk with the routes from the door's own table, so a new route is
// walked without further ado. api/door/DESIGN.md states the bounds.
package costtest

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"iter"
	"math"
	"net/http"
	"net/http/httptest"
	"runtime"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/lockstep-kms/lockstep/api/door"
	"github.com/lockstep-kms/lockstep/audit"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/gate"
	"github.com/lockstep-kms/lockstep/service/servicetest"
)

// bounds holds the most that a request without an identity or without rights may cost: base bytes, and perByte more for
// each byte of the request.
var bounds = [...]struct {
	name          string
	base, perByte int
}{{"allocations", 4 << 20, 48}, {"response", 256 << 10, 8}, {"audit records", 64 << 10, 8}}

// Route is one way into a door.
type Route struct {
	Name   string
	Fields []Field
	// Request builds the HTTP request for a value of each field. It returns the body separately.
	Request func(input map[string]any) (q *http.Request, body string)
	// Sign adds a caller's credentials. It is nil if the route takes none.
	Sign func(q *http.Request, body string, who servicetest.Credentials)
	// Document is the size of the fixed document that the route sends, which does not count as response.
	Document int
	// Unmetered is set for a route that reads no body and calls no operation, such as the health check.
	Unmetered bool
}

// Meter measures the requests to one door.
type Meter struct {
	Handler    http.Handler
	AuditBytes func() int // returns the size of the audit trail so far
	Admissions func() int // returns how often the door has reserved memory so far; nil if that is unknown

	key  string                  // the id of a key
	user servicetest.Credentials // a user without rights
}

// World is a node for one door's walk. The door under test must use Door, and the World itself as its service.
type World struct {
	Meter
	Door    *door.Door
	Node    *servicetest.Node
	Cluster *servicetest.Cluster

	trail      sink
	admissions int
	served     int // calls that the door did not refuse itself
	denied     int // calls that failed for lack of rights
}

// New returns a World with a key, and a user without rights.
func New(t *testing.T) *World {
	c, w := servicetest.New(t), new(World)
	w.Cluster = c
	w.Node = c.Node(servicetest.Options{Sink: &w.trail})
	w.Door = door.New(door.Config{Concurrency: 1, SpareMemory: func() int64 { w.admissions++; return math.MaxInt64 }})
	w.AuditBytes = func() int { return int(w.trail.bytes.Load()) }
	w.Admissions = func() int { return w.admissions }
	world := servicetest.World{Cluster: c, Node: w.Node}
	w.key = w.Node.CreateKey(c.Root)
	world.Must(t, c.Root, kms.OpCreateAlias, &kms.CreateAliasRequest{AliasName: "alias/name", TargetKeyID: w.key})
	world.Must(t, c.Root, kms.OpCreateUser, &kms.CreateUserRequest{Name: "name"})
	a := world.Must(t, c.Root, kms.OpCreateAccessKey, &kms.IdentityRequest{Name: "name"}).(*kms.AccessKeyAnswer)
	w.user = servicetest.Credentials{AccessKeyID: a.AccessKey.AccessKeyID, Secret: string(a.SecretAccessKey)}
	return w
}

// Do implements door.Service.
func (w *World) Do(ctx context.Context, c *gate.Call) (*gate.Result, error) {
	result, err := w.Node.Service.Do(ctx, c)
	if c.Refused == nil {
		w.served++
	}
	if kms.CodeOf(err) == kms.CodeAccessDenied {
		w.denied++
	}
	return result, err
}

// Walk holds every route to the bounds. It also checks that no route gets past a full node, and that the usual requests
// of at least leastDenied routes get as far as the access decision, so that the walk does not end at the parser.
func (w *World) Walk(t *testing.T, routes []Route, leastDenied int) {
	reached := 0
	for _, rt := range routes {
		usual, denied := w.usualInput(rt.Fields), w.denied
		w.measure(rt, shape{input: usual}, w.user)
		if w.denied > denied {
			reached++
		} else {
			t.Logf("%s does not get as far as an access decision", rt.Name)
		}
		served := w.served
		w.Door.Serving.Acquire()
		w.measure(rt, shape{input: usual}, w.user)
		w.Door.Serving.Release()
		if w.served > served {
			t.Errorf("%s is served by a node that has no free slot: call the gate with Admission.Do", rt.Name)
		}
	}
	if reached < leastDenied {
		t.Errorf("only %d of %d routes get as far as the access decision, want %d", reached, len(routes), leastDenied)
	}
	w.Meter.Walk(t, routes)
	if n := w.Door.Serving.InUse(); n != 0 {
		t.Errorf("%d slots were not released", n)
	}
}

// Walk holds every route to the bounds.
func (m *Meter) Walk(t *testing.T, routes []Route) {
	if testing.Short() {
		t.Skip("-short goes with the race detector, which changes what a request allocates")
	}
	requests := 0
	var worst [len(bounds)]struct {
		percent int
		what    string
	}
	for i, rt := range routes {
		callers := []servicetest.Credentials{m.user, {}}
		if rt.Sign == nil {
			callers = callers[1:]
		}
		if c := m.measure(rt, shape{input: m.usualInput(rt.Fields)}, callers[0]); c.unadmitted && !rt.Unmetered {
			t.Errorf("%s reserves no memory: begin with Door.Admit", rt.Name)
		}
		var problems []string
		for s := range m.shapes(rt.Fields, i) {
			for _, who := range callers {
				requests++
				c := m.measure(rt, s, who)
				// The first request may have filled a cache or a pool, or met the summary of earlier refusals.
				if max(c.percent(0), c.percent(2)) > 100 {
					c = m.measure(rt, s, who)
				}
				what := fmt.Sprintf("%s, %s, by %s", rt.Name, s.name, cmp.Or(who.AccessKeyID, "nobody"))
				if c.status == http.StatusInternalServerError {
					problems = append(problems, what+": an internal error")
				}
				for k, b := range bounds {
					text := fmt.Sprintf("%s: %d bytes cost %d bytes of %s", what, c.request, c.bytes[k], b.name)
					if c.percent(k) > 100 {
						problems = append(problems, text)
					} else if c.percent(k) > worst[k].percent {
						worst[k].percent, worst[k].what = c.percent(k), text
					}
				}
			}
		}
		if len(problems) > 0 {
			first := strings.Join(problems[:min(4, len(problems))], "\n")
			t.Errorf("%d requests cost too much:\n%s", len(problems), first)
		}
	}
	t.Logf("%d routes, %d requests. Nearest to each bound, in percent: %v", len(routes), requests, worst)
}

// WalkMessages holds the named messages of a door without HTTP to the bounds. The function send returns the size of the
// response.
func (m *Meter) WalkMessages(t *testing.T, messages iter.Seq2[string, []byte], send func([]byte) int) {
	if testing.Short() {
		t.Skip("-short goes with the race detector, which changes what a request allocates")
	}
	var worst [len(bounds)]int
	for name, message := range messages {
		admissions, trail := m.Admissions(), m.AuditBytes()
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		response := send(message)
		runtime.ReadMemStats(&after)
		c := cost{request: len(message),
			bytes: [...]int{int(after.TotalAlloc - before.TotalAlloc), response, m.AuditBytes() - trail}}
		if m.Admissions() == admissions {
			t.Errorf("%s reserves no memory: begin with Conn.AdmitMessage", name)
		}
		for k, b := range bounds {
			if worst[k] = max(worst[k], c.percent(k)); c.percent(k) > 100 {
				t.Errorf("%s: %d bytes cost %d bytes of %s", name, c.request, c.bytes[k], b.name)
			}
		}
	}
	t.Logf("Nearest to each bound, in percent: %v", worst)
}

// cost is what one request has cost.
type cost struct {
	request    int              // size of the request
	bytes      [len(bounds)]int // in the order of bounds
	status     int
	unadmitted bool // The door reserved no memory for the request.
}

// percent returns how much of bounds[k] the request has used.
func (c cost) percent(k int) int {
	return 100 * c.bytes[k] / (bounds[k].base + bounds[k].perByte*c.request)
}

func (m *Meter) measure(rt Route, s shape, who servicetest.Credentials) cost {
	q, body := rt.Request(s.input)
	if s.change != nil {
		body = s.change(q, body)
	}
	q.Body, q.ContentLength = io.NopCloser(strings.NewReader(body)), int64(len(body))
	q.RequestURI = q.URL.RequestURI()
	q.Header.Set("User-Agent", strings.Repeat("u", 1024)) // Every audit record repeats the user agent.
	if who != (servicetest.Credentials{}) {
		rt.Sign(q, body, who)
	}
	c := cost{request: len(q.RequestURI) + len(q.Host) + len(body)}
	for name, values := range q.Header {
		c.request += len(name) + len(strings.Join(values, ""))
	}
	admissions, trail := 0, m.AuditBytes()
	if m.Admissions != nil {
		admissions = m.Admissions()
	}
	w := &counter{ResponseRecorder: httptest.NewRecorder()}
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	m.Handler.ServeHTTP(w, q)
	runtime.ReadMemStats(&after)
	for _, values := range w.Header() {
		w.bytes += len(strings.Join(values, ""))
	}
	c.status = w.Code
	c.bytes = [...]int{int(after.TotalAlloc - before.TotalAlloc), w.bytes - rt.Document, m.AuditBytes() - trail}
	c.unadmitted = m.Admissions != nil && m.Admissions() == admissions
	return c
}

// counter is a response writer that keeps only the size of the body, so that it allocates nothing for it.
type counter struct {
	*httptest.ResponseRecorder
	bytes int
}

func (c *counter) Write(b []byte) (int, error) {
	c.bytes += len(b)
	return len(b), nil
}

// sink is an audit sink that keeps only the size of the trail.
type sink struct{ bytes atomic.Int64 }

func (*sink) Name() string { return "counter" }
func (*sink) Close() error { return nil }

func (s *sink) Write(b *audit.Batch) error {
	s.bytes.Add(int64(len(b.Lines)))
	return nil
}
