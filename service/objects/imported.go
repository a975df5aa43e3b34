package objects

import (
	"crypto/sha256"
	"errors"

	"github.com/lockstep-kms/lockstep/internal/secret"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/catalog"
	"github.com/lockstep-kms/lockstep/service/gate"
)

// derivedID returns the ID of an imported object. It is a UUID of version 8, so it never equals a random one. Stored
// objects are found by it, so the derivation must never change.
func derivedID(scope, imported string) string {
	sum := sha256.Sum256([]byte(scope + "/" + imported))
	sum[6] = sum[6]&0x0f | 0x80
	sum[8] = sum[8]&0x3f | 0x80
	return kms.UUID([16]byte(sum[:]))
}

// resolve returns the ID of the object that a client means by id.
func resolve(r *gate.Request, id string) string {
	if client := r.Principal.KMIP; client != nil {
		if derived := derivedID(client.Scope, id); r.View.Has(r.View.IDs().Object(r.Scope.Account, derived)) {
			return derived
		}
	}
	return id
}

// importObject adds an object unless its id is in use in the scope, where it would replace or hide another value.
func importObject(r *gate.Request, scope string, o *kms.Object) (*gate.Change, error) {
	holder, err := r.View.Object(r.Scope.Account, resolve(r, o.ImportedID))
	if errors.Is(err, catalog.ErrNotFound) {
		return add(r, o)
	}
	if err != nil {
		return nil, err
	}
	secret.Wipe(holder.Value)
	switch {
	case holder.Scope != scope:
		return add(r, o)
	case holder.Destroyed != 0:
		return nil, kms.Errorf(kms.CodeAlreadyExists,
			"A destroyed object has this ID. To restore the object, run 'lockstep kmip restore %s'.", holder.ID)
	}
	return nil, kms.Errorf(kms.CodeAlreadyExists, "The scope %s already has an object with this ID.", scope)
}
