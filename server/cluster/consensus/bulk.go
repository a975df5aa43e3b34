package consensus

import (
	"context"
	"errors"
	"net"
	"os"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// Raft sends up to 64 entries of any size in one call with a fixed deadline, and sends the same entries again after a
// timeout. Behind a slow link a follower then never gets further. This file limits the size of a call, and gives each
// call the time that its size needs.

const (
	bytesPerAppend = 1 << 20 // data of the entries in one request, unless it has only one entry
	// smallWrite is the size up to which a write is neither throttled nor given more time. Heartbeats, votes and
	// ordinary changes are smaller.
	smallWrite = 8 << 10
)

// capEntries shortens q to bytesPerAppend. Raft reads the request again after the call, and continues where it ends.
func capEntries(q *raft.AppendEntriesRequest) {
	size := 0
	for i, entry := range q.Entries {
		size += len(entry.Data)
		if size > bytesPerAppend && i > 0 {
			clear(q.Entries[i:]) // A slow call must not keep the rest in memory.
			q.Entries = q.Entries[:i]
			return
		}
	}
}

// bulkLayer is the stream layer that Raft uses. The connections that it dials are throttled.
type bulkLayer struct {
	raft.StreamLayer
	ctx context.Context // cancelled when the node closes

	mu        sync.Mutex
	throttles map[raft.ServerAddress]*throttle // guarded by mu
	open      map[*bulkConn]bool               // guarded by mu
}

func newBulkLayer(ctx context.Context, streams raft.StreamLayer) *bulkLayer {
	return &bulkLayer{StreamLayer: streams, ctx: ctx, throttles: map[raft.ServerAddress]*throttle{},
		open: map[*bulkConn]bool{}}
}

func (l *bulkLayer) throttle(to raft.ServerAddress) *throttle {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.throttles[to] == nil {
		l.throttles[to] = newThrottle()
	}
	return l.throttles[to]
}

// Dial implements raft.StreamLayer.
func (l *bulkLayer) Dial(to raft.ServerAddress, timeout time.Duration) (net.Conn, error) {
	conn, err := l.StreamLayer.Dial(to, timeout)
	if err != nil {
		return nil, err
	}
	c := &bulkConn{Conn: conn, layer: l, throttle: l.throttle(to)}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.open[c] = true
	return c, nil
}

// heartbeat runs call, which sends a heartbeat to the given address. If it times out, the link is dead rather than
// slow. The large calls to that follower then end too, so that they are repeated as soon as the follower is back.
func (l *bulkLayer) heartbeat(to raft.ServerAddress, call func() error) error {
	t, begun := l.throttle(to), time.Now()
	err := t.heartbeat(call)
	if err == nil || time.Since(begun) < rpcTimeout {
		return err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	for c := range l.open {
		if c.throttle == t && c.hasExtraTime() {
			_ = c.Conn.Close()
		}
	}
	return err
}

// bulkConn is a connection on which this node sends Raft's requests. Raft sets a deadline for writing at the start of
// each request, and a pipeline has at most two requests in flight.
type bulkConn struct {
	net.Conn
	layer    *bulkLayer
	throttle *throttle

	mu                sync.Mutex
	readBy, writeBy   time.Time     // guarded by mu: Raft's deadlines
	previous, current time.Duration // guarded by mu: the extra time of the last two requests
}

// Write implements net.Conn.
func (c *bulkConn) Write(p []byte) (written int, err error) {
	if len(p) <= smallWrite {
		return c.Conn.Write(p)
	}
	for written < len(p) {
		begun := time.Now()
		size, err := c.throttle.take(c.layer.ctx, len(p)-written)
		if err != nil {
			return written, err
		}
		extra := time.Since(begun) + c.throttle.timeFor(size)
		if err := c.changeDeadlines(func() { c.current += extra }); err != nil {
			return written, err
		}
		n, err := c.Conn.Write(p[written : written+size])
		written += n
		if err != nil {
			return written, c.noteError(err)
		}
	}
	return written, nil
}

// Read implements net.Conn.
func (c *bulkConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	return n, c.noteError(err)
}

// noteError tells the throttle if a large call has timed out. It returns err.
func (c *bulkConn) noteError(err error) error {
	if errors.Is(err, os.ErrDeadlineExceeded) && c.hasExtraTime() {
		c.throttle.noteTimeout()
	}
	return err
}

func (c *bulkConn) hasExtraTime() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.previous+c.current > 0
}

// changeDeadlines calls change, and gives the connection Raft's deadlines plus the extra time.
func (c *bulkConn) changeDeadlines(change func()) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	change()
	extend := func(deadline time.Time) time.Time {
		if deadline.IsZero() {
			return deadline
		}
		return deadline.Add(c.previous + c.current)
	}
	return errors.Join(c.Conn.SetReadDeadline(extend(c.readBy)), c.Conn.SetWriteDeadline(extend(c.writeBy)))
}

// SetDeadline implements net.Conn. Raft calls it at the start of a call outside a pipeline.
func (c *bulkConn) SetDeadline(t time.Time) error {
	return c.changeDeadlines(func() {
		c.readBy, c.writeBy = t, t
		c.previous, c.current = 0, 0
	})
}

// SetWriteDeadline implements net.Conn. Raft calls it at the start of a request in a pipeline.
func (c *bulkConn) SetWriteDeadline(t time.Time) error {
	return c.changeDeadlines(func() {
		c.writeBy = t
		c.previous, c.current = c.current, 0
	})
}

// SetReadDeadline implements net.Conn.
func (c *bulkConn) SetReadDeadline(t time.Time) error {
	return c.changeDeadlines(func() { c.readBy = t })
}

// Close implements net.Conn.
func (c *bulkConn) Close() error {
	c.layer.mu.Lock()
	delete(c.layer.open, c)
	c.layer.mu.Unlock()
	return c.Conn.Close()
}
