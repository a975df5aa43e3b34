package consensus

import (
	"errors"
	"io"
	"sync"

	"github.com/hashicorp/raft"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/server/cluster/rpc"
)

// A leader's snapshot replaces all that is on this node. By Raft's rules it has all of that, as long as no majority forgot; so it is looked
// at before it is taken, like the end of a log before it is cut off (parking): what the leader lacks may be here only.

// mayInstall returns nil when a snapshot with that end may be sent to this node.
func (n *Node) mayInstall(end logEnd) error {
	if why := n.cfg.Quarantined(); why != "" {
		return rpc.Errorf(rpc.KindQuarantined, "%s", why)
	}
	n.offered.Store(end, true)
	return n.outruns(end)
}

// outruns refuses a snapshot that was on its way for long, while this node went on. One that is sent again, for want of an answer, is
// taken again.
func (n *Node) outruns(end logEnd) error {
	if end.Index < n.AppliedIndex() && end.Term <= n.end().Term {
		return rpc.Errorf(rpc.KindRefused, "the snapshot is older than what is here")
	}
	return nil
}

// installs is the snapshot store as Raft sees it.
type installs struct {
	raft.SnapshotStore
	n *Node
}

// Create implements raft.SnapshotStore.
func (s installs) Create(version raft.SnapshotVersion, index, term uint64, members raft.Configuration, at uint64, t raft.Transport) (raft.SnapshotSink, error) {
	sink, err := s.SnapshotStore.Create(version, index, term, members, at, t)
	if _, offered := s.n.offered.Load(logEnd{term, index}); err != nil || !offered {
		return sink, err // this node's own
	}
	// This node's own snapshot can have that end, too. Entries are applied beside it, so the view is taken before it is found to be no later.
	here := s.n.fsm.View()
	if err := s.n.outruns(logEnd{term, index}); err != nil { // others came first since mayInstall
		return nil, errors.Join(err, sink.Cancel())
	}
	if isRecovered(s.n.end().Term, term) { // what was acknowledged before nobody can say any more
		if here, err = whole(s.n.entries, s); err != nil {
			return nil, errors.Join(err, sink.Cancel())
		}
	}
	if here.Index() == 0 {
		return sink, nil // the first that it gets
	}
	in, out := io.Pipe()
	judged := make(chan error, 1)
	go func() {
		err := s.n.inspect(in, here)
		_ = in.CloseWithError(err)
		judged <- err
	}()
	return install{SnapshotSink: sink, state: out, verdict: sync.OnceValue(func() error { return <-judged })}, nil
}

// inspect reads the state that a leader sends, and returns nil when it has all that is here.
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

// install is a leader's snapshot on its way to the disk.
type install struct {
	raft.SnapshotSink
	state   *io.PipeWriter
	verdict func() error
}

// Write implements io.Writer.
func (k install) Write(b []byte) (int, error) {
	n, err := k.SnapshotSink.Write(b)
	if err == nil {
		n, err = k.state.Write(b)
	}
	return n, err
}

// Close makes the snapshot visible when it may be. Raft closes a snapshot of its own twice.
func (k install) Close() error {
	_ = k.state.Close()
	if err := k.verdict(); err != nil {
		_ = k.SnapshotSink.Cancel()
		return err
	}
	return k.SnapshotSink.Close()
}

// Cancel implements raft.SnapshotSink.
func (k install) Cancel() error {
	_ = k.state.CloseWithError(io.ErrUnexpectedEOF)
	return k.SnapshotSink.Cancel()
}
