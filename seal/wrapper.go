package seal

import (
	"github.com/lockstep-kms/lockstep/internal/aead"
	"github.com/lockstep-kms/lockstep/kms"
)

// Bounds of wrappers.
const (
	MaxWrappers    = 8
	maxWrapperName = 1024 // bytes
	maxWrapperKey  = 1024
)

// Wrapper is a way to the root key beside the shares, for nodes that unseal themselves: the root key under a key that a provider keeps, which stands
// here as the provider encrypted it. Neither the provider nor who has a copy of the configuration opens anything alone.
type Wrapper struct {
	Name  string `cbor:"1,keyasint"` // of the provider's key
	Made  int64  `cbor:"2,keyasint"` // log time, ms
	Epoch uint64 `cbor:"3,keyasint"` // of the state that it was made for: in one that was restored or recovered since, shares have the first word
	Key   []byte `cbor:"4,keyasint"` // encrypted by the provider
	Root  []byte `cbor:"5,keyasint"` // root key under it
}

func (w *Wrapper) valid() bool {
	return w.Name != "" && len(w.Name) <= maxWrapperName && len(w.Key) > 0 && len(w.Key) <= maxWrapperKey && len(w.Root) == wrappedKey
}

// Wrap returns the root key under a key, for a Wrapper. Who may have that made has been Proven.
func (b *Barrier) Wrap(key []byte) ([]byte, error) {
	b.mu.RLock()
	defer b.mu.RUnlock()
	if b.now == nil {
		return nil, errSealed()
	}
	return aead.Seal(nil, key, labelWrapper, b.clusterID[:], nil, b.now.root)
}

// WithWrappers returns c, the Barrier's own, with these wrappers and no others.
func (b *Barrier) WithWrappers(c Config, all []Wrapper) (Config, error) {
	b.mu.RLock()
	defer b.mu.RUnlock()
	if b.now == nil {
		return Config{}, errSealed()
	}
	if c.verify(b.now.root) != nil { // a provider was asked, which takes a while
		return Config{}, kms.Errorf(kms.CodeConflict, "The cluster's keys were replaced meanwhile; nothing was changed.")
	}
	if len(all) > MaxWrappers {
		return Config{}, kms.Errorf(kms.CodeLimitExceeded, "The cluster has %d keys that unseal it, which is the limit: remove one first.", MaxWrappers)
	}
	c.Wrappers = all
	var err error
	c.MAC, err = c.mac(b.now.root)
	return c, err
}

// Unwrap opens everything in c by one of its wrappers, whose key the provider has decrypted. The caller owns the Barrier. The error is CodeUnavailable
// when that is not the key, or c does not verify.
func (c Config) Unwrap(w Wrapper, key []byte, allowUnlocked bool) (*Barrier, error) {
	return newBarrier(c, allowUnlocked, func(root []byte) error {
		if _, err := aead.Open(root[:0], key, labelWrapper, c.ClusterID[:], nil, w.Root); err != nil {
			return errConfig("the root key does not open with the key of %s", w.Name)
		}
		return nil
	})
}
