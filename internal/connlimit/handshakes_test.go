package connlimit

import (
	"context"
	"errors"
	"net"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
)

func TestHandshakesLetOtherWorkRun(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	const clients = 2000
	p := poolOf(new(clients))
	var done atomic.Int64
	var wg sync.WaitGroup
	hello := make(chan struct{})
	for range clients {
		c := new(fakeConn)
		p.Add(c)
		wg.Go(func() {
			<-hello
			if err := p.AwaitHandshake(t.Context(), c); err != nil {
				t.Error(err)
			}
			done.Add(1)
		})
	}
	close(hello)
	// This loop stands for a heartbeat. Without turns, it runs only a few times before all handshakes are done.
	heartbeats := 0
	for ; done.Load() < clients; heartbeats++ {
		runtime.Gosched()
	}
	wg.Wait()
	if least := clients / handshakesPerCore / 4; heartbeats < least {
		t.Errorf("other work ran %d times during the handshakes, want at least %d", heartbeats, least)
	}
}

func TestHandshakesStopWaiting(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := poolOf(new(1))
		for range cap(p.handshakes) {
			p.handshakes <- struct{}{}
		}
		c, waited := open(p, "a:slow"), make(chan error)
		if err := p.AwaitHandshake(t.Context(), c); err != errTooManyHandshakes {
			t.Errorf("without a turn: %v", err)
		}
		stopped, stop := context.WithCancel(t.Context())
		stop()
		if err := p.AwaitHandshake(stopped, c); err != context.Canceled {
			t.Errorf("at a stopping node: %v", err)
		}
		go func() { waited <- p.AwaitHandshake(t.Context(), c) }()
		open(p, "b:new")
		for _, err := range []error{<-waited, p.AwaitHandshake(t.Context(), c)} {
			if !errors.Is(err, net.ErrClosed) {
				t.Errorf("got %v", err)
			}
		}
	})
}
