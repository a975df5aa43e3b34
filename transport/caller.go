package transport

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/lockstep-kms/lockstep/internal/trace"
)

// Call asks the named node to run method (1 to 64 bytes) and returns the response, which the caller may keep. payload
// is not used after Call returns. The handler's context has the deadline of ctx and is cancelled when ctx ends.
//
// The error is a *RemoteError if the peer responded with an error. If there was no response, the error is a *CallError,
// which says whether the request may have run. If the connection had died before the request could be written, Call
// retries once on a new connection.
func (t *Transport) Call(ctx context.Context, name, method string, payload []byte) ([]byte, error) {
	return t.CallPeer(ctx, name, method, payload, nil)
}

// CallPeer is like Call, but lets the caller check the peer before anything is sent. Use it for a payload so sensitive
// that a valid certificate for the name is not enough. CallPeer passes the connected peer to the function accept. An
// error from that function is returned inside a CallError.
func (t *Transport) CallPeer(ctx context.Context, name, method string, payload []byte, accept func(Peer) error) ([]byte, error) {
	return t.CallAt(ctx, name, "", method, payload, accept)
}

// CallAt is like CallPeer, but uses a connection of its own to the given address. With "", it is CallPeer.
func (t *Transport) CallAt(ctx context.Context, name, addr, method string, payload []byte, accept func(Peer) error) (
	[]byte, error) {
	answer, err := t.intercept(ctx, route{name, addr, channelOf(method)}, method, payload, accept)
	var failed *CallError
	if errors.As(err, &failed) {
		return nil, &CallError{Sent: failed.Sent, Err: fmt.Errorf("call %s to node %s: %w", method, name, failed.Err)}
	}
	return answer, err
}

// Intercept makes a call in place of the transport, usually through send.
type Intercept func(ctx context.Context, name, method string, payload []byte, send Send) ([]byte, error)

// Send makes the call that an Intercept was given.
type Send func(ctx context.Context, payload []byte) ([]byte, error)

func (t *Transport) intercept(ctx context.Context, to route, method string, payload []byte, accept func(Peer) error) (
	[]byte, error) {
	if t.cfg.Intercept == nil {
		return t.call(ctx, to, method, payload, accept)
	}
	return t.cfg.Intercept(ctx, to.name, method, payload, func(ctx context.Context, payload []byte) ([]byte, error) {
		return t.call(ctx, to, method, payload, accept)
	})
}

func (t *Transport) call(ctx context.Context, to route, method string, payload []byte, accept func(Peer) error) (
	[]byte, error) {
	notSent := func(err error) ([]byte, error) { return nil, &CallError{Err: err} }
	switch {
	case method == "" || len(method) > maxMethod:
		return notSent(fmt.Errorf("a method name must have 1 to %d bytes", maxMethod))
	case len(payload) > t.cfg.MaxFrame:
		return notSent(ErrTooLarge)
	case ctx.Err() != nil:
		return notSent(ctx.Err())
	}
	c := t.caller(to)
	select {
	case c.slots <- struct{}{}:
		defer func() { <-c.slots }()
	case <-ctx.Done():
		return notSent(ctx.Err())
	}
	for retried := false; ; retried = true {
		l, fresh, err := c.connection(ctx)
		if err != nil {
			return notSent(err)
		}
		if accept != nil {
			if err := accept(l.stream.peer); err != nil {
				return notSent(err)
			}
		}
		answer, err := l.roundTrip(ctx, method, payload)
		var failed *CallError
		if errors.As(err, &failed) && !failed.Sent && !fresh && !retried && ctx.Err() == nil {
			continue
		}
		return answer, err
	}
}

// route names a node, and the channel on which it is called.
type route struct {
	name    string
	addr    string // "" for any that Config.Resolve returns
	channel Channel
}

// caller holds the connection on which this node sends calls to one other node.
type caller struct {
	owner *Transport
	route
	slots chan struct{} // holds one token per call in flight

	mu      sync.Mutex
	current *callLink    // guarded by mu; may have failed
	dialing *dialAttempt // guarded by mu; shared by all calls that wait for the connection
}

type dialAttempt struct {
	done chan struct{} // closed when link and err are set
	link *callLink
	err  error
}

func (t *Transport) caller(to route) *caller {
	t.mu.Lock()
	defer t.mu.Unlock()
	c := t.callers[to]
	if c == nil {
		c = &caller{owner: t, route: to, slots: make(chan struct{}, t.cfg.MaxCalls)}
		t.callers[to] = c
	}
	return c
}

// connection returns the live connection, or dials a new connection. The result fresh reports whether the connection
// was dialed for this request.
func (c *caller) connection(ctx context.Context) (l *callLink, fresh bool, err error) {
	c.mu.Lock()
	if c.current != nil && c.current.failure() == nil {
		defer c.mu.Unlock()
		return c.current, false, nil
	}
	a := c.dialing
	if a == nil {
		a = &dialAttempt{done: make(chan struct{})}
		if !c.owner.spawn(func() { c.dial(a) }) {
			c.mu.Unlock()
			return nil, false, ErrClosed
		}
		c.dialing = a
	}
	c.mu.Unlock()
	select {
	case <-a.done:
		return a.link, true, a.err
	case <-ctx.Done():
		return nil, false, ctx.Err()
	}
}

// dial creates the connection that all waiting calls share. It uses its own timeout, not the context of any one call.
func (c *caller) dial(a *dialAttempt) {
	t := c.owner
	ctx, cancel := context.WithTimeout(t.ctx, dialTimeout)
	defer cancel()
	s, err := t.dial(ctx, c.name, c.addr, c.channel)
	if err == nil {
		a.link = newCallLink(s, t)
		if !t.spawn(a.link.readResponses) || !t.spawn(a.link.run) {
			a.link.fail(ErrClosed)
		}
	}
	a.err = err
	c.mu.Lock()
	c.current, c.dialing = a.link, nil
	c.mu.Unlock()
	close(a.done)
}

// call is a request that is waiting for its response.
type call struct {
	done   chan struct{} // closed when answer or err is set
	answer []byte
	err    error

	// The fields below are guarded by link.mu.
	sent      bool // The frame may have reached the peer.
	abandoned bool // The caller has stopped waiting.
	frameEnd  int  // end offset of the frame in the chunk being written
}

func (c *call) finish(answer []byte, err error) {
	c.answer, c.err = answer, err
	close(c.done)
}

// callLink is the end of an RPC connection that sends calls and reads their responses.
type callLink struct {
	*link
	owner   *Transport
	lastID  uint64           // id of the newest call; guarded by mu
	pending map[uint64]*call // guarded by mu
}

func newCallLink(s *stream, t *Transport) *callLink {
	return &callLink{link: newLink(s, t.cfg.MaxFrame), owner: t, pending: map[uint64]*call{}}
}

// run writes frames until the link fails, and then fails every pending call.
func (l *callLink) run() {
	l.write(l.owner.cfg.KeepAlive)
	l.mu.Lock()
	defer l.mu.Unlock()
	for id, c := range l.pending {
		delete(l.pending, id)
		c.finish(nil, &CallError{Sent: c.sent, Err: errDisconnectedBy(l.err)})
	}
}

func (l *callLink) roundTrip(ctx context.Context, method string, payload []byte) ([]byte, error) {
	q := request{method: method, payload: payload, trace: trace.From(ctx).Trace}
	if deadline, ok := ctx.Deadline(); ok {
		q.timeout = max(time.Until(deadline), time.Millisecond)
	}
	c := &call{done: make(chan struct{})}
	// The id is assigned when the frame is queued. Until then the header holds 0.
	frame := appendRequest(make([]byte, 0, frameHeaderSize+requestOverhead+len(payload)), 0, q)
	var id uint64
	err := l.send(ctx, outgoing{frame, c}, func() {
		l.lastID++
		id = l.lastID
		setID(frame, id)
		l.pending[id] = c
	})
	if err != nil {
		if ctx.Err() == nil {
			err = errDisconnectedBy(err)
		}
		return nil, &CallError{Err: err}
	}
	l.owner.callsSent.Add(1)
	select {
	case <-c.done:
	case <-ctx.Done():
		if sent, gone := l.abandon(id, c); gone {
			return nil, &CallError{Sent: sent, Err: ctx.Err()}
		}
		<-c.done
	}
	if deadline, ok := ctx.Deadline(); ok && isCode(c.err, CodeDeadline) && !time.Now().Before(deadline) {
		// The peer noticed the deadline first. Report it as the caller's own deadline.
		return nil, &CallError{Sent: true, Err: context.DeadlineExceeded}
	}
	return c.answer, c.err
}

func isCode(err error, code string) bool {
	var remote *RemoteError
	return errors.As(err, &remote) && remote.Code == code
}

// abandon gives up on a call. If the request may have been sent, it tells the peer to cancel it. The result gone is
// false if the call has already finished.
func (l *callLink) abandon(id uint64, c *call) (sent, gone bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if _, waits := l.pending[id]; !waits {
		return false, false
	}
	delete(l.pending, id)
	c.abandoned = true
	if c.sent && l.err == nil {
		l.cancels = append(l.cancels, id)
		l.signal()
	}
	return c.sent, true
}

func (l *callLink) readResponses() {
	l.read(func(h header, body []byte, tooLong bool) error {
		var err error
		switch {
		case h.kind == frameAnswer && tooLong:
			err = &RemoteError{Code: CodeAnswerLarge, Message: "the response exceeds this node's frame limit"}
		case h.kind == frameAnswer:
		case (h.kind == frameFault || h.kind == frameRejection) && !tooLong:
			code, message, bad := decodeFault(body)
			if bad != nil {
				return bad
			}
			body, err = nil, &RemoteError{Code: code, Message: message, Rejected: h.kind == frameRejection}
		default:
			return errFrame
		}
		l.mu.Lock()
		c := l.pending[h.id]
		delete(l.pending, h.id)
		l.mu.Unlock()
		if c != nil {
			c.finish(body, err)
		}
		return nil
	})
}
