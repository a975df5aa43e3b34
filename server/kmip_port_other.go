//go:build !linux

package server

import (
	"errors"
	"net"
)

func setListening(*net.TCPListener, bool) error { return errors.ErrUnsupported }
