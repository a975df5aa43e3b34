package provider

import (
	"context"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"

	"github.com/lockstep-kms/lockstep/internal/secret"
	"github.com/lockstep-kms/lockstep/seal"
)

// Wrap generates a wrapping key, encrypts it with provider p, and wraps b's root key under it. The configuration c must
// belong to b's cluster. Wrap first verifies that the provider can decrypt the wrapping key again.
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
		return w, errors.New("the provider's decryption did not return the original plaintext")
	}
	w.Root, err = b.Wrap(key)
	return w, err
}

// Rewrap is like Wrap, after a rekey has replaced the configuration old. It fails unless p opens old's wrapper of the
// same name. A name alone proves nothing, because a TPM's key or a program's is named after the node.
func Rewrap(ctx context.Context, p Provider, b *seal.Barrier, old seal.Config) (seal.Wrapper, error) {
	w, err := Wrap(ctx, p, b, old)
	if err != nil {
		return seal.Wrapper{}, err
	}
	i := slices.IndexFunc(old.Wrappers, func(was seal.Wrapper) bool { return was.Name == w.Name })
	if i < 0 {
		return seal.Wrapper{}, fmt.Errorf("the provider's key %s was not registered", w.Name)
	}

	key, err := p.Decrypt(ctx, hex.EncodeToString(old.ClusterID[:]), w.Name, old.Wrappers[i].Key)
	if err != nil {
		return seal.Wrapper{}, err
	}
	defer key.Wipe()

	w.Made = old.Wrappers[i].Made // A rejoin goes by this date to find a removal in the other history.
	return w, b.ProveWrapper(old, old.Wrappers[i], key)
}

// Open decrypts a configuration's keys through one of its wrappers. The caller owns the Barrier.
func Open(ctx context.Context, p Provider, c seal.Config, w seal.Wrapper, allowUnlocked bool) (*seal.Barrier, error) {
	key, err := p.Decrypt(ctx, hex.EncodeToString(c.ClusterID[:]), w.Name, w.Key)
	if err != nil {
		return nil, err
	}
	defer key.Wipe()
	return c.Unwrap(w, key, allowUnlocked)
}
