package cluster

import (
	"errors"
	"fmt"
	"net"
	"os"
	"sync"
	"time"
)

// Ports are chosen below the kernel's ephemeral range (32768 and up on Linux), so that no outgoing connection takes a
// node's port while the node is down.
const (
	firstPort = 12000
	lastPort  = 30000
)

var ports struct {
	sync.Mutex
	next int
	held []net.PacketConn // one UDP socket for each reserved port, held until the process ends
}

// basePort returns a port p such that the nine ports that 'lockstep dev' needs are free: p to p+2, p+100 to p+102 and
// p+200 to p+202. To keep other test processes from choosing the same ports, it binds the UDP ports with the same
// numbers, and holds them until this process ends. It also reserves the ports at any further offsets from p.
func basePort(offsets ...int) (int, error) {
	ports.Lock()
	defer ports.Unlock()
	for range (lastPort - firstPort) / 3 {
		switch {
		case ports.next < firstPort: // Each process starts at a different port.
			ports.next = firstPort + os.Getpid()*131%(lastPort-firstPort)
		case ports.next > lastPort:
			ports.next = firstPort
		}

		base := ports.next
		ports.next += 3
		numbers := append([]int{0, 1, 2, 100, 101, 102, 200, 201, 202}, offsets...)
		for i := range numbers {
			numbers[i] += base
		}
		if held, ok := reserve(numbers...); ok {
			ports.held = append(ports.held, held...)
			return base, nil
		}
	}
	return 0, errors.New("no nine ports are free")
}

// hostsWithOnePort returns n free loopback addresses that differ only in their host.
func hostsWithOnePort(n int) (all []string, err error) {
	port, err := basePort()
	for i := range n {
		all = append(all, fmt.Sprintf("127.0.0.%d:%d", i+1, port))
	}
	return all, err
}

func reserve(numbers ...int) (held []net.PacketConn, ok bool) {
	defer func() {
		if !ok {
			for _, h := range held {
				h.Close()
			}
		}
	}()
	for _, n := range numbers {
		addr := fmt.Sprintf("127.0.0.1:%d", n)
		hold, err := net.ListenPacket("udp", addr)
		if err != nil {
			return held, false
		}
		held = append(held, hold)
		// Probe by dialing, not by listening, because another test may be starting a child process, which would briefly
		// inherit the listening socket.
		if c, err := net.DialTimeout("tcp", addr, time.Second); err == nil {
			c.Close()
			return held, false
		}
	}
	return held, true
}
