package logs

import (
	"bytes"
	"log/slog"
	"os"

	"github.com/lockstep-kms/lockstep/internal/nonblock"
)

// Open returns the Logs of a node. They write to standard error, or to the given logger if there is one. Logging never
// waits for the reader of standard error. Raft's main goroutine logs too, and blocking it would stop all changes in the
// cluster.
func Open(c Config, node string, given *slog.Logger) *Logs {
	if given != nil {
		return New(c, node, given, nil)
	}
	var line bytes.Buffer // owned by the writer goroutine of out
	notices := slog.New(New(c, node, nil, &line).handler).With("component", "node")
	out := nonblock.New(os.Stderr, func(lost uint64) []byte {
		line.Reset()
		notices.Warn("log lines were lost because standard error was blocked", "lines", lost)
		return line.Bytes()
	})
	l := New(c, node, nil, out)
	l.out = out
	return l
}

// Lost returns how many lines were lost.
func (l *Logs) Lost() uint64 {
	if l.out == nil {
		return 0
	}
	return l.out.Lost()
}

// Close flushes the remaining lines, provided that standard error is being read.
func (l *Logs) Close() error {
	if l.out == nil {
		return nil
	}
	return l.out.Close()
}
