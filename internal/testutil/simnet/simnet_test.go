package simnet

import (
	"errors"
	"io"
	"net"
	"os"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
)

func TestConnectionThroughFaults(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := New(1)
		l := n.Listen("b:1")
		a, err := n.Dial(t.Context(), "a", "b:1")
		if err != nil {
			t.Fatal(err)
		}
		b, _ := l.Accept()
		n.Set("a", "b", Link{Cut: true, Delay: time.Second, Loss: 30})
		for _, part := range []string{"in", " ", "its", " ", "order"} {
			io.WriteString(a, part)
		}
		b.SetReadDeadline(time.Now().Add(time.Hour))
		if _, err := b.Read(make([]byte, 1)); !errors.Is(err, os.ErrDeadlineExceeded) {
			t.Fatalf("across the cut: %v", err)
		}
		io.WriteString(b, "x")
		if _, err := a.Read(make([]byte, 1)); err != nil {
			t.Fatalf("the other way: %v", err)
		}

		n.Crash("a")
		b.SetReadDeadline(time.Time{})
		time.AfterFunc(time.Second, func() { n.Set("a", "b", Link{}) })
		if got, err := io.ReadAll(b); string(got) != "in its order" || err != syscall.ECONNRESET {
			t.Fatalf("once healed: %q, %v", got, err)
		}
		if _, err := n.Dial(t.Context(), "a", "b:1"); !errors.Is(err, syscall.ECONNREFUSED) {
			t.Fatalf("from a dead host: %v", err)
		}
	})
}

func TestLinksWithARateShareOneQueue(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := New(1)
		var near, far []net.Conn
		for _, to := range []string{"b", "c"} {
			n.Set("a", to, Link{Rate: 1000})
			l := n.Listen(to)
			dialed, _ := n.Dial(t.Context(), "a", to)
			accepted, _ := l.Accept()
			near, far = append(near, dialed), append(far, accepted)
		}
		begun := time.Now()
		near[0].Write(make([]byte, 125_000))
		near[1].Write([]byte{1})
		far[1].Read(make([]byte, 1))
		if took := time.Since(begun).Round(10 * time.Millisecond); took != time.Second {
			t.Errorf("a byte behind one megabit took %v", took)
		}
	})
}
