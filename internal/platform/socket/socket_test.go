package socket

import (
	"bytes"
	"crypto/rand"
	"errors"
	"io"
	"net"
	"os"
	"testing"
	"time"
)

func pair(t *testing.T) (near net.Conn, far *net.TCPConn) {
	l, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	if near, err = net.Dial("tcp", l.Addr().String()); err == nil {
		far, err = l.AcceptTCP()
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { near.Close(); far.Close() })
	return Quiet(near), far
}

func TestMoreThanTheBuffersHoldArrivesWhole(t *testing.T) {
	near, far := pair(t)
	sent := make([]byte, 16<<20)
	rand.Read(sent)
	go func() {
		defer near.Close()
		if n, err := near.Write(sent); n != len(sent) || err != nil {
			t.Errorf("%d bytes written, %v", n, err)
		}
	}()
	if got, err := io.ReadAll(Quiet(far)); err != nil || !bytes.Equal(got, sent) {
		t.Errorf("%d bytes read, %v", len(got), err)
	}
}

// Whether a call may have run is judged by that count.
func TestWriteThatTimesOutCountsWhatItSent(t *testing.T) {
	near, far := pair(t)
	err := near.SetDeadline(time.Now().Add(50 * time.Millisecond))
	sent, part := 0, make([]byte, 1<<20)
	for n := 0; err == nil; sent += n {
		n, err = near.Write(part)
	}
	near.Close()
	if got, _ := io.Copy(io.Discard, far); got != int64(sent) || !errors.Is(err, os.ErrDeadlineExceeded) {
		t.Errorf("%d bytes sent, %d arrived, %v", sent, got, err)
	}
}

func TestReadSaysWhyItEnds(t *testing.T) {
	near, far := pair(t)
	read := func() error { _, err := near.Read(make([]byte, 1)); return err }
	if err := errors.Join(near.SetDeadline(time.Now().Add(time.Millisecond)), read()); !errors.Is(err, os.ErrDeadlineExceeded) {
		t.Errorf("after the deadline: %v", err)
	}
	if err := errors.Join(near.SetDeadline(time.Time{}), far.SetLinger(0), far.Close(), read()); !errors.As(err, new(*os.SyscallError)) {
		t.Errorf("after a reset: %v", err)
	}
	if err := errors.Join(near.Close(), read()); !errors.Is(err, net.ErrClosed) {
		t.Errorf("after Close: %v", err)
	}
}
