package objects

import (
	"crypto/rand"
	"reflect"
	"slices"
	"uuid"

	"github.com/lockstep-kms/lockstep/internal/limits"
	"github.com/lockstep-kms/lockstep/internal/secret"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/catalog"
	"github.com/lockstep-kms/lockstep/service/gate"
)

// formatRaw is KMIP's Key Format Type of the keys that a node generates.
const formatRaw = 1

func checkKeySize(bytes int) error {
	if bytes != 16 && bytes != 24 && bytes != 32 {
		return kms.Errorf(kms.CodeValidation, "An AES key must have 128, 192 or 256 bits.")
	}
	return nil
}

func generate(bytes int) *kms.Object {
	o := &kms.Object{Type: kms.SymmetricKeyObject, Format: formatRaw, Value: make(kms.Sensitive, bytes)}
	rand.Read(o.Value)
	return o
}

// admit gives a new object its id in a scope, if the account has room for it.
func admit(r *gate.Request, scope string, o *kms.Object) error {
	o.Schema = 1
	o.Account = r.Scope.Account
	o.Scope = scope
	o.ID = uuid.NewV4().String()
	if o.ImportedID != "" {
		o.ID = derivedID(scope, o.ImportedID)
	}
	o.Created = r.LogNow()
	r.NoteResource(o.ARN(r.Partition), typeObject)
	if err := checkRoom(r, catalog.ObjectSize(o)); err != nil {
		return err
	}
	return r.RequireBelow(r.View.IDs().ObjectsOf(o.Account), limits.Objects, "The account")
}

func checkRoom(r *gate.Request, growth int) error {
	used := r.View.Peek("changes that are under way may exceed the limit of bytes").SecretBytes(r.Scope.Account)
	if growth <= 0 || used+int64(growth) <= r.Limits().MaxSecretBytes {
		return nil
	}
	return limits.SecretBytes.Errorf("The account's secrets and KMIP objects use %d bytes, and this change would "+
		"exceed the limit. Have an operator raise limits.max_secret_bytes_per_account.", used)
}

func add(r *gate.Request, o *kms.Object) (*gate.Change, error) {
	if err := admit(r, r.Principal.KMIP.Scope, o); err != nil {
		return nil, err
	}
	c := &gate.Change{Event: "object.created", Answer: &kms.ObjectIDAnswer{ObjectID: o.KMIPID()}}
	return c, store(r, c, o)
}

func create(r *gate.Request, q *kms.CreateObjectRequest) (*gate.Change, error) {
	noteAttributes(r, &q.Attributes)
	if _, err := authorize(r, ""); err != nil {
		return nil, err
	}
	if err := checkKeySize(q.Bytes); err != nil {
		return nil, err
	}
	o := generate(q.Bytes)
	defer secret.Wipe(o.Value)
	o.Attributes = q.Attributes
	return add(r, o)
}

func register(r *gate.Request, q *kms.RegisterObjectRequest) (*gate.Change, error) {
	noteAttributes(r, &q.Attributes)
	scope, err := authorize(r, "")
	if err != nil {
		return nil, err
	}
	o := &kms.Object{Type: q.Type, Format: q.Format, SecretType: q.SecretType, Value: q.Value, Attributes: q.Attributes}
	if o.ImportedID = q.ImportedID; o.ImportedID != "" {
		return importObject(r, scope, o)
	}
	if id := registeredBefore(r, scope, o); id != "" {
		// The object is written again, so that the response waits for a second site as the lost one did.
		return edit(r, id, "object.created", func(*gate.Change, *kms.Object) error { return nil })
	}
	return add(r, o)
}

// registeredBefore returns the id of an object that equals o, or "". KMIP has no idempotency keys, so a Register whose
// response was lost comes again and meets its own name. Only a client who may read the value learns that it is equal.
func registeredBefore(r *gate.Request, scope string, o *kms.Object) string {
	named, err := r.View.NamedObject(r.Scope.Account, scope, o.Attributes.Name)
	if err != nil || named.Type != o.Type || named.Format != o.Format || named.SecretType != o.SecretType ||
		named.State > kms.ObjectActive || !reflect.DeepEqual(named.Attributes, o.Attributes) ||
		allow(r, kms.OpGetObject, named.ARN(r.Partition)) != nil {
		return ""
	}
	first, err := r.View.Object(named.Account, named.ID)
	if err != nil {
		return ""
	}
	defer secret.Wipe(first.Value)
	if !secret.Equal(first.Value, o.Value) {
		return ""
	}
	return first.KMIPID()
}

func rekey(r *gate.Request, q *kms.RekeyObjectRequest) (*gate.Change, error) {
	noteAttributes(r, &q.Attributes)
	if q.Offset != nil {
		r.Note("offset", q.Offset.String())
	}
	return edit(r, q.ObjectID, "object.rekeyed", func(c *gate.Change, old *kms.Object) error {
		if err := checkReplaceable(r, old); err != nil {
			return err
		}
		o := generate(len(old.Value))
		defer secret.Wipe(o.Value)
		o.Attributes = inherit(old, q, r.LogNow())
		o.Replaces = old.KMIPID()
		if err := admit(r, old.Scope, o); err != nil {
			return err
		}
		old.ReplacedBy = o.ID
		c.Answer = &kms.ObjectIDAnswer{ObjectID: o.ID}
		if o.Attributes.Name != old.Attributes.Name {
			return store(r, c, o)
		}
		old.Attributes.Name = ""
		return write(r, c, o) // The name is free once this change is made.
	})
}

// checkReplaceable refuses a repeated ReKey, which would report a key that lacks the name.
func checkReplaceable(r *gate.Request, old *kms.Object) error {
	if !isAES(old) {
		return kms.Errorf(kms.CodeInvalidState, "Only an AES key can be re-keyed.")
	}
	next, err := r.View.Object(old.Account, old.ReplacedBy)
	if err == nil {
		secret.Wipe(next.Value)
		if next.Destroyed != 0 {
			return nil
		}
	}
	return gate.RequireAbsent(err, "The object %s was already replaced by %s.", old.KMIPID(), old.ReplacedBy)
}

// inherit returns the attributes of the key that replaces old. The end of a revoked key is not inherited.
func inherit(old *kms.Object, q *kms.RekeyObjectRequest, now int64) kms.ObjectAttributes {
	a, given := old.Attributes, q.Attributes
	if old.Revocation.At != 0 || old.State > kms.ObjectActive && q.Offset == nil {
		a.Deactivation = 0
	}
	if q.Offset != nil {
		start := now + q.Offset.Milliseconds()
		if a.Activation != 0 && a.Deactivation != 0 {
			a.Deactivation += start - a.Activation
		}
		a.Activation = start
	}
	overwrite(&a, &given)
	a.Others = append(slices.DeleteFunc(slices.Clone(a.Others), func(one kms.ObjectAttribute) bool {
		return len(instancesOf(given.Others, one.Name)) > 0
	}), given.Others...)
	return a
}
