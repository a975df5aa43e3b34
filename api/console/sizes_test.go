package console

import (
	"strings"
	"testing"

	"github.com/lockstep-kms/lockstep/kms"
)

func TestFormsTakeTheLargestSecretsAndCiphertexts(t *testing.T) {
	for field, size := range map[string]int{secretField: 512 << 10, "made": kms.MaxPlaintext/3*4 + 200} {
		if _, err := parseForm(field + "=" + strings.Repeat("A", size)); err != nil {
			t.Error(err)
		}
	}
}
