package gate

import (
	"errors"
	"slices"

	"github.com/lockstep-kms/lockstep/audit"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/catalog"
)

// Itemized marks a batch operation, in which each item of the request succeeds or fails separately. See
// Request.ItemOutcome and Part.
func Itemized(u *Handler) { u.itemized = true }

// ItemOutcome decides how to handle err, the error of one item of a batch. It sets one of its two results. The result
// outcome is reported for that item alone. The result end aborts the batch.
//
// An error that is not a refusal (see kms.IsRefusal) aborts the batch. A refusal may be due to outdated state, so at
// first it aborts the batch too. The gate then catches up with the leader and runs the batch again, and this time
// refusals are reported per item. If the node could not catch up, the refused items get the error from that attempt
// instead. The other items are still served.
func (r *Request) ItemOutcome(err error) (outcome, end error) {
	switch err = WithoutCreate(err); {
	case errors.Is(err, kms.ErrKeyStore): // The other items may have other keys.
		return err, nil
	case !kms.IsRefusal(err):
		return nil, err
	case r.confirmed:
		return err, nil
	case r.confirmErr != nil:
		return r.confirmErr, nil
	}
	return nil, err
}

// NeedsConfirming reports whether err is a refusal that may be due to outdated state. The handler must then return it,
// so that the gate catches up with the leader and runs the handler again.
func (r *Request) NeedsConfirming(err error) bool { return !r.confirmed && kms.IsRefusal(err) }

// Part describes one audit record of a batch call. Each record covers a single key, so that the key's owner can find
// the record but learns nothing about the other keys. A re-encryption's record also has its source key.
type Part struct {
	Resource   audit.Resource // zero if no key was found
	Parameters []audit.Pair   // added to the call's parameters
	Err        error          // set if none of the part's items was served
	Key        *catalog.Key   // the key that served the items
	Served     int            // number of items served

	Source    audit.Resource // set only for a re-encryption whose source key was found
	SourceKey *catalog.Key   // the key that decrypted the items of a re-encryption

	eventID [16]byte
}

// TakeResource returns the resource that was last added to the audit record, if any, for use in a Part. It clears the
// request's list of resources.
func (r *Request) TakeResource() (last audit.Resource) {
	if r.resourceCount > 0 {
		last = r.resources[r.resourceCount-1]
	}
	r.resourceCount = 0
	return last
}

// SetParts makes the gate write one audit record for each part, instead of a single record for the call. The keys in
// parts replace any keys that NoteKeyUsed has recorded as used.
func (r *Request) SetParts(parts []Part) { r.parts, r.usedKeyCount = parts, 0 }

// SetItem makes the policies read their condition keys from message, which describes the current item of a batch.
func (r *Request) SetItem(message any) { r.item = message }

// DependsOnContext calls decide, and reports whether a policy or a grant asked for the encryption context meanwhile.
func (r *Request) DependsOnContext(decide func()) bool {
	r.sawContext = false
	decide()
	return r.sawContext
}

// auditParts writes one audit record for each part, using the call's record as the template.
func (r *Request) auditParts(call audit.Record) error {
	records := make([]audit.Record, len(r.parts))
	for i, p := range r.parts {
		rec := &records[i]
		*rec = call
		rec.Parameters = notes{call.Parameters}.with(p.Parameters)
		found := slices.DeleteFunc([]audit.Resource{p.Source, p.Resource}, func(a audit.Resource) bool {
			return a.ARN == ""
		})
		if len(found) > 0 {
			rec.Resources = found
		}
		rec.Materials = r.appendMaterials(nil, &p)
		if e := kms.AsError(p.Err); e != nil {
			rec.SetError(e)
		}
	}
	blocked := r.gate.Audit.AppendAll(records)
	for i := range records {
		r.parts[i].eventID = records[i].EventID
		r.Call.AuditBytes += records[i].Size
	}
	r.eventID = records[0].EventID
	return blocked
}
