package netns

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"time"
)

// Link describes the faults in one direction between two hosts. The zero value is a healthy link.
type Link struct {
	Loss          int           // percentage of packets lost; 100 cuts the link
	Delay, Jitter time.Duration // each packet is delayed by Delay plus up to Jitter
}

func (l Link) slow() bool { return l.Delay+l.Jitter > 0 }

// Link sets the faults for packets from one host to another, including packets of open connections. It must not be
// called concurrently.
func (n *Network) Link(from, to *Host, l Link) (err error) {
	was := n.link(from, to)
	n.mu.Lock()
	n.links[[2]*Host{from, to}] = l
	n.mu.Unlock()
	switch {
	case l.slow() && !was.slow():
		err = from.ns.ip(fmt.Sprintf("route add %s dev lane src %s", to.IP, from.IP))
	case !l.slow() && was.slow():
		err = from.ns.ip(fmt.Sprintf("route delete %s dev lane", to.IP))
	}
	if err != nil || l.Loss == was.Loss {
		return err
	}
	return n.filter(to)
}

func (n *Network) link(from, to *Host) Link {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.links[[2]*Host{from, to}]
}

// filter atomically replaces the packet filter rules of a receiving host. Packets are dropped at the receiver, so that
// they are lost silently. A rule at the sender would make the send call fail.
func (n *Network) filter(to *Host) error {
	rules := "add table ip faults\nadd chain ip faults arriving { type filter hook input priority 0; }\nflush chain ip faults arriving\n"
	for _, from := range n.Hosts {
		if loss := min(n.link(from, to).Loss, 100); loss > 0 {
			rules += fmt.Sprintf("add rule ip faults arriving ip saddr %s numgen random mod 100 <= %d drop\n", from.IP, loss-1)
		}
	}
	return to.ns.run(rules, "nft", "--file", "-")
}

// openDelayTUN creates the TUN device through which delayed packets leave and arrive. It replaces netem, which not
// every kernel has.
func (h *Host) openDelayTUN() (err error) {
	if h.delayTUN, err = openTUN("lane"); err != nil {
		return fmt.Errorf("%w (%w): load the kernel's module tun", ErrUnavailable, err)
	}
	// Turn off reverse path filtering, because a reply may take a different route than its request.
	for _, device := range []string{"all", "default", "lane"} {
		err = errors.Join(err, os.WriteFile("/proc/sys/net/ipv4/conf/"+device+"/rp_filter", []byte("0"), 0))
	}
	return err
}

// delay forwards packets from a host's TUN device to their receivers' devices after the link's delay, until the network
// is closed.
func (n *Network) delay(from *Host) {
	const header = 20 // size of the IPv4 header, which ends with the destination address
	buffer := make([]byte, 1<<16)
	for {
		size, err := from.delayTUN.Read(buffer)
		if err != nil {
			return
		}
		if size < header || buffer[0]>>4 != 4 {
			continue
		}
		for _, to := range n.Hosts {
			if to.IP.As4() == [4]byte(buffer[header-4:]) {
				l, packet := n.link(from, to), bytes.Clone(buffer[:size])
				// If the write fails, the packet is lost.
				time.AfterFunc(l.Delay+rand.N(l.Jitter+1), func() { _, _ = to.delayTUN.Write(packet) })
			}
		}
	}
}
