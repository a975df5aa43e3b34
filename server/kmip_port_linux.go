package server

import (
	"errors"
	"math"
	"net"
	"syscall"
)

// setListening makes a socket accept or refuse new connections. While it refuses them, SO_REUSEADDR would let another
// socket take its address.
func setListening(l *net.TCPListener, on bool) error {
	raw, err := l.SyscallConn()
	if err != nil {
		return err
	}
	closed := raw.Control(func(fd uintptr) {
		reuse := func(v int) error {
			return syscall.SetsockoptInt(int(fd), syscall.SOL_SOCKET, syscall.SO_REUSEADDR, v)
		}
		if on {
			err = errors.Join(reuse(1), syscall.Listen(int(fd), math.MaxUint16)) // The kernel caps the backlog.
		} else if err = syscall.Shutdown(int(fd), syscall.SHUT_RD); err == nil {
			_ = reuse(0) // This comes second, or a last connection could inherit it and keep the port from resuming.
		}
	})
	return errors.Join(closed, err)
}
