package seal

import (
	"strings"
	"testing"

	"github.com/lockstep-kms/lockstep/kms"
)

func TestWipedBarrierAuthenticatesNothing(t *testing.T) {
	c, _, b := newSet(t, 1, 1)
	b.Wipe()
	_, backup := b.BackupMAC(c, []byte("manifest"))
	_, retire := b.Retire(c)
	_, wrappers := b.WithWrappers(c, nil)
	for name, err := range map[string]error{"BackupMAC": backup, "Retire": retire, "WithWrappers": wrappers} {
		if kms.CodeOf(err) != kms.CodeSealed {
			t.Errorf("%s: got %v", name, err)
		}
	}
}

func TestDamagedKeysUnderAValidMACDoNotUnseal(t *testing.T) {
	for want, damage := range map[string]func(Config){
		"the index key cannot be decrypted": func(c Config) { c.WrappedIndexKey[len(c.WrappedIndexKey)-1] ^= 1 },
		"the keyring cannot be decrypted":   func(c Config) { c.WrappedKeyring[len(c.WrappedKeyring)-1] ^= 1 },
	} {
		c, shares, b := newSet(t, 1, 1)
		damage(c)
		var err error
		if c.MAC, err = c.mac(b.current.rootKey); err != nil {
			t.Fatal(err)
		}
		opened, err := c.Open(shares, true)
		if opened != nil || !isConfigError(err) || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}
