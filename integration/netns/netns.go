// Package netns makes hosts on one Linux machine: each is a network namespace with one address, on a bridge in a further namespace.
// No device or route connects them to the machine's own network, so any number of networks can use the same addresses side by side.
// The namespaces have no names and their programs die with this process, so nothing is left however it ends.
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

// ErrUnavailable says that this machine or user cannot make a network. The error that wraps it has the remedy.
var ErrUnavailable = errors.New("cannot make hosts in network namespaces")

const mostHosts = 254

// Network is some hosts that reach each other and nothing else.
type Network struct {
	Hosts []*Host

	bridge  namespace
	lanes   sync.WaitGroup
	mu      sync.Mutex
	between map[[2]*Host]Link // guarded by mu; by sender and receiver
}

// Host has a loopback device and eth0.
type Host struct {
	IP netip.Addr

	ns   namespace
	lane *os.File // the device for delayed packets
}

// New makes a network. More than 32 hosts that all talk to each other need a higher net.ipv4.neigh.default.gc_thresh3 than Linux's default.
func New(hosts int) (*Network, error) {
	if hosts < 1 || hosts > mostHosts {
		return nil, fmt.Errorf("a network has 1 to %d hosts, not %d", mostHosts, hosts)
	}
	bridge, err := newNamespace()
	if err != nil {
		return nil, fmt.Errorf("%w (%w): run as root on Linux, and in a container with --privileged", ErrUnavailable, err)
	}
	n := &Network{bridge: bridge, between: map[[2]*Host]Link{}}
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
		n.lanes.Go(func() { n.delay(h) })
	}
	return n, nil
}

// Need returns ErrUnavailable if a program, which comes in that package of Debian's, is missing.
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
	if err := h.Do(h.openLane); err != nil {
		return err
	}
	err = n.bridge.ip(fmt.Sprintf("link add port%d up master hub type veth peer name eth0 netns /proc/%d/fd/%d", number, os.Getpid(), h.ns.Fd()))
	if err != nil {
		return err
	}
	return h.ns.ip(fmt.Sprintf("address add %s/24 dev eth0", h.IP), "link set eth0 up", "link set lo up", "link set lane up")
}

// Close lets go of the network. The kernel removes each host when its last program and connection have ended.
func (n *Network) Close() {
	for _, h := range n.Hosts {
		h.lane.Close()
		h.ns.Close()
	}
	n.bridge.Close()
	n.lanes.Wait()
}

// Do calls f inside the host. The sockets that f opens stay there; the goroutines that it starts are outside.
func (h *Host) Do(f func() error) error { return h.ns.do(f) }

// Start is cmd.Start inside the host. The program is killed when this process ends.
func (h *Host) Start(cmd *exec.Cmd) error {
	endWithParent(cmd)
	return h.Do(cmd.Start)
}

// Dial opens a TCP connection from the host to IP:port. It takes no names, since other goroutines would resolve them, outside.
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

// Reset aborts the host's TCP connections and tells their other ends. It needs a kernel with CONFIG_INET_DIAG_DESTROY.
func (h *Host) Reset() error {
	return h.ns.run("", "ss", "--kill", "--tcp", "--numeric", "state", "established")
}

// namespace keeps a network namespace alive.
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
