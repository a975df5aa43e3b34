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
}

// Serve calls serve for each connection, until ctx ends. It then closes l, and returns once the requests under way are
// answered. The function serve must check ctx after it has set a deadline for reading.
func (d *Door) Serve(ctx context.Context, l net.Listener, serve func(*Conn)) {
	open := &connCounter{limit: connLimit, perSourceLimit: perSourceConnLimit, bySource: map[netip.Prefix]int{}}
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
		all.Go(func() {
			defer conn.Close()
			defer open.remove(connSource(conn))
			if open.add(connSource(conn)) {
				d.serveConn(ctx, conn, serve)
			}
		})
	}
}

// stopGrace is how long a client has to take its response from a node that stops.
const stopGrace = 5 * time.Second

func (d *Door) serveConn(ctx context.Context, conn net.Conn, serve func(*Conn)) {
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
	c := &Conn{Conn: conn, door: d, request: http.Request{RemoteAddr: conn.RemoteAddr().String()}}
	c.Source = Host(&c.request)
	serve(c)
}

// AdmitMessage is like Door.Admit for the next bytes of the connection. After a refusal, the door closes that.
func (c *Conn) AdmitMessage(length int64) *Admission {
	a := &Admission{door: c.door, request: &c.request, began: time.Now()}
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
		defer c.door.unsentBudget.Admit(connSource(c), len(message), cut)()
	}
	_, err := c.Write(message)
	return err
}

// HandshakeFailed logs why a client's TLS handshake failed, as the HTTP doors do.
func (d *Door) HandshakeFailed(c *Conn, err error) {
	d.log.Debug("a TLS handshake failed", "source", c.Source, "error", err)
}
