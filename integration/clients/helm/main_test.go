package helm_test

import (
	"testing"

	"github.com/lockstep-kms/lockstep/integration/clients/launch"
)

func TestMain(m *testing.M) {
	m.Run()
	launch.NeverCache() // The chart is outside this module.
}
