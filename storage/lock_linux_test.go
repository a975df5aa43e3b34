package storage

import (
	"os"
	"syscall"
	"testing"
)

// A child process that is being started has a copy of every descriptor.
func TestLockEndsDespiteACopiedDescriptor(t *testing.T) {
	dir := t.TempDir()
	for range 2 {
		lock, err := lockDir(dir, os.O_RDONLY|os.O_CREATE)
		if err != nil {
			t.Fatalf("got %v, want the lock", err)
		}

		copied, err := syscall.Dup(int(lock.Fd()))
		if err != nil {
			t.Fatal(err)
		}
		defer syscall.Close(copied)
		lock.Close()
	}
}
