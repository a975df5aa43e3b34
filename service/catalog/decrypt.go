package catalog

import (
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/material"
)

// Decrypt calls the function open with each material of a key version until a call succeeds. It returns the plaintext
// and that material. It returns ErrNotFound if the key has no such version. A function that verifies a signature or a
// MAC is called in the same way.
//
// A version can have several materials after two copies of the cluster are merged, such as the original and a restored
// backup. This happens if each copy rotated the key. Trying each material is safe, because a ciphertext decrypts only
// with the material that encrypted it.
func (v *View) Decrypt(k *Key, version uint32, open func(*material.Key) ([]byte, error)) ([]byte, kms.Material, error) {
	return v.DecryptAt(v.LogTime, k, version, open)
}

// DecryptAt is like Decrypt, but asks the given clock whether merged material has expired. The time of the log stands
// still at a node that is cut off.
func (v *View) DecryptAt(now func() int64, k *Key, version uint32, open func(*material.Key) ([]byte, error)) (
	[]byte, kms.Material, error) {
	v.readKey(k)
	var plaintext []byte
	var opened *material.Key
	err := ErrNotFound
	own, has := k.MaterialVersion(version)
	if has {
		if opened, err = v.Material(k, version); err == nil {
			plaintext, err = open(opened)
		}
	}
	var expired *kms.Material
	for i := 0; i < len(k.Merged) && needsOtherMaterial(err); i++ {
		m := k.Merged[i]
		if m.Version != version {
			continue
		}
		if m.Missing || m.Expires > 0 && now() >= m.Expires {
			expired = &k.Merged[i]
			continue
		}
		if opened, err = v.mergedMaterial(k, m); err != nil {
			break
		}
		if plaintext, err = open(opened); err == nil {
			return plaintext, m, nil
		}
	}
	switch {
	case expired != nil && (err == ErrNotFound || kms.CodeOf(err) == kms.CodeInvalidCiphertext):
		err = kms.Errorf(kms.CodeInvalidCiphertext, "The ciphertext uses version %d of key %s. The key material %s "+
			"has expired or was deleted. That material was added to the version when a backup or another node's data "+
			"was merged into the cluster. Import the material again with 'lockstep key import'.",
			version, k.ARN, expired.ID)
	case err == ErrNotFound && k.ImportsRotations():
		return v.decryptSkipped(k, version, open)
	}
	return plaintext, own, err
}

// decryptSkipped tries the later versions of an imported key on a ciphertext whose version number the key has skipped.
// The owner may have imported the material of a lost history again, which gave it a new number.
func (v *View) decryptSkipped(k *Key, version uint32, open func(*material.Key) ([]byte, error)) (
	[]byte, kms.Material, error) {
	for _, m := range k.AllMaterials() {
		if m.Version <= version {
			continue
		}
		opened, err := v.Material(k, m.Version)
		var plaintext []byte
		if err == nil {
			plaintext, err = open(opened)
		}
		if !needsOtherMaterial(err) {
			return plaintext, m, err
		}
	}
	return nil, kms.Material{}, ErrNotFound
}

// needsOtherMaterial reports whether err means that the material did not make the ciphertext, signature or MAC.
func needsOtherMaterial(err error) bool {
	code := kms.CodeOf(err)
	return err == ErrNotFound || code == kms.CodeInvalidCiphertext || code == kms.CodeInvalidSignature ||
		code == kms.CodeInvalidMac
}

// mergedMaterial is like Material, but for an element of k.Merged.
func (v *View) mergedMaterial(k *Key, m kms.Material) (*material.Key, error) {
	if one := k.handles.find(m.Version, m.ID); one != nil && one.err == nil {
		return one.material, nil
	}
	return v.session.openMaterial(v.state, k, m, m.ID)
}
