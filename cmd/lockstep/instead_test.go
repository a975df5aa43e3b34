package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestAWrongDirectoryNamesWhatToGive(t *testing.T) {
	_, env := snapshotNode(t, 0)
	parent := t.TempDir()
	data := filepath.Join(parent, "data")
	saved := filepath.Join(data, "before-restore")
	first := filepath.Join(saved, "before-restore-20261201T000000Z-7-a.backup")
	second := filepath.Join(saved, "before-restore-20261202T000000Z-9-a.backup")
	for _, dir := range []string{saved, filepath.Join(data, "raft")} {
		if err := os.MkdirAll(dir, 0o700); err != nil {
			t.Fatal(err)
		}
	}
	for _, file := range []string{first, second} {
		if err := os.WriteFile(file, nil, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	for _, tt := range []struct{ verb, at, says string }{
		{"merge", saved, first + ", " + second},
		{"merge", parent, "'lockstep operator snapshot merge " + data + "'"},
		{"merge", filepath.Join(data, "raft"), "'lockstep operator snapshot merge " + data + "'"},
		{"restore", data, "'lockstep operator snapshot merge " + data + "'"},
		{"merge", filepath.Join(parent, "elsewhere", "before-restore"), "'lockstep operator destruction status'"},
		{"save", "", "FILE is empty"},
	} {
		code, _, problem := lockstep(t, env, "", "operator", "snapshot", tt.verb, tt.at)
		if code != 1 || !strings.Contains(problem, tt.says) {
			t.Errorf("%s %s: %d %s", tt.verb, tt.at, code, problem)
		}
	}
}
