// Package logs makes the loggers of a node's components. Each has a level of its own, and none waits for the reader of standard error.
package logs

import (
	"context"
	"io"
	"log/slog"
	"math"
	"strings"

	"github.com/lockstep-kms/lockstep/internal/nonblock"
	"github.com/lockstep-kms/lockstep/internal/trace"
)

// Config shapes the node's log on standard error.
type Config struct {
	Level  string   `yaml:"level" help:"debug, info, warn or error"`
	Levels []string `yaml:"levels" help:"levels of single components, as component=level"`
	Format string   `yaml:"format" help:"text or json"`
}

// Components are the parts of a node whose log levels can be set apart.
var Components = []string{"api", "audit", "catalog", "fsm", "gossip", "node", "oidc", "raft", "replica", "seal", "service", "storage", "transport"}

// Logs makes the loggers of a node's components, all over one handler. Immutable.
type Logs struct {
	to     slog.Handler
	level  slog.Level // of components that have none of their own
	levels map[string]slog.Level
	out    *nonblock.Writer // to standard error; nil: they write elsewhere
}

// New writes to w as a validated configuration says; a logger that is given stands in for w, and its level for the
// configured one.
func New(c Config, node string, given *slog.Logger, w io.Writer) *Logs {
	l := &Logs{level: levelOf(c.Level), levels: map[string]slog.Level{}}
	for _, one := range c.Levels {
		component, level, _ := strings.Cut(one, "=")
		l.levels[component] = levelOf(level)
	}
	all := &slog.HandlerOptions{Level: slog.Level(math.MinInt)} // what is written is decided before it
	switch {
	case given != nil:
		l.to, l.level = given.Handler(), slog.Level(math.MinInt)
	case c.Format == "json":
		l.to = slog.NewJSONHandler(w, all)
	default:
		l.to = slog.NewTextHandler(w, all)
	}
	l.to = l.to.WithAttrs([]slog.Attr{slog.String("node", node)})
	return l
}

func levelOf(name string) (level slog.Level) {
	_ = level.UnmarshalText([]byte(name)) // validated
	return level
}

// Of returns the logger of a component.
func (l *Logs) Of(component string) *slog.Logger {
	level, own := l.levels[component]
	if !own {
		level = l.level
	}
	return slog.New(logHandler{l.to, level}).With("component", component)
}

// logHandler writes lines from a level on, each with the request that it was written for and the trace that this is part of.
type logHandler struct {
	slog.Handler
	level slog.Level
}

// Enabled implements slog.Handler.
func (h logHandler) Enabled(ctx context.Context, level slog.Level) bool {
	return level >= h.level && h.Handler.Enabled(ctx, level)
}

// Handle implements slog.Handler.
func (h logHandler) Handle(ctx context.Context, line slog.Record) error {
	r := trace.From(ctx)
	if r != (trace.Request{}) {
		line = line.Clone()
	}
	if r.ID != "" {
		line.AddAttrs(slog.String("request_id", r.ID))
	}
	if id := r.Trace.String(); id != "" {
		line.AddAttrs(slog.String("trace_id", id))
	}
	return h.Handler.Handle(ctx, line)
}

// WithAttrs implements slog.Handler.
func (h logHandler) WithAttrs(attrs []slog.Attr) slog.Handler {
	return logHandler{h.Handler.WithAttrs(attrs), h.level}
}

// WithGroup implements slog.Handler.
func (h logHandler) WithGroup(name string) slog.Handler {
	return logHandler{h.Handler.WithGroup(name), h.level}
}
