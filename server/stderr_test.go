package server

import (
	"fmt"
	"io"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/audit"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/server/config"
	"github.com/lockstep-kms/lockstep/server/logs"
)

// An audit sink that hangs while opening counts as a failed sink, and does not block the start.
func TestAuditSinkHangsAtTheStart(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		require int
		serves  bool
	}{{1, true}, {2, false}} {
		t.Run(fmt.Sprint(c.require, " required"), func(t *testing.T) {
			t.Parallel()
			dir := t.TempDir()
			pipe := filepath.Join(dir, "pipe") // Opening a pipe write-only blocks until it has a reader.
			if err := syscall.Mkfifo(pipe, 0o600); err != nil {
				t.Fatal(err)
			}
			cfg := config.Default()
			// The healthy file has the same timeout, and must meet it on a busy disk.
			cfg.Name, cfg.Audit.Require, cfg.Audit.Timeout = "n", c.require, 2*time.Second
			cfg.Audit.File = filepath.Join(dir, "audit.jsonl")
			cfg.Audit.Sinks = []string{"syslog+tls://127.0.0.1:9?ca_file=" + pipe}
			s := &Server{node: &node{cfg: cfg}, logs: logs.New(config.Log{Level: "error"}, "n", nil, io.Discard)}
			s.node.metrics = s.node.newMetrics(s.logs.Lost)
			log, err := s.openAudit(cfg)
			if err != nil {
				t.Fatal(err)
			}
			defer s.close()
			err = log.Append(&audit.Record{Time: time.Now(), Name: "Encrypt"})
			if (err == nil) != c.serves || err != nil && kms.CodeOf(err) != kms.CodeAuditBlocked {
				t.Errorf("a record: %v", err)
			}
			if stats := log.Stats().Sinks; !stats[0].Healthy || stats[1].Healthy || stats[1].LastError == nil {
				t.Errorf("the sinks: %+v", stats)
			}
			reader, err := os.OpenFile(pipe, os.O_RDWR, 0) // This unblocks the pending open.
			if err != nil {
				t.Fatal(err)
			}
			reader.Close()
		})
	}
}
