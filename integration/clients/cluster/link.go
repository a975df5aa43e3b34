package cluster

import (
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
)

// link carries the connections between the nodes of two sites, so that a test can cut them without being root.
type link struct {
	mu       sync.Mutex
	cut      bool
	sites    map[int]int // by the id of a node's process
	crossing []net.Conn
}

// relay forwards the connections that arrive at a new address to the peer address of node n.
func (l *link) relay(n int, peer string) (net.Listener, error) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return nil, err
	}
	target := newRoundRobin([]string{"https://" + peer})
	go func() {
		for {
			conn, err := listener.Accept()
			if err != nil {
				return
			}
			if l.admits(conn, n/siteNodes) {
				go proxyConn(conn, target)
			} else {
				conn.Close()
			}
		}
	}()
	return listener, nil
}

func (l *link) notePID(n, pid int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.sites[pid] = n / siteNodes
}

// admits reports whether a connection may reach a node of the given site.
func (l *link) admits(conn net.Conn, site int) bool {
	socket := dialingSocket(conn)
	l.mu.Lock()
	defer l.mu.Unlock()
	for pid, at := range l.sites {
		if at == site && hasOpen(pid, socket) {
			return true
		}
	}
	l.crossing = append(l.crossing, conn)
	return !l.cut
}

// dialingSocket returns Linux's name for the other end of a local connection, or "". All nodes dial from one address,
// so only the owner of that socket tells the caller's site.
func dialingSocket(conn net.Conn) string {
	port := func(a net.Addr) string { return fmt.Sprintf(":%04X", a.(*net.TCPAddr).Port) }
	from, to := port(conn.RemoteAddr()), port(conn.LocalAddr())
	table, _ := os.ReadFile("/proc/net/tcp")
	for line := range strings.Lines(string(table)) {
		if f := strings.Fields(line); len(f) > 9 && strings.HasSuffix(f[1], from) && strings.HasSuffix(f[2], to) {
			return "socket:[" + f[9] + "]"
		}
	}
	return ""
}

func hasOpen(pid int, file string) bool {
	descriptors, _ := filepath.Glob(fmt.Sprintf("/proc/%d/fd/*", pid)) // The pattern is well formed.
	for _, descriptor := range descriptors {
		if name, err := os.Readlink(descriptor); err == nil && name == file {
			return true
		}
	}
	return false
}

// CutLink keeps the nodes of the two sites apart until mend is called. Clients still reach both.
func (c *Cluster) CutLink() (mend func()) {
	l := c.nodes.(*servers).link
	l.mu.Lock()
	defer l.mu.Unlock()
	l.cut = true
	for _, conn := range l.crossing {
		conn.Close()
	}
	return func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		l.cut = false
	}
}

// PauseSiteA makes the nodes of site a fall silent until resume is called.
func (c *Cluster) PauseSiteA(tb testing.TB) (resume func()) {
	signal := func(s os.Signal) {
		for _, p := range c.nodes.(*servers).processes[:siteNodes] {
			p.Signal(s)
		}
	}
	resume = func() { signal(syscall.SIGCONT) }
	tb.Cleanup(resume)
	signal(syscall.SIGSTOP)
	return resume
}
