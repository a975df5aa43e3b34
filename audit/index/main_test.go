package index

import (
	"runtime/debug"
	"testing"
)

// TestMain trades memory for speed, because these tests produce a lot of garbage with a small live heap.
func TestMain(m *testing.M) {
	debug.SetGCPercent(800)
	m.Run()
}
