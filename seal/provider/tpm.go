package provider

import (
	"context"
	"errors"

	"github.com/lockstep-kms/lockstep/internal/secret"
	"github.com/lockstep-kms/lockstep/seal/tpm"
)

const labelTPM = "lockstep/seal/tpm/1 " // followed by the cluster's id

// tpmProvider is a Provider whose key is in one node's TPM. The key's name is derived from the node's name, not from
// the TPM. When the node gets a new TPM, adding the new key therefore overwrites the cluster's entry for the old key.
type tpmProvider struct {
	name string
	key  tpm.Key
}

// Clusters implements Provider.
func (tpmProvider) Clusters(context.Context) []string { return nil }

// Encrypt implements Provider.
func (t tpmProvider) Encrypt(ctx context.Context, cluster string, key []byte) (string, []byte, error) {
	public, err := t.key.Public(ctx)
	if err != nil {
		return "", nil, err
	}
	ciphertext, err := tpm.Encrypt(public, labelTPM+cluster, key)
	return t.name, ciphertext, err
}

// Decrypt implements Provider.
func (t tpmProvider) Decrypt(ctx context.Context, cluster, name string, ciphertext []byte) (secret.Bytes, error) {
	if name != t.name {
		return nil, ErrOtherKey
	}
	key, err := tpm.Decrypt(ctx, t.key, labelTPM+cluster, ciphertext)
	if errors.Is(err, tpm.ErrOtherKey) {
		return nil, ErrOtherKey
	}
	return key, err
}
