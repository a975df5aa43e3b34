package server

import (
	"context"
	"errors"
	"net"
	"os"
	"sync"
	"syscall"
	"time"

	"github.com/lockstep-kms/lockstep/internal/tick"
)

// kmipPort is a listener that refuses TCP connections while the node cannot serve, because a load balancer tries
// another node only if it cannot connect. The port stays bound throughout, so no other process can take it.
type kmipPort struct {
	*net.TCPListener
	ready func() bool

	mu     sync.Mutex
	paused bool // guarded by mu
}

const (
	pauseCheck  = 250 * time.Millisecond
	resumeCheck = 50 * time.Millisecond
)

func listenKMIP(addr string, ready func() bool) (*kmipPort, error) {
	var config net.ListenConfig
	config.SetMultipathTCP(false) // setListening relies on the behavior of plain TCP.
	l, err := config.Listen(context.Background(), "tcp", addr)
	if err != nil {
		return nil, err
	}
	p := &kmipPort{TCPListener: l.(*net.TCPListener), ready: ready}
	_, _ = p.update() // Accept reports a lasting failure.
	return p, nil
}

// update makes the port follow the node's state. If the system cannot pause it, the door hangs up on each client.
func (p *kmipPort) update() (paused bool, err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	switch ready := p.ready(); {
	case ready && p.paused:
		err = setListening(p.TCPListener, true)
		p.paused = err != nil
	case !ready && !p.paused:
		p.paused = setListening(p.TCPListener, false) == nil
	}
	return p.paused, err
}

func (p *kmipPort) Accept() (net.Conn, error) {
	for {
		paused, err := p.update()
		if err := errors.Join(err, p.SetDeadline(time.Now().Add(tick.Until(pauseCheck)))); err != nil {
			return nil, err
		}
		if paused {
			<-tick.Next(resumeCheck)
			continue
		}
		// EINVAL means that another caller of update has paused the port.
		conn, err := p.TCPListener.Accept()
		if !errors.Is(err, os.ErrDeadlineExceeded) && !errors.Is(err, syscall.EINVAL) {
			return conn, err
		}
	}
}
