package gate

import (
	"slices"

	"github.com/lockstep-kms/lockstep/audit"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/catalog"
)

// Itemized is for messages whose items each have their own outcome. See Request.OfItem and Part.
func Itemized(u *Handler) { u.itemized = true }

// OfItem says what an item's error means: either the item's outcome, or the end of the whole decision. The decision ends when the node cannot
// serve, and at a refusal that is not confirmed yet: then it is made again. If the node cannot confirm, the other items are still served under
// the lease, as single calls would be.
func (r *Request) OfItem(err error) (outcome, end error) {
	switch err = WithoutCreate(err); {
	case !kms.IsRefusal(err):
		return nil, err
	case r.confirmed:
		return err, nil
	case r.unconfirmed != nil:
		return r.unconfirmed, nil
	}
	return nil, err
}

// Part is one audit record of an itemized call. Each is about one key, so that its owner finds it and learns nothing of the others.
type Part struct {
	Resource   audit.Resource // zero: no key was found
	Parameters []audit.Pair   // after those of the call
	Err        error          // set if none of its items was served
	Key        *catalog.Key   // that served
	Served     int            // how many items

	eventID [16]byte
}

// TakeResource returns the resource that was noted last, if any, and forgets it: it belongs to a Part.
func (r *Request) TakeResource() (last audit.Resource) {
	if r.found > 0 {
		last = r.resources[r.found-1]
	}
	r.found = 0
	return last
}

// SetParts replaces the call's audit record by one for each part. The parts also say which keys were used.
func (r *Request) SetParts(parts []Part) { r.parts, r.usedKeys = parts, 0 }

// DependsOnContext calls decide, and reports whether a policy or a grant asked for the encryption context meanwhile.
func (r *Request) DependsOnContext(decide func()) bool {
	r.sawContext = false
	decide()
	return r.sawContext
}

// auditParts writes a record for each part, with what the record of the call has.
func (r *Request) auditParts(call audit.Record) error {
	records := make([]audit.Record, len(r.parts))
	for i, p := range r.parts {
		rec := &records[i]
		*rec = call
		rec.Parameters = slices.Concat(call.Parameters, p.Parameters)
		if p.Resource.ARN != "" {
			rec.Resources = []audit.Resource{p.Resource}
		}
		if e := kms.AsError(p.Err); e != nil {
			rec.ErrorCode, rec.ErrorMessage = string(e.Code), e.Message
		}
	}
	blocked := r.gate.Audit.AppendAll(records)
	for i := range records {
		r.parts[i].eventID = records[i].EventID
	}
	r.eventID = records[0].EventID
	return blocked
}
