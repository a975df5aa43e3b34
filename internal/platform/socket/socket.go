// Package socket reads and writes TCP connections without waking the Go runtime's monitor thread.
//
// An ordinary system call wakes that thread, in case the call blocks, and it then looks every 20 µs for a while. In an idle node that costs more
// than the heartbeat which caused it; in a busy one it moves the processor to another thread during a write.
// Go's sockets never block, so their calls need no monitor.
package socket

import "net"

// Quiet returns a connection that behaves like c. Where there is nothing to gain, it is c.
func Quiet(c net.Conn) net.Conn {
	if tcp, ok := c.(*net.TCPConn); ok {
		return quiet(tcp)
	}
	return c
}

// Listener accepts Quiet connections.
type Listener struct{ net.Listener }

// Accept implements net.Listener.
func (l Listener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	return Quiet(c), err
}
