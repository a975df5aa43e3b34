package connlimit

import (
	"errors"
	"io"
	"net"
	"runtime"
	"sync/atomic"
	"testing"
)

// backlog returns a listener with three waiting clients: one that sent nothing and left, one that sent a byte and
// closed its side, and one that sent a byte and stays.
func backlog(t *testing.T) (_ net.Listener, clients []net.Conn) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() })

	for i, sent := range []string{"", "a", "b"} {
		c, err := net.Dial("tcp", l.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { c.Close() })
		io.WriteString(c, sent)
		if i < 2 {
			c.(*net.TCPConn).CloseWrite()
		}
		clients = append(clients, c)
	}
	return l, clients
}

func TestTLSPortDropsClientsThatHaveLeft(t *testing.T) {
	p := poolOf(new(10))
	l, clients := backlog(t)
	conn, err := p.ForTLS(l).Accept()
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()

	if conn.RemoteAddr().String() != clients[2].LocalAddr().String() {
		t.Fatal("a client that had left was accepted")
	}
	if got := p.Stats().Abandoned; got != 1 {
		t.Errorf("%d connections count as abandoned, want only the one that sent a byte", got)
	}
	if got, _ := io.ReadAll(clients[1]); len(got) > 0 {
		t.Errorf("the client that left was sent %q", got)
	}
}

// busyListener always has a connection, until it has handed out all.
type busyListener struct {
	net.Listener
	left *atomic.Int64
}

func (l busyListener) Accept() (net.Conn, error) {
	if l.left.Add(-1) < 0 {
		return nil, errors.New("none left")
	}
	return new(fakeConn), nil
}

// turnsDuring returns how often other work runs while a port accepts clients. Each turn serves a number of requests.
func turnsDuring(clients, requests int) (turns int) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	var left atomic.Int64
	left.Store(int64(clients))
	p := poolOf(&clients)
	l := p.ForTLS(busyListener{left: &left})
	go func() {
		for _, err := l.Accept(); err == nil; _, err = l.Accept() {
		}
	}()

	for conn := new(fakeConn); left.Load() >= 0; turns++ {
		for range requests {
			p.Idle(conn)
		}
		runtime.Gosched()
	}
	return turns
}

func TestAcceptsTakeTurnsWithRequests(t *testing.T) {
	const clients = 1000
	for requests, accepts := range map[int]int{0: 1, 3 * requestsPerAccept: 4, 1000: maxAccepts} {
		if got, want := turnsDuring(clients, requests), clients/accepts; got < want*2/3 || got > want*3/2 {
			t.Errorf("with %d requests a turn, other work ran %d times, want about %d", requests, got, want)
		}
	}
}
