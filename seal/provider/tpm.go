package provider

import (
	"context"
	"errors"

	"github.com/lockstep-kms/lockstep/internal/secret"
	"github.com/lockstep-kms/lockstep/seal/tpm"
)

const labelTPM = "lockstep/seal/tpm/1 " // followed by the cluster's id

// inTPM has its key in the TPM of one node. The key is named after the node, so that of a new mainboard takes the place of the old one.
type inTPM struct {
	name string
	key  tpm.Key
}

// Clusters implements Provider.
func (inTPM) Clusters(context.Context) []string { return nil }

// Encrypt implements Provider.
func (t inTPM) Encrypt(ctx context.Context, cluster string, key []byte) (string, []byte, error) {
	public, err := t.key.Public(ctx)
	if err != nil {
		return "", nil, err
	}
	ciphertext, err := tpm.Encrypt(public, labelTPM+cluster, key)
	return t.name, ciphertext, err
}

// Decrypt implements Provider.
func (t inTPM) Decrypt(ctx context.Context, cluster, name string, ciphertext []byte) (secret.Bytes, error) {
	if name != t.name {
		return nil, ErrOtherKey
	}
	key, err := tpm.Decrypt(ctx, t.key, labelTPM+cluster, ciphertext)
	if errors.Is(err, tpm.ErrOtherKey) {
		return nil, ErrOtherKey
	}
	return key, err
}
