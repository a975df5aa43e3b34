package gate

import (
	"errors"

	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/catalog"
)

// MountedPath says how the Vault door has read a path. In a mount of KV version 1 every path names a secret, and only
// the gate knows the caller's mounts.
type MountedPath struct {
	Text string
	// AsVersion1 says that the call takes the path for a secret's name. It then needs such a mount, or fails with the
	// cause ErrNoMount. Any other call fails with ErrVersion1 if there is one.
	AsVersion1 bool
	// Mount is set by the gate to the mount of version 1, if there is one. It must not be modified.
	Mount *kms.Mount
}

// ErrVersion1 tells the door to call again with AsVersion1. Nothing was decided and no client sees the error, so only
// that second call is audited and counted.
var ErrVersion1 error = kms.Errorf(kms.CodeValidation, "The path is in a mount of KV version 1.")

// findVersion1Mount sets the mount of the call's path, and returns ErrVersion1 if the door has misread the path.
func (r *Request) findVersion1Mount() (err error) {
	p := r.Call.Path
	if p == nil {
		return nil
	}
	p.Mount, err = r.View.Version1MountOf(r.Scope.Account, p.Text)
	switch {
	case err == nil && !p.AsVersion1:
		return ErrVersion1
	case errors.Is(err, catalog.ErrNotFound):
		return nil
	case !p.AsVersion1 && !r.Op.Mutates: // A damaged record of a mount must not keep a database from its keys.
		return nil
	}
	return err
}
