package seal

import (
	"crypto/rand"
	"encoding/binary"

	"github.com/lockstep-kms/lockstep/internal/aead"
	"github.com/lockstep-kms/lockstep/internal/secret"
	"github.com/lockstep-kms/lockstep/kms"
)

// Params says how the unseal key is split.
type Params struct {
	Shares        int  // number of shares, at most MaxShares
	Threshold     int  // number of shares needed to unseal, from 2 to Shares
	AllowSingle   bool // also allow 1 of 1, for development
	AllowUnlocked bool // continue even if memory cannot be locked
}

// Initialize creates the id and keys of a new cluster. The returned shares exist nowhere else, and the caller must hand
// them out and then wipe them. The returned Barrier is for encrypting the first records. The error is
// kms.CodeValidation if p is invalid.
func Initialize(p Params) (Config, []secret.Bytes, *Barrier, error) {
	var clusterID [16]byte
	rand.Read(clusterID[:])
	return initialize(clusterID, p)
}

// ReInitialize is like Initialize, but keeps the cluster id. It is for repeating an init whose response was lost. The
// records and shares of the old Config become useless. The error is kms.CodeAlreadyInitialized if the old shares have
// ever been used to unseal.
func ReInitialize(old Config, p Params) (Config, []secret.Bytes, *Barrier, error) {
	if old.Activated {
		return Config{}, nil, nil, kms.Errorf(kms.CodeAlreadyInitialized,
			"This cluster has already been initialized and unsealed, so it cannot be initialized again.")
	}
	return initialize(old.ClusterID, p)
}

func initialize(clusterID [16]byte, p Params) (Config, []secret.Bytes, *Barrier, error) {
	if err := checkSplit(p.Threshold, p.Shares, p.AllowSingle); err != nil {
		return Config{}, nil, nil, err
	}
	// The memory holds, in order, the unseal key, the root key, the index key and the keyring.
	mem, err := secret.NewLocked(3*keySize+keyringHeaderSize+keyringEntrySize, p.AllowUnlocked)
	if err != nil {
		return Config{}, nil, nil, errMemory(err)
	}
	defer mem.Close()
	keys := mem.Bytes()
	rand.Read(keys)
	unsealKey, root, index, keyring := keys[:keySize], keys[keySize:2*keySize], keys[2*keySize:3*keySize], keys[3*keySize:]
	keyring[0] = keyringVersion
	binary.BigEndian.PutUint32(keyring[1:], 1)
	binary.BigEndian.PutUint32(keyring[keyringHeaderSize:], 1)

	c := Config{Schema: configSchema, ClusterID: clusterID, Threshold: uint8(p.Threshold), Shares: uint8(p.Shares)}
	rand.Read(c.SetID[:])
	rand.Read(c.ShareSalt[:])
	shares := c.issueShares(unsealKey)
	if err := c.wrap(unsealKey, root, index, keyring); err != nil {
		return Config{}, nil, nil, err
	}
	b, err := openBarrier(c, unsealKey, p.AllowUnlocked)
	if err != nil {
		return Config{}, nil, nil, err
	}
	return c, shares, b, nil
}

// issueShares splits the unseal key and records each share's MAC.
func (c *Config) issueShares(unsealKey []byte) []secret.Bytes {
	texts := make([]secret.Bytes, c.Shares)
	c.ShareMACs = make([][32]byte, c.Shares)
	for i, y := range split(unsealKey, int(c.Threshold), int(c.Shares)) {
		s := share{fingerprint: fingerprint(c.ClusterID), set: c.SetID, t: c.Threshold, n: c.Shares, x: byte(i + 1)}
		copy(s.y[:], y)
		clear(y)
		texts[i] = s.text()
		c.ShareMACs[i] = s.mac(c.ShareSalt[:])
		s.wipe()
	}
	return texts
}

// wrap sets c's wrapped keys and MAC.
func (c *Config) wrap(unsealKey, root, index, keyring []byte) (err error) {
	if c.WrappedRoot, err = aead.Seal(nil, unsealKey, labelRoot, c.rootInfo(), nil, root); err != nil {
		return err
	}
	if c.WrappedIndexKey, err = aead.Seal(nil, root, labelIndex, c.ClusterID[:], nil, index); err != nil {
		return err
	}
	if c.WrappedKeyring, err = aead.Seal(nil, root, labelKeyring, c.ClusterID[:], nil, keyring); err != nil {
		return err
	}
	c.MAC, err = c.mac(root)
	return err
}
