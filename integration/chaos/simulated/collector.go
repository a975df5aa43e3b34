package simulated

import (
	"bytes"
	"io"
	"net"
	"os"
	"strconv"
	"syscall"
	"time"

	"github.com/lockstep-kms/lockstep/integration/chaos"
)

// collector is the syslog collector of one machine. It does not use simnet, whose writes never block. All fields are
// guarded by the machine's mu.
type collector struct {
	state        chaos.Collector
	bufferSize   int              // bytes that a connection accepts while the collector hangs
	conns        []*collectorConn // in the order of their dials
	stored, sent []byte           // see chaos.AuditTruth
}

// collectorConn is a node's end of a connection to the collector.
type collectorConn struct {
	net.Conn // nil; the sink calls only the methods below
	p        *process
	unread   []byte
	finished bool // the node has closed its sending side
	deadline time.Time
	ended    chan struct{}
	err      error // set before ended is closed
}

// Collector implements chaos.Simulation.
func (w *world) Collector(machine int, state chaos.Collector, bufferSize int) {
	m := w.machines[machine]
	m.change(func() {
		c := &m.collector
		c.state, c.bufferSize = state, bufferSize
		for _, conn := range c.conns {
			switch {
			case state == chaos.CollectorRuns:
				c.read(conn)
			case state == chaos.CollectorDown && len(conn.unread) > 0:
				conn.end(syscall.ECONNRESET)
			case state == chaos.CollectorDown:
				conn.end(io.EOF)
			}
		}
		if state == chaos.CollectorDown {
			c.conns = nil
		}
	})
}

// read stores what has arrived on a connection, if the collector runs.
func (c *collector) read(conn *collectorConn) {
	if c.state != chaos.CollectorRuns {
		return
	}
	c.stored, conn.unread = appendMessages(c.stored, conn.unread)
	if conn.finished {
		conn.end(io.EOF)
	}
}

// appendMessages appends the record of each complete syslog frame as a line, and returns the rest of the stream.
func appendMessages(lines, stream []byte) (_, rest []byte) {
	for {
		count, body, found := bytes.Cut(stream, []byte(" "))
		size, _ := strconv.Atoi(string(count))
		if !found || len(body) < size {
			return lines, stream
		}
		lines = append(append(lines, body[bytes.IndexByte(body, '{'):size]...), '\n')
		stream = body[size:]
	}
}

func (p *process) dialCollector() (net.Conn, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.filesAtDeath != nil || p.collector.state == chaos.CollectorDown {
		return nil, syscall.ECONNREFUSED
	}
	conn := &collectorConn{p: p, ended: make(chan struct{})}
	p.collector.conns = append(p.collector.conns, conn)
	return conn, nil
}

func (conn *collectorConn) Write(b []byte) (written int, err error) {
	p, c := conn.p, &conn.p.collector
	p.mu.Lock()
	defer p.mu.Unlock()
	p.dieAtRecord()
	for conn.err == nil && p.filesAtDeath == nil {
		n := len(b) - written
		if c.state == chaos.CollectorHangs {
			n = min(n, max(0, c.bufferSize-len(conn.unread)))
		}
		conn.unread = append(conn.unread, b[written:written+n]...)
		written += n
		c.read(conn)
		if written == len(b) {
			c.sent, _ = appendMessages(c.sent, b)
			return written, nil
		}
		if !time.Now().Before(conn.deadline) {
			return written, os.ErrDeadlineExceeded
		}
		p.await(time.After(time.Until(conn.deadline)))
	}
	return written, syscall.EPIPE
}

func (conn *collectorConn) Read([]byte) (int, error) {
	<-conn.ended
	return 0, conn.err
}

func (conn *collectorConn) SetWriteDeadline(t time.Time) error {
	conn.deadline = t
	return nil
}

func (conn *collectorConn) CloseWrite() error {
	conn.p.mu.Lock()
	defer conn.p.mu.Unlock()
	conn.finished = true
	conn.p.collector.read(conn)
	return nil
}

// Close leaves the unread data to the collector, as the kernel does.
func (conn *collectorConn) Close() error {
	conn.p.mu.Lock()
	defer conn.p.mu.Unlock()
	conn.end(net.ErrClosed)
	return nil
}

func (conn *collectorConn) end(err error) {
	if conn.err == nil {
		conn.err = err
		close(conn.ended)
	}
}
