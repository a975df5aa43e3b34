package simnet

import (
	"bytes"
	"io"
	"net"
	"os"
	"sync"
	"syscall"
	"time"
)

// segment is what was written at once, or how the stream ends.
type segment struct {
	due  time.Time
	data []byte
	end  error // when not nil: nothing follows
}

// conn is one end of a connection. Its unexported methods need net.mu.
type conn struct {
	net  *Network
	out  *way // of what is written here
	addr address
	peer *conn

	reader          sync.Mutex
	inbox           []segment
	closed          error       // what calls here return from now on
	readBy, writeBy time.Time   // deadlines
	alarm           *time.Timer // rings when the reader has something to do
	waiting         bool        // for the alarm
}

// next is when the first segment arrives; zero if none does.
func (c *conn) next() time.Time {
	if len(c.inbox) == 0 || c.peer.out.blocked() {
		return time.Time{}
	}
	return c.inbox[0].due
}

// arm sets the alarm of a reader who waits.
func (c *conn) arm() {
	switch next := c.next(); {
	case !c.waiting:
	case c.closed != nil:
		c.alarm.Reset(0)
	case !next.IsZero() && (c.readBy.IsZero() || next.Before(c.readBy)):
		c.alarm.Reset(time.Until(next))
	case !c.readBy.IsZero():
		c.alarm.Reset(time.Until(c.readBy))
	default:
		c.alarm.Stop()
	}
}

func passed(t time.Time) bool { return !t.IsZero() && !time.Now().Before(t) }

func (c *conn) send(s segment) {
	if c.peer.closed != nil {
		return
	}
	s.due = time.Now().Add(c.net.travel(c.out))
	if c.peer.inbox = append(c.peer.inbox, s); len(c.peer.inbox) == 1 {
		c.peer.arm()
	}
}

// close ends the connection; how is what the other end reads last.
func (c *conn) close(how error) {
	if c.closed != nil {
		return
	}
	if c.closed, c.inbox = how, nil; how == io.EOF {
		c.closed = net.ErrClosed
	}
	delete(c.net.conns, c)
	c.arm()
	c.send(segment{end: how})
}

// Read implements net.Conn.
func (c *conn) Read(p []byte) (int, error) {
	c.reader.Lock()
	defer c.reader.Unlock()
	c.net.mu.Lock()
	defer c.net.mu.Unlock()
	for {
		switch {
		case c.closed != nil:
			return 0, c.closed
		case passed(c.readBy):
			return 0, os.ErrDeadlineExceeded
		case passed(c.next()):
			first := &c.inbox[0]
			n := copy(p, first.data)
			if first.data = first.data[n:]; len(first.data) == 0 && first.end == nil {
				c.inbox = c.inbox[1:]
			}
			return n, first.end
		}
		c.waiting = true
		c.arm()
		c.net.mu.Unlock()
		<-c.alarm.C
		c.net.mu.Lock()
		c.waiting = false
	}
}

// Write implements net.Conn.
func (c *conn) Write(p []byte) (int, error) {
	c.net.mu.Lock()
	defer c.net.mu.Unlock()
	switch {
	case c.closed != nil:
		return 0, c.closed
	case passed(c.writeBy):
		return 0, os.ErrDeadlineExceeded
	case c.peer.closed != nil && passed(c.next()) && passed(c.inbox[len(c.inbox)-1].due):
		return 0, syscall.EPIPE
	}
	if len(p) > 0 {
		c.send(segment{data: bytes.Clone(p)})
	}
	return len(p), nil
}

// Close implements net.Conn.
func (c *conn) Close() error {
	c.net.mu.Lock()
	defer c.net.mu.Unlock()
	c.close(io.EOF)
	return nil
}

// LocalAddr implements net.Conn.
func (c *conn) LocalAddr() net.Addr { return c.addr }

// RemoteAddr implements net.Conn.
func (c *conn) RemoteAddr() net.Addr { return c.peer.addr }

// SetDeadline implements net.Conn.
func (c *conn) SetDeadline(t time.Time) error { return c.deadline(&t, &t) }

// SetReadDeadline implements net.Conn.
func (c *conn) SetReadDeadline(t time.Time) error { return c.deadline(&t, nil) }

// SetWriteDeadline implements net.Conn.
func (c *conn) SetWriteDeadline(t time.Time) error { return c.deadline(nil, &t) }

func (c *conn) deadline(read, write *time.Time) error {
	c.net.mu.Lock()
	defer c.net.mu.Unlock()
	if read != nil {
		c.readBy = *read
		c.arm()
	}
	if write != nil {
		c.writeBy = *write
	}
	return c.closed
}
