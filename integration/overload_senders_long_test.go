//go:build long && linux

package integration

import (
	"bufio"
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"os"
	"runtime"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/integration/testcluster"
)

// crowd is the set of connections of one case.
type crowd struct {
	t     *testing.T
	ctx   context.Context
	node  *testcluster.Node
	from  net.IP
	ready chan struct{} // closed when every sender has returned
	leave func()        // closes the connections that the senders left open

	mu       sync.Mutex
	requests int
	statuses map[int]int
}

// sender is the behavior of one client. Connections that it leaves open stay open until the case ends.
type sender func(*crowd)

// message holds bytes to send to one port of a node.
type message struct {
	port  func(*testcluster.Node) string
	bytes string
}

func apiPort(n *testcluster.Node) string   { return n.Config.APIListen }
func vaultPort(n *testcluster.Node) string { return n.Config.VaultListen }
func peerPort(n *testcluster.Node) string  { return n.PeerAddr() }

// short returns the message without its last n bytes.
func (m message) short(n int) message { return message{m.port, m.bytes[:len(m.bytes)-n]} }

func gather(t *testing.T, o overload, n *testcluster.Node, from net.IP) *crowd {
	ctx, cancel := context.WithCancel(t.Context())
	c := &crowd{t: t, ctx: ctx, node: n, from: from, ready: make(chan struct{}), statuses: map[int]int{}}
	c.leave = func() { cancel(); <-c.ready }
	var all sync.WaitGroup
	for i := range o.conns {
		all.Go(func() { o.senders[i%len(o.senders)](c) })
	}
	go func() { all.Wait(); close(c.ready) }()
	return c
}

// fail reports the first failure that occurs before the case ends.
func (c *crowd) fail(m message, what ...any) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.ctx.Err() == nil && !c.t.Failed() {
		c.t.Errorf("%.60q: %.400v", m.bytes, what)
	}
}

// dial connects, or ends the sender on failure. It uses Ethernet's segment size, because with loopback's the kernel
// would buffer megabytes of unread data.
func (c *crowd) dial(m message) *net.TCPConn {
	d := net.Dialer{LocalAddr: &net.TCPAddr{IP: c.from}, Control: func(_, _ string, raw syscall.RawConn) (err error) {
		failed := raw.Control(func(fd uintptr) { err = syscall.SetsockoptInt(int(fd), syscall.IPPROTO_TCP, syscall.TCP_MAXSEG, 1460) })
		return errors.Join(failed, err)
	}}
	conn, err := d.DialContext(c.ctx, "tcp", m.port(c.node))
	if err != nil {
		c.fail(m, err)
		runtime.Goexit()
	}
	context.AfterFunc(c.ctx, func() { conn.Close() })
	return conn.(*net.TCPConn)
}

// write sends as much as the node accepts. The node may close the connection early.
func (c *crowd) write(conn *net.TCPConn, m message) *net.TCPConn {
	c.mu.Lock()
	c.requests++
	c.mu.Unlock()
	// WriteString would copy the whole message for each sender, and stall the neighbor, who shares this process.
	_, _ = io.CopyN(conn, strings.NewReader(m.bytes), int64(len(m.bytes)))
	return conn
}

// answer reads the head of a response. The status must be one of want, unless the node reports overload.
func (c *crowd) answer(conn io.Reader, m message, want ...int) *http.Response {
	a, err := http.ReadResponse(bufio.NewReader(conn), nil)
	if err != nil {
		c.fail(m, err)
		runtime.Goexit()
	}
	if !slices.Contains(want, a.StatusCode) && a.StatusCode != http.StatusTooManyRequests {
		body, _ := io.ReadAll(a.Body)
		c.fail(m, a.Status, string(body))
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.statuses[a.StatusCode]++
	return a
}

// each returns one sender for each message.
func each(do func(*crowd, message), all ...message) (senders []sender) {
	for _, m := range all {
		senders = append(senders, func(c *crowd) { do(c, m) })
	}
	return senders
}

// sendsRepeatedly sends a request the given number of times, each as soon as the previous response arrives.
func sendsRepeatedly(times int, want ...int) func(*crowd, message) {
	return func(c *crowd, m message) {
		var conn *net.TCPConn
		for range times {
			if conn == nil {
				conn = c.dial(m)
			}
			a := c.answer(c.write(conn, m), m, want...)
			if _, err := io.Copy(io.Discard, a.Body); err != nil || a.Close {
				conn.Close()
				conn = nil
			}
		}
	}
}

// holds sends a message and leaves the connection idle.
func holds(c *crowd, m message) { c.write(c.dial(m), m) }

// stopsReading reads only the beginning of the response, unless the node has already closed the connection.
func stopsReading(c *crowd, m message) {
	r := bufio.NewReader(c.write(c.dial(m), m))
	if _, err := r.Peek(1); err == nil {
		c.answer(r, m, http.StatusOK)
	}
}

// halfCloses closes the sending direction, and expects the node to close the other direction.
func halfCloses(c *crowd, m message) {
	conn := c.write(c.dial(m), m)
	_ = conn.CloseWrite() // The node may have closed first.
	_, _ = io.Copy(io.Discard, conn)
}

// resets sends a message and resets the connection.
func resets(c *crowd, m message) {
	conn := c.write(c.dial(m), m)
	_ = conn.SetLinger(0)
	conn.Close()
}

// trickles sends a message and then one byte per second until the node gives up, which takes 10 seconds.
func trickles(c *crowd, m message) {
	conn := c.write(c.dial(m), m)
	for range 30 {
		_ = conn.SetReadDeadline(time.Now().Add(time.Second))
		if _, err := io.Copy(io.Discard, conn); !errors.Is(err, os.ErrDeadlineExceeded) {
			return
		}
		_, _ = conn.Write([]byte("a"))
	}
	c.fail(m, "the node keeps waiting")
}
