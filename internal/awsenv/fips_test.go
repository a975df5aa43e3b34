package awsenv

import (
	"testing"

	"github.com/lockstep-kms/lockstep/internal/testutil/need"
)

func TestShortSecretUnderFIPSOnly(t *testing.T) {
	if !need.FIPSOnly(t) {
		return
	}
	for secret, refused := range map[string]bool{"123456789": true, "1234567890": false} {
		env := envOf(map[string]string{"AWS_ACCESS_KEY_ID": "id", "AWS_SECRET_ACCESS_KEY": secret})
		if _, err := env.Credentials().Retrieve(t.Context()); (err != nil) != refused {
			t.Errorf("%d characters: %v", len(secret), err)
		}
	}
}
