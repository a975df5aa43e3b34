// Package netns simulates hosts on one Linux machine. Each host is a network namespace with one address, attached to a
// bridge in another namespace.
//
// No device or route connects the hosts to the machine's own network, so any number of networks can use the same
// addresses at the same time. The namespaces are unnamed and their programs die with this process, so nothing is left
// behind, however the process exits.
package netns

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"strings"
	"sync"
)

// ErrUnavailable means that this machine or user cannot create a network. The error that wraps it says how to fix that.
var ErrUnavailable = errors.New("cannot make hosts in network namespaces")

const maxHosts = 254

// Network is a set of hosts that can reach each other and nothing else.
type Network struct {
	Hosts []*Host

	bridge   namespace
	delayers sync.WaitGroup
	mu       sync.Mutex
	links    map[[2]*Host]Link // guarded by mu; by sender and receiver
}

// Host is one network namespace, with a loopback device and eth0.
type Host struct {
	IP netip.Addr

	ns       namespace
	delayTUN *os.File // the device for delayed packets
}

// New creates a network. If more than 32 hosts all talk to each other, net.ipv4.neigh.default.gc_thresh3 must be raised
// above the Linux default.
func New(hosts int) (*Network, error) {
	if hosts < 1 || hosts > maxHosts {
		return nil, fmt.Errorf("a network has 1 to %d hosts, not %d", maxHosts, hosts)
	}
	bridge, err := newNamespace()
	if err != nil {
		return nil, fmt.Errorf("%w (%w): run as root on Linux, and in a container with --privileged", ErrUnavailable, err)
	}
	n := &Network{bridge: bridge, links: map[[2]*Host]Link{}}
	err = errors.Join(Need("ip", "iproute2"), Need("ss", "iproute2"), Need("nft", "nftables"))
	if err == nil {
		err = bridge.ip("link add hub up type bridge")
	}
	for err == nil && len(n.Hosts) < hosts {
		err = n.addHost()
	}
	if err != nil {
		n.Close()
		return nil, err
	}
	for _, h := range n.Hosts {
		n.delayers.Go(func() { n.delay(h) })
	}
	return n, nil
}

// Need returns ErrUnavailable if program is not installed. The error names the Debian package that provides it.
func Need(program, debian string) error {
	if _, err := exec.LookPath(program); err != nil {
		return fmt.Errorf("%w: %s is missing; install the package %s", ErrUnavailable, program, debian)
	}
	return nil
}

func (n *Network) addHost() (err error) {
	number := len(n.Hosts) + 1
	h := &Host{IP: netip.AddrFrom4([4]byte{10, 77, 0, byte(number)})}
	if h.ns, err = newNamespace(); err != nil {
		return err
	}
	n.Hosts = append(n.Hosts, h)
	if err := h.Do(h.openDelayTUN); err != nil {
		return err
	}
	err = n.bridge.ip(fmt.Sprintf("link add port%d up master hub type veth peer name eth0 netns /proc/%d/fd/%d", number, os.Getpid(), h.ns.Fd()))
	if err != nil {
		return err
	}
	return h.ns.ip(fmt.Sprintf("address add %s/24 dev eth0", h.IP), "link set eth0 up", "link set lo up", "link set lane up")
}

// Close releases the network. The kernel removes each host once its last program and connection have ended.
func (n *Network) Close() {
	for _, h := range n.Hosts {
		h.delayTUN.Close()
		h.ns.Close()
	}
	n.bridge.Close()
	n.delayers.Wait()
}

// Do calls f inside the host's namespace. Sockets that f opens stay in the namespace, but goroutines that f starts run
// outside it.
func (h *Host) Do(f func() error) error { return h.ns.do(f) }

// Start calls cmd.Start inside the host's namespace. The program is killed when this process exits.
func (h *Host) Start(cmd *exec.Cmd) error {
	endWithParent(cmd)
	return h.Do(cmd.Start)
}

// Dial opens a TCP connection from the host to IP:port. It does not accept host names, because other goroutines would
// resolve them outside the namespace.
func (h *Host) Dial(ctx context.Context, addr string) (conn net.Conn, err error) {
	if _, err := netip.ParseAddrPort(addr); err != nil {
		return nil, err
	}
	err = h.Do(func() (err error) {
		conn, err = new(net.Dialer).DialContext(ctx, "tcp", addr)
		return err
	})
	return conn, err
}

// Reset aborts the host's TCP connections and sends a reset to their peers. It needs a kernel with
// CONFIG_INET_DIAG_DESTROY.
func (h *Host) Reset() error {
	return h.ns.run("", "ss", "--kill", "--tcp", "--numeric", "state", "established")
}

// namespace is an open file that keeps a network namespace alive.
type namespace struct{ *os.File }

func (ns namespace) ip(commands ...string) error {
	return ns.run(strings.Join(commands, "\n"), "ip", "-batch", "-")
}

func (ns namespace) run(input, program string, args ...string) error {
	cmd := exec.Command(program, args...)
	cmd.Stdin = strings.NewReader(input + "\n")
	return ns.do(func() error {
		if said, err := cmd.CombinedOutput(); err != nil {
			return fmt.Errorf("%s with input %q: %w: %s", cmd, input, err, said)
		}
		return nil
	})
}
