package audit

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/audit/chain"
)

// writeAs runs a node of a release that did not check whose file it writes.
func writeAs(t *testing.T, node, path string) {
	s, err := OpenFile(path, FileOptions{})
	must(t, err)
	l, err := New(Options{Node: node, Sinks: []Sink{s}})
	must(t, err)
	must(t, l.Close())
}

func TestFileOfAnotherNodeIsRefused(t *testing.T) {
	path := filepath.Join(t.TempDir(), "audit.jsonl")
	refused := func(when string) {
		t.Helper()
		if _, err := OpenFile(path, FileOptions{Node: "b"}); !errors.Is(err, ErrShared) {
			t.Fatalf("%s: %v", when, err)
		}
	}
	a, err := OpenFile(path, FileOptions{Node: "a"})
	must(t, err)
	refused("empty and open")
	a.Reopen()
	must(t, write(a, "x"))
	refused("reopened")
	writeAs(t, "c", path)
	a.Reopen()
	if err := write(a, "x"); err != nil {
		t.Errorf("a node that takes no lock blocks a running node: %v", err)
	}
	must(t, a.Close())
	refused("closed")
	must(t, os.Rename(path, chain.RotatedName(path, time.Now())))
	refused("just rotated")
}

func TestRetentionLeavesFilesOfOtherNodes(t *testing.T) {
	path := filepath.Join(t.TempDir(), "audit.jsonl")
	var rotated []string
	for i, node := range []string{"b", "b", "a"} {
		writeAs(t, node, path)
		rotated = append(rotated, chain.RotatedName(path, time.Unix(int64(i), 0)))
		must(t, os.Rename(path, rotated[i]))
	}
	s, err := OpenFile(path, FileOptions{Node: "a", Retain: time.Hour})
	must(t, err)
	defer s.Close()
	s.sweep(time.Now())
	s.compress()
	for i, path := range rotated {
		if _, err := os.Stat(path); (err == nil) != (i < 2) {
			t.Errorf("file %d: %v", i, err)
		}
	}
}

func TestReopenRefusesALockedFile(t *testing.T) {
	path := filepath.Join(t.TempDir(), "audit.jsonl")
	a, err := OpenFile(path, FileOptions{Node: "a"})
	must(t, err)
	defer a.Close()
	must(t, os.Rename(path, filepath.Join(t.TempDir(), "archived")))
	b, err := OpenFile(path, FileOptions{Node: "b"})
	must(t, err)
	defer b.Close()
	a.Reopen()
	if err := write(a, "x"); !errors.Is(err, ErrShared) {
		t.Errorf("two nodes write to one file: %v", err)
	}
}
