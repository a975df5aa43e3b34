package consensus

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"
)

// newRaftLogger returns a logger that forwards Raft's output to log at the matching levels. Raft repeats warnings and
// errors for as long as a peer is down. Each message is therefore logged at most once per peer every ten seconds.
// Repeats are lowered to Debug.
func newRaftLogger(log *slog.Logger) hclog.Logger {
	logger := hclog.NewInterceptLogger(&hclog.LoggerOptions{Name: "raft", Level: hclog.Info, Output: io.Discard})
	logger.RegisterSink(&raftSink{log: log})
	return logger
}

type raftSink struct {
	log  *slog.Logger
	last sync.Map // raftLine -> time.Time at which it was last logged
}

// raftLine is the key by which log messages are rate limited. The number of keys is bounded, because Raft has a fixed
// set of messages and its peers are cluster members.
type raftLine struct{ text, peer string }

const raftLogGap = 10 * time.Second

// raftPeer returns the member that a Raft log message refers to, or "" if it names no member.
func raftPeer(args []any) string {
	for i := 0; i+1 < len(args); i += 2 {
		switch args[i] {
		case "peer", "server-id", "target":
			return fmt.Sprint(args[i+1])
		}
	}
	return ""
}

// Accept implements hclog.SinkAdapter.
func (s *raftSink) Accept(_ string, level hclog.Level, msg string, args ...any) {
	to := raftLevel(level)
	if to >= slog.LevelWarn {
		now, line := time.Now(), raftLine{msg, raftPeer(args)}
		if last, said := s.last.Load(line); said && now.Sub(last.(time.Time)) < raftLogGap {
			to = slog.LevelDebug
		} else {
			s.last.Store(line, now)
		}
	}
	if !s.log.Enabled(context.Background(), to) {
		return
	}
	for i, arg := range args {
		if f, ok := arg.(hclog.Format); ok && len(f) > 0 {
			args[i] = fmt.Sprintf(fmt.Sprint(f[0]), f[1:]...)
		}
	}
	s.log.Log(context.Background(), to, msg, args...)
}

func raftLevel(level hclog.Level) slog.Level {
	switch {
	case level >= hclog.Error:
		return slog.LevelError
	case level == hclog.Warn:
		return slog.LevelWarn
	case level == hclog.Info:
		return slog.LevelInfo
	default:
		return slog.LevelDebug
	}
}
