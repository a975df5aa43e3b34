package client

import (
	"context"
	"encoding/hex"

	"github.com/lockstep-kms/lockstep/kms"
)

// AEAD encrypts and decrypts with one symmetric key. It implements Tink's AEADWithContext, and each side can decrypt
// the ciphertexts of Tink's AWS KMS integration. It is safe for concurrent use.
//
// Each call is a request, so a plaintext has 1 to 4,096 bytes, unless the cluster has a higher limit. For larger data,
// pass the AEAD to NewKMSEnvelopeAEADWithContext in Tink's package aead.
//
// The associated data of a direct call becomes the encryption context {"associatedData": HEX}, which has room for 4,086
// bytes. It appears in the audit log, so keep secrets out of it.
type AEAD struct {
	client *Client
	keyID  string
}

// AEAD returns an AEAD for a key. It does not connect.
//
// Use the key's ARN. Decryption accepts only ciphertexts of the key that keyID names at that time, so moving an alias
// to another key makes the earlier ciphertexts fail with [kms.CodeIncorrectKey]. Rotating the key has no such effect.
func (c *Client) AEAD(keyID string) *AEAD { return &AEAD{client: c, keyID: keyID} }

// EncryptWithContext encrypts plaintext, and binds the ciphertext to associatedData, which may be empty.
func (a *AEAD) EncryptWithContext(ctx context.Context, plaintext, associatedData []byte) ([]byte, error) {
	answer, err := a.client.Encrypt(ctx,
		&kms.EncryptRequest{KeyID: a.keyID, Plaintext: plaintext, EncryptionContext: contextOf(associatedData)})
	if err != nil {
		return nil, err
	}
	return answer.CiphertextBlob, nil
}

// DecryptWithContext decrypts a ciphertext of the same key and the same associatedData.
func (a *AEAD) DecryptWithContext(ctx context.Context, ciphertext, associatedData []byte) ([]byte, error) {
	if a.keyID == "" { // Decrypt would accept any key.
		return nil, kms.Errorf(kms.CodeValidation, "KeyID is missing or malformed.")
	}
	answer, err := a.client.Decrypt(ctx,
		&kms.DecryptRequest{KeyID: a.keyID, CiphertextBlob: ciphertext, EncryptionContext: contextOf(associatedData)})
	if err != nil {
		return nil, err
	}
	return answer.Plaintext, nil
}

func contextOf(associatedData []byte) map[string]string {
	if len(associatedData) == 0 {
		return nil
	}
	return map[string]string{"associatedData": hex.EncodeToString(associatedData)}
}
