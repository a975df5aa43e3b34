package catalog

import (
	"slices"
	"time"

	"github.com/lockstep-kms/lockstep/kms"
)

// MaterialUse is the last call of one kind, on one node, that a retirement of the material refuses or would refuse.
type MaterialUse struct {
	UseKind
	At        int64    `cbor:"3,keyasint"` // Unix milliseconds
	Principal string   `cbor:"4,keyasint"`
	RequestID string   `cbor:"5,keyasint"`
	EventID   [16]byte `cbor:"6,keyasint"`
	Operation string   `cbor:"7,keyasint"` // absent from release 8
}

// UseKind names a material, and what a call has done with it. At most one flag is set, and none for a decryption.
type UseKind struct {
	Material  string `cbor:"1,keyasint"`
	ReEncrypt bool   `cbor:"2,keyasint,omitempty"`
	Requested bool   `cbor:"8,keyasint,omitempty"` // The caller chose the version to encrypt or compute an HMAC.
	Refused   bool   `cbor:"9,keyasint,omitempty"` // The version was retired.
}

// NoteMaterialUse replaces the last use of the same kind. The key's record thus bounds the memory.
func (k *Key) NoteMaterialUse(use MaterialUse) {
	u := k.tracker()
	u.mu.Lock()
	defer u.mu.Unlock()

	for i, last := range slices.Backward(u.materials) {
		if last.UseKind == use.UseKind {
			u.materials[i] = use
			return
		}
	}
	u.materials = append(u.materials, use)
}

// MaterialUses returns the last uses of the key's materials on this node; see View.UnsealedFor.
func (k *Key) MaterialUses() []MaterialUse {
	u := k.handles.use.Load()
	if u == nil {
		return nil
	}

	u.mu.Lock()
	defer u.mu.Unlock()
	return slices.Clone(u.materials)
}

// KeyUse converts u to the form in which other uses are kept.
func (u MaterialUse) KeyUse() kms.KeyUse {
	return kms.KeyUse{Operation: u.Operation, At: u.At, EventID: kms.KeyIDFromBytes(u.EventID), RequestID: u.RequestID,
		Principal: u.Principal}
}

// UnsealedFor returns for how long this node has recorded uses.
func (v *View) UnsealedFor() time.Duration { return time.Since(v.session.began) }
