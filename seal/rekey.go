package seal

import (
	"crypto/rand"
	"encoding/binary"
	"maps"
	"slices"

	"github.com/lockstep-kms/lockstep/internal/aead"
	"github.com/lockstep-kms/lockstep/internal/secret"
	"github.com/lockstep-kms/lockstep/kms"
)

// Prove refuses who does not have a threshold of the shares of c, the cluster's configuration. Errors are those of Config.Open.
func (b *Barrier) Prove(c Config, shares []string) error {
	again, err := c.Open(shares, b.allowUnlocked)
	if err == nil {
		again.Wipe()
		err = b.Verify(c)
	}
	return err
}

// Rekey makes the configuration that is to follow c, the Barrier's own, for who has Proven that he may: new shares of a new unseal key, a new root key, and a
// keyring with one more term, which becomes the active one. Nothing of that is wrapped by a key that c's shares open. With
// sharesOnly root key and keyring stay, and c's shares go on opening them in any copy of c. The index key always stays, since
// ids are made with it. c is valid until the new Config takes its place. The caller hands the shares out and wipes them. Errors are
// those of Initialize.
func (b *Barrier) Rekey(c Config, p Params, sharesOnly bool) (Config, []secret.Bytes, error) {
	p.AllowUnlocked = b.allowUnlocked
	if err := checkSplit(p.Threshold, p.Shares, p.AllowSingle); err != nil {
		return Config{}, nil, err
	}
	b.mu.RLock()
	defer b.mu.RUnlock()
	if b.now == nil {
		return Config{}, nil, errSealed()
	}
	if err := c.verify(b.now.root); err != nil {
		return Config{}, nil, err
	}
	keyring := b.now.keyring()
	if !sharesOnly && len(b.now.terms) == maxTerms {
		return Config{}, nil, kms.Errorf(kms.CodeLimitExceeded, "The keyring has %d terms, which is the limit.", maxTerms)
	}
	mem, err := secret.NewLocked(2*keySize+len(keyring)+keyringEntry, p.AllowUnlocked) // unseal key | root key | keyring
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
		if next.WrappedRoot, err = aead.Seal(nil, unsealKey, labelRoot, next.rootInfo(), nil, b.now.root); err == nil {
			next.MAC, err = next.mac(b.now.root)
		}
	} else {
		rand.Read(root)
		addTerm(grown, keyring)
		err = next.wrap(unsealKey, root, b.now.index, grown)
	}
	if err != nil {
		for _, s := range shares {
			s.Wipe()
		}
		return Config{}, nil, err
	}
	return next, shares, nil
}

// addTerm fills grown, which is one entry longer, with keyring and a new term that is the active one.
func addTerm(grown, keyring []byte) {
	copy(grown, keyring)
	entry := grown[len(keyring):]
	term := binary.BigEndian.Uint32(keyring[len(keyring)-keyringEntry:]) + 1
	binary.BigEndian.PutUint32(entry, term)
	rand.Read(entry[4:])
	binary.BigEndian.PutUint32(grown[1:], term)
}

// Retire returns what follows c, the Barrier's own, when nothing is sealed under the other terms any more: its keyring has the active one alone.
// Shares, root key and index key stay. A Barrier that follows it has wiped the keys of the others. It is c itself when there are none.
func (b *Barrier) Retire(c Config) (Config, error) {
	b.mu.RLock()
	defer b.mu.RUnlock()
	if b.now == nil {
		return Config{}, errSealed()
	}
	if err := c.verify(b.now.root); err != nil || len(b.now.terms) == 1 {
		return c, err
	}
	mem, err := secret.NewLocked(keyringHeader+keyringEntry, b.allowUnlocked)
	if err != nil {
		return Config{}, errMemory(err)
	}
	defer mem.Close()
	keyring := mem.Bytes()
	copy(keyring, b.now.keyring()[:keyringHeader])
	binary.BigEndian.PutUint32(keyring[keyringHeader:], b.now.active)
	copy(keyring[keyringHeader+4:], b.now.terms[b.now.active])
	if c.WrappedKeyring, err = aead.Seal(nil, b.now.root, labelKeyring, c.ClusterID[:], nil, keyring); err == nil {
		c.MAC, err = c.mac(b.now.root)
	}
	return c, err
}

// OldestTerm returns the oldest keyring term that the Barrier has a key of; 0 once it is wiped.
func (b *Barrier) OldestTerm() uint32 {
	b.mu.RLock()
	defer b.mu.RUnlock()
	if b.now == nil {
		return 0
	}
	return slices.Min(slices.Collect(maps.Keys(b.now.terms)))
}

// Prepare opens c, which is to follow, with a threshold of its shares, and keeps its keys until Follow needs them. What was
// sealed under them opens from now on. Errors are those of Config.Open, and CodeUnavailable when c lacks a key that is in use.
func (b *Barrier) Prepare(c Config, shares []string) error {
	opened, err := c.Open(shares, b.allowUnlocked)
	if err != nil {
		return err
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	r := opened.now
	if b.now == nil {
		err = errSealed()
	} else if c.ClusterID != b.clusterID || !r.covers(b.now) {
		err = errConfig("the one that is to follow lacks a key that is in use")
	}
	if err != nil {
		r.wipe()
		return err
	}
	b.next.wipe()
	b.next = r
	return nil
}

// covers reports whether r has every key that seals and names records now.
func (r *ring) covers(now *ring) bool {
	for term, key := range now.terms {
		if !secret.Equal(key, r.terms[term]) {
			return false
		}
	}
	return secret.Equal(now.index, r.index)
}

// Forget wipes what Prepare took.
func (b *Barrier) Forget() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.next.wipe()
	b.next = nil
}

// Follow goes on with the keys of c, which is the cluster's configuration from now on. It has them when c is of the present root
// key, or of the one that was prepared. Else it is CodeShareSuperseded: only shares of c's set open what is sealed from now on.
func (b *Barrier) Follow(c Config) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.now == nil {
		return errSealed()
	}
	if c.verify(b.now.root) != nil {
		if b.next == nil || c.verify(b.next.root) != nil {
			return kms.Errorf(kms.CodeShareSuperseded, "A newer set of key shares has replaced the one that unsealed this node; unseal it with shares of that set.")
		}
		b.use(b.next)
		b.next = nil
	}
	if string(c.WrappedKeyring) == string(b.now.wrapped) {
		return nil
	}
	r, err := openRing(c, b.allowUnlocked, func(root []byte) error { copy(root, b.now.root); return nil })
	if err != nil {
		return err
	}
	b.use(r)
	return nil
}
