// Package testports reserves ports for the tests that run a benchmark with real servers.
package testports

import (
	"net"
	"testing"
	"time"
)

// Base returns a value for -base-port. The test may use 30 ports from there, and the same ports plus 100 and 200, as
// 'lockstep dev' does. They lie between the ports of package freeport and the kernel's ephemeral ones. As in freeport,
// the reservation is the UDP port with the same number.
func Base(t *testing.T) int {
	t.Helper()
	for deadline := time.Now().Add(time.Minute); ; <-time.After(100 * time.Millisecond) {
		for _, port := range []int{32000, 32030, 32060} {
			hold, err := net.ListenUDP("udp", &net.UDPAddr{IP: net.IPv4(127, 0, 0, 1), Port: port})
			if err == nil {
				t.Cleanup(func() { hold.Close() })
				return port
			}
			if time.Now().After(deadline) {
				t.Fatalf("no ports are free: %v", err)
			}
		}
	}
}
