// Package freeport gives tests addresses on loopback that nobody else takes.
package freeport

import (
	"fmt"
	"net"
	"os"
	"sync"
	"testing"
	"time"
)

// Ports are handed out of a range below the one the kernel takes the ports of outgoing connections from
// (32768 and up on Linux), so that nothing takes one while its server is down.
const (
	first = 12000
	last  = 30000
)

var ports struct {
	sync.Mutex
	next int
	held []net.PacketConn // one for each port that was given, until the process ends
}

// Addr returns an address on loopback where nothing listens on TCP, and where no other test process is given one: the
// UDP port of the same number stays bound as its reservation.
func Addr(tb testing.TB) string {
	tb.Helper()
	ports.Lock()
	defer ports.Unlock()
	var refused error
	for range last - first {
		switch ports.next++; {
		case ports.next < first: // each process begins elsewhere
			ports.next = first + os.Getpid()*131%(last-first)
		case ports.next > last:
			ports.next = first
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

// Check returns an error if something listens on addr. It does not listen itself, which would take the address for a while: see Await.
func Check(addr string) error {
	c, err := net.DialTimeout("tcp", addr, time.Second)
	if err != nil {
		return nil
	}
	c.Close()
	return fmt.Errorf("something listens on %s", addr)
}

// Await waits until the address of a listener that this process has closed is free. That may be later: a child that another
// test is starting has a copy of every socket until its program is loaded. Nothing listens on the empty address.
func Await(addr string) error {
	tick := time.NewTicker(time.Millisecond)
	defer tick.Stop()
	for deadline := time.Now().Add(10 * time.Second); ; <-tick.C {
		if err := Check(addr); err == nil || time.Now().After(deadline) {
			return err
		}
	}
}
