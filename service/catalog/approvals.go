package catalog

import (
	"cmp"
	"encoding/hex"
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/kms"
)

// MinApprovals is the lowest number of signatures that can be required.
const MinApprovals = 2

var approversRef = fsm.Ref{Kind: fsm.KindApprovers, ID: fsm.ApproversID}

// Approvers returns the approval configuration, or nil if approvals are off.
func (v *View) Approvers() (*kms.Approvers, error) {
	record, ok := v.get(approversRef)
	if !ok {
		return nil, nil
	}
	return DecodeApprovers(record.Body)
}

// DecodeApprovers decodes the body of the approvers' record.
func DecodeApprovers(body []byte) (*kms.Approvers, error) {
	p := &kms.Approvers{}
	if err := Unmarshal(body, p); err != nil || p.Schema != schema || p.Required < MinApprovals {
		return nil, kms.Errorf(kms.CodeUnavailable, "The list of approvers cannot be read. Replace it with "+
			"'lockstep approval enable'.").WithCause(err)
	}
	return p, nil
}

// PutApprovers returns the writes that store p, or that turn approvals off if p is nil.
func (v *View) PutApprovers(p *kms.Approvers) ([]fsm.Write, error) {
	if p == nil && !v.Has(approversRef) {
		return nil, nil
	}
	body, err := Marshal(p, 0)
	return []fsm.Write{{Kind: approversRef.Kind, ID: approversRef.ID, Delete: p == nil, Body: body,
		Revision: v.state.NextRevision(approversRef.Kind, approversRef.ID)}}, err
}

// ApprovalRef derives the record of a request from everything that an approval is bound to. A request with another
// caller, effect, epoch or list of approvers therefore cannot find it.
func (v *View) ApprovalRef(p *kms.Approvers, a *kms.Approval) fsm.Ref {
	parts := append([]string{p.ID, fmt.Sprint(v.Epoch()), a.Account, a.Caller, a.Operation}, a.Effects...)
	return v.IDs().Approval(parts...)
}

// Approval returns the request that is stored at ref, or nil if there is none or it has expired.
func (v *View) Approval(ref fsm.Ref, now int64) (*kms.Approval, error) {
	if !v.Has(ref) {
		return nil, nil
	}
	body, err := v.Open(ref)
	if err != nil {
		return nil, err
	}
	if a := body.(*kms.Approval); a.IsHeld() || now < a.Date {
		return a, nil
	}
	return nil, nil
}

// LacksApproval reports whether a scheduled deletion is rejected, or is not approved while approvals are on. The effect
// is the result of KeyDeletion or ObjectErasure, and the note is that of the key or object.
func (v *View) LacksApproval(effect string, note *kms.DeletionNote) bool {
	if effect != "" && note.Rejection() != "" {
		return true
	}
	p, err := v.Approvers()
	if p == nil || effect == "" {
		return err != nil
	}
	a, _ := v.Approval(v.ApprovalRef(p, &kms.Approval{Effects: []string{effect}}), 0)
	return a == nil || !p.Approves(a)
}

// ShowsUnapproved is LacksApproval for responses. It adds no guard, so no decision to destroy may depend on it.
func (v *View) ShowsUnapproved(effect string, note *kms.DeletionNote) bool {
	return effect != "" && (&View{snapshot: v.snapshot}).LacksApproval(effect, note)
}

// DueWork is like kms.Key.DueEvent, but ignores a deletion that is waiting for approval.
func (v *View) DueWork(k *Key) (due int64, event string) {
	if !v.ShowsUnapproved(v.KeyDeletion(&k.Key), k.Note) {
		return k.DueEvent()
	}
	other := k.Key
	other.Deletion = 0
	return other.DueEvent()
}

// HasDueWork reports whether DueWork is due at the given time.
func (v *View) HasDueWork(k *Key, now int64) bool {
	at, _ := v.DueWork(k)
	return at > 0 && at <= now
}

// Pending is a request or a held deletion.
type Pending struct {
	kms.Approval
	Ref     fsm.Ref  // its record, which a held deletion may not have yet
	Subject fsm.Ref  // the key or object of a held deletion
	Names   []string // of the subject
	Note    *kms.DeletionNote
	Key     *Key // the subject, unless that is an object
	Object  ObjectRef
}

// PendingApprovals returns the valid requests and the held deletions, in the order of their IDs.
func (v *View) PendingApprovals(p *kms.Approvers, now int64) (all []Pending, err error) {
	v.State().Ascend(fsm.KindApproval, "", func(id fsm.ID, _ fsm.Record) bool {
		ref := fsm.Ref{Kind: fsm.KindApproval, ID: id}
		var a *kms.Approval
		if a, err = v.Approval(ref, now); a != nil && !a.IsHeld() && ref == v.ApprovalRef(p, a) {
			all = append(all, Pending{Approval: *a, Ref: ref})
		}
		return err == nil
	})
	hold := func(effect string, due int64, held Pending) {
		a := &kms.Approval{Schema: 1, Effects: []string{effect}, Date: due}
		ref := v.ApprovalRef(p, a)
		a.ID = hex.EncodeToString([]byte(ref.ID[:8]))
		if stored, _ := v.Approval(ref, now); stored != nil { // The scan above has reported any error.
			a = stored
		}
		held.Approval, held.Ref = *a, ref
		held.RejectedBy = cmp.Or(a.RejectedBy, held.Note.Rejection())
		all = append(all, held)
	}
	unscheduled := func(k *Key) bool { return v.KeyDeletion(&k.Key) == "" }
	for _, k := range v.DueExcept(math.MaxInt64, math.MaxInt, unscheduled) {
		var names []string
		for _, a := range v.AliasesOf(k.Scope, k.Raw, "", 3) {
			names = append(names, a.Name)
		}
		hold(v.KeyDeletion(&k.Key), k.Deletion,
			Pending{Subject: fsm.Ref{Kind: fsm.KindKey, ID: k.Record}, Names: names, Note: k.Note, Key: k})
	}
	for o := range v.DestroyedObjects() {
		var names []string
		if o.Attributes.Name != "" {
			names = []string{o.Attributes.Name}
		}
		hold(v.ObjectErasure(o), o.Erasure(), Pending{Subject: v.IDs().Object(o.Account, o.ID), Names: names,
			Note: o.Note, Object: ObjectRef{Account: o.Account, ID: o.ID}})
	}
	slices.SortFunc(all, func(a, b Pending) int { return strings.Compare(a.ID, b.ID) })
	return all, err
}
