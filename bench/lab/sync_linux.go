package lab

import (
	"os"
	"syscall"
)

// syncData syncs a file in the way that the Raft log does on this system.
func syncData(f *os.File) error { return syscall.Fdatasync(int(f.Fd())) }
