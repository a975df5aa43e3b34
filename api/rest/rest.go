// Package rest is the REST door. It turns HTTP requests into calls to the service, and responses into JSON. It serves
// wire.Routes and nothing else.
//
// A request that the door does not fully understand is refused before the service acts on it. The door makes no other
// decisions, because identity, permissions and state belong to the service. The most important invariant is that a
// response is sent exactly as the service returned it, with the index of the state it was based on.
package rest

import (
	"cmp"
	"net/http"
	"strings"
	"sync"
	"time"

	"github.com/gorilla/mux"

	"github.com/lockstep-kms/lockstep/api/door"
	"github.com/lockstep-kms/lockstep/api/wire"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
	"github.com/lockstep-kms/lockstep/service/gate"
)

// longestWait is the timeout of wait=all if the caller gives none. It outlasts every lease.
const longestWait = kms.MaxSiteBound + 24*time.Hour

// Service is the interface that the door calls. *service.Service implements it.
type Service = door.Service

// Config configures a Door.
type Config struct {
	Service Service
	Door    *door.Door
	Version string // the product's version, for the OpenAPI document
	// MaxPlaintext is the largest plaintext that Encrypt accepts, in bytes. The default is 4096, as at AWS KMS.
	MaxPlaintext int
}

// Door serves the operations. It is safe for concurrent use.
type Door struct {
	service      Service
	door         *door.Door
	maxPlaintext int // plaintext size limit in bytes; 0 means the service's default
	// waitAllLimiter limits the requests with wait=all to a quarter of the normal limit. They have their own limiter,
	// because each may wait until a member's lease expires.
	waitAllLimiter *door.Limiter
	openapi        func() []byte // returns the OpenAPI document, which is built on first use
}

// New returns the door.
func New(c Config) *Door {
	return &Door{service: c.Service, door: c.Door, maxPlaintext: c.MaxPlaintext, openapi: sync.OnceValue(func() []byte {
		return openAPI(c.Version)
	}),
		waitAllLimiter: door.NewLimiter(max(1, c.Door.Serving.Limit()/4))}
}

// Waiting returns the limiter for requests with wait=all, which wait until every member has seen their change.
func (d *Door) Waiting() *door.Limiter { return d.waitAllLimiter }

// Mount adds the operations' routes and the OpenAPI document to r, in the order of the route table.
func (d *Door) Mount(r *mux.Router) {
	var paths []string
	methods := map[string]map[string]http.HandlerFunc{}
	add := func(rt wire.Route, h http.HandlerFunc) {
		if methods[rt.Path] == nil {
			methods[rt.Path] = map[string]http.HandlerFunc{}
			paths = append(paths, rt.Path)
		}
		methods[rt.Path][rt.Method] = h
	}
	for _, rt := range wire.Routes() {
		if rt.Operation != nil {
			add(rt, d.handler(rt))
		}
	}
	add(wire.SystemRoute(wire.OpenAPI), func(w http.ResponseWriter, q *http.Request) {
		epoch, index := d.door.Index()
		d.door.Write(w, q, http.StatusOK, epoch, index, d.openapi())
	})
	for _, path := range paths {
		r.MatcherFunc(door.Path(path)).Handler(d.door.Methods(methods[path]))
	}
}

// handler returns the handler for a route. The handler reads and decodes the request, calls the service and writes the
// response.
func (d *Door) handler(rt wire.Route) http.HandlerFunc {
	b := bind(rt)
	return func(w http.ResponseWriter, q *http.Request) {
		in := d.door.Admit(w, q)
		defer in.Release()
		in.Expect(rt.Operation)
		call, err := d.prepareCall(in, w, q, b)
		if err != nil { // The service writes the audit record of the refusal.
			call = b.newCall(d.door, w, q)
			call.Refused = err
		}
		result, err := in.Do(q.Context(), d.service, call)
		if call.Wait == gate.WaitAll {
			door.Extend(w, 0) // The time for waiting is not for a client that does not read.
		}
		d.respond(w, q, b, result, err)
	}
}

// prepareCall decodes a request. It returns an error if that fails, or if the node is too busy for the request.
func (d *Door) prepareCall(in *door.Admission, w http.ResponseWriter, q *http.Request, b *binding) (*gate.Call, error) {
	if err := in.Refusal(); err != nil {
		return nil, err
	}
	call, err := b.decodeCall(d.door, w, q, in.Body)
	if err != nil {
		return nil, err
	}
	call.MaxPlaintext = d.maxPlaintext
	if call.Wait == gate.WaitAll {
		if err := in.MoveTo(d.waitAllLimiter); err != nil {
			return nil, err
		}
		call.Timeout = cmp.Or(call.Timeout, longestWait)
		door.Extend(w, call.Timeout)
		if call.Operation == kms.OpMergeSnapshot || call.Operation == kms.OpRestoreSnapshot {
			door.Extend(w, door.MaxResponseTime+call.Timeout) // The work itself may take long.
		}
	}
	if call.Operation == kms.OpRejoinSite { // A state may have to cross a slow link.
		door.Extend(w, door.MaxResponseTime+call.Timeout)
	}
	return call, nil
}

func (d *Door) respond(w http.ResponseWriter, q *http.Request, b *binding, result *gate.Result, err error) {
	if err != nil && !strings.HasPrefix(b.route.Path, "/v1/sys/") { // Operators need to stay with a node that fails.
		d.door.ShedConnection(w, q, err)
	}

	switch {
	case err != nil && result != nil:
		d.door.ErrorAt(w, q, result.Epoch, result.Index, b.explain(err))
	case err != nil:
		d.door.Error(w, q, b.explain(err))
	case b.route.Stream:
		d.door.Stream(w, q, result.Epoch, result.Index, result.Answer.(*ceremony.SnapshotAnswer).Content)
	default:
		room := responseBufPool.Get().(*responseBuf)
		defer responseBufPool.Put(room)
		body, err := encode(room[:0], result)
		defer clear(body)
		gate.WipeAnswer(result.Answer)
		if err != nil {
			d.door.Error(w, q, err)
			return
		}
		status := b.route.Status
		if result.Warning != "" {
			w.Header().Set(wire.HeaderWarning, result.Warning)
		}
		if result.Awaiting != nil {
			status = http.StatusAccepted
		}
		d.door.Write(w, q, status, result.Epoch, result.Index, body)
	}
}
