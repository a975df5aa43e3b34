package freeport

import (
	"net"
	"os/exec"
	"sync"
	"testing"

	"github.com/lockstep-kms/lockstep/internal/testutil/need"
)

// TestAddrGoesRound checks that a process that starts near the end of the port range wraps around to its beginning.
func TestAddrGoesRound(t *testing.T) {
	ports.next = lastPort - 1
	seen := map[string]bool{}
	for range 10 {
		addr := Addr(t)
		if seen[addr] {
			t.Errorf("%s is given twice", addr)
		}
		seen[addr] = true
	}
}

func TestAddressIsFreeWhileChildrenStart(t *testing.T) {
	program := need.Program(t, "true")
	var starting sync.WaitGroup
	t.Cleanup(starting.Wait)
	for range 4 {
		starting.Go(func() {
			for t.Context().Err() == nil {
				exec.Command(program).Run()
			}
		})
	}
	for range 200 {
		addr := Addr(t)
		for range 5 {
			l, err := net.Listen("tcp", addr)
			if err != nil {
				t.Fatal(err)
			}
			l.Close()
			if err := WaitUntilFree(addr); err != nil {
				t.Fatal(err)
			}
		}
	}
}
