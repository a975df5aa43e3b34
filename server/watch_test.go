package server

import (
	"io"
	"log/slog"
	"os"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/api/door"
	"github.com/lockstep-kms/lockstep/audit"
	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/server/config"
	"github.com/lockstep-kms/lockstep/server/memory"
	"github.com/lockstep-kms/lockstep/service/catalog"
)

// watched returns the certificate watcher of a node that has files but no state.
func watched(t *testing.T, cfg config.Node, log io.Writer) *problemWatcher {
	t.Helper()
	files, err := readFiles(cfg)
	if err != nil {
		t.Fatal(err)
	}
	quiet := slog.New(slog.DiscardHandler)
	n := &node{cfg: cfg, files: files, memory: memory.NewMonitor(), fsm: fsm.New(fsm.Options{}),
		log:     slog.New(slog.NewTextHandler(log, nil)),
		catalog: catalog.New(fsm.New(fsm.Options{Logger: quiet}), "aws", quiet)}
	n.cfg.Audit.RequireFile = false
	n.doors = door.New(door.Config{})
	if n.audit, err = audit.New(audit.Options{Sinks: []audit.Sink{&flaky{}}}); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { n.audit.Close() })
	n.watch = newProblemWatcher(n)
	return n.watch
}

// A certificate on an unresponsive disk does not prevent the node from stopping.
func TestStopsBesideAFileThatHangs(t *testing.T) {
	_, cfg := nodeFiles(t)
	w := watched(t, cfg, io.Discard)
	if err := os.Remove(cfg.APITLS.CertFile); err != nil {
		t.Fatal(err)
	}
	if err := syscall.Mkfifo(cfg.APITLS.CertFile, 0o600); err != nil {
		t.Fatal(err)
	}
	stop := w.start()
	// This returns once the watcher opens the pipe for reading.
	pipe, err := os.OpenFile(cfg.APITLS.CertFile, os.O_WRONLY, 0)
	if err != nil {
		t.Fatal(err)
	}
	stopped := make(chan struct{})
	go func() { stop(time.Millisecond); close(stopped) }()
	select {
	case <-stopped:
	case <-time.After(10 * time.Second):
		t.Error("the watch does not stop")
	}
	pipe.Close()
	<-stopped
}

// Health is public, so it says only what is wrong. File names, addresses and errors go only to the log.
func TestHealthNamesNoFiles(t *testing.T) {
	_, cfg := nodeFiles(t)
	var log strings.Builder
	w := watched(t, cfg, &log)
	for _, file := range []string{cfg.APITLS.KeyFile, cfg.PeerTLS.KeyFile} {
		if err := os.Remove(file); err != nil {
			t.Fatal(err)
		}
	}
	w.check(t.Context(), time.Now())
	said, _ := w.current().fields()
	for _, part := range []string{"api_tls: the files have changed", "peer_tls: the files have changed"} {
		if !strings.Contains(said, part) {
			t.Errorf("%q lacks %q", said, part)
		}
	}
	for _, file := range []string{cfg.APITLS.KeyFile, cfg.PeerTLS.KeyFile} {
		if strings.Contains(said, file) || !strings.Contains(log.String(), file) {
			t.Errorf("%s: health says %q, the log %q", file, said, log.String())
		}
	}
}
