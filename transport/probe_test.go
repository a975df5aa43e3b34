package transport

import (
	"net"
	"testing"
)

// A TCP health check is not logged as a refused peer, whether it closes or resets the connection. An unknown client
// that sends data is.
func TestProbeIsNoRefusal(t *testing.T) {
	n := newNetwork(t)
	log, cfg := &lines{}, n.config("a")
	cfg.Logger = log.logger()
	node := n.start(cfg)
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	knock := func(do func(*net.TCPConn)) {
		conn, err := net.Dial("tcp", listener.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		accepted, err := listener.Accept()
		if err != nil {
			t.Fatal(err)
		}
		do(conn.(*net.TCPConn))
		conn.Close()
		node.serve(accepted, func() {})
	}
	knock(func(*net.TCPConn) {})
	knock(func(c *net.TCPConn) { c.SetLinger(0) })
	if node.refused.Load() != 0 || log.contains("refused") {
		t.Errorf("probes were logged, or %d counted as refused", node.refused.Load())
	}
	knock(func(c *net.TCPConn) { c.Write([]byte("GET / HTTP/1.0\r\n\r\n")) })
	if node.refused.Load() != 1 || !log.contains("a peer connection was refused") {
		t.Error("a stranger was not logged and counted")
	}
}
