//go:build !linux || race

package socket

import "net"

// Only Linux has stable system calls, and the race detector has to see what is read and written.
func quiet(c *net.TCPConn) net.Conn { return c }
