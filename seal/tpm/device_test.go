package tpm

import (
	"encoding/hex"
	"testing"

	"github.com/google/go-tpm/tpm2"
)

// If the template changed, every TPM would derive a different key, and no node could unseal itself after the upgrade.
func TestTemplateStays(t *testing.T) {
	const golden = "0023000b00020472000000100010000300100013" + "6c6f636b737465702f7365616c2f74706d2f31" + "0000"
	if got := hex.EncodeToString(tpm2.Marshal(template())); got != golden {
		t.Error(got)
	}
}

// cannedTPM is a TPM that gives the same response to every command.
type cannedTPM []byte

func (a cannedTPM) Send([]byte) ([]byte, error) { return a, nil }

func FuzzAnswers(f *testing.F) {
	f.Add([]byte{})
	f.Add([]byte{0x80, 2, 0, 0, 0, 25, 0, 0, 0, 0, 0x80, 0, 0, 0, 0, 0, 0, 2, 0xff, 0xff, 0, 0, 1, 0, 0})
	f.Fuzz(func(t *testing.T, answer []byte) {
		point, err := withKey(cannedTPM(answer), func(k loadedKey) ([]byte, error) { return k.public.Bytes(), nil })
		if (err == nil) != (len(point) == PublicSize) {
			t.Errorf("%x, %v", point, err)
		}
	})
}
