package door

import (
	"context"
	"net"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/lockstep-kms/lockstep/api/wire"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/gate"
)

// A request that has written auditAllowance bytes of audit records, and auditPerByte more for each of its own bytes,
// gets no further call to the gate. The allowance covers the records of the largest IAM simulation.
const (
	auditAllowance = 3 << 20
	auditPerByte   = 32
)

// Service is the interface through which doors reach the gate. *service.Service implements it.
type Service interface {
	Do(ctx context.Context, c *gate.Call) (*gate.Result, error)
}

// Admission is what one request holds of the node's capacity. It is the only way for a door to get a request's body and
// to call the gate, so that the same bounds on memory, time and audit records hold at every door. Only the request's
// own goroutine may use it.
type Admission struct {
	// Body is the request's body. Release wipes it, so no reference to it may be used afterwards.
	Body []byte

	door     *Door
	conn     net.Conn // nil if the request did not come through Door.Server or Door.Serve
	request  *http.Request
	response http.ResponseWriter // nil unless the protocol is HTTP
	began    time.Time
	refusal  error

	slot          Slot
	limiter       *Limiter // the owner of slot; nil in the waiting room
	largeBodySlot Slot     // nil for a small body
	memory        reservation

	calls, auditBytes int
	unconfirmed       []string // gate.Result.Unconfirmed of all calls
}

// Admit reads the body of a request, and then takes a slot of Serving and reserves memory for the request. The door
// must check Refusal before it decodes the body, and call Release after it has sent the response.
func (d *Door) Admit(w http.ResponseWriter, q *http.Request) *Admission {
	return d.AdmitTo(d.Serving, w, q)
}

// AdmitTo is like Admit, but takes a slot of g.
func (d *Door) AdmitTo(g *Limiter, w http.ResponseWriter, q *http.Request) *Admission {
	a := &Admission{door: d, request: q, response: w, began: time.Now()}
	a.conn, _ = q.Context().Value(connKey{}).(net.Conn)
	if a.refusal = a.readBody(w); a.refusal == nil {
		a.takeCapacity(g)
	}
	return a
}

func (a *Admission) takeCapacity(g *Limiter) {
	a.door.conns.Serving(a.conn)
	a.limiter = g
	if a.slot = a.door.acquire(g, a.request); a.slot == nil {
		a.refusal = errBusy()
	} else if !a.reserveMemory(a.size(), memoryPerRequest+memoryPerByte*a.size()) {
		a.refusal = errShortOfMemory
	}
}

// size returns the number of bytes in the request's URL and body.
func (a *Admission) size() int { return len(a.request.RequestURI) + len(a.Body) }

// Refusal returns why the request may not be served, or nil if it may.
func (a *Admission) Refusal() error { return a.refusal }

// Expect tells the Admission which operation the request asks for. An operation that takes access away is essential.
// Writing a secret or an object is not, although it waits for all members as a revocation does.
func (a *Admission) Expect(op *kms.Operation) {
	if op.Revokes && op != kms.OpPutSecret && op.Resource != kms.ResourceObject || op == kms.OpSeal {
		a.MarkEssential()
	}
}

// MarkEssential marks a request that a node serves even while it is short of memory, such as an unseal or a revocation.
// Such requests have a few slots of their own.
func (a *Admission) MarkEssential() {
	if a.refusal == errShortOfMemory && a.slot != nil && a.takeLane(&a.door.memory.essential, a.size()) {
		a.refusal = nil
	}
}

// MoveTo exchanges the request's slot for a slot of g. If none is free, the request keeps its slot and MoveTo returns
// the error for the client.
func (a *Admission) MoveTo(g *Limiter) error {
	slot := a.door.acquire(g, a.request)
	if slot == nil {
		return errBusy()
	}
	release(&a.slot)
	a.slot, a.limiter = slot, g
	return nil
}

// Do passes a call to the gate. If the request was refused, the gate only audits the call.
//
// Some requests take many calls. Do refuses every call after the first once the client has left, the response is
// overdue, or the request has written its share of audit records. Such a call does nothing and leaves no record.
func (a *Admission) Do(ctx context.Context, s Service, c *gate.Call) (*gate.Result, error) {
	if a.calls++; a.calls > 1 {
		if err := a.checkMayContinue(ctx); err != nil {
			return nil, err
		}
	}
	if a.refusal != nil {
		c.Refused = a.refusal
	}
	// Any web page can make a browser send a GET, together with the credentials that the browser keeps.
	q := a.request
	if (q.Method == http.MethodGet || q.Method == http.MethodHead) && q.Header["Sec-Fetch-Site"] != nil {
		c.NoCreate = true
	}
	c.Capacity = a
	result, err := s.Do(ctx, c)
	a.auditBytes += c.AuditBytes
	if c.Authenticated {
		a.door.conns.Authenticated(a.conn)
	}
	if result != nil && len(result.Unconfirmed) > 0 && a.response != nil {
		a.unconfirmed = append(a.unconfirmed, result.Unconfirmed...)
		slices.Sort(a.unconfirmed)
		a.unconfirmed = slices.Compact(a.unconfirmed)
		a.response.Header().Set(wire.HeaderUnconfirmed, strings.Join(a.unconfirmed, ","))
	}
	return result, err
}

func (a *Admission) checkMayContinue(ctx context.Context) error {
	switch most := auditAllowance + auditPerByte*a.size(); {
	case a.refusal != nil:
		return a.refusal
	case ctx.Err() != nil:
		return kms.Errorf(kms.CodeUnavailable, "The request ended before a response was sent.").WithCause(ctx.Err())
	case time.Since(a.began) > writeTimeout:
		return kms.Errorf(kms.CodeUnavailable,
			"The request has taken more than %s. Try again, or split it into smaller requests.", writeTimeout)
	case a.auditBytes > most:
		return kms.Errorf(kms.CodeLimitExceeded,
			"The request needs more than %d bytes of audit records. Split it into smaller requests.", most)
	}
	return nil
}

// Release wipes the body and frees everything that the request holds. The Admission must not be used afterwards.
func (a *Admission) Release() {
	if a.refusal == errShortOfMemory {
		a.door.memory.shed.Add(1)
	}
	a.releaseBody()
	a.releaseMemory()
	release(&a.slot)
}

// release frees the slot that s points to, if there is one.
func release(s *Slot) {
	if *s != nil {
		(*s).Release()
		*s = nil
	}
}
