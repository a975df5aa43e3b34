//go:build !race

package socket

import (
	"errors"
	"io"
	"net"
	"os"
	"sync"
	"syscall"
	"unsafe"
)

type conn struct {
	net.Conn
	raw     syscall.RawConn // waits until the socket is ready, and heeds deadlines and Close
	in, out direction
}

// direction is the state of a Read or a Write. It lives with the connection, since a closure for each call would be allocated.
type direction struct {
	try func(fd uintptr) (done bool)

	mu    sync.Mutex // guards the rest; package net, too, lets one call in at a time
	p     []byte
	n     int
	errno syscall.Errno
}

func quiet(tcp *net.TCPConn) net.Conn {
	raw, err := tcp.SyscallConn()
	if err != nil {
		return tcp
	}
	c := &conn{Conn: tcp, raw: raw}
	c.in.try, c.out.try = c.in.read, c.out.write
	return c
}

// Read implements net.Conn.
func (c *conn) Read(p []byte) (int, error) {
	if len(p) == 0 {
		return c.Conn.Read(p)
	}
	n, err := c.transfer("read", &c.in, c.raw.Read, p)
	if err == nil && n == 0 {
		err = io.EOF
	}
	return n, err
}

// Write implements net.Conn.
func (c *conn) Write(p []byte) (int, error) { return c.transfer("write", &c.out, c.raw.Write, p) }

// CloseWrite is that of net.TCPConn.
func (c *conn) CloseWrite() error { return c.Conn.(*net.TCPConn).CloseWrite() }

func (c *conn) transfer(op string, d *direction, until func(func(uintptr) bool) error, p []byte) (int, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.p, d.n, d.errno = p, 0, 0
	err := until(d.try)
	d.p = nil
	return d.n, c.failure(op, err, d.errno)
}

func (d *direction) read(fd uintptr) bool {
	d.n, d.errno = call(syscall.SYS_READ, fd, d.p)
	return d.errno != syscall.EAGAIN
}

func (d *direction) write(fd uintptr) bool {
	for d.errno = 0; d.n < len(d.p) && d.errno == 0; {
		var more int
		more, d.errno = call(syscall.SYS_WRITE, fd, d.p[d.n:])
		d.n += more
	}
	return d.errno != syscall.EAGAIN
}

func call(number, fd uintptr, p []byte) (int, syscall.Errno) {
	for {
		n, _, errno := syscall.RawSyscall(number, fd, uintptr(unsafe.Pointer(&p[0])), uintptr(len(p)))
		if errno == 0 {
			return int(n), 0
		}
		if errno != syscall.EINTR {
			return 0, errno
		}
	}
}

// failure returns the error of the wait, or else of the call, as package net words it.
func (c *conn) failure(op string, wait error, errno syscall.Errno) error {
	if e, ok := errors.AsType[*net.OpError](wait); ok {
		e.Op = op
	}
	if wait != nil || errno == 0 {
		return wait
	}
	return &net.OpError{Op: op, Net: "tcp", Source: c.LocalAddr(), Addr: c.RemoteAddr(), Err: os.NewSyscallError(op, errno)}
}
