package index

import (
	"flag"
	"runtime/debug"
	"strconv"
	"testing"

	"github.com/lockstep-kms/lockstep/internal/testutil/effort"
)

// TestMain trades memory for speed, because these tests produce a lot of garbage with a small live heap.
func TestMain(m *testing.M) {
	debug.SetGCPercent(800)
	_ = flag.Set("rapid.checks", strconv.Itoa(effort.Pick(30, 100)))
	m.Run()
}
