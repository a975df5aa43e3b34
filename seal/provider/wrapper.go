package provider

import (
	"context"
	"crypto/rand"
	"encoding/hex"
	"errors"

	"github.com/lockstep-kms/lockstep/internal/secret"
	"github.com/lockstep-kms/lockstep/seal"
)

// Wrap has a provider keep a new key, which wraps the root key of b: c is its configuration. What the provider made of the key is read back first.
func Wrap(ctx context.Context, p Provider, b *seal.Barrier, c seal.Config) (w seal.Wrapper, err error) {
	key := make([]byte, keySize)
	defer secret.Wipe(key)
	rand.Read(key)
	cluster := hex.EncodeToString(c.ClusterID[:])
	if w.Name, w.Key, err = p.Encrypt(ctx, cluster, key); err != nil {
		return w, err
	}
	again, err := p.Decrypt(ctx, cluster, w.Name, w.Key)
	if err != nil {
		return w, err
	}
	defer again.Wipe()
	if !secret.Equal(again, key) {
		return w, errors.New("the provider decrypted something else than it had encrypted")
	}
	w.Root, err = b.Wrap(key)
	return w, err
}

// Open opens a configuration by one of its wrappers. The caller owns the Barrier.
func Open(ctx context.Context, p Provider, c seal.Config, w seal.Wrapper, allowUnlocked bool) (*seal.Barrier, error) {
	key, err := p.Decrypt(ctx, hex.EncodeToString(c.ClusterID[:]), w.Name, w.Key)
	if err != nil {
		return nil, err
	}
	defer key.Wipe()
	return c.Unwrap(w, key, allowUnlocked)
}
