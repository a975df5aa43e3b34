package sink

import (
	"fmt"
	"io"

	"github.com/lockstep-kms/lockstep/internal/platform"

	"github.com/lockstep-kms/lockstep/audit"
)

// WriterSink is an audit.Sink that writes each batch to a stream in a single write. Write returns once the stream has
// accepted the bytes, so durability is up to the stream's reader. If a pipe is not being read, Write blocks, and
// audit.Log detects that. If the pipe's reader is gone, Write fails.
type WriterSink struct {
	name string
	to   io.WriteCloser
	torn bool // the last write left an incomplete line; accessed only by Write
}

// OpenStdout returns a sink that writes to standard output through a separate descriptor. A write to descriptor 1 after
// its reader is gone would kill the process with SIGPIPE (see os/signal), and a failing sink must not stop the node.
func OpenStdout() (*WriterSink, error) {
	out, err := platform.Stdout()
	if err != nil {
		return nil, fmt.Errorf("standard output: %w", err)
	}
	return newWriterSink("stdout:", out), nil
}

func newWriterSink(name string, to io.WriteCloser) *WriterSink {
	return &WriterSink{name: name, to: to}
}

// Name implements audit.Sink.
func (s *WriterSink) Name() string { return s.name }

// Write implements audit.Sink. If an earlier write failed in the middle of a line, Write first ends that line with a
// newline.
func (s *WriterSink) Write(b *audit.Batch) error {
	if s.torn {
		if _, err := s.to.Write([]byte{'\n'}); err != nil {
			return err
		}
		s.torn = false
	}
	n, err := s.to.Write(b.Lines)
	if err == nil && n < len(b.Lines) {
		err = io.ErrShortWrite
	}
	s.torn = err != nil && n > 0 && b.Lines[n-1] != '\n'
	return err
}

// Close implements audit.Sink.
func (s *WriterSink) Close() error { return s.to.Close() }
