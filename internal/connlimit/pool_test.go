package connlimit

import (
	"math/rand/v2"
	"net"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

type fakeConn struct {
	net.Conn
	host   byte
	closed bool
}

func (c *fakeConn) RemoteAddr() net.Addr { return &net.TCPAddr{IP: net.IPv4(10, 0, 0, c.host)} }
func (c *fakeConn) Close() error         { c.closed = true; return nil }

func poolOf(limit *int) *Pool { return NewPool(func() int { return *limit }, func(net.Addr) {}) }

func always() bool { return true }

// open adds a connection that is described as HOST:STATE.
func open(p *Pool, description string) *fakeConn {
	<-time.After(time.Millisecond)
	c := &fakeConn{host: description[0]}
	p.Add(c)
	switch description[2:] {
	case "slow":
		<-time.After(Grace)
		p.Receiving(c) // A late first byte earns no more time.
	case "anonymous":
		p.Idle(c)
	case "idle":
		p.Authenticated(c)
		p.Idle(c)
	case "uploading":
		p.Authenticated(c)
		p.Receiving(c)
		<-time.After(Grace)
	case "busy":
		p.Serving(c)
	case "pinned":
		p.Pin(c, always)
		p.Idle(c)
	case "revoked":
		valid := true
		p.Pin(c, func() bool { return valid })
		valid = false
	}
	return c
}

// The last connection finds the pool full. The one with a star is closed.
func TestOrderOfEviction(t *testing.T) {
	for _, line := range []string{
		"a:idle* a:idle a:new",
		"a:idle* b:idle c:idle c:new",
		"a:idle b:idle* b:idle a:new",
		"a:idle a:idle b:anonymous* c:new",
		"a:anonymous b:anonymous* b:anonymous c:new",
		"a:idle a:idle a:slow* a:new",
		"a:new a:new a:new a:idle* a:new",
		"a:uploading a:idle* a:new",
		"a:new a:new b:idle* c:new",
		"b:idle a:new* a:new a:new a:new",
		"a:busy a:new* a:new",
		"b:idle* c:idle d:idle a:new a:new a:new a:new",
		"b:idle* c:idle a:busy a:busy a:busy a:busy a:busy d:new",
		"a:busy a:busy a:busy b:idle* c:new",
		"a:busy* a:busy b:new",
		"a:busy a:busy a:new*",
		"a:busy b:busy c:new*",
		"a:busy a:busy a:busy b:new a:new*",
		"a:busy a:busy a:busy a:busy a:busy b:busy b:idle* b:new",
		"a:pinned a:pinned b:idle* c:idle d:new",
		"a:pinned b:idle b:idle a:revoked* c:new",
	} {
		synctest.Test(t, func(t *testing.T) {
			words := strings.Fields(line)
			p := poolOf(new(len(words) - 1))
			var conns []*fakeConn
			for _, word := range words {
				conns = append(conns, open(p, strings.TrimSuffix(word, "*")))
			}
			for i, c := range conns {
				if c.closed != strings.HasSuffix(words[i], "*") {
					t.Errorf("%s: connection %d is closed: %t", line, i, c.closed)
				}
			}
			if s := p.Stats(); s.Open != s.Limit || s.Evicted+s.Refused != 1 {
				t.Errorf("%s: %+v", line, s)
			}
		})
	}
}

func TestHalfCanBePinned(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		limit := 6
		p := poolOf(&limit)
		first := open(p, "a:pinned")
		open(p, "a:pinned")
		open(p, "a:revoked")
		if !p.Pin(open(p, "a:new"), always) {
			t.Error("a revoked connection keeps its place")
		}
		if p.Pin(open(p, "b:new"), always) || !p.Pin(first, always) {
			t.Error("the cap must refuse new connections, and only those")
		}
		limit = 2
		open(p, "c:new")
		if open(p, "c:new").closed || first.closed {
			t.Error("after the limit was lowered, a new or a pinned connection was closed")
		}
	})
}

func TestBurstWaitsButFloodDoesNot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := poolOf(new(10))
		for range 50 {
			c := open(p, "a:new")
			time.AfterFunc(100*time.Millisecond, func() { p.Remove(c) })
		}
		if s := p.Stats(); s.Evicted+s.Refused > 0 {
			t.Errorf("a burst of short requests: %+v", s)
		}
		<-time.After(time.Minute)
		began := time.Now()
		for range 5000 { // Each takes a millisecond.
			open(p, "a:new")
		}
		if delay := time.Since(began) - 5*time.Second; delay != burstTime {
			t.Errorf("a flood delayed new connections by %v", delay)
		}
	})
}

func TestPoolKeepsCount(t *testing.T) { synctest.Test(t, keepsCount) }

func keepsCount(t *testing.T) {
	p := poolOf(new(20))
	random := rand.New(rand.NewPCG(1, 2))
	steps := []func(net.Conn){p.Receiving, p.Serving, p.Idle, p.Authenticated, func(c net.Conn) { p.Pin(c, always) },
		func(c net.Conn) { c.Close(); p.Remove(c) }}
	var conns []*fakeConn
	for range 5000 {
		c := &fakeConn{host: byte(random.IntN(8))}
		p.Add(c)
		conns = append(conns, c)
		for range 3 {
			steps[random.IntN(len(steps))](conns[random.IntN(len(conns))])
		}
		conns = slices.DeleteFunc(conns, func(c *fakeConn) bool { return c.closed })
		if s := p.Stats(); s.Open != len(conns) || s.Open > 20 || s.Pinned > 10 {
			t.Fatalf("%d connections are open: %+v", len(conns), s)
		}
	}
	for _, c := range conns {
		p.Remove(c)
	}
	if len(p.open)+len(p.pinned)+len(p.queues.bySource)+p.arrivals.Len() != 0 {
		t.Errorf("an empty pool holds %+v", p)
	}
}

// sender is a listener, and each of its connections, that has endless bytes to read.
type sender struct {
	net.Listener
	fakeConn
}

func (s *sender) Accept() (net.Conn, error)  { return &sender{}, nil }
func (s *sender) Read(b []byte) (int, error) { return len(b), nil }
func (s *sender) Close() error               { return nil }

func TestLargeRequestsLowerTheLimit(t *testing.T) {
	const stalls = smallRequest + 1
	for size, want := range map[int]int{smallRequest: 100, stalls: 40, 20 << 10: 57, largeRequest: 40, 1 << 20: 40} {
		p := NewPool(func() int { return 100 }, func(net.Addr) {})
		p.Floor = func() int { return 40 }
		var all []net.Conn
		for range 100 {
			conn, _ := p.Metered(&sender{}).Accept()
			p.Add(conn)
			p.Idle(conn)
			all = append(all, conn)
		}

		for _, conn := range slices.Concat(all, all) { // A second request of the same size costs no more.
			conn.Read(make([]byte, size))
			if size != stalls {
				p.Idle(conn)
			}
		}
		if got := p.Stats(); got.Open < want || got.Open > want+5 {
			t.Errorf("requests of %d bytes: got %+v, want about %d open", size, got, want)
		}

		for _, conn := range all {
			p.Remove(conn)
		}
		if got := p.Stats().Limit; got != 100 {
			t.Errorf("requests of %d bytes: got the limit %d for an empty pool, want 100", size, got)
		}
	}
}

func addMetered(p *Pool) net.Conn {
	conn, _ := p.Metered(&sender{}).Accept()
	p.Add(conn)
	return conn
}

func TestRequestOnAuthenticatedConnectionAllocatesNothing(t *testing.T) {
	p := poolOf(new(10))
	conn := addMetered(p)

	got := testing.AllocsPerRun(100, func() {
		p.Receiving(conn)
		p.Serving(conn)
		p.Authenticated(conn)
		p.Idle(conn)
	})
	if got != 0 {
		t.Errorf("got %v allocations for a request, want 0", got)
	}
}

func TestPoolIgnoresEvictedMeteredConnection(t *testing.T) {
	p := poolOf(new(1))
	evicted := addMetered(p)
	p.Idle(evicted)
	addMetered(p)

	p.Idle(evicted)
	if got := p.queues.total[anonymous]; got != 0 {
		t.Errorf("got %d anonymous connections, want 0", got)
	}
}

func TestQueueKeepsItsOrderAfterAnyRemoval(t *testing.T) {
	for removed := range 3 {
		var q queue
		entries := []*entry{{}, {}, {}}
		for _, e := range entries {
			q.push(e)
		}

		moved := entries[removed]
		q.remove(moved)
		q.push(moved)

		for i, want := range append(slices.Delete(entries, removed, removed+1), moved) {
			if q.oldest != want {
				t.Fatalf("after moving entry %d: got %p at position %d, want %p", removed, q.oldest, i, want)
			}
			q.remove(want)
		}
		if q != (queue{}) {
			t.Errorf("after moving entry %d: got %+v, want an empty queue", removed, q)
		}
	}
}
