// Package nonblock writes to standard error and standard output for processes that must go on when nobody reads them.
//
// It promises that a Write never waits, whatever happens to the reader, and that what is lost is counted and reported. The invariant that
// matters most: no lock is held while a reader is waited for.
package nonblock

import (
	"bytes"
	"io"
	"os/signal"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
)

const (
	maxQueue  = 1 << 20         // bytes that wait for the reader
	keepQueue = 64 << 10        // bytes; a larger buffer is not kept
	maxWrite  = 4096            // bytes; so much goes into a pipe as one piece, also when others write to it: pipe(7)
	lastWait  = 2 * time.Second // for the reader, when the process ends
)

// Writer hands what is written to a goroutine of its own. It is safe for concurrent use. Each Write is of whole lines.
type Writer struct {
	to     io.Writer
	notice func(lost uint64) []byte // a line that tells of lost ones; nil: none
	lost   atomic.Uint64
	wake   chan struct{} // buffered 1
	done   chan struct{} // closed when everything is written after Close

	mu      sync.Mutex
	queue   []byte // guarded by mu
	dropped uint64 // guarded by mu: lines for which queue had no room; none is taken behind them until it is emptied
	closed  bool   // guarded by mu
}

// New returns a Writer to a stream of this process. From now on a stream whose reader has gone is an error of the write, where it
// would end the process if its descriptor is 1 or 2: see os/signal. notice, when not nil, makes the line that tells how many
// were lost, which stands where they are missing.
func New(to io.Writer, notice func(lost uint64) []byte) *Writer {
	signal.Ignore(syscall.SIGPIPE)
	w := &Writer{to: to, notice: notice, wake: make(chan struct{}, 1), done: make(chan struct{})}
	go w.run()
	return w
}

// Write implements io.Writer. It returns at once and has no error: what cannot be written is counted.
func (w *Writer) Write(p []byte) (int, error) {
	w.mu.Lock()
	if w.closed || w.dropped > 0 || len(w.queue)+len(p) > maxQueue {
		w.dropped += w.lose(p)
	} else {
		w.queue = append(w.queue, p...)
	}
	w.mu.Unlock()
	w.signal()
	return len(p), nil
}

// Lost returns how many lines were lost so far.
func (w *Writer) Lost() uint64 { return w.lost.Load() }

// Close waits until everything is written, two seconds at most. What is written later is lost.
func (w *Writer) Close() error {
	w.mu.Lock()
	w.closed = true
	w.mu.Unlock()
	w.signal()
	late := time.NewTimer(lastWait)
	defer late.Stop()
	select {
	case <-w.done:
	case <-late.C:
	}
	return nil
}

func (w *Writer) signal() {
	select {
	case w.wake <- struct{}{}:
	default:
	}
}

// lose counts the lines of text as lost.
func (w *Writer) lose(text []byte) uint64 {
	n := uint64(bytes.Count(text, []byte{'\n'}))
	w.lost.Add(n)
	return n
}

// run is the goroutine that waits for the reader.
func (w *Writer) run() {
	defer close(w.done)
	var spare []byte
	var untold uint64 // lines that are missing behind what was written last
	for range w.wake {
		for {
			w.mu.Lock()
			text, dropped, closed := w.queue, w.dropped, w.closed
			w.queue, w.dropped = spare[:0], 0
			w.mu.Unlock()
			failed := untold > 0 && !w.tell(untold)
			if !failed {
				untold = 0
			}
			untold += w.write(text) + dropped
			if spare = text; cap(spare) > keepQueue {
				spare = nil
			}
			if len(text) > 0 || untold > 0 && !failed {
				continue
			}
			if closed {
				return
			}
			break
		}
	}
}

// tell reports whether the stream took the line about lost ones.
func (w *Writer) tell(lost uint64) bool {
	if w.notice == nil {
		return true
	}
	_, err := w.to.Write(w.notice(lost))
	return err == nil
}

// write writes lines, as many at a time as a pipe takes as one piece, and returns how many were lost.
func (w *Writer) write(text []byte) (lost uint64) {
	for len(text) > 0 {
		n := bytes.LastIndexByte(text[:min(len(text), maxWrite)], '\n') + 1
		if n == 0 {
			n = bytes.IndexByte(text, '\n') + 1
		}
		if n == 0 {
			n = len(text)
		}
		if _, err := w.to.Write(text[:n]); err != nil {
			lost += w.lose(text[:n])
		}
		text = text[n:]
	}
	return lost
}

// Brief returns a stream for what a process says when it ends: a write waits for the reader, but when the process has made a Writer,
// which means that it outlives its readers, for two seconds at most.
func Brief(to io.Writer) io.Writer { return brief{to} }

type brief struct{ to io.Writer }

func (b brief) Write(p []byte) (int, error) {
	if !signal.Ignored(syscall.SIGPIPE) {
		return b.to.Write(p)
	}
	w := New(b.to, nil)
	_, _ = w.Write(p)
	return len(p), w.Close()
}
