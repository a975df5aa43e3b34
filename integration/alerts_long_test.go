//go:build long

package integration

import (
	"path/filepath"
	"testing"
)

// TestAlertsFire has promtool run the tests of the alert rules, which span many hours of metrics.
func TestAlertsFire(t *testing.T) {
	t.Parallel()
	runPromtool(t, "test", "rules", filepath.Base(testsFile))
}
