package transport

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"runtime/debug"
	"slices"
	"sync"

	"github.com/lockstep-kms/lockstep/internal/trace"
)

// maxRunningFrames limits the total size of one connection's running requests, as a multiple of the frame limit.
const maxRunningFrames = 32

// Handler serves a call. Its context ends when the caller's deadline passes, the caller cancels, the connection fails
// or the transport is closed, and the handler must then return. The handler owns payload. If its error has a method
// RPCCode() string, the caller receives that code.
type Handler = func(ctx context.Context, p Peer, payload []byte) ([]byte, error)

// Callers returns an error unless the peer may call a method. The caller receives that error.
type Callers = func(ctx context.Context, p Peer) error

// AnyPeer permits every peer that may connect, although it may only have a certificate from the cluster's CA.
func AnyPeer(context.Context, Peer) error { return nil }

// Handle registers the handler of a method, whose name has 1 to 64 bytes. It panics if the method already has a
// handler.
func (t *Transport) Handle(method string, permitted Callers, h Handler) {
	if method == "" || len(method) > maxMethod || permitted == nil || h == nil {
		panic("transport: a handler needs a method name of 1 to 64 bytes, and its permitted callers")
	}

	t.mu.Lock()
	defer t.mu.Unlock()
	if t.handlers[method] != nil {
		panic("transport: two handlers for " + method)
	}
	t.handlers[method] = func(ctx context.Context, p Peer, payload []byte) ([]byte, error) {
		if err := permitted(ctx, p); err != nil {
			clear(payload) // It may hold key shares.
			return nil, err
		}
		return h(ctx, p, payload)
	}
}

// Methods returns the names of the registered methods, sorted.
func (t *Transport) Methods() []string {
	t.mu.Lock()
	defer t.mu.Unlock()
	return slices.Sorted(maps.Keys(t.handlers))
}

func (t *Transport) handler(method string) Handler {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.handlers[method]
}

// server is the end of an RPC connection that receives calls and runs their handlers.
type server struct {
	*link
	owner *Transport
	ctx   context.Context // cancelled when the link fails

	running      map[uint64]context.CancelFunc // guarded by mu
	runningBytes int                           // total size of the running requests; guarded by mu
	tasks        sync.WaitGroup                // the handlers
}

// serveCalls runs a call connection until it fails and its handlers have returned.
func (t *Transport) serveCalls(s *stream) {
	ctx, cancel := context.WithCancel(t.ctx)
	srv := &server{link: newLink(s, t.cfg.MaxFrame), owner: t, ctx: ctx, running: map[uint64]context.CancelFunc{}}
	srv.tasks.Go(func() { srv.write(t.cfg.KeepAlive) })
	srv.read(srv.receive)
	cancel()
	srv.tasks.Wait()
}

func (s *server) receive(h header, body []byte, tooLong bool) error {
	switch {
	case h.kind == frameCancel:
		s.mu.Lock()
		if cancel := s.running[h.id]; cancel != nil {
			cancel()
		}
		s.mu.Unlock()
		return nil
	case h.kind != frameRequest && h.kind != frameTraced:
		return errFrame
	case tooLong:
		return s.reject(h.id, CodeTooLarge, "the request is over the frame limit")
	}
	q, err := parseRequest(h.kind, body)
	if err != nil {
		return err
	}
	if len(q.payload) > s.owner.cfg.MaxFrame {
		return s.reject(h.id, CodeTooLarge, "the request is over the frame limit")
	}
	handler := s.owner.handler(q.method)
	if ready := s.owner.cfg.Ready; handler == nil && ready != nil && !ready() {
		return s.reject(h.id, CodeStarting, fmt.Sprintf("node %s is starting", s.owner.cfg.Name))
	}
	if handler == nil || channelOf(q.method) != s.stream.peer.Channel {
		return s.reject(h.id, CodeUnknownMethod, fmt.Sprintf("node %s has no method %s", s.owner.cfg.Name, q.method))
	}
	ctx, err := s.start(h.id, q, len(body))
	if errors.Is(err, errBusy) {
		return s.reject(h.id, CodeBusy, fmt.Sprintf("node %s has too many calls in flight", s.owner.cfg.Name))
	}
	if err != nil {
		return err
	}
	s.owner.callsServed.Add(1)
	s.tasks.Go(func() { s.respond(ctx, h.id, len(body), handler, q.payload) })
	return nil
}

var errBusy = errors.New("busy")

// start registers a running request. It returns errBusy if a limit would be exceeded.
func (s *server) start(id uint64, q request, size int) (context.Context, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.running[id] != nil {
		return nil, errFrame
	}
	if len(s.running) >= s.owner.cfg.MaxCalls || s.runningBytes+size > maxRunningFrames*s.maxBody {
		return nil, errBusy
	}
	var (
		ctx    context.Context
		cancel context.CancelFunc
	)
	if q.timeout > 0 {
		ctx, cancel = context.WithTimeout(s.ctx, q.timeout)
	} else {
		ctx, cancel = context.WithCancel(s.ctx)
	}
	if q.trace != (trace.ID{}) {
		ctx = trace.With(ctx, trace.Request{Trace: q.trace})
	}
	s.running[id] = cancel
	s.runningBytes += size
	return ctx, nil
}

func (s *server) finish(id uint64, size int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.running[id]()
	delete(s.running, id)
	s.runningBytes -= size
}

// respond runs the handler and queues its response.
func (s *server) respond(ctx context.Context, id uint64, size int, handler Handler, payload []byte) {
	result, err := s.run(ctx, handler, payload)
	s.finish(id, size)
	var frame []byte
	switch {
	case err == nil && len(result) > s.owner.cfg.MaxFrame:
		frame = appendError(frameFault, id, CodeAnswerLarge, "the response exceeds the frame limit")
	case err == nil:
		frame = appendHeader(make([]byte, 0, frameHeaderSize+len(result)), frameAnswer, id, len(result))
		frame = append(frame, result...)
	default:
		frame = appendError(frameFault, id, faultCode(err), err.Error())
	}
	_ = s.send(s.ctx, outgoing{frame: frame}, nil)
}

// run calls the handler and recovers from a panic. Otherwise one call could crash the node, which would then restart
// sealed.
func (s *server) run(ctx context.Context, handler Handler, payload []byte) (result []byte, err error) {
	defer func() {
		if p := recover(); p != nil {
			// Log only the stack, because the panic value may contain data from the call, including key shares.
			s.owner.log.ErrorContext(ctx, "a call handler panicked", "stack", string(debug.Stack()))
			result, err = nil, errors.New("internal error")
		}
	}()
	return handler(ctx, s.stream.peer, payload)
}

func faultCode(err error) string {
	code := errorCode(err)
	switch {
	case code != "":
		return code
	case errors.Is(err, context.DeadlineExceeded):
		return CodeDeadline
	case errors.Is(err, context.Canceled):
		return CodeCanceled
	default:
		return CodeFailed
	}
}

// reject responds to a request that was not run. If the peer does not read its responses, reject blocks on the full
// queue, which also stops reading that peer's requests.
func (s *server) reject(id uint64, code, message string) error {
	return s.send(s.ctx, outgoing{frame: appendError(frameRejection, id, code, message)}, nil)
}
