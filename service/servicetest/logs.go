package servicetest

import (
	"context"
	"log/slog"
	"slices"
	"sync"

	"github.com/lockstep-kms/lockstep/internal/trace"
)

// LogCapture collects log lines by request id.
type LogCapture struct {
	mu        sync.Mutex
	byRequest map[string][]string // guarded by mu
}

// NewLogCapture returns an empty LogCapture.
func NewLogCapture() *LogCapture { return &LogCapture{byRequest: map[string][]string{}} }

// Enabled implements slog.Handler.
func (j *LogCapture) Enabled(_ context.Context, l slog.Level) bool { return l >= slog.LevelInfo }

// WithAttrs implements slog.Handler.
func (j *LogCapture) WithAttrs([]slog.Attr) slog.Handler { return j }

// WithGroup implements slog.Handler.
func (j *LogCapture) WithGroup(string) slog.Handler { return j }

// Handle implements slog.Handler.
func (j *LogCapture) Handle(ctx context.Context, r slog.Record) error {
	line := r.Message
	r.Attrs(func(a slog.Attr) bool {
		line += " " + a.String()
		return true
	})
	j.mu.Lock()
	defer j.mu.Unlock()
	id := trace.From(ctx).ID
	j.byRequest[id] = append(j.byRequest[id], line)
	return nil
}

// Lines returns the log lines of the request with the given id.
func (j *LogCapture) Lines(request string) []string {
	j.mu.Lock()
	defer j.mu.Unlock()
	return slices.Clone(j.byRequest[request])
}

// All returns the log lines of all requests.
func (j *LogCapture) All() (lines []string) {
	j.mu.Lock()
	defer j.mu.Unlock()
	for _, of := range j.byRequest {
		lines = append(lines, of...)
	}
	return lines
}
