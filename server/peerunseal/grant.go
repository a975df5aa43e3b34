package peerunseal

import (
	"crypto/ecdh"
	"slices"

	"github.com/lockstep-kms/lockstep/internal/secret"
	"github.com/lockstep-kms/lockstep/seal"
	"github.com/lockstep-kms/lockstep/seal/tpm"
)

// A grant says that a node with this TPM may have a wrapper key. It is the Key of a seal.Wrapper, and a token: only an unsealed node opens it.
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

// openGrant returns what sealGrant was given. The caller wipes the key.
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
