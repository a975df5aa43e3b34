package catalog

import (
	"slices"
	"time"

	"github.com/lockstep-kms/lockstep/kms"
)

// Decryption is the last decryption, or the last re-encryption, with one material of a key on one node.
type Decryption struct {
	Material  string   `cbor:"1,keyasint"`
	ReEncrypt bool     `cbor:"2,keyasint,omitempty"`
	At        int64    `cbor:"3,keyasint"` // Unix milliseconds
	Principal string   `cbor:"4,keyasint"`
	RequestID string   `cbor:"5,keyasint"`
	EventID   [16]byte `cbor:"6,keyasint"`
}

// NoteDecryption replaces the last decryption of the same kind and material. The key's record thus bounds the memory.
func (k *Key) NoteDecryption(d Decryption) {
	u := k.tracker()
	u.mu.Lock()
	defer u.mu.Unlock()

	for i, last := range slices.Backward(u.decryptions) {
		if last.Material == d.Material && last.ReEncrypt == d.ReEncrypt {
			u.decryptions[i] = d
			return
		}
	}
	u.decryptions = append(u.decryptions, d)
}

// Decryptions returns the last decryptions with the key's materials on this node; see View.UnsealedFor.
func (k *Key) Decryptions() []Decryption {
	u := k.handles.use.Load()
	if u == nil {
		return nil
	}

	u.mu.Lock()
	defer u.mu.Unlock()
	return slices.Clone(u.decryptions)
}

// Use converts d to the form in which other uses are kept.
func (d Decryption) Use(operation string) kms.KeyUse {
	return kms.KeyUse{Operation: operation, At: d.At, EventID: kms.KeyIDFromBytes(d.EventID), RequestID: d.RequestID,
		Principal: d.Principal}
}

// UnsealedFor returns for how long this node has recorded uses.
func (v *View) UnsealedFor() time.Duration { return time.Since(v.session.began) }
