package server

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/lockstep-kms/lockstep/audit"
	"github.com/lockstep-kms/lockstep/internal/testutil/wait"
	"github.com/lockstep-kms/lockstep/server/config"
	"github.com/lockstep-kms/lockstep/server/logs"
)

// All nodes may keep a copy of their records on one share, so its failure must not keep them from starting.
func TestAuditCopyRefusesAtTheStart(t *testing.T) {
	t.Parallel()
	for _, require := range []int{1, 2} {
		share := filepath.Join(t.TempDir(), "share")
		if err := os.Symlink("unmounted", share); err != nil { // No directory can be created below it.
			t.Fatal(err)
		}
		cfg := config.Default()
		cfg.Name, cfg.Audit.Require, cfg.Audit.File = "n", require, filepath.Join(t.TempDir(), "audit.jsonl")
		cfg.Audit.Sinks = []string{"file:" + filepath.Join(share, "n", "audit.jsonl")}
		s := &Server{node: &node{cfg: cfg}, logs: logs.New(config.Log{Level: "error"}, "n", nil, io.Discard)}
		s.node.metrics = s.node.newMetrics(s.logs.Lost)

		log, err := s.openAudit(cfg)
		if err != nil {
			t.Fatalf("with %d required, the start fails: %v", require, err)
		}
		defer s.close()
		if err := log.Event("Test"); (err == nil) != (require == 1) {
			t.Errorf("with %d required, a record gives %v; want a refusal only with 2", require, err)
		}
		if got := log.Stats().Sinks[1]; got.Healthy || !errors.Is(got.LastError, syscall.EEXIST) {
			t.Errorf("the copy is %+v, want it unhealthy with the cause", got)
		}

		if err := os.Remove(share); err != nil {
			t.Fatal(err)
		}
		wait.Until(t, "the copy accepts records", func() bool {
			return log.Event("Test") == nil && log.Stats().Sinks[1].Healthy
		})
	}
}

// TestAuditFilesAtStart also checks that server --check predicts each outcome.
func TestAuditFilesAtStart(t *testing.T) {
	start := func(cfg config.Node) (warnings []warning, seq uint64, err error) {
		s := &Server{node: &node{cfg: cfg}, logs: logs.New(config.Log{Level: "error"}, "n", nil, io.Discard)}
		s.node.metrics = s.node.newMetrics(s.logs.Lost)
		defer s.close()
		if _, err := s.openAudit(cfg); err != nil {
			return nil, 0, err
		}
		return s.node.auditWarnings(), s.audit.Stats().Seq, s.audit.Event("Test")
	}
	own := func() string { return filepath.Join(t.TempDir(), "audit.jsonl") }
	const beside = "audit.n.node.jsonl"
	shared := func(more ...string) string {
		cfg := config.Default()
		cfg.Name, cfg.Audit.File = "other", own()
		for _, name := range more {
			cfg.Audit.Sinks = append(cfg.Audit.Sinks, "file:"+filepath.Join(filepath.Dir(cfg.Audit.File), name))
		}
		if _, _, err := start(cfg); err != nil {
			t.Fatal(err)
		}
		return cfg.Audit.File
	}
	for name, c := range map[string]struct {
		file, sink, warns string
		both, optOut      bool
		err               error
	}{
		"a file as a sink":    {file: os.DevNull, sink: own()},
		"no file":             {file: os.DevNull, warns: "audit.require_file: false"},
		"opt-out":             {file: os.DevNull, optOut: true},
		"shared sink":         {file: own(), sink: shared(), both: true, warns: beside},
		"shared audit.file":   {file: shared(), warns: beside},
		"both taken":          {file: own(), sink: shared(beside), warns: `belongs to node "other"`},
		"taken and required":  {file: own(), sink: shared(beside), both: true, err: audit.ErrShared},
		"taken, no other":     {file: os.DevNull, sink: shared(beside), err: audit.ErrShared},
		"taken as audit.file": {file: shared(beside), sink: own(), err: audit.ErrShared},
	} {
		cfg := config.Default()
		cfg.Name, cfg.Audit.File = "n", c.file
		if c.sink != "" {
			cfg.Audit.Sinks = []string{"file:" + c.sink}
		}
		if c.both {
			cfg.Audit.Require = 2
		}
		if c.optOut {
			cfg.Audit.RequireFile = false
		}
		predicted, checkErr := checkAuditFiles(cfg)
		warnings, seq, err := start(cfg)
		if !errors.Is(err, c.err) || !errors.Is(checkErr, c.err) || err == nil && seq != 1 {
			t.Errorf("%s: start at record %d: %v; check: %v", name, seq, err, checkErr)
		}
		for _, got := range []string{fmt.Sprint(predicted), fmt.Sprint(warnings)} {
			if !strings.Contains(got, c.warns) || c.warns == "" && got != "[]" {
				t.Errorf("%s: the warnings are %s", name, got)
			}
		}
	}
}
