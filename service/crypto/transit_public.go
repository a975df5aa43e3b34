package crypto

import (
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/gate"
	"github.com/lockstep-kms/lockstep/service/material"
)

type (
	// TransitPublicKeysRequest is the Vault door's request for GetPublicKey.
	TransitPublicKeysRequest struct {
		KeyID   string `is:"required,Key"`
		Version int    // 0 for all versions that are not retired, or LatestVersion
		// EncryptionContext holds only kms.VaultContext, which selects the key pair of a derived Ed25519 key.
		EncryptionContext map[string]string `is:"Context"`
	}

	// TransitPublicKeys holds the public keys of a key's versions.
	TransitPublicKeys struct {
		KeyARN   string
		Spec     kms.KeySpec
		Type     string            // kms.Transit.Type, if the key has one
		Versions map[uint32][]byte // DER SubjectPublicKeyInfo
	}
)

// LatestVersion selects the current version in a TransitPublicKeysRequest.
const LatestVersion = -1

func transitPublicKeys(r *gate.Request, q *TransitPublicKeysRequest) (any, error) {
	k, err := usableKey(r)
	if err != nil {
		return nil, err
	}
	if spec, known := k.Spec.Spec(); !known || !spec.Asymmetric {
		return nil, kms.Errorf(kms.CodeUnsupported, "A key of spec %s has no public key.", k.Spec)
	}
	var context []byte
	if derivesSigningKeys(k) {
		if context, err = signingContext(k, q.EncryptionContext); err != nil {
			return nil, err
		}
	}
	wanted := q.Version
	if wanted == LatestVersion {
		wanted = int(k.Current().Version)
	}
	publicKey := func(m *material.Key) ([]byte, error) { return withSigner(m, context, (*material.Key).PublicKey) }
	answer := &TransitPublicKeys{KeyARN: k.ARN, Spec: k.Spec, Versions: map[uint32][]byte{}}
	if k.Transit != nil {
		answer.Type = k.Transit.Type
	}
	for _, entry := range k.ListedVersions() {
		if n := int(entry.Version); n < k.MinDecryption || entry.Waits() || wanted != 0 && n != wanted {
			continue
		}
		answer.Versions[entry.Version], _, err = r.View.Decrypt(k, entry.Version, publicKey)
		if err != nil {
			return nil, err
		}
	}
	if len(answer.Versions) == 0 {
		return nil, errNoVersion(r, k, wanted)
	}
	return answer, nil
}
