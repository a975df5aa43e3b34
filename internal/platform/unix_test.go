//go:build unix

package platform

import (
	"os"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

func TestAwaitInputBesideManyOpenFiles(t *testing.T) {
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	defer w.Close()
	fd, err := unix.FcntlInt(r.Fd(), unix.F_DUPFD_CLOEXEC, min(1024, OpenFileLimit()-1))
	if err != nil {
		t.Fatal(err)
	}
	high := os.NewFile(uintptr(fd), "input")
	defer high.Close()

	if AwaitInput(high, time.Millisecond) {
		t.Error("got input before any was written, want none")
	}
	if _, err := w.WriteString("\n"); err != nil || !AwaitInput(high, time.Minute) {
		t.Errorf("got no input (%v), want the line", err)
	}
}
