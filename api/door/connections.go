package door

import (
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"net/netip"
	"runtime/debug"
	"sync"
	"time"

	"github.com/lockstep-kms/lockstep/internal/connlimit"
	"github.com/lockstep-kms/lockstep/kms"
)

// This file gives a door whose protocol is not HTTP the same bounds as the others.

// MaxMessage is the size of the largest message that AdmitMessage takes.
const MaxMessage = maxSmallBody - 1

// Conn is a client's connection to a door without HTTP. Only one goroutine may use it.
type Conn struct {
	net.Conn
	Source string // the client's address without its port

	door *Door
	// request has what the limits need to know of each message: its sender, its bytes and their number.
	request http.Request

	from netip.Prefix
}

// Serve calls serve for each connection, until ctx ends. It then closes l, and returns once the requests under way are
// answered. The function serve must check ctx after it has set a deadline for reading.
func (d *Door) Serve(ctx context.Context, l net.Listener, serve func(*Conn)) {
	defer context.AfterFunc(ctx, func() { l.Close() })()
	var all sync.WaitGroup
	defer all.Wait()
	for {
		conn, err := l.Accept()
		if errors.Is(err, net.ErrClosed) {
			return
		}
		if err != nil { // The node has probably run out of file descriptors.
			d.log.Warn("a connection could not be accepted", "error", err)
			time.Sleep(time.Second)
			continue
		}
		c := &Conn{Conn: conn, door: d, from: connlimit.Source(conn.RemoteAddr().String())}
		c.request.RemoteAddr = conn.RemoteAddr().String()
		c.Source = Host(&c.request)
		if !d.conns.Add(conn) {
			continue
		}
		all.Go(func() {
			defer d.conns.Closed(conn)
			defer conn.Close()
			d.serveConn(ctx, c, serve)
		})
	}
}

// KeepWhile protects the connection from eviction while known returns true. Other goroutines call known too. If
// KeepWhile returns false, too many connections are protected, and the caller must end this one.
func (c *Conn) KeepWhile(known func() bool) bool {
	kept := c.door.conns.Pin(c.Conn, known)
	if !kept {
		c.LogRefusal("a connection was refused", "KMIP clients hold half of limits.max_connections")
	}
	return kept
}

// stopGrace is how long a client has to take its response from a node that stops.
const stopGrace = 5 * time.Second

func (d *Door) serveConn(ctx context.Context, conn *Conn, serve func(*Conn)) {
	served := make(chan struct{})
	defer close(served)
	defer context.AfterFunc(ctx, func() {
		_ = conn.SetReadDeadline(time.Unix(1, 0)) // This fails only if the connection is closed.
		select {
		case <-served:
		case <-time.After(stopGrace):
			conn.Close()
		}
	})()
	defer func() {
		if recover() != nil { // The value may contain request data, so only the stack is logged.
			d.log.Error("panic in a handler", "stack", string(debug.Stack()))
		}
	}()
	serve(conn)
}

// AdmitMessage is like Door.Admit for the next bytes of the connection. After a refusal, the door closes that.
func (c *Conn) AdmitMessage(length int64) *Admission {
	a := &Admission{door: c.door, conn: c.Conn, request: &c.request, began: time.Now()}
	if most := min(MaxMessage, c.door.bodyLimit); length > most {
		a.refusal = kms.Errorf(kms.CodeInvalidRequest, "The message is larger than %d bytes.", most)
		return a
	}
	c.request.ContentLength = length
	c.request.Body = io.NopCloser(io.LimitReader(c.Conn, length))
	if c.SetReadDeadline(a.began.Add(c.door.bodyTimeout)) != nil || a.fill() != nil || int64(len(a.Body)) < length {
		a.refusal = kms.Errorf(kms.CodeInvalidRequest, "The message did not arrive within %s.", c.door.bodyTimeout)
		return a
	}
	a.takeCapacity(c.door.Serving)
	return a
}

// Send is like Door.Send.
func (c *Conn) Send(message []byte) error {
	if err := c.SetWriteDeadline(time.Now().Add(writeTimeout)); err != nil {
		return err
	}
	if len(message) > maxSmallBody {
		cut := func() { _ = c.SetWriteDeadline(time.Unix(1, 0)) }
		defer c.door.unsentBudget.Admit(c.from, len(message), cut)()
	}
	_, err := c.Write(message)
	c.door.conns.Idle(c.Conn)
	return err
}

const refusalsPerMinute = 20

// refusalLog holds what LogRefusal has logged in the current minute.
type refusalLog struct {
	sync.Mutex
	began   time.Time
	logged  map[[2]string]bool // by source and reason
	omitted int
}

// LogRefusal logs why a connection failed before its first request. Anyone can cause that, so each source and reason
// appears once a minute, and there are at most refusalsPerMinute lines. Each counts those omitted before it.
func (c *Conn) LogRefusal(message, reason string) {
	reason = reason[:min(len(reason), 300)] // It can quote the client.
	l, key := &c.door.refusals, [2]string{c.Source, reason}
	l.Lock()
	defer l.Unlock()
	if time.Since(l.began) >= time.Minute {
		l.began = time.Now()
		l.logged = map[[2]string]bool{}
	}
	if l.logged[key] || len(l.logged) >= refusalsPerMinute {
		l.omitted++
		return
	}
	c.door.log.Warn(message, "source", c.Source, "error", reason, "omitted", l.omitted)
	l.logged[key] = true
	l.omitted = 0
}
