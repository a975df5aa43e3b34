package transport

import (
	"context"
	"fmt"
	"net"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// raftLayer implements raft.StreamLayer. A server's address is the node's name, or an address returned by Incarnation.
type raftLayer struct {
	owner    *Transport
	accepted chan *stream
	done     chan struct{} // closed by Close
	once     sync.Once
}

func newRaftLayer(t *Transport) *raftLayer {
	return &raftLayer{owner: t, accepted: make(chan *stream), done: make(chan struct{})}
}

// RaftLayer returns the stream layer for raft.NewNetworkTransport. A server's address is the node's name. Every call
// returns the same layer, and it cannot be reopened once Raft's transport has closed it.
func (t *Transport) RaftLayer() raft.StreamLayer { return t.raft }

// CutRaft(true) closes all Raft streams, dialed and accepted, and refuses new Raft streams until CutRaft(false) is
// called. Calls and gossip are not affected.
func (t *Transport) CutRaft(cut bool) {
	t.mu.Lock()
	t.raftCut = cut
	t.mu.Unlock()
	if cut {
		t.closeRaft()
	}
}

// closeRaft closes the open Raft streams. The caller must first make the transport refuse new Raft streams, or a stream
// that opens concurrently could be missed.
func (t *Transport) closeRaft() {
	t.mu.Lock()
	open := t.openStreams(func(s *stream) bool { return s.peer.Channel == ChannelRaft })
	t.mu.Unlock()
	for _, s := range open {
		_ = s.Close()
	}
}

// offer passes an accepted stream to Raft. It closes the stream if Raft does not take it in time.
func (l *raftLayer) offer(s *stream) {
	timer := time.NewTimer(handshakeTimeout)
	defer timer.Stop()
	select {
	case l.accepted <- s:
		return
	case <-l.done:
	case <-l.owner.ctx.Done():
	case <-timer.C:
	}
	_ = s.Close()
}

// Accept waits for a peer's stream.
func (l *raftLayer) Accept() (net.Conn, error) {
	select {
	case s := <-l.accepted:
		return s, nil
	case <-l.done:
	case <-l.owner.ctx.Done():
	}
	return nil, ErrClosed
}

// Close closes the layer and its streams. Calls and gossip are not affected.
func (l *raftLayer) Close() error {
	l.once.Do(func() {
		close(l.done)
		l.owner.closeRaft()
	})
	return nil
}

func (l *raftLayer) isClosed() bool {
	select {
	case <-l.done:
		return true
	default:
		return false
	}
}

// Addr returns this node's Raft address, which is its name.
func (l *raftLayer) Addr() net.Addr { return nodeAddr(l.owner.cfg.Name) }

// Incarnation returns the Raft address of the node with the given name and node id. Dialing that address fails if the
// peer has the same name but another node id, as it does after starting with an empty data directory. Raft's messages
// for a voter therefore never reach a node that has taken over the voter's name.
func Incarnation(name, nodeID string) raft.ServerAddress {
	return raft.ServerAddress(name + "@" + nodeID)
}

// Dial opens a stream to an address returned by Incarnation. If the address is a plain name, any node with that name is
// accepted.
func (l *raftLayer) Dial(address raft.ServerAddress, timeout time.Duration) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(l.owner.ctx, timeout)
	defer cancel()
	name, nodeID, one := strings.Cut(string(address), "@")
	s, err := l.owner.dial(ctx, name, "", ChannelRaft)
	if err != nil {
		return nil, err
	}
	if one && s.peer.NodeID != nodeID {
		_ = s.Close()
		return nil, fmt.Errorf("node %s is a different instance (%s) from the expected member (%s)",
			name, s.peer.NodeID, nodeID)
	}
	return s, nil
}

// nodeAddr is a node's name as a net.Addr.
type nodeAddr string

func (nodeAddr) Network() string  { return "lockstep" }
func (a nodeAddr) String() string { return string(a) }
