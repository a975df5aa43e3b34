package secrets_test

import (
	"testing"

	"github.com/lockstep-kms/lockstep/service/servicetest"
)

func TestMain(m *testing.M) { servicetest.Main(m) }
