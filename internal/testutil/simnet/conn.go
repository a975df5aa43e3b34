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

// segment is the data of one Write, or the end of the stream.
type segment struct {
	arrivesAt time.Time
	data      []byte
	end       error // if not nil, the stream ends with this error
}

// conn is one end of a connection. Callers of its unexported methods must hold net.mu.
type conn struct {
	net  *Network
	out  *direction // the direction in which this end writes
	addr address
	peer *conn

	readMu                      sync.Mutex
	inbox                       []segment
	closeErr                    error       // once closed, the error that all calls return
	readDeadline, writeDeadline time.Time   // zero if there is no deadline
	alarm                       *time.Timer // fires when the reader should wake up
	waiting                     bool        // a reader is waiting for the alarm
}

// nextArrival returns when the first queued segment arrives, or the zero time if no segment can arrive.
func (c *conn) nextArrival() time.Time {
	if len(c.inbox) == 0 || c.peer.out.blocked() {
		return time.Time{}
	}
	return c.inbox[0].arrivesAt
}

// resetAlarm sets the alarm to wake a waiting reader at the next event: the close of the connection, the arrival of
// data, or the read deadline.
func (c *conn) resetAlarm() {
	switch next := c.nextArrival(); {
	case !c.waiting:
	case c.closeErr != nil:
		c.alarm.Reset(0)
	case !next.IsZero() && (c.readDeadline.IsZero() || next.Before(c.readDeadline)):
		c.alarm.Reset(time.Until(next))
	case !c.readDeadline.IsZero():
		c.alarm.Reset(time.Until(c.readDeadline))
	default:
		c.alarm.Stop()
	}
}

func hasPassed(t time.Time) bool { return !t.IsZero() && !time.Now().Before(t) }

func (c *conn) send(s segment) {
	if c.peer.closeErr != nil {
		return
	}
	s.arrivesAt = time.Now().Add(c.out.queueTime(len(s.data)) + c.net.travelTime(c.out))
	if c.peer.inbox = append(c.peer.inbox, s); len(c.peer.inbox) == 1 {
		c.peer.resetAlarm()
	}
}

// close ends the connection. The argument is the error that the peer's Read returns after the remaining data.
func (c *conn) close(how error) {
	if c.closeErr != nil {
		return
	}
	if c.closeErr, c.inbox = how, nil; how == io.EOF {
		c.closeErr = net.ErrClosed
	}
	delete(c.net.conns, c)
	c.resetAlarm()
	c.send(segment{end: how})
}

// Read implements net.Conn.
func (c *conn) Read(p []byte) (int, error) {
	c.readMu.Lock()
	defer c.readMu.Unlock()
	c.net.mu.Lock()
	defer c.net.mu.Unlock()
	for {
		switch {
		case c.closeErr != nil:
			return 0, c.closeErr
		case hasPassed(c.readDeadline):
			return 0, os.ErrDeadlineExceeded
		case hasPassed(c.nextArrival()):
			first := &c.inbox[0]
			n := copy(p, first.data)
			if first.data = first.data[n:]; len(first.data) == 0 && first.end == nil {
				c.inbox = c.inbox[1:]
			}
			return n, first.end
		}
		c.waiting = true
		c.resetAlarm()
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
	case c.closeErr != nil:
		return 0, c.closeErr
	case hasPassed(c.writeDeadline):
		return 0, os.ErrDeadlineExceeded
	case c.peer.closeErr != nil && hasPassed(c.nextArrival()) && hasPassed(c.inbox[len(c.inbox)-1].arrivesAt):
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
func (c *conn) SetDeadline(t time.Time) error { return c.setDeadlines(&t, &t) }

// SetReadDeadline implements net.Conn.
func (c *conn) SetReadDeadline(t time.Time) error { return c.setDeadlines(&t, nil) }

// SetWriteDeadline implements net.Conn.
func (c *conn) SetWriteDeadline(t time.Time) error { return c.setDeadlines(nil, &t) }

func (c *conn) setDeadlines(read, write *time.Time) error {
	c.net.mu.Lock()
	defer c.net.mu.Unlock()
	if read != nil {
		c.readDeadline = *read
		c.resetAlarm()
	}
	if write != nil {
		c.writeDeadline = *write
	}
	return c.closeErr
}
