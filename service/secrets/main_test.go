package secrets_test

import (
	"testing"

	"github.com/lockstep-kms/lockstep/service/servicetest"
)

func TestMain(m *testing.M) { servicetest.Main(m) }

// world adds the helpers of this package to servicetest.World.
type world struct{ *servicetest.World }

func newWorld(t *testing.T, o servicetest.Options) *world {
	t.Helper()
	return &world{servicetest.NewWorld(t, o)}
}
