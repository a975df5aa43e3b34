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

// stored is what a stopped node's data directory holds.
type stored struct {
	snapshots   map[uint64][]byte // by index
	commands    []*raft.Log       // in the log
	first, last uint64            // indexes in the log
}

// readState reads the data directory of a stopped node; whatever is wrong with it fails the test.
func readState(t testing.TB, dir string) *stored {
	t.Helper()
	s := &stored{snapshots: map[uint64][]byte{}}
	r, err := storage.Fsck(dir, storage.FsckOptions{
		Snapshot: func(r io.Reader) error {
			raw, err := io.ReadAll(r)
			if err != nil {
				return err
			}
			v, err := fsm.VerifySnapshot(bytes.NewReader(raw))
			if err == nil {
				s.snapshots[v.Index()] = raw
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

// digest is that of the state at an index: of the newest snapshot until then and of the commands behind it.
func (s *stored) digest(at uint64) (d [32]byte, err error) {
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

// disputed reports whether the logs that still have an index differ there.
func disputed(all []*stored, index uint64) bool {
	commands := map[string]bool{}
	for _, s := range all {
		if i := slices.IndexFunc(s.commands, func(l *raft.Log) bool { return l.Index == index }); i >= 0 {
			commands[string(s.commands[i].Data)] = true
		} else if index >= s.first {
			commands[""] = true // an entry of Raft's own
		}
	}
	return len(commands) > 1
}

// sameState stops the nodes, to which nobody writes any more, and fails the test unless their data directories hold one state.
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
	var all []*stored
	at := ^uint64(0)
	for _, n := range c.Nodes {
		s := readState(t, n.DataDir())
		all, at = append(all, s), min(at, s.last)
	}
	// Nodes that stop together anchor their audit trails and hand leadership on, so their logs may end with entries that were never committed.
	for index := applied + 1; index <= at; index++ {
		if disputed(all, index) {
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
