package transport

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/lockstep-kms/lockstep/internal/tick"
)

const (
	readBufferSize = 32 << 10
	writeChunk     = 64 << 10         // Frames are combined into writes of up to this size.
	writeTimeout   = 5 * time.Second  // timeout of one write
	queueBytes     = 2 * maxFrameBody // maximum bytes of frames waiting to be written
	maxMissedPings = 3                // unanswered pings after which the link fails
)

var errPeerSilent = errors.New("the peer is not responding")

// link is either end of a call connection. It has a writer that combines queued frames into one write, a reader, and
// pings that detect a dead peer when TCP does not.
//
// A link fails only once, as soon as the reader or the writer notices an error. The writer goroutine then cleans up the
// queue, because only the writer knows which frames were not written completely.
type link struct {
	stream     *stream
	maxBody    int // maximum size of a received body
	queueSpace *semaphore.Weighted
	bytesRead  atomic.Uint64 // total bytes received; shows that the peer is alive
	wake       chan struct{} // capacity 1; signals that the queue is not empty
	down       chan struct{} // closed when the link has failed

	mu      sync.Mutex
	queue   []outgoing // guarded by mu
	cancels []uint64   // guarded by mu: calls to cancel at the peer
	pingDue bool       // guarded by mu: a ping must be sent
	pongDue bool       // guarded by mu: a pong must be sent
	err     error      // guarded by mu: why the link failed
}

// outgoing is a frame that is waiting to be written. On the dialer's side, it also points to the frame's call.
type outgoing struct {
	frame []byte
	call  *call
}

func newLink(s *stream, maxFrame int) *link {
	return &link{
		stream:     s,
		maxBody:    maxFrame + requestOverhead,
		queueSpace: semaphore.NewWeighted(queueBytes),
		wake:       make(chan struct{}, 1),
		down:       make(chan struct{}),
	}
}

// fail closes the connection. Only the first error is kept.
func (l *link) fail(err error) {
	l.mu.Lock()
	first := l.err == nil
	if first {
		l.err = err
		close(l.down)
	}
	l.mu.Unlock()
	if first {
		_ = l.stream.Close()
	}
}

func (l *link) failure() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.err
}

// send waits for space in the queue and then queues a frame. If register is not nil, it runs under l.mu, atomically
// with the queueing.
func (l *link) send(ctx context.Context, out outgoing, register func()) error {
	size := int64(len(out.frame))
	if err := l.queueSpace.Acquire(ctx, size); err != nil {
		return err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.err != nil {
		l.queueSpace.Release(size)
		return l.err
	}
	if register != nil {
		register()
	}
	l.queue = append(l.queue, out)
	l.signal()
	return nil
}

func (l *link) signal() {
	select {
	case l.wake <- struct{}{}:
	default:
	}
}

// sendPong schedules the response to a ping. Several pings in a row get a single pong.
func (l *link) sendPong() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.pongDue = true
	l.signal()
}

// read reads frames and passes each to the callback. If reading fails or the callback returns an error, read fails the
// link and returns. An oversized frame is passed without a body and with tooLong set.
func (l *link) read(use func(h header, body []byte, tooLong bool) error) {
	in := bufio.NewReaderSize(countingReader{l.stream, &l.bytesRead}, readBufferSize)
	for {
		h, body, err := readFrame(in, l.maxBody)
		tooLong := errors.Is(err, errBodyTooLong)
		if err == nil || tooLong {
			switch h.kind {
			case framePing:
				l.sendPong()
				continue
			case framePong:
				continue
			}
			err = use(h, body, tooLong)
		}
		if err != nil {
			l.fail(err)
			return
		}
	}
}

// write writes queued frames until the link fails. The queue is empty when it returns.
func (l *link) write(keepAlive time.Duration) {
	ticker := time.NewTimer(tick.Until(keepAlive))
	defer ticker.Stop()
	var (
		heard  uint64
		silent int
		buf    []byte
	)
	for {
		select {
		case <-l.down:
			l.drain()
			return
		case <-ticker.C:
			ticker.Reset(tick.Until(keepAlive))
			if now := l.bytesRead.Load(); now != heard {
				heard, silent = now, 0
				continue
			}
			if silent++; silent > maxMissedPings {
				l.fail(errPeerSilent)
				continue
			}
			l.mu.Lock()
			l.pingDue = true
			l.signal()
			l.mu.Unlock()
		case <-l.wake:
			buf = l.flush(buf)
		}
	}
}

// flush writes the whole queue, chunk by chunk.
func (l *link) flush(buf []byte) []byte {
	for {
		chunk, frames := l.nextChunk(buf[:0])
		if len(chunk) == 0 {
			return chunk
		}
		_ = l.stream.SetWriteDeadline(time.Now().Add(writeTimeout))
		n, err := l.stream.Write(chunk)
		l.finishChunk(frames, n, err)
		if err != nil {
			l.fail(err)
			return nil
		}
		if buf = chunk; cap(buf) > 2*writeChunk {
			buf = nil
		}
	}
}

// nextChunk moves frames from the queue to buf. It takes as many as fit in writeChunk, and at least one. It skips calls
// that were abandoned while queued. The other calls count as sent from now on.
func (l *link) nextChunk(buf []byte) ([]byte, []outgoing) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.err != nil {
		return nil, nil
	}
	if l.pongDue {
		buf, l.pongDue = appendHeader(buf, framePong, 0, 0), false
	}
	if l.pingDue {
		buf, l.pingDue = appendHeader(buf, framePing, 0, 0), false
	}
	for _, id := range l.cancels {
		buf = appendHeader(buf, frameCancel, id, 0)
	}
	l.cancels = nil
	var frames []outgoing
	for len(l.queue) > 0 && (len(frames) == 0 || len(buf)+len(l.queue[0].frame) <= writeChunk) {
		out := l.queue[0]
		l.queue[0] = outgoing{}
		l.queue = l.queue[1:]
		if out.call != nil && out.call.abandoned {
			l.queueSpace.Release(int64(len(out.frame)))
			continue
		}
		buf = append(buf, out.frame...)
		if out.call != nil {
			out.call.sent = true
			out.call.frameEnd = len(buf)
		}
		frames = append(frames, out)
	}
	if len(l.queue) == 0 {
		l.queue = nil
	}
	return buf, frames
}

// finishChunk updates the frames of a chunk after n of its bytes were written. The peer acts only on complete frames,
// so a call whose frame was not written completely never ran.
func (l *link) finishChunk(frames []outgoing, n int, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, out := range frames {
		l.queueSpace.Release(int64(len(out.frame)))
		if err != nil && out.call != nil && out.call.frameEnd > n {
			out.call.sent = false
		}
	}
}

// drain empties the queue of a failed link.
func (l *link) drain() {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, out := range l.queue {
		l.queueSpace.Release(int64(len(out.frame)))
	}
	l.queue = nil
}

type countingReader struct {
	in    io.Reader
	count *atomic.Uint64
}

func (r countingReader) Read(p []byte) (int, error) {
	n, err := r.in.Read(p)
	r.count.Add(uint64(n))
	return n, err
}

func errDisconnectedBy(cause error) error { return fmt.Errorf("%w: %w", ErrDisconnected, cause) }
