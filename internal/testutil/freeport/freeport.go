// Package freeport reserves loopback addresses for tests, so that no other test process uses them.
package freeport

import (
	"fmt"
	"net"
	"os"
	"sync"
	"testing"
	"time"
)

// Ports come from below the kernel's ephemeral range (32768 and up on Linux), so that an outgoing connection cannot
// take a port while its server is down.
const (
	firstPort = 12000
	lastPort  = 30000
)

var ports struct {
	sync.Mutex
	next int
	held []net.PacketConn // one reservation per port, held until the process exits
}

// Addr returns a loopback address on which nothing listens for TCP. As a reservation, it binds the UDP port with the
// same number, so that no other test process gets the address.
func Addr(tb testing.TB) string {
	tb.Helper()
	ports.Lock()
	defer ports.Unlock()
	var refused error
	for range lastPort - firstPort {
		switch ports.next++; {
		case ports.next < firstPort: // Each process starts at a different port.
			ports.next = firstPort + os.Getpid()*131%(lastPort-firstPort)
		case ports.next > lastPort:
			ports.next = firstPort
		}
		addr := fmt.Sprintf("127.0.0.1:%d", ports.next)
		hold, err := net.ListenPacket("udp", addr)
		if err != nil {
			refused = err
			continue
		}
		if refused = Check(addr); refused != nil {
			hold.Close()
			continue
		}
		ports.held = append(ports.held, hold)
		return addr
	}
	tb.Fatalf("no port is free: %v", refused)
	return ""
}

// Check returns an error if something listens on addr. It finds out by dialing. A trial listener could keep the address
// busy for a while after it is closed (see WaitUntilFree).
func Check(addr string) error {
	c, err := net.DialTimeout("tcp", addr, time.Second)
	if err != nil {
		return nil
	}
	c.Close()
	return fmt.Errorf("something listens on %s", addr)
}

// WaitUntilFree waits until addr is free after this process has closed its listener there. That can take a moment if
// another test is starting a child process. The child holds a copy of every socket until it calls exec. An empty
// address counts as free.
func WaitUntilFree(addr string) error {
	tick := time.NewTicker(time.Millisecond)
	defer tick.Stop()
	for deadline := time.Now().Add(10 * time.Second); ; <-tick.C {
		if err := Check(addr); err == nil || time.Now().After(deadline) {
			return err
		}
	}
}
