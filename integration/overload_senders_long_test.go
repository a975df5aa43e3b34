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
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/integration/testcluster"
)

// crowd is the connections of one case.
type crowd struct {
	t     *testing.T
	ctx   context.Context
	node  *testcluster.Node
	from  net.IP
	ready chan struct{} // closed when every sender has returned
	leave func()        // closes what they left open

	mu       sync.Mutex
	requests int
	statuses map[int]int
}

// sender is what one client does. The connections that it leaves open stay so until the case ends.
type sender func(*crowd)

// message is bytes for one port of a node.
type message struct {
	port  func(*testcluster.Node) string
	bytes string
}

func apiPort(n *testcluster.Node) string   { return n.Config.APIListen }
func vaultPort(n *testcluster.Node) string { return n.Config.VaultListen }
func peerPort(n *testcluster.Node) string  { return n.PeerAddr() }

// short leaves out the last n bytes.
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

// fail reports the first thing that goes wrong before the case ends.
func (c *crowd) fail(m message, what ...any) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.ctx.Err() == nil && !c.t.Failed() {
		c.t.Errorf("%.60q: %.400v", m.bytes, what)
	}
}

// dial connects, or ends the sender. Segments are those of Ethernet: with loopback's, the kernel would take megabytes that nobody reads.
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

// write sends what the node takes: it may close the connection before the end.
func (c *crowd) write(conn *net.TCPConn, m message) *net.TCPConn {
	c.mu.Lock()
	c.requests++
	c.mu.Unlock()
	_, _ = io.WriteString(conn, m.bytes)
	return conn
}

// answer reads the head of an answer. Its status must be the wanted one, unless the node says that it has too much to do.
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

// each makes a sender of each message.
func each(do func(*crowd, message), all ...message) (senders []sender) {
	for _, m := range all {
		senders = append(senders, func(c *crowd) { do(c, m) })
	}
	return senders
}

// asks sends a request so many times, each as soon as the one before is answered.
func asks(times int, want ...int) func(*crowd, message) {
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

// holds sends, and then does nothing.
func holds(c *crowd, m message) { c.write(c.dial(m), m) }

// stopsReading takes the beginning of the answer only, unless the node has given up on it by then.
func stopsReading(c *crowd, m message) {
	r := bufio.NewReader(c.write(c.dial(m), m))
	if _, err := r.Peek(1); err == nil {
		c.answer(r, m, http.StatusOK)
	}
}

// halfCloses closes its direction, and expects the node to close the other.
func halfCloses(c *crowd, m message) {
	conn := c.write(c.dial(m), m)
	_ = conn.CloseWrite() // the node may have been first
	_, _ = io.Copy(io.Discard, conn)
}

// resets goes away without a word.
func resets(c *crowd, m message) {
	conn := c.write(c.dial(m), m)
	_ = conn.SetLinger(0)
	conn.Close()
}

// trickles goes on with a byte a second, until the node has had enough. That takes it 10 seconds.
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
