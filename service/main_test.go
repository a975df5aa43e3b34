package service_test

import (
	"runtime/debug"
	"testing"
)

// TestMain trades memory for time: these tests make much garbage beside a small heap.
func TestMain(m *testing.M) {
	debug.SetGCPercent(800)
	m.Run()
}
