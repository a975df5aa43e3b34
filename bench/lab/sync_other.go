//go:build !linux

package lab

import "os"

// syncData syncs a file in the way that the Raft log does on this system.
func syncData(f *os.File) error { return f.Sync() }
