package logs

import (
	"bytes"
	"log/slog"
	"os"

	"github.com/lockstep-kms/lockstep/internal/nonblock"
)

// Open makes the loggers of a node, which write to standard error; a logger that is given stands in for that. Nothing that logs
// waits for who reads it: Raft's own goroutine does, and one that waits stops every change in the cluster.
func Open(c Config, node string, given *slog.Logger) *Logs {
	if given != nil {
		return New(c, node, given, nil)
	}
	var line bytes.Buffer // owned by the goroutine that writes for out
	notices := slog.New(New(c, node, nil, &line).to).With("component", "node")
	out := nonblock.New(os.Stderr, func(lost uint64) []byte {
		line.Reset()
		notices.Warn("lines of this log were lost: standard error was not read", "lines", lost)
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

// Close has the last lines written, if somebody reads them.
func (l *Logs) Close() error {
	if l.out == nil {
		return nil
	}
	return l.out.Close()
}
