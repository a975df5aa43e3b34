package peerunseal

import (
	"crypto/ecdh"
	"slices"

	"github.com/lockstep-kms/lockstep/internal/secret"
	"github.com/lockstep-kms/lockstep/seal"
	"github.com/lockstep-kms/lockstep/seal/tpm"
)

// In this package, a grant is a ciphertext that permits a node with a certain TPM to be unsealed by its peers. It is
// unrelated to grants on keys. It holds the wrapper key, which decrypts the root key, and is stored as the Key of a
// seal.Wrapper. It is encrypted under the keyring, so only an unsealed node can decrypt it.
//
//	+-------------------------+----------------+
//	| the TPM's public key 65 | wrapper key 32 |   aad = the node's name
//	+-------------------------+----------------+
const purposeGrant = "peer-unseal/grant/1"

func sealGrant(barrier *seal.Barrier, node string, public *ecdh.PublicKey, key []byte) ([]byte, error) {
	if barrier == nil {
		return nil, errSealed
	}
	plaintext := slices.Concat(public.Bytes(), key)
	defer secret.Wipe(plaintext)
	return barrier.SealToken(purposeGrant, []byte(node), plaintext)
}

// openGrant decrypts a grant and returns the TPM's public key and the wrapper key. The caller must wipe the wrapper
// key.
func openGrant(barrier *seal.Barrier, node string, grant []byte) (*ecdh.PublicKey, secret.Bytes, error) {
	if barrier == nil {
		return nil, nil, errSealed
	}
	plaintext, err := barrier.OpenToken(purposeGrant, []byte(node), grant)
	defer secret.Wipe(plaintext)
	if err != nil || len(plaintext) < tpm.PublicSize {
		return nil, nil, errNoGrant
	}
	public, err := ecdh.P256().NewPublicKey(plaintext[:tpm.PublicSize])
	if err != nil {
		return nil, nil, errNoGrant
	}
	return public, slices.Clone(plaintext[tpm.PublicSize:]), nil
}
