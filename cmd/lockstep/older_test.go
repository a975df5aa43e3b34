package main

import (
	"bytes"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/lockstep-kms/lockstep/fsm/level"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
)

const (
	laterBackup = "../../server/backup/archive/testdata/level-1000.backup"
	saysOlder   = "is older than the cluster: install release"
)

// backupNode starts a fake node that serves a backup.
func backupNode(t *testing.T, backup []byte) (*node, map[string]string) {
	n := &node{answers: map[*kms.Operation]any{kms.OpSaveSnapshot: &ceremony.SnapshotAnswer{
		Content: func(w io.Writer) error {
			_, err := w.Write(backup)
			return err
		}}}}
	return n, serve(t, n)
}

func TestBackupOfALaterLevel(t *testing.T) {
	whole, err := os.ReadFile(laterBackup)
	if err != nil {
		t.Fatal(err)
	}
	n, env := backupNode(t, whole)
	file := filepath.Join(t.TempDir(), "backup")
	for _, c := range []struct {
		verb         string
		code         int
		out, problem string
	}{
		{"save", 0, "intact according to its checksum", saysOlder + " 1000"},
		{"inspect", 0, "1.1000.0", saysOlder + " 1000"},
		{"verify", 0, "intact according to its checksum", saysOlder + " 1000"},
		{"restore", 1, "", "install release 1000 or later on this machine"},
		{"merge", 1, "", "install release 1000 or later on this machine"},
	} {
		code, out, problem := lockstep(t, env, "one\ntwo\n", "operator", "snapshot", c.verb, file)
		if code != c.code || !strings.Contains(out, c.out) || !strings.Contains(problem, c.problem) ||
			strings.Contains(out+problem, "damaged") {
			t.Errorf("%s: %d %s %s", c.verb, code, out, problem)
		}
	}
	if saved, err := os.ReadFile(file); err != nil || !bytes.Equal(saved, whole) || len(n.calls) != 1 {
		t.Errorf("%d of %d bytes are saved, after %d calls: %v", len(saved), len(whole), len(n.calls), err)
	}

	// A file that cannot be verified is not kept. Byte 15 is the version of the format, and byte 100 is in the state.
	for _, at := range []int{15, 100} {
		changed := bytes.Clone(whole)
		changed[at]++
		_, env := backupNode(t, changed)
		dir := t.TempDir()
		code, _, problem := lockstep(t, env, "", "operator", "snapshot", "save", filepath.Join(dir, "backup"))
		left, _ := os.ReadDir(dir)
		if code != 1 || len(left) != 0 || !strings.Contains(problem, "damaged") {
			t.Errorf("byte %d: %d %s, left: %v", at, code, problem, left)
		}
	}
}

func TestOlderCommandSaysSo(t *testing.T) {
	for _, line := range []string{"status", "doctor", "health", "operator status", "operator level", "key disable k"} {
		var codes []int
		for _, l := range []kms.LevelAnswer{
			{Taken: level.Newest}, {Taken: level.Newest, Next: level.Newest + 1}, {Taken: level.Newest + 1},
		} {
			n := &node{level: &l, answers: map[*kms.Operation]any{kms.OpGetLevel: &l},
				refuse: map[*kms.Operation]error{kms.OpDisableKey: kms.Errorf(kms.CodeValidation, "No.")}}
			code, out, problem := lockstep(t, serve(t, n), "", strings.Fields(line)...)
			codes = append(codes, code)
			older := len(codes) > 1
			if strings.Contains(problem, saysOlder) != older || strings.Contains(out, saysOlder) || code != codes[0] {
				t.Errorf("%s at %+v: %v %s %s", line, l, codes, out, problem)
			}
		}
	}
}
