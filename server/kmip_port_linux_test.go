package server

import (
	"errors"
	"net"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/internal/testutil/freeport"
)

func TestKMIPPortRefusesAndStaysBound(t *testing.T) {
	t.Parallel()
	var ready atomic.Bool
	addr := freeport.Addr(t)
	port, err := listenKMIP(addr, ready.Load)
	if err != nil {
		t.Fatal(err)
	}
	defer port.Close()
	ended := make(chan error, 1)
	go func() {
		for {
			conn, err := port.Accept()
			if err != nil {
				ended <- err
				return
			}
			defer conn.Close() // Open connections must not keep the port from resuming.
		}
	}()
	for _, want := range []error{syscall.ECONNREFUSED, nil, syscall.ECONNREFUSED, nil, syscall.ECONNREFUSED} {
		ready.Store(want == nil)
		for poll, end := time.Tick(10*time.Millisecond), time.Now().Add(5*time.Second); ; <-poll {
			conn, err := net.Dial("tcp", addr)
			if err == nil {
				defer conn.Close()
			}
			if errors.Is(err, want) {
				break
			}
			if time.Now().After(end) {
				t.Fatalf("connecting: %v, want %v", err, want)
			}
		}
		if _, err := listenKMIP(addr, ready.Load); !errors.Is(err, syscall.EADDRINUSE) {
			t.Fatalf("a second node on the port: %v", err)
		}
	}
	port.Close()
	if err := <-ended; !errors.Is(err, net.ErrClosed) {
		t.Error(err)
	}
}
