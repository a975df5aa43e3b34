package netns

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"time"
)

// Link is one direction between two hosts. The zero value is a good one.
type Link struct {
	Loss          int           // percent of the packets; 100 cuts the link
	Delay, Jitter time.Duration // each packet takes Delay longer, and up to Jitter more
}

func (l Link) slow() bool { return l.Delay+l.Jitter > 0 }

// Link sets what happens to packets from one host to another, also on open connections. Calls must not overlap.
func (n *Network) Link(from, to *Host, l Link) (err error) {
	was := n.link(from, to)
	n.mu.Lock()
	n.between[[2]*Host{from, to}] = l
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
	return n.between[[2]*Host{from, to}]
}

// filter replaces a host's rules in one step. Packets are dropped as they arrive: a sender would be told of a drop on its own side.
func (n *Network) filter(to *Host) error {
	rules := "add table ip faults\nadd chain ip faults arriving { type filter hook input priority 0; }\nflush chain ip faults arriving\n"
	for _, from := range n.Hosts {
		if loss := min(n.link(from, to).Loss, 100); loss > 0 {
			rules += fmt.Sprintf("add rule ip faults arriving ip saddr %s numgen random mod 100 <= %d drop\n", from.IP, loss-1)
		}
	}
	return to.ns.run(rules, "nft", "--file", "-")
}

// openLane makes the TUN device by which delayed packets leave and arrive, since not every kernel has netem.
func (h *Host) openLane() (err error) {
	if h.lane, err = openTUN("lane"); err != nil {
		return fmt.Errorf("%w (%w): load the kernel's module tun", ErrUnavailable, err)
	}
	for _, device := range []string{"all", "default", "lane"} { // an answer may take another way than its question
		err = errors.Join(err, os.WriteFile("/proc/sys/net/ipv4/conf/"+device+"/rp_filter", []byte("0"), 0))
	}
	return err
}

// delay carries packets from a host's lane to those of their receivers, until the network is closed.
func (n *Network) delay(from *Host) {
	const header = 20 // of IPv4, which ends with the receiver's address
	buffer := make([]byte, 1<<16)
	for {
		size, err := from.lane.Read(buffer)
		if err != nil {
			return
		}
		if size < header || buffer[0]>>4 != 4 {
			continue
		}
		for _, to := range n.Hosts {
			if to.IP.As4() == [4]byte(buffer[header-4:]) {
				l, packet := n.link(from, to), bytes.Clone(buffer[:size])
				time.AfterFunc(l.Delay+rand.N(l.Jitter+1), func() { _, _ = to.lane.Write(packet) }) // or it is lost
			}
		}
	}
}
