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
	const reason = "log.level is not valid"
	dead := &node{name: "node-0", dir: t.TempDir(), exitErr: errors.New("node-0 died")}
	if err := os.WriteFile(filepath.Join(dead.dir, "server.log"), []byte(reason+"\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	d := &cluster{opts: options{nodes: 1}, nodes: []*node{dead}} // Nothing can listen on the base port, which is 0.
	d.secrets.Store(&secrets{})
	if err := d.bringUp(t.Context(), io.Discard); err == nil || !strings.Contains(err.Error(), reason) {
		t.Errorf("%v, want the end of the node's log", err)
	}
}
