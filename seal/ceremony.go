package seal

import (
	"crypto/hkdf"
	"crypto/sha256"

	"github.com/lockstep-kms/lockstep/kms"
)

// Open unwraps the keys in c. It takes all key shares at once, as a ceremony supplies them. It needs at least a
// threshold of c's shares, and checks each of them. The caller owns the returned Barrier. Open returns the same errors
// as Unsealer.Submit for an invalid share, CodeValidation if there are too few shares, and CodeUnavailable if c does
// not verify.
func (c Config) Open(shares []string, allowUnlocked bool) (*Barrier, error) {
	if err := c.validate(); err != nil {
		return nil, err
	}
	h, err := newShareBuffer(c, allowUnlocked)
	if err != nil {
		return nil, err
	}
	defer h.close()
	var seen [MaxShares + 1]bool
	for _, text := range shares {
		s, err := c.checkShare(text)
		if err != nil {
			return nil, err
		}
		if seen[s.x] {
			s.wipe()
			return nil, kms.Errorf(kms.CodeShareDuplicate, "Key share %d was given twice.", s.x)
		}
		seen[s.x] = true
		if !h.full() {
			h.add(s)
		}
		s.wipe()
	}
	if !h.full() {
		return nil, kms.Errorf(kms.CodeValidation, "Only %d of the %d required key shares were given.",
			len(h.shareNumbers), h.threshold)
	}
	return h.unseal(c, allowUnlocked)
}

// ShareNumber returns the number of a share within c's set, starting at 1. It returns the same errors as CheckShare.
func (c Config) ShareNumber(text string) (int, error) {
	s, err := c.checkShare(text)
	if err != nil {
		return 0, err
	}
	defer s.wipe()
	return int(s.x), nil
}

// BackupMAC returns the MAC for the manifest of a backup that contains the configuration c. Anyone who opens c with its
// shares can check the MAC. BackupMAC returns an error if c's own MAC was not made with this Barrier's root key.
func (b *Barrier) BackupMAC(c Config, manifest []byte) ([32]byte, error) {
	b.mu.RLock()
	defer b.mu.RUnlock()
	if b.current == nil {
		return [32]byte{}, errSealed()
	}
	if c.verify(b.current.rootKey) != nil {
		return [32]byte{}, kms.Errorf(kms.CodeUnavailable,
			"The cluster's keys were replaced during the backup; save the backup again.")
	}
	key, err := hkdf.Key(sha256.New, b.current.rootKey, nil, labelBackup, keySize)
	if err != nil {
		return [32]byte{}, err
	}
	defer clear(key)
	return [32]byte(computeMAC(key, labelBackup, manifest)), nil
}
