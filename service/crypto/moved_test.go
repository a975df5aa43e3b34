package crypto

import (
	"testing"

	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/material"
)

func FuzzVaultText(f *testing.F) {
	for _, seed := range []string{"", "1", "1:", "0:AAECAwQFBgcICQoLL2e6d6onl/81O4oEbSgjbc2dBXu7", "4294967296:AAECAwQFBgcICQoLL2e6d6onl/81O4oEbSgjbc2dBXu7"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, rest string) {
		version, inside, err := parseVaultText([]byte(kms.VaultPrefix + rest))
		if kms.CodeOf(err) != kms.CodeInvalidCiphertext && (version == 0 || len(inside) < material.VaultOverhead) {
			t.Errorf("%d, %x, %v", version, inside, err)
		}
	})
}
