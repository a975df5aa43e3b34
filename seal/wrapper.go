package seal

import (
	"github.com/lockstep-kms/lockstep/internal/aead"
	"github.com/lockstep-kms/lockstep/internal/limits"
	"github.com/lockstep-kms/lockstep/kms"
)

// Limits on wrappers.
const (
	MaxWrappers    = limits.MaxUnsealKeys
	maxWrapperName = 1024 // bytes
	maxWrapperKey  = 1024
)

// Wrapper gives auto-unsealing nodes access to the root key without key shares. It holds two encrypted keys. A wrapping
// key encrypts the root key, and an auto-unseal provider (a key file, a TPM or a KMS) encrypts the wrapping key.
// Decrypting the root key takes both the provider and a copy of the seal configuration.
type Wrapper struct {
	Name string `cbor:"1,keyasint"` // name of the provider's key
	Made int64  `cbor:"2,keyasint"` // creation time in Unix milliseconds
	// Epoch is the cluster's epoch when the wrapper was created. A restore or recovery starts a new epoch, and nodes
	// ignore wrappers of other epochs. The cluster must then be unsealed with key shares.
	Epoch uint64 `cbor:"3,keyasint"`
	Key   []byte `cbor:"4,keyasint"` // the wrapping key, encrypted by the provider
	Root  []byte `cbor:"5,keyasint"` // the root key, encrypted under the wrapping key
}

func (w *Wrapper) valid() bool {
	return w.Name != "" && len(w.Name) <= maxWrapperName && len(w.Key) > 0 && len(w.Key) <= maxWrapperKey &&
		len(w.Root) == wrappedKeySize
}

// Wrap encrypts the root key under key, for use in a Wrapper. The requester must already have proven possession of the
// key shares.
func (b *Barrier) Wrap(key []byte) ([]byte, error) {
	b.mu.RLock()
	defer b.mu.RUnlock()
	if b.current == nil {
		return nil, errSealed()
	}
	return aead.Seal(nil, key, labelWrapper, b.clusterID[:], nil, b.current.rootKey)
}

// WithWrappers returns a copy of c with the given wrappers and a new MAC. c must have been made with this Barrier's
// root key.
func (b *Barrier) WithWrappers(c Config, all []Wrapper) (Config, error) {
	b.mu.RLock()
	defer b.mu.RUnlock()
	if b.current == nil {
		return Config{}, errSealed()
	}
	if c.verify(b.current.rootKey) != nil { // The keys may have been replaced during the slow call to the provider.
		return Config{}, kms.Errorf(kms.CodeConflict,
			"The cluster's keys were replaced during the operation; nothing was changed.")
	}
	if len(all) > MaxWrappers {
		return Config{}, limits.UnsealKeys.Errorf("The cluster has %d auto-unseal keys, which is the limit: remove "+
			"one first.", MaxWrappers)
	}
	c.Wrappers = all
	var err error
	c.MAC, err = c.mac(b.current.rootKey)
	return c, err
}

// Unwrap decrypts c's keys through wrapper w, given the wrapping key that the provider has decrypted. The caller owns
// the Barrier. The error is CodeUnavailable if key is wrong or c fails verification.
func (c Config) Unwrap(w Wrapper, key []byte, allowUnlocked bool) (*Barrier, error) {
	return newBarrier(c, allowUnlocked, func(root []byte) error {
		if _, err := aead.Open(root[:0], key, labelWrapper, c.ClusterID[:], nil, w.Root); err != nil {
			return errConfig("the root key cannot be decrypted with the key of %s", w.Name)
		}
		return nil
	})
}

// ProveWrapper is like Unwrap, but only checks the wrapping key. c may be an earlier configuration than the Barrier's.
func (b *Barrier) ProveWrapper(c Config, w Wrapper, key []byte) error {
	opened, err := c.Unwrap(w, key, b.allowUnlocked)
	if err == nil {
		opened.Wipe()
	}
	return err
}
