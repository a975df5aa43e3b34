package seal

import (
	"crypto/rand"
	"encoding/binary"
	"maps"
	"slices"

	"github.com/lockstep-kms/lockstep/internal/aead"
	"github.com/lockstep-kms/lockstep/internal/limits"
	"github.com/lockstep-kms/lockstep/internal/secret"
	"github.com/lockstep-kms/lockstep/kms"
)

// Prove checks that the given key shares reach the threshold of c, and that c is the cluster's configuration. It
// returns the same errors as Config.Open.
func (b *Barrier) Prove(c Config, shares []string) error {
	again, err := c.Open(shares, b.allowUnlocked)
	if err == nil {
		again.Wipe()
		err = b.Verify(c)
	}
	return err
}

// Rekey creates a configuration to replace c, the Barrier's current configuration. The caller must first check the
// requester's key shares with Prove. The new configuration has a new unseal key with new shares, and a new root key.
// Its keyring has one more key, which will encrypt new records. The old shares cannot decrypt any of the new keys.
//
// If sharesOnly is true, the root key and the keyring are kept, so c's shares can still recover them from any copy of
// c. The index key, which derives record ids, is always kept. c stays valid until the new Config replaces it. The
// caller must hand out the shares and then wipe them. Rekey returns the same errors as Initialize.
func (b *Barrier) Rekey(c Config, p Params, sharesOnly bool) (Config, []secret.Bytes, error) {
	p.AllowUnlocked = b.allowUnlocked
	if err := checkSplit(p.Threshold, p.Shares, p.AllowSingle); err != nil {
		return Config{}, nil, err
	}
	b.mu.RLock()
	defer b.mu.RUnlock()
	if b.current == nil {
		return Config{}, nil, errSealed()
	}
	if err := c.verify(b.current.rootKey); err != nil {
		return Config{}, nil, err
	}
	keyring := b.current.keyring()
	if !sharesOnly && len(b.current.keysByTerm) == maxTerms {
		return Config{}, nil, limits.KeyringTerms.Errorf("The keyring has %d terms (generations of internal "+
			"encryption keys), which is the limit.", maxTerms)
	}
	// unseal key | root key | keyring
	mem, err := secret.NewLocked(2*keySize+len(keyring)+keyringEntrySize, p.AllowUnlocked)
	if err != nil {
		return Config{}, nil, errMemory(err)
	}
	defer mem.Close()
	unsealKey, root, grown := mem.Bytes()[:keySize], mem.Bytes()[keySize:2*keySize], mem.Bytes()[2*keySize:]
	rand.Read(unsealKey)

	next := Config{Schema: configSchema, ClusterID: c.ClusterID, Threshold: uint8(p.Threshold), Shares: uint8(p.Shares), Activated: true}
	rand.Read(next.SetID[:])
	rand.Read(next.ShareSalt[:])
	shares := next.issueShares(unsealKey)
	if sharesOnly {
		next.WrappedKeyring, next.WrappedIndexKey = c.WrappedKeyring, c.WrappedIndexKey
		if next.WrappedRoot, err = aead.Seal(nil, unsealKey, labelRoot, next.rootInfo(), nil,
			b.current.rootKey); err == nil {
			next.MAC, err = next.mac(b.current.rootKey)
		}
	} else {
		rand.Read(root)
		addTerm(grown, keyring)
		err = next.wrap(unsealKey, root, b.current.indexKey, grown)
	}
	if err != nil {
		for _, s := range shares {
			s.Wipe()
		}
		return Config{}, nil, err
	}
	return next, shares, nil
}

// addTerm copies the keyring into the buffer grown, which must be one entry longer. It fills the extra entry with a
// random key under the next term (key number), and makes that key the active key.
func addTerm(grown, keyring []byte) {
	copy(grown, keyring)
	entry := grown[len(keyring):]
	term := binary.BigEndian.Uint32(keyring[len(keyring)-keyringEntrySize:]) + 1
	binary.BigEndian.PutUint32(entry, term)
	rand.Read(entry[4:])
	binary.BigEndian.PutUint32(grown[1:], term)
}

// Retire returns a copy of c with only the active key in its keyring. c must be the Barrier's current configuration.
// Call it once nothing is encrypted under the older keyring keys. The shares and all other keys stay the same. Passing
// the result to Follow wipes the older keys from memory. If the keyring has only one key, Retire returns c.
func (b *Barrier) Retire(c Config) (Config, error) {
	b.mu.RLock()
	defer b.mu.RUnlock()
	if b.current == nil {
		return Config{}, errSealed()
	}
	if err := c.verify(b.current.rootKey); err != nil || len(b.current.keysByTerm) == 1 {
		return c, err
	}
	mem, err := secret.NewLocked(keyringHeaderSize+keyringEntrySize, b.allowUnlocked)
	if err != nil {
		return Config{}, errMemory(err)
	}
	defer mem.Close()
	keyring := mem.Bytes()
	copy(keyring, b.current.keyring()[:keyringHeaderSize])
	binary.BigEndian.PutUint32(keyring[keyringHeaderSize:], b.current.activeTerm)
	copy(keyring[keyringHeaderSize+4:], b.current.keysByTerm[b.current.activeTerm])
	if c.WrappedKeyring, err = aead.Seal(nil, b.current.rootKey, labelKeyring, c.ClusterID[:], nil,
		keyring); err == nil {
		c.MAC, err = c.mac(b.current.rootKey)
	}
	return c, err
}

// OldestTerm returns the number (term) of the oldest key in the Barrier's keyring, or 0 after Wipe.
func (b *Barrier) OldestTerm() uint32 {
	b.mu.RLock()
	defer b.mu.RUnlock()
	if b.current == nil {
		return 0
	}
	return slices.Min(slices.Collect(maps.Keys(b.current.keysByTerm)))
}

// Prepare uses a threshold of c's shares to decrypt c's keys. c is the configuration that a rekey is about to install.
// Prepare stores the keys until Follow switches to them. In the meantime, the Barrier can already decrypt data that was
// encrypted under them. Prepare returns the same errors as Config.Open, and CodeUnavailable if c lacks a key that is in
// use.
func (b *Barrier) Prepare(c Config, shares []string) error {
	opened, err := c.Open(shares, b.allowUnlocked)
	if err != nil {
		return err
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	r := opened.current
	if b.current == nil {
		err = errSealed()
	} else if c.ClusterID != b.clusterID || !r.hasAllKeysOf(b.current) {
		err = errConfig("the new configuration lacks a key that is in use")
	}
	if err != nil {
		r.wipe()
		return err
	}
	b.next.wipe()
	b.next = r
	return nil
}

// hasAllKeysOf reports whether r has the index key and all keyring keys of the given key set.
func (r *keySet) hasAllKeysOf(now *keySet) bool {
	for term, key := range now.keysByTerm {
		if !secret.Equal(key, r.keysByTerm[term]) {
			return false
		}
	}
	return secret.Equal(now.indexKey, r.indexKey)
}

// Forget wipes the keys that Prepare stored.
func (b *Barrier) Forget() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.next.wipe()
	b.next = nil
}

// Follow switches to the keys of c, the cluster's new configuration. c must have been made with the current root key or
// with the root key that Prepare stored. Otherwise Follow returns CodeShareSuperseded, and the node must be unsealed
// with c's shares before it can decrypt new data.
func (b *Barrier) Follow(c Config) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.current == nil {
		return errSealed()
	}
	if c.verify(b.current.rootKey) != nil {
		if b.next == nil || c.verify(b.next.rootKey) != nil {
			return kms.Errorf(kms.CodeShareSuperseded, "A newer set of key shares has replaced the set that unsealed "+
				"this node. Unseal the node with the new shares.")
		}
		b.switchKeys(b.next)
		b.next = nil
	}
	if string(c.WrappedKeyring) == string(b.current.wrappedKeyring) {
		return nil
	}
	r, err := openKeySet(c, b.allowUnlocked, func(root []byte) error { copy(root, b.current.rootKey); return nil })
	if err != nil {
		return err
	}
	b.switchKeys(r)
	return nil
}
