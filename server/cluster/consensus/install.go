package consensus

import (
	"errors"
	"io"
	"sync"

	"github.com/hashicorp/raft"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/server/cluster/rpc"
)

// A snapshot from the leader replaces the whole state of this node. Normally the snapshot includes everything that this
// node has applied. If a majority has lost data, however, this node may have the only copy. The snapshot is therefore
// inspected before it is installed. raftLog.DeleteRange protects the log in the same way.

// mayInstall returns nil if the leader of a term may send this node a snapshot with the given last entry.
func (n *Node) mayInstall(term uint64, end logEnd) error {
	if err := n.compareWithLeader(term, end); err != nil {
		return err
	}
	if why := n.cfg.Quarantined(); why != "" {
		return rpc.Errorf(rpc.KindQuarantined, "%s", why)
	}
	n.offeredSnapshots.Store(end, true)
	return n.checkSnapshotNotStale(end)
}

// checkSnapshotNotStale refuses a snapshot that is older than this node's state, which can happen if entries arrive
// while the snapshot is in transit. A snapshot that is resent because the response was lost is accepted again.
func (n *Node) checkSnapshotNotStale(end logEnd) error {
	if end.Index < n.AppliedIndex() && end.Term <= n.end().Term {
		return rpc.Errorf(rpc.KindRefused, "the snapshot is older than the data on the receiving node")
	}
	return nil
}

// inspectingStore is the snapshot store that Raft uses. It inspects snapshots from a leader before storing them.
type inspectingStore struct {
	raft.SnapshotStore
	n *Node
}

// Create implements raft.SnapshotStore.
func (s inspectingStore) Create(version raft.SnapshotVersion, index, term uint64, members raft.Configuration, at uint64,
	t raft.Transport) (raft.SnapshotSink, error) {
	sink, err := s.SnapshotStore.Create(version, index, term, members, at, t)
	if _, offered := s.n.offeredSnapshots.Load(logEnd{term, index}); err != nil || !offered {
		return sink, err // Unless Create failed, this is the node's own snapshot.
	}
	// The node's own snapshot also gets here if it ends at the same entry as a leader's snapshot. Entries are then
	// being applied concurrently. Read the state before the check below, so that the state cannot be newer than the
	// snapshot.
	here := s.n.fsm.View()
	// Check again, because the node may have applied newer entries since mayInstall.
	if err := s.n.checkSnapshotNotStale(logEnd{term, index}); err != nil {
		return nil, errors.Join(err, sink.Cancel())
	}
	atRisk := s.n.lastAtRisk(here, logEnd{term, index})
	if atRisk == 0 {
		return sink, nil // The node has no state yet, so there is nothing to lose.
	}
	in, out := io.Pipe()
	judged := make(chan error, 1)
	go func() {
		err := s.n.inspect(in, here, atRisk)
		_ = in.CloseWithError(err)
		judged <- err
	}()
	return inspectingSink{SnapshotSink: sink, state: out, verdict: sync.OnceValue(func() error { return <-judged })},
		nil
}

// lastAtRisk returns the index up to which a snapshot must contain this node's entries. The state (here) is not enough
// to tell, because after a start it lacks the node's own log.
func (n *Node) lastAtRisk(here *fsm.View, snapshot logEnd) uint64 {
	// If the leader's cluster was recovered (see Recover), it is unknown which of this node's entries were
	// acknowledged. Require the snapshot to contain all of them.
	if end := n.end(); end.Index > 0 && isRecovered(end.Term, snapshot.Term) {
		return wholeLog
	}

	applied := n.progress.noteApplied(here.Index())
	if term, known := n.termAt(snapshot.Index); known && term == snapshot.Term {
		return min(applied, snapshot.Index) // The later entries stay in the log.
	}
	return applied
}

// inspect reads the snapshot that a leader sends. If the snapshot lacks anything that this node's entries up to atRisk
// have written, inspect quarantines the node and returns an error. The parameter here is the node's state.
func (n *Node) inspect(state io.Reader, here *fsm.View, atRisk uint64) (err error) {
	next, err := fsm.ReadOutline(state, here)
	if err != nil {
		return err
	}
	if _, err := io.Copy(io.Discard, state); err != nil {
		return err
	}

	if here.Index() < atRisk { // Not earlier, because the leader gives up on a follower that stops reading.
		if here, err = n.replay(atRisk); err != nil {
			return err
		}
	}
	switch err := next.Continues(here); {
	case err == nil:
		return nil
	case errors.Is(err, fsm.ErrDeletedOrLost):
		n.cfg.Quarantine("the cluster lacks this node's newest keys or secrets, and after seven days away the node " +
			"cannot tell whether they were deleted or lost. If you know that they were deleted, skip the merge below")
	default:
		n.cfg.Quarantine("this node has acknowledged data that is missing from the leader's snapshot (" +
			err.Error() + "): a majority has lost that data")
	}
	return rpc.Errorf(rpc.KindQuarantined, "the snapshot was refused, because installing it would discard "+
		"acknowledged writes")
}

// inspectingSink writes a leader's snapshot to disk and also streams it to inspect.
type inspectingSink struct {
	raft.SnapshotSink
	state   *io.PipeWriter
	verdict func() error
}

// Write implements io.Writer.
func (k inspectingSink) Write(b []byte) (int, error) {
	n, err := k.SnapshotSink.Write(b)
	if err == nil {
		n, err = k.state.Write(b)
	}
	return n, err
}

// Close makes the snapshot visible if it passed inspection. Raft calls Close twice for the node's own snapshots.
func (k inspectingSink) Close() error {
	_ = k.state.Close()
	if err := k.verdict(); err != nil {
		_ = k.SnapshotSink.Cancel()
		return err
	}
	return k.SnapshotSink.Close()
}

// Cancel implements raft.SnapshotSink.
func (k inspectingSink) Cancel() error {
	_ = k.state.CloseWithError(io.ErrUnexpectedEOF)
	return k.SnapshotSink.Cancel()
}
