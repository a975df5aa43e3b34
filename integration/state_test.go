package integration

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/integration/testcluster"
	"github.com/lockstep-kms/lockstep/storage"
)

// storedState holds the contents of a stopped node's data directory.
type storedState struct {
	snapshots   map[uint64][]byte // by index
	commands    []*raft.Log       // the commands in the log
	first, last uint64            // the log's first and last index
}

// readState reads the data directory of a stopped node. Any damage fails the test.
func readState(t testing.TB, dir string) *storedState {
	t.Helper()
	s := &storedState{snapshots: map[uint64][]byte{}}
	r, err := storage.Fsck(dir, storage.FsckOptions{
		Snapshot: func(r io.Reader) error {
			raw, err := io.ReadAll(r)
			if err != nil {
				return err
			}
			v, err := fsm.VerifySnapshot(bytes.NewReader(raw))
			if err == nil {
				s.snapshots[v.Index] = raw
			}
			return err
		},
		Command: func(index uint64, data []byte) error {
			s.commands = append(s.commands, &raft.Log{Index: index, Type: raft.LogCommand, Data: bytes.Clone(data)})
			return nil
		},
	})
	if err != nil || len(r.Problems) > 0 {
		t.Fatalf("%s: %v, %q", dir, err, r.Problems)
	}
	s.first, s.last = r.First, r.Last
	return s
}

// digest returns the digest of the state at an index, computed from the newest snapshot up to that index and the
// commands after it.
func (s *storedState) digest(at uint64) (d [32]byte, err error) {
	f := fsm.New(fsm.Options{Fatal: func(e error) { err = errors.Join(err, e) }})
	from := uint64(0)
	for index := range s.snapshots {
		if index <= at {
			from = max(from, index)
		}
	}
	if s.first > from+1 {
		return d, fmt.Errorf("the log begins at %d, and there is no snapshot from %d to %d", s.first, s.first-1, at)
	}
	if from > 0 {
		if err := f.Restore(io.NopCloser(bytes.NewReader(s.snapshots[from]))); err != nil {
			return d, err
		}
	}
	for _, l := range s.commands {
		if l.Index > from && l.Index <= at {
			f.Apply(l)
		}
	}
	return f.View().Digest(), errors.Join(err, f.Err())
}

// logsDiffer reports whether the logs that still contain an index differ at that index.
func logsDiffer(all []*storedState, index uint64) bool {
	commands := map[string]bool{}
	for _, s := range all {
		if i := slices.IndexFunc(s.commands, func(l *raft.Log) bool { return l.Index == index }); i >= 0 {
			commands[string(s.commands[i].Data)] = true
		} else if index >= s.first {
			commands[""] = true // an internal Raft entry
		}
	}
	return len(commands) > 1
}

// sameState stops the nodes, which must be idle, and fails the test unless their data directories hold the same state.
func sameState(t testing.TB, c *testcluster.Cluster) {
	t.Helper()
	var applied uint64
	c.Eventually(30*time.Second, "one applied index", func(ctx context.Context) error {
		for i, n := range c.Nodes {
			h, err := n.Client().Health(ctx)
			if err != nil {
				return err
			}
			if i == 0 {
				applied = h.AppliedIndex
			}
			if h.AppliedIndex != applied {
				return notYet("%s is at %d, another at %d", n.Name, h.AppliedIndex, applied)
			}
		}
		return nil
	})
	c.Stop()
	var all []*storedState
	at := ^uint64(0)
	for _, n := range c.Nodes {
		s := readState(t, n.DataDir())
		all, at = append(all, s), min(at, s.last)
	}
	// Nodes that stop together anchor their audit trails and transfer leadership, so their logs may end with
	// uncommitted entries.
	for index := applied + 1; index <= at; index++ {
		if logsDiffer(all, index) {
			t.Logf("all have applied %d, and the logs differ at %d", applied, index)
			at = index - 1
		}
	}
	var first [32]byte
	for i, s := range all {
		d, err := s.digest(at)
		switch {
		case err != nil:
			t.Errorf("%s: %v", c.Nodes[i].Name, err)
		case i == 0:
			first = d
		case d != first:
			t.Errorf("at index %d the state of %s is not that of %s", at, c.Nodes[i].Name, c.Nodes[0].Name)
		}
	}
}
