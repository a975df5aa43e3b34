// Package objects implements the operations on the objects of KMIP's clients. An object is a secret with attributes
// and a state. It is a kind of record of its own, so no operation on keys, secrets or mounts can reach it, and none of
// these operations can reach those. api/kmip/DESIGN.md has the rules and their reasons.
package objects

import (
	"strings"

	"github.com/lockstep-kms/lockstep/audit"
	"github.com/lockstep-kms/lockstep/auth"
	"github.com/lockstep-kms/lockstep/internal/secret"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/catalog"
	"github.com/lockstep-kms/lockstep/service/gate"
)

// Bind registers the handlers for the operations on objects.
func Bind(t *gate.Table) {
	newID := gate.AuditResponse(func(_ *gate.Request, a *kms.ObjectIDAnswer) []audit.Pair {
		return audit.Texts("objectId", a.ObjectID)
	})
	t.Handlers[kms.OpQueryKMIP] = gate.Read(nil, query)
	t.Handlers[kms.OpGetObject] = gate.Read(nil, get)
	t.Handlers[kms.OpGetObjectAttributes] = gate.Read(nil, getAttributes)
	t.Handlers[kms.OpLocateObjects] = gate.Read(nil, locate)
	t.Handlers[kms.OpEncryptWithObject] = gate.Read(nil, encrypt)
	t.Handlers[kms.OpDecryptWithObject] = gate.Read(nil, decrypt)
	t.Handlers[kms.OpCreateObject] = gate.Write(nil, create, noReplay, newID, gate.Grows)
	t.Handlers[kms.OpRegisterObject] = gate.Write(nil, register, noReplay, newID, gate.Grows)
	t.Handlers[kms.OpRekeyObject] = gate.Write(nil, rekey, noReplay, newID, gate.Grows)
	t.Handlers[kms.OpSetObjectAttribute] = gate.Write(nil, setAttribute, noReplay, gate.Grows)
	t.Handlers[kms.OpActivateObject] = gate.Write(nil, activate, noReplay)
	t.Handlers[kms.OpRevokeObject] = gate.Write(nil, revoke, noReplay)
	t.Handlers[kms.OpDestroyObject] = gate.Write(nil, destroy, noReplay)
	t.Irreplaceable(nil, kms.OpCreateObject, kms.OpRegisterObject, kms.OpRekeyObject)
	t.Irreplaceable(nil, kms.OpSetObjectAttribute, kms.OpActivateObject) // A client finds and accepts its key by these.

	t.Handlers[kms.OpListObjects] = gate.Read(nil, list)
	t.Handlers[kms.OpRestoreObject] = gate.Write(nil, restore, replayEntry)
	t.Handlers[kms.OpRenameObject] = gate.Write(nil, rename, replayEntry)
	t.Handlers[kms.OpDeactivateObject] = gate.Write(nil, deactivate, replayEntry)
	t.Handlers[kms.OpGenerateObject] = gate.Write(nil, generateInScope, replayGenerated, gate.Grows)
	t.Irreplaceable(nil, kms.OpGenerateObject)
	t.QuestionHandlers[questionFetches] = gate.NewQuestionHandler(answerFetches)
	for op, h := range t.Handlers {
		if strings.HasPrefix(op.Action, "kmip:") {
			h.NoteSubject = noteSubject
		}
	}
}

func noteSubject(r *gate.Request) {
	scope := "*"
	if r.Principal != nil && r.Principal.KMIP != nil {
		scope = r.Principal.KMIP.Scope
	}
	if ref, _ := kms.ParseKeyRef(gate.FieldOf[string](r.Call.Request, "ObjectID")); ref.ID != "" {
		r.NoteResource(kms.ObjectARN(r.Partition, r.Scope.Account, scope, ref.ID), typeObject)
	}
}

// typeObject is the resource type of an object in audit records.
const typeObject = gate.TypeObject

func noReplay(*gate.Request, *gate.Records) (any, error) {
	return nil, kms.Errorf(kms.CodeInvalidRequest, "KMIP does not support idempotency keys.")
}

func allow(r *gate.Request, op *kms.Operation, arn string) error {
	return r.Allow(&auth.Query{Action: op.Action, Resource: arn, ResourceAccount: r.Scope.Account}, gate.Facts{})
}

// authorize checks that the caller is a KMIP client who may act on an object, or on its scope if id is empty. It
// returns the client's scope, which no policy can widen.
func authorize(r *gate.Request, id string) (scope string, err error) {
	if r.Principal.KMIP == nil {
		return "", r.Denied(r.Op.Action, "*")
	}
	scope = r.Principal.KMIP.Scope
	arn := kms.ObjectARN(r.Partition, r.Scope.Account, scope, id)
	r.NoteResource(arn, typeObject)
	return scope, allow(r, r.Op, arn)
}

// find authorizes a client's request and returns its object. The caller wipes the value.
func find(r *gate.Request, id string) (*kms.Object, error) {
	own := resolve(r, id)
	scope, err := authorize(r, own)
	if err != nil {
		return nil, err
	}
	o, err := r.View.Object(r.Scope.Account, own)
	if err == nil && (o.Scope != scope || o.Destroyed != 0) {
		secret.Wipe(o.Value)
		err = catalog.ErrNotFound
	}
	if err != nil {
		return nil, gate.NotFound(err, "The scope %s has no object %s.", scope, kms.Printable(id))
	}
	return o, nil
}

// edit returns the change that stores a client's object after apply has changed it.
func edit(r *gate.Request, id, event string, apply func(*gate.Change, *kms.Object) error) (*gate.Change, error) {
	o, err := find(r, id)
	if err != nil {
		return nil, err
	}
	defer secret.Wipe(o.Value)
	o.State = o.StateAt(r.LogNow())
	c := &gate.Change{Event: event, Answer: &kms.ObjectIDAnswer{ObjectID: id}}
	if err := apply(c, o); err != nil {
		return nil, err
	}
	return c, store(r, c, o)
}

// store adds the write of an object to c, unless another object has its name.
func store(r *gate.Request, c *gate.Change, o *kms.Object) error {
	if err := r.View.CheckObjectName(o); err != nil {
		return err
	}
	return write(r, c, o)
}

func write(r *gate.Request, c *gate.Change, o *kms.Object) error {
	if err := CheckAttributes(&o.Attributes); err != nil {
		return err
	}
	o.Changed = r.LogNow()
	o.State = o.StateAt(o.Changed)
	return c.Put(r, r.View.IDs().Object(o.Account, o.ID), o)
}

func errState(o *kms.Object, consequence string) error {
	return kms.Errorf(kms.CodeInvalidState, "The object %s is %s, so %s.", o.KMIPID(), o.State, consequence)
}
