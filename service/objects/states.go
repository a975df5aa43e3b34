package objects

import (
	"cmp"

	"github.com/lockstep-kms/lockstep/audit"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/catalog"
	"github.com/lockstep-kms/lockstep/service/gate"
)

func activate(r *gate.Request, q *kms.ObjectRequest) (*gate.Change, error) {
	return edit(r, q.ObjectID, "object.activated", func(_ *gate.Change, o *kms.Object) error {
		if o.State != kms.ObjectPreActive {
			return errState(o, "it cannot be activated")
		}
		o.State = kms.ObjectActive
		o.Attributes.Activation = r.LogNow()
		return nil
	})
}

// revoke succeeds in every state, because clients revoke whatever they are about to destroy.
func revoke(r *gate.Request, q *kms.RevokeObjectRequest) (*gate.Change, error) {
	return edit(r, q.ObjectID, "object.revoked", func(_ *gate.Change, o *kms.Object) error {
		markRevoked(o, q, r.LogNow())
		return nil
	})
}

func markRevoked(o *kms.Object, q *kms.RevokeObjectRequest, now int64) {
	why := kms.ObjectRevocation{Reason: q.Reason, Message: q.Message, At: now}
	switch {
	case q.Compromised && o.State < kms.ObjectCompromised:
		why.Occurred = cmp.Or(q.Occurred, o.Created)
		o.State = kms.ObjectCompromised
		o.Revocation = why
	case o.State < kms.ObjectDeactivated:
		o.Attributes.Deactivation = why.At
		o.State = kms.ObjectDeactivated
		o.Revocation = why
	}
}

func destroy(r *gate.Request, q *kms.ObjectRequest) (*gate.Change, error) {
	return edit(r, q.ObjectID, "object.hidden", func(_ *gate.Change, o *kms.Object) error {
		if o.State == kms.ObjectActive {
			return errState(o, "it must be revoked before it is destroyed")
		}
		o.Destroyed, o.Note = r.LogNow(), r.DeletionNote()
		return nil
	})
}

// RejectErasure adds an approver's rejection to a destroyed object. The caller must have verified the signature.
func RejectErasure(r *gate.Request, c *gate.Change, of catalog.ObjectRef, by string) error {
	o, err := r.View.Object(of.Account, of.ID)
	if err != nil {
		return err
	}
	defer catalog.WipeBody(o)
	o.Note = o.Note.WithRejection(by)
	return c.Put(r, r.View.IDs().Object(o.Account, o.ID), o)
}

func markRestored(o *kms.Object, now int64) {
	o.Destroyed, o.Note = 0, nil
	o.Kept = false
	o.Restored = now
}

// CancelErasure returns the change that restores an object whose erasure was rejected, or nil if the object's erasure
// has another effect. If another object has taken the name, that one keeps it. The caller must have checked key shares.
func CancelErasure(r *gate.Request, of catalog.ObjectRef, effect string) (*gate.Change, error) {
	o, err := r.View.Object(of.Account, of.ID)
	if err != nil {
		return nil, err
	}
	defer catalog.WipeBody(o)
	if r.View.ObjectErasure(o) != effect {
		return nil, nil
	}

	r.Scope = kms.Scope{Account: o.Account, Region: r.Regions()[0]}
	arn := o.ARN(r.Partition)
	details := audit.Texts("object", arn)
	markRestored(o, r.LogNow())
	if kms.CodeOf(r.View.CheckObjectName(o)) == kms.CodeAlreadyExists {
		details = append(details, audit.Texts("lostName", o.Attributes.Name)...)
		o.Attributes.Name = ""
		o.Attributes.NameIsURI = false
	}

	c := &gate.Change{Event: "object.restored", BeyondLimit: true}
	c.Audit = append(c.Audit, r.ResourceEvent("RestoreRejectedObject", r.Scope, gate.TypeObject, arn, details...))
	return c, store(r, c, o)
}

// Erase returns the change that ends an object for good. Only the scheduler may call it, after the waiting period.
func Erase(r *gate.Request, o *kms.Object) (*gate.Change, error) {
	c := &gate.Change{Event: "object.erased"}
	if usage := r.View.IDs().ObjectUsage(o.Account, o.ID); r.View.Has(usage) {
		if err := c.Delete(r, usage, catalog.Fetch{}.Usage(refOf(o))); err != nil {
			return nil, err
		}
	}
	tombstone := &kms.Object{Schema: 1, Account: o.Account, Scope: o.Scope, ID: o.ID}
	return c, c.Destroy(r, r.View.IDs().Object(o.Account, o.ID), tombstone)
}
