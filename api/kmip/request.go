package kmip

import (
	"iter"
	"slices"

	"github.com/lockstep-kms/lockstep/api/door"
	"github.com/lockstep-kms/lockstep/api/kmip/ttlv"
	"github.com/lockstep-kms/lockstep/auth"
	"github.com/lockstep-kms/lockstep/internal/trace"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/gate"
)

// request is one operation of a message. Its handler takes the fields that it understands and then uses call, which
// refuses the request if a field is left. So no filter, wrapping or restriction can be ignored.
type request struct {
	*message
	op      *kms.Operation
	opened  []fields
	invalid error // the first fault that was found
	leased  bool  // see gate.Call.AllowStale
}

func (r *request) refuse(why reason, format string, args ...any) {
	if r.invalid == nil {
		r.invalid = why.errorf(format, args...)
	}
}

// fields holds the items of a structure that have not been taken yet.
type fields struct {
	r     *request
	items []ttlv.Item
}

func (r *request) open(structure ttlv.Item) fields {
	f := fields{r, slices.Clone(structure.Items)}
	r.opened = append(r.opened, f)
	return f
}

// anyType lets take accept an item of every type.
const anyType ttlv.Type = 0

// take removes and returns the first item with a tag, if there is one.
func (f fields) take(tag ttlv.Tag, kind ttlv.Type) ttlv.Item {
	for item := range f.each(tag, kind) {
		return item
	}
	return ttlv.Item{}
}

func (f fields) each(tag ttlv.Tag, kind ttlv.Type) iter.Seq[ttlv.Item] {
	return func(yield func(ttlv.Item) bool) {
		for n, item := range f.items {
			if item.Tag != tag {
				continue
			}
			f.items[n] = ttlv.Item{}
			if kind != anyType && item.Type != kind {
				f.r.refuse(invalidField, "The field %06X has the wrong type.", tag)
			}
			if !yield(item) {
				return
			}
		}
	}
}

// need is like take, and refuses a request that lacks the item.
func (f fields) need(tag ttlv.Tag, kind ttlv.Type) ttlv.Item {
	item := f.take(tag, kind)
	if !item.Present() {
		f.r.refuse(missingData, "The field %06X is missing.", tag)
	}
	return item
}

// enter opens a structure that the request must have.
func (f fields) enter(tag ttlv.Tag) fields { return f.r.open(f.need(tag, ttlv.Structure)) }

// id takes the id of the object that the request is about.
func (f fields) id() string {
	if item := f.take(ttlv.UniqueIdentifier, ttlv.TextString); item.Present() {
		return string(item.Bytes)
	}
	if f.r.placeholder == "" {
		f.r.refuse(missingData, "The request does not specify an object.")
	}
	return f.r.placeholder
}

// call passes the request to the gate, which also authenticates and audits an invalid one.
func call[Answer any](r *request, q any) (*Answer, error) {
	for _, f := range r.opened {
		if at := slices.IndexFunc(f.items, ttlv.Item.Present); at >= 0 {
			r.refuse(featureNotSupported, "The field %06X is not supported in this request.", f.items[at].Tag)
		}
	}
	c := &gate.Call{Operation: r.op, Request: q, Malformed: r.invalid, AllowStale: r.leased, Door: kms.KMIPDoor,
		RequestID: door.NewRequestID(), Source: r.conn.Source, TLS: true,
		Auth: auth.Request{KMIP: true, TLS: &r.tls, Source: r.conn.Source}}
	result, err := r.admission.Do(r.ctx, r.Service, c)
	if err != nil {
		r.Door.LogFailure(trace.With(r.ctx, trace.Request{ID: c.RequestID}), err)
		if reasonOf(err) == generalFailure { // KMIP has no field for the id under which the log has the cause.
			err = kms.Errorf(kms.CodeOf(err), "%s (request %s)", messageOf(err), c.RequestID).WithCause(err)
		}
		// The client's next connection may lead to a node that can serve it.
		class := kms.CodeOf(err).Class()
		r.hangUp = r.hangUp || r.admission.Refusal() != nil || class == kms.ClassUnauthenticated ||
			class == kms.ClassUnavailable && !r.Ready()
		return nil, err
	}
	r.idle = idleTimeout
	return result.Answer.(*Answer), nil
}
