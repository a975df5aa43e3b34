package consensus

import (
	"io"
	"sync"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/lockstep-kms/lockstep/server/cluster/rpc"
)

func TestConflictIsFoundAfterAnAbortedSnapshot(t *testing.T) {
	t.Parallel()
	a := startAlone(t, t.TempDir())
	applied := a.write()
	term := a.CurrentTerm() + 1
	if err := a.mayInstall(term, logEnd{term, applied + 10}); err != nil { // Its bytes never arrive.
		t.Fatal(err)
	}

	if err := a.compareWithLeader(term, logEnd{term, applied}); rpc.KindOf(err) != rpc.KindQuarantined {
		t.Errorf("got %v for an entry that contradicts an applied one, want a quarantine", err)
	}
}

// The state is a leader's snapshot before Raft counts that snapshot, and before the superseded log is deleted.
func TestSupersededEntryIsNoConflict(t *testing.T) {
	t.Parallel()
	a := startAlone(t, t.TempDir())
	superseded := a.write()
	end := logEnd{a.CurrentTerm() + 1, superseded + 10}
	if err := a.mayInstall(end.Term, end); err != nil {
		t.Fatal(err)
	}

	sink, err := a.snapshots.Create(raft.SnapshotVersionMax, end.Index, end.Term,
		a.GetConfiguration().Configuration(), formationEntry, a.netTransport)
	if err != nil {
		t.Fatal(err)
	}
	if err := sink.Close(); err != nil {
		t.Fatal(err)
	}

	in, out := io.Pipe()
	var restoring sync.WaitGroup
	restoring.Go(func() { _ = raftFSM{a.fsm, a.Node, a.snapshots}.Restore(in) })
	defer restoring.Wait()
	defer out.Close()
	_, _ = out.Write(nil) // This returns once the restore reads.

	if err := a.compareWithLeader(end.Term, logEnd{end.Term, superseded}); err != nil {
		t.Errorf("got %v while the snapshot is restored, want no conflict", err)
	}
}
