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

func TestAcceptingLetsOtherWorkRun(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	const clients = 1000
	var left atomic.Int64
	left.Store(clients)
	l := poolOf(new(clients)).ForTLS(busyListener{left: &left})
	go func() {
		for _, err := l.Accept(); err == nil; _, err = l.Accept() {
		}
	}()

	turns := 0
	for ; left.Load() >= 0; turns++ {
		runtime.Gosched()
	}
	// With a yield for each accept, a busy node would miss the checks of load balancers.
	if turns < clients/32 || turns > clients/2 {
		t.Errorf("other work ran %d times during %d accepts, want about once in eight", turns, clients)
	}
}

func TestClientThatHasLeftEndsTheAcceptsOfARound(t *testing.T) {
	raw, _ := backlog(t)
	l := &screenedListener{Listener: raw, pool: poolOf(new(10))}
	conn, err := l.Accept()
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()

	if got := acceptsPerYield - l.left; got != 1 {
		t.Errorf("%d connections were accepted since the last yield, want only the one that stayed", got)
	}
}
