// Package logs creates the loggers of a node's components. Each component has its own log level, and logging never
// blocks on standard error.
package logs

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"math"
	"strings"

	"github.com/lockstep-kms/lockstep/internal/nonblock"
	"github.com/lockstep-kms/lockstep/internal/trace"
	"github.com/lockstep-kms/lockstep/kms/redact"
)

// Config configures the node's log on standard error.
type Config struct {
	Level  string   `yaml:"level" help:"debug, info, warn or error"`
	Levels []string `yaml:"levels" help:"log levels of individual components, as component=level"`
	Format string   `yaml:"format" help:"text or json"`
}

// Components lists the parts of a node whose log levels can be set individually.
var Components = []string{"api", "audit", "catalog", "fsm", "gossip", "node", "oidc", "raft", "replica", "seal", "service", "storage", "transport"}

// Logs creates the loggers of a node's components, which share one handler. It is immutable.
type Logs struct {
	handler slog.Handler
	level   slog.Level // default for components without their own level
	levels  map[string]slog.Level
	out     *nonblock.Writer // writer for standard error; nil if the logs go elsewhere
}

// New returns Logs that write to w. The configuration must be valid. If a logger is given, its handler replaces w and
// its level replaces the configured default level.
func New(c Config, node string, given *slog.Logger, w io.Writer) *Logs {
	l := &Logs{level: levelOf(c.Level), levels: map[string]slog.Level{}}
	for _, one := range c.Levels {
		component, level, _ := strings.Cut(one, "=")
		l.levels[component] = levelOf(level)
	}
	// logHandler does the filtering, so this handler accepts every level.
	all := &slog.HandlerOptions{Level: slog.Level(math.MinInt), ReplaceAttr: hideTokens}
	switch {
	case given != nil:
		l.handler, l.level = given.Handler(), slog.Level(math.MinInt)
	case c.Format == "json":
		l.handler = slog.NewJSONHandler(w, all)
	default:
		l.handler = slog.NewTextHandler(w, all)
	}
	l.handler = l.handler.WithAttrs([]slog.Attr{slog.String("node", node)})
	return l
}

// hideTokens redacts a secret that a caller has sent in place of a name.
func hideTokens(_ []string, a slog.Attr) slog.Attr {
	if a.Value.Kind() == slog.KindString {
		a.Value = slog.StringValue(redact.Tokens(a.Value.String()))
	} else if err, ok := a.Value.Any().(error); ok {
		a.Value = slog.StringValue(redact.Tokens(fmt.Sprint(err)))
	}
	return a
}

func levelOf(name string) (level slog.Level) {
	_ = level.UnmarshalText([]byte(name)) // already validated
	return level
}

// Of returns the logger of a component.
func (l *Logs) Of(component string) *slog.Logger {
	level, own := l.levels[component]
	if !own {
		level = l.level
	}
	return slog.New(logHandler{l.handler, level}).With("component", component)
}

// logHandler filters lines by a minimum level and adds the request id and trace id from the context.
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
