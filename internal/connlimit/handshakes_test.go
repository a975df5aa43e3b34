package connlimit

import (
	"context"
	"errors"
	"io"
	"net"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/lockstep-kms/lockstep/internal/fairqueue"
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

// takeTurns replaces the Pool's turns with a single one, and takes it.
func takeTurns(p *Pool) *fairqueue.Turn {
	p.handshakes = fairqueue.New(1, 1)
	return p.handshakes.Join("", "", fairqueue.Unlimited)
}

// acceptedConn returns both ends of a TCP connection that counts in the Pool.
func acceptedConn(t *testing.T, p *Pool) (client, server net.Conn) {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()

	client, err = net.Dial("tcp", l.Addr().String())
	if err == nil {
		server, err = p.Metered(l).Accept()
	}
	if err != nil {
		t.Fatal(err)
	}

	t.Cleanup(func() { client.Close() })
	t.Cleanup(func() { server.Close() })
	p.Add(server)
	return client, server
}

func TestHandshakeOfDepartedClientPassesItsTurnToTheNewest(t *testing.T) {
	for name, want := range map[string]error{"waits": nil, "has sent more": nil, "has left": io.EOF} {
		p := poolOf(new(10))
		client, server := acceptedConn(t, p)
		switch name {
		case "has sent more":
			client.Write([]byte{20})
		case "has left":
			client.Close()
			server.Read(make([]byte, 1)) // returns once the kernel has seen the end
		}

		synctest.Test(t, func(t *testing.T) {
			first, waited := takeTurns(p), make(chan error, 1)
			p.update(server, func(e *entry) { e.removed = make(chan struct{}) }) // in simulated time
			go func() { waited <- p.AwaitHandshake(t.Context(), server) }()
			synctest.Wait()
			p.handshakes.Join("", "", fairqueue.Unlimited)
			newest := p.handshakes.Join("", "", fairqueue.Unlimited)
			first.Leave()

			if err := <-waited; !errors.Is(err, want) || newest.Started() != (want != nil) {
				t.Errorf("the client %s: got %v, want %v; the newest is next: %t", name, err, want, newest.Started())
			}
		})
	}
}

func TestHandshakesStopWaiting(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := poolOf(new(1))
		takeTurns(p)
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
