package kmip

import (
	"reflect"

	"github.com/lockstep-kms/lockstep/api/kmip/ttlv"
	"github.com/lockstep-kms/lockstep/kms"
)

// online is the bit of the Storage Status Mask that all objects have.
const online = 1

// page is the last Locate of a connection, and where its response ended.
type page struct {
	request kms.LocateObjectsRequest
	last    string
}

// resume lets a request for the next page begin where this one ended. Counting from the start would skip an object
// whenever an earlier one was destroyed in between.
func (p page) resume(q *kms.LocateObjectsRequest) {
	next := p.request
	next.Offset += next.Limit
	next.Limit = q.Limit
	next.After = ""
	if reflect.DeepEqual(&next, q) {
		q.After = p.last
	}
}

func locate(r *request, p fields) ([]ttlv.Item, error) {
	// Offset Items belongs to KMIP 1.3, but Percona's library sends it in 1.0, and loops for ever if it is ignored.
	offset, limit := p.take(ttlv.OffsetItems, ttlv.Integer), p.take(ttlv.MaximumItems, ttlv.Integer)
	q := &kms.LocateObjectsRequest{Offset: int(offset.Number), Limit: int(limit.Number),
		Count: r.minor >= 3 && (offset.Present() || limit.Present())}
	if q.Offset < 0 || q.Limit < 0 {
		r.refuse(invalidField, "An item count cannot be negative.")
	}
	if mask := p.take(ttlv.StorageStatusMask, ttlv.Integer).Number; mask != 0 && mask&online == 0 {
		r.refuse(featureNotSupported, "Archived objects are not supported.")
	}
	// FortiGate puts its filter into a template.
	for _, f := range []fields{p, r.open(p.take(ttlv.TemplateAttribute, ttlv.Structure))} {
		for item := range f.each(ttlv.Attribute, ttlv.Structure) {
			r.filter(q, r.readAttribute(item))
		}
	}
	r.leased = q.Attributes.HasUniqueName()
	r.page.resume(q)
	a, err := call[kms.LocateObjectsAnswer](r, q)
	if r.leased && kms.CodeOf(err) == kms.CodeNotFound { // The gate has confirmed that with the leader.
		a = &kms.LocateObjectsAnswer{}
	} else if err != nil {
		return nil, err
	}
	r.page = page{*q, a.Last}
	r.placeholder = ""
	if len(a.IDs) == 1 {
		r.placeholder = a.IDs[0]
	}
	answer := append(make([]ttlv.Item, 0, 1+len(a.IDs)), ttlv.LocatedItems.Int(a.Total).If(q.Count))
	for _, id := range a.IDs {
		answer = append(answer, ttlv.UniqueIdentifier.Text(id))
	}
	return answer, nil
}

func (r *request) filter(q *kms.LocateObjectsRequest, a attribute) {
	switch kind := a.value.Type; {
	case a.name == attributeID && kind == ttlv.TextString:
		setOnce(r, a.name, &q.ObjectID, string(a.value.Bytes))
	case a.name == attributeType && kind == ttlv.Enumeration:
		setOnce(r, a.name, &q.Type, kms.ObjectType(a.value.Number))
	case a.name == attributeState && kind == ttlv.Enumeration:
		setOnce(r, a.name, &q.State, kms.ObjectState(a.value.Number))
	case kind == ttlv.DateTime, kind == ttlv.Structure && !ruleOf(a.name).whole:
		// KMIP matches dates by ranges and structures by their parts, which a comparison of bytes would miss.
		r.refuse(invalidField, "Objects cannot be located by %.64q.", a.name)
	case a.name == attributeApplication && len(a.value.Items) < 2:
		r.refuse(invalidField, "To locate objects by %q, specify both of its fields.", a.name)
	default:
		r.set(&q.Attributes, a)
	}
}
