package consensus

import (
	"errors"
	"io"
	"sync"

	"github.com/hashicorp/raft"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/server/cluster/rpc"
)

// A snapshot from the leader replaces the whole state of this node. By Raft's rules the snapshot contains that state,
// unless a majority has lost data. In that case this node may have the only copy. The snapshot is therefore inspected
// before it is installed, just as the end of the log is inspected before it is truncated (see parking).

// mayInstall returns nil if the leader may send this node a snapshot that ends at end.
func (n *Node) mayInstall(end logEnd) error {
	if why := n.cfg.Quarantined(); why != "" {
		return rpc.Errorf(rpc.KindQuarantined, "%s", why)
	}
	n.offeredSnapshots.Store(end, true)
	return n.checkSnapshotNotStale(end)
}

// checkSnapshotNotStale refuses a snapshot that this node has overtaken while the snapshot was in transit. A snapshot
// that is resent because the response was lost is accepted again.
func (n *Node) checkSnapshotNotStale(end logEnd) error {
	if end.Index < n.AppliedIndex() && end.Term <= n.end().Term {
		return rpc.Errorf(rpc.KindRefused, "the snapshot is older than what is here")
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
	// This node's own snapshot can have the same end. Entries are applied while it is taken, so get the view before
	// checking that the node is not past that end.
	here := s.n.fsm.View()
	// The node has applied newer entries since mayInstall.
	if err := s.n.checkSnapshotNotStale(logEnd{term, index}); err != nil {
		return nil, errors.Join(err, sink.Cancel())
	}
	// After a recovery, it is no longer known which earlier entries were acknowledged.
	if isRecovered(s.n.end().Term, term) {
		if here, err = replayAll(s.n.entries, s); err != nil {
			return nil, errors.Join(err, sink.Cancel())
		}
	}
	if here.Index() == 0 {
		return sink, nil // The node has no state yet, so there is nothing to lose.
	}
	in, out := io.Pipe()
	judged := make(chan error, 1)
	go func() {
		err := s.n.inspect(in, here)
		_ = in.CloseWithError(err)
		judged <- err
	}()
	return inspectingSink{SnapshotSink: sink, state: out, verdict: sync.OnceValue(func() error { return <-judged })},
		nil
}

// inspect reads the state that a leader sends, and returns nil if that state contains everything in here, this node's
// view.
func (n *Node) inspect(state io.Reader, here *fsm.View) error {
	next := fsm.New(fsm.Options{})
	if err := next.Restore(io.NopCloser(state)); err != nil {
		return err
	}
	if _, err := io.Copy(io.Discard, state); err != nil {
		return err
	}
	if err := next.View().Continues(here); err != nil {
		n.cfg.Quarantine("the leader sent a state that lacks what was acknowledged and is on this node (" + err.Error() + "): a majority has lost it")
		return rpc.Errorf(rpc.KindQuarantined, "what was acknowledged is not replaced")
	}
	return nil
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
