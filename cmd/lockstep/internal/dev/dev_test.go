package dev

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestRestartShowsWhyANodeExited(t *testing.T) {
	const earlier, reason = "an error of an earlier run\n", "log.level is not valid"
	dead := &node{dir: t.TempDir(), exitErr: errors.New("node-0 died"), logStart: int64(len(earlier))}
	if err := os.WriteFile(filepath.Join(dead.dir, "server.log"), []byte(earlier+reason), 0o600); err != nil {
		t.Fatal(err)
	}
	d := &cluster{opts: options{nodes: 1}, nodes: []*node{dead}} // Nothing can listen on the base port, which is 0.
	d.secrets.Store(&secrets{})
	err := d.bringUp(t.Context(), io.Discard)
	if err == nil || !strings.Contains(err.Error(), reason) || strings.Contains(err.Error(), earlier) {
		t.Errorf("%v, want only what the last process logged", err)
	}
}
