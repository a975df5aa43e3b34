package transport

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math"
	"net"
	"sync"
	"time"

	"github.com/hashicorp/memberlist"
)

// After the handshake, a gossip stream starts with one byte that gives its type:
//
//	'S'   a memberlist stream, until the stream is closed
//	'P'   packets, from the dialer only: length 2 | bytes
const (
	gossipStream  = 'S'
	gossipPackets = 'P'

	placeholderIP   = "127.0.0.1"
	placeholderPort = 1
	placeholderAddr = "127.0.0.1:1"

	gossipTimeout     = 3 * time.Second
	sendQueueLen      = 64               // packets queued for one node; more are dropped
	receiveQueueLen   = 256              // packets queued for memberlist; more are dropped
	senderIdleTimeout = 30 * time.Second // idle time after which a node's sender goroutine exits
	// packetConnLife is how long a packet connection is used before it is replaced. A connection that stalled during a
	// network failure therefore cannot delay packets for long.
	packetConnLife = time.Minute
)

// gossipNet implements memberlist's Transport on the peer port. Packets to a node share one connection, which that
// node's sender goroutine owns. Packets may be dropped, as memberlist expects.
type gossipNet struct {
	owner     *Transport
	addressOf func(name string) (addr string)
	packets   chan *memberlist.Packet
	incoming  chan net.Conn
	ctx       context.Context // cancelled by Shutdown or when the transport closes
	cancel    context.CancelFunc

	mu      sync.Mutex
	senders map[string]chan []byte // queues by node name; guarded by mu
}

var _ memberlist.NodeAwareTransport = (*gossipNet)(nil)

func newGossipNet(t *Transport, where func(string) string) *gossipNet {
	n := &gossipNet{
		owner:     t,
		addressOf: where,
		packets:   make(chan *memberlist.Packet, receiveQueueLen),
		incoming:  make(chan net.Conn),
		senders:   map[string]chan []byte{},
	}
	n.ctx, n.cancel = context.WithCancel(t.ctx)
	return n
}

// FinalAdvertiseAddr returns a placeholder address, which is the same for all nodes. memberlist needs an address, but
// this transport finds nodes by name.
func (n *gossipNet) FinalAdvertiseAddr(string, int) (net.IP, int, error) {
	return net.ParseIP(placeholderIP).To4(), placeholderPort, nil
}

var errNameless = errors.New("gossip: the destination node has no name")

// WriteTo always fails. memberlist is configured with node names, so it calls WriteToAddress instead.
func (n *gossipNet) WriteTo([]byte, string) (time.Time, error) { return time.Time{}, errNameless }

// DialTimeout always fails. memberlist is configured with node names, so it calls DialAddressTimeout instead.
func (n *gossipNet) DialTimeout(string, time.Duration) (net.Conn, error) { return nil, errNameless }

// PacketCh returns the channel of received packets.
func (n *gossipNet) PacketCh() <-chan *memberlist.Packet { return n.packets }

// StreamCh returns the channel of accepted streams.
func (n *gossipNet) StreamCh() <-chan net.Conn { return n.incoming }

// Shutdown closes the gossip streams and frees the transport for another Gossip.
func (n *gossipNet) Shutdown() error {
	n.cancel()
	n.owner.gossip.CompareAndSwap(n, nil)
	n.owner.mu.Lock()
	open := n.owner.openStreams(func(s *stream) bool { return s.peer.Channel == ChannelGossip })
	n.owner.mu.Unlock()
	for _, s := range open {
		_ = s.Close()
	}
	return nil
}

// DialAddressTimeout opens a memberlist stream to the node named in addr.
func (n *gossipNet) DialAddressTimeout(addr memberlist.Address, timeout time.Duration) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(n.ctx, timeout)
	defer cancel()
	s, err := n.open(ctx, addr.Name, gossipStream)
	if err != nil {
		return nil, err
	}
	return s, nil
}

func (n *gossipNet) open(ctx context.Context, name string, use byte) (*stream, error) {
	if name == "" {
		return nil, errNameless
	}
	s, err := n.owner.dial(ctx, name, n.addressOf(name), ChannelGossip)
	if err != nil {
		return nil, err
	}
	_ = s.SetWriteDeadline(time.Now().Add(gossipTimeout))
	if _, err := s.Write([]byte{use}); err != nil {
		_ = s.Close()
		return nil, err
	}
	return s, nil
}

// WriteToAddress queues a packet to the node named in addr, or drops it.
func (n *gossipNet) WriteToAddress(b []byte, addr memberlist.Address) (time.Time, error) {
	if addr.Name == "" {
		return time.Time{}, errNameless
	}
	if len(b) > math.MaxUint16 {
		return time.Time{}, fmt.Errorf("gossip: a packet of %d bytes is too large", len(b))
	}
	packet := binary.BigEndian.AppendUint16(make([]byte, 0, 2+len(b)), uint16(len(b)))
	packet = append(packet, b...)
	n.mu.Lock()
	defer n.mu.Unlock()
	queue := n.senders[addr.Name]
	if queue == nil {
		queue = make(chan []byte, sendQueueLen)
		if n.ctx.Err() != nil || !n.owner.spawn(func() { n.sendPackets(addr.Name, queue) }) {
			return time.Time{}, ErrClosed
		}
		n.senders[addr.Name] = queue
	}
	select {
	case queue <- packet:
	default:
	}
	return time.Now(), nil
}

// sendPackets writes the packets in one node's queue, dialing a connection on demand. It returns once the queue has
// been idle for senderIdleTimeout.
func (n *gossipNet) sendPackets(name string, queue chan []byte) {
	var (
		s   *stream
		end time.Time // time at which s is replaced
	)
	hangUp := func() {
		if s != nil {
			_ = s.Close()
			s = nil
		}
	}
	defer hangUp()
	idle := time.NewTimer(senderIdleTimeout)
	defer idle.Stop()
	for {
		select {
		case <-n.ctx.Done():
			return
		case <-idle.C:
			if n.removeIdleSender(name, queue) {
				return
			}
		case packet := <-queue:
			idle.Reset(senderIdleTimeout)
			if time.Now().After(end) {
				hangUp()
			}
			if s == nil {
				s, end = n.openPackets(name), time.Now().Add(packetConnLife)
			}
			if s == nil {
				continue
			}
			_ = s.SetWriteDeadline(time.Now().Add(gossipTimeout))
			if _, err := s.Write(packet); err != nil {
				hangUp()
			}
		}
	}
}

func (n *gossipNet) openPackets(name string) *stream {
	ctx, cancel := context.WithTimeout(n.ctx, gossipTimeout)
	defer cancel()
	s, err := n.open(ctx, name, gossipPackets)
	if err != nil {
		return nil
	}
	return s
}

// removeIdleSender unregisters a sender and returns true, unless a packet has just been queued.
func (n *gossipNet) removeIdleSender(name string, queue chan []byte) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	if len(queue) > 0 {
		return false
	}
	delete(n.senders, name)
	return true
}

// serveGossip passes an accepted gossip stream to the Gossip, if there is one.
func (t *Transport) serveGossip(s *stream) {
	n := t.gossip.Load()
	use := []byte{0}
	_ = s.SetReadDeadline(time.Now().Add(gossipTimeout))
	if _, err := io.ReadFull(s, use); err != nil || n == nil {
		_ = s.Close()
		return
	}
	_ = s.SetReadDeadline(time.Time{})
	switch use[0] {
	case gossipStream:
		select {
		case n.incoming <- s:
			return
		case <-n.ctx.Done():
		}
	case gossipPackets:
		n.receivePackets(s)
	}
	_ = s.Close()
}

func (n *gossipNet) receivePackets(s *stream) {
	for n.ctx.Err() == nil {
		_ = s.SetReadDeadline(time.Now().Add(2 * packetConnLife))
		packet, err := readPacket(s)
		if err != nil {
			return
		}
		select {
		case n.packets <- &memberlist.Packet{Buf: packet, From: nodeAddr(s.peer.Name), Timestamp: time.Now()}:
		default:
		}
	}
}

func readPacket(r io.Reader) ([]byte, error) {
	var length [2]byte
	if _, err := io.ReadFull(r, length[:]); err != nil {
		return nil, err
	}
	packet := make([]byte, binary.BigEndian.Uint16(length[:]))
	_, err := io.ReadFull(r, packet)
	return packet, err
}
