// Package nonblock writes to standard error and standard output for processes that must keep running even if nobody
// reads those streams.
//
// A Write never blocks, whatever happens to the reader, and lost lines are counted and reported. The most important
// invariant is that no lock is held while waiting for the reader.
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
	maxQueue       = 1 << 20         // bytes that may be queued for the reader
	maxReusedQueue = 64 << 10        // bytes; a larger buffer is not reused
	maxWrite       = 4096            // bytes that a pipe writes atomically, even with other writers; see pipe(7)
	closeTimeout   = 2 * time.Second // how long to wait for the reader when the process exits
)

// Writer queues its input for a background goroutine to write. It is safe for concurrent use. Each Write must consist
// of whole lines.
type Writer struct {
	to               io.Writer
	formatLostNotice func(lost uint64) []byte // formats the line that reports lost lines; may be nil
	lostLines        atomic.Uint64
	wake             chan struct{} // buffered 1
	done             chan struct{} // closed when the queue has been drained after Close

	mu    sync.Mutex
	queue []byte // guarded by mu
	// droppedLines counts the lines that did not fit in the queue. While it is not zero, all new lines are dropped too.
	// It is guarded by mu.
	droppedLines uint64
	closed       bool // guarded by mu
}

// New returns a Writer for one of this process's streams. It makes the process ignore SIGPIPE, so that writing to
// descriptor 1 or 2 without a reader returns an error instead of killing the process (see os/signal). The optional
// function notice formats a line that reports how many lines were lost. The Writer writes that line in their place.
func New(to io.Writer, notice func(lost uint64) []byte) *Writer {
	signal.Ignore(syscall.SIGPIPE)
	w := &Writer{to: to, formatLostNotice: notice, wake: make(chan struct{}, 1), done: make(chan struct{})}
	go w.run()
	return w
}

// Write implements io.Writer. It never blocks or fails; lines that cannot be written are counted as lost.
func (w *Writer) Write(p []byte) (int, error) {
	w.mu.Lock()
	if w.closed || w.droppedLines > 0 || len(w.queue)+len(p) > maxQueue {
		w.droppedLines += w.countLost(p)
	} else {
		w.queue = append(w.queue, p...)
	}
	w.mu.Unlock()
	w.signal()
	return len(p), nil
}

// Lost returns how many lines were lost so far.
func (w *Writer) Lost() uint64 { return w.lostLines.Load() }

// Close waits up to two seconds for the queue to drain. Later writes are lost.
func (w *Writer) Close() error {
	w.mu.Lock()
	w.closed = true
	w.mu.Unlock()
	w.signal()
	late := time.NewTimer(closeTimeout)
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

// countLost counts the lines of text as lost and returns their number.
func (w *Writer) countLost(text []byte) uint64 {
	n := uint64(bytes.Count(text, []byte{'\n'}))
	w.lostLines.Add(n)
	return n
}

// run is the goroutine that writes the queue and may block on the reader.
func (w *Writer) run() {
	defer close(w.done)
	var spare []byte
	var unreported uint64 // lost lines that have not been reported yet
	for range w.wake {
		for {
			w.mu.Lock()
			text, dropped, closed := w.queue, w.droppedLines, w.closed
			w.queue, w.droppedLines = spare[:0], 0
			w.mu.Unlock()
			failed := unreported > 0 && !w.writeNotice(unreported)
			if !failed {
				unreported = 0
			}
			unreported += w.write(text) + dropped
			if spare = text; cap(spare) > maxReusedQueue {
				spare = nil
			}
			if len(text) > 0 || unreported > 0 && !failed {
				continue
			}
			if closed {
				return
			}
			break
		}
	}
}

// writeNotice writes the line that reports lost lines, and returns whether that succeeded.
func (w *Writer) writeNotice(lost uint64) bool {
	if w.formatLostNotice == nil {
		return true
	}
	_, err := w.to.Write(w.formatLostNotice(lost))
	return err == nil
}

// write writes lines in chunks that a pipe accepts atomically, and returns the number of lines that were lost.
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
			lost += w.countLost(text[:n])
		}
		text = text[n:]
	}
	return lost
}

// ExitWriter returns a writer for a process's final messages. A write normally blocks until the reader accepts it. But
// a process that has called New must never hang on its reader, so its writes wait at most two seconds.
func ExitWriter(to io.Writer) io.Writer { return exitWriter{to} }

type exitWriter struct{ to io.Writer }

func (b exitWriter) Write(p []byte) (int, error) {
	if !signal.Ignored(syscall.SIGPIPE) {
		return b.to.Write(p)
	}
	w := New(b.to, nil)
	_, _ = w.Write(p)
	return len(p), w.Close()
}
