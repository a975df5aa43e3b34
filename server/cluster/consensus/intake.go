package consensus

import (
	"cmp"
	"net"
	"sync"
	"sync/atomic"

	"github.com/hashicorp/raft"
)

// Intake says how far a follower has come with the leader's entries. It also grows during a large request, which on a
// slow link takes minutes.
type Intake struct {
	Last     uint64 `cbor:"1,keyasint"` // the last index in the log
	Incoming int64  `cbor:"2,keyasint"` // the bytes so far of the largest request that has no response yet
}

// After reports whether i is further than other.
func (i Intake) After(other Intake) bool {
	return cmp.Or(cmp.Compare(i.Last, other.Last), cmp.Compare(i.Incoming, other.Incoming)) > 0
}

// Intake returns this node's Intake.
func (n *Node) Intake() Intake {
	i := Intake{Last: n.LastIndex()}
	for c := range n.accepted.open.Range {
		i.Incoming = max(i.Incoming, c.(*intakeConn).incoming.Load())
	}
	return i
}

// intakeLayer counts the bytes of the requests that Raft receives.
type intakeLayer struct {
	raft.StreamLayer
	open sync.Map // of *intakeConn
}

// Accept implements raft.StreamLayer.
func (l *intakeLayer) Accept() (net.Conn, error) {
	conn, err := l.StreamLayer.Accept()
	if err != nil {
		return nil, err
	}

	c := &intakeConn{Conn: conn, layer: l}
	l.open.Store(c, true)
	return c, nil
}

type intakeConn struct {
	net.Conn
	layer    *intakeLayer
	incoming atomic.Int64 // bytes since the last response
}

// Read implements net.Conn.
func (c *intakeConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	c.incoming.Add(int64(n))
	return n, err
}

// Write implements net.Conn.
func (c *intakeConn) Write(p []byte) (int, error) {
	c.incoming.Store(0)
	return c.Conn.Write(p)
}

// Close implements net.Conn.
func (c *intakeConn) Close() error {
	c.layer.open.Delete(c)
	return c.Conn.Close()
}
