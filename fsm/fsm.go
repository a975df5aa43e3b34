package fsm

import (
	"fmt"
	"io"
	"log/slog"
	"sync"
	"sync/atomic"

	"github.com/hashicorp/raft"
)

// DefaultRetryLimit is the maximum number of applied transactions that the state remembers in order to recognize
// retries. Further transactions are refused as Full, so the limit must be the same on every node of a cluster.
const DefaultRetryLimit = 1 << 20

// Options configures an FSM.
type Options struct {
	// Fatal is called once if the log contains a command that is damaged or unknown to this release. Nothing more is
	// applied after that, so Fatal should take the node out of service. If Fatal is nil, the FSM panics.
	Fatal func(error)

	// RetryLimit replaces DefaultRetryLimit, for tests.
	RetryLimit int

	// Applied is called with each transaction that changed the state, for tests. It may be nil.
	Applied func(*Txn)

	Logger *slog.Logger // nil discards all output
}

// FSM is the replicated state machine of one node. It implements raft.FSM and raft.BatchingFSM. Only Raft may call the
// methods of those interfaces. The other methods are safe for concurrent use.
type FSM struct {
	fatal   func(error)  // immutable
	log     *slog.Logger // immutable
	applied func(*Txn)   // immutable

	state   *state   // owned by Raft's apply goroutine
	changes []Change // changes of the batch being applied; owned by Raft's apply goroutine

	lastTerm, lastEpoch uint64 // of the last command; owned by Raft's apply goroutine

	view             atomic.Pointer[View] // written under mu
	unusedSealConfig atomic.Uint64        // see LastUnusedSealConfig

	mu      sync.Mutex
	err     error   // the error that stopped the state machine; guarded by mu
	feeds   []*Feed // guarded by mu
	pauses  []Pause // guarded by mu
	waiters waiters // guarded by mu
}

var _ raft.BatchingFSM = (*FSM)(nil)

// New returns an empty state machine at index 0.
func New(o Options) *FSM {
	f := &FSM{fatal: o.Fatal, log: o.Logger, applied: o.Applied}
	if f.fatal == nil {
		f.fatal = func(err error) { panic(err) }
	}
	if f.log == nil {
		f.log = slog.New(slog.DiscardHandler)
	}
	limit := o.RetryLimit
	if limit <= 0 {
		limit = DefaultRetryLimit
	}
	f.state = newState(limit)
	f.view.Store(f.state.snapshot())
	return f
}

// View returns the state after the last batch of commands. It takes no lock.
func (f *FSM) View() *View { return f.view.Load() }

// Err returns the error that stopped the state machine, or nil if it is running.
func (f *FSM) Err() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.err
}

// Apply applies one log entry. See ApplyBatch.
func (f *FSM) Apply(l *raft.Log) any { return f.ApplyBatch([]*raft.Log{l})[0] }

// ApplyBatch applies log entries in order and publishes one View for all of them before it returns. The result for each
// entry is:
//
//   - []Outcome, with one element per transaction, for a batch command
//   - Checkpoint for a checkpoint command
//   - Dropped for a command that drops tombstones
//   - nil for an entry that is not a command
//   - the error that stopped the state machine, once it has stopped
func (f *FSM) ApplyBatch(logs []*raft.Log) []any {
	answers := make([]any, len(logs))
	err := f.Err()
	for i, l := range logs {
		if l.Type != raft.LogCommand {
			continue
		}
		if err == nil {
			before := f.state.logTime
			answers[i], err = f.apply(l.Index, l.Data)
			f.notePause(l.Term, before)
		}
		if err != nil {
			answers[i] = err
		}
	}
	f.publish(f.state.replaced)
	f.state.replaced = false
	if err != nil {
		f.stop(err)
	}
	return answers
}

// apply applies one command. An error leaves the state as it was.
func (f *FSM) apply(index uint64, data []byte) (any, error) {
	s := f.state
	if index <= s.index {
		return nil, fmt.Errorf("fsm: log entry %d is out of order: entry %d has already been applied", index, s.index)
	}
	c, err := DecodeCommand(data)
	if err != nil {
		return nil, fmt.Errorf("log entry %d: %w", index, err)
	}
	s.beginCommand(index, c.Stamp)
	switch c.Kind {
	case CommandCheckpoint:
		s.checkpoint = Checkpoint{index, s.digest()}
		return s.checkpoint, nil
	case CommandDropTombstones:
		return s.dropTombstones(), nil
	}
	outcomes := make([]Outcome, len(c.Txns))
	for i := range c.Txns {
		t := &c.Txns[i]
		outcomes[i] = s.commit(t, c.Stamp)
		if outcomes[i].Status == Applied {
			f.changes = append(f.changes, Change{Index: index, Stamp: s.logTime, Event: t.Event, Refs: outcomes[i].Refs})
			if f.applied != nil {
				f.applied(t)
			}
		} else if t.writesSealConfig() {
			f.unusedSealConfig.Store(index)
		}
	}
	return outcomes, nil
}

// publish makes the working state the current View and notifies feeds and waiters.
func (f *FSM) publish(reset bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if !reset && f.state.index == f.view.Load().Index() {
		return
	}
	v := f.state.snapshot()
	f.view.Store(v)
	for _, d := range f.feeds {
		d.push(f.changes, reset)
	}
	clear(f.changes)
	f.changes = f.changes[:0]
	f.wakeWaiters(v.Index(), nil)
}

// stop stops the state machine. The first error is stored, and is reported to all feeds and waiters and to
// Options.Fatal.
func (f *FSM) stop(err error) {
	f.mu.Lock()
	first := f.err == nil
	if first {
		f.err = err
		f.wakeWaiters(0, err)
		for _, d := range f.feeds {
			d.notify()
		}
	}
	f.mu.Unlock()
	if first {
		f.log.Error("the state machine stopped: this node no longer applies changes", "error", err)
		f.fatal(err)
	}
}

// Snapshot captures the current state in O(1). It fails once the state machine has stopped, because Raft would assume
// that the snapshot includes the entry that could not be applied.
func (f *FSM) Snapshot() (raft.FSMSnapshot, error) {
	if err := f.Err(); err != nil {
		return nil, err
	}
	return &snapshot{f.View()}, nil
}

// Restore replaces the state with a snapshot's. Everything is verified before anything is replaced:
// on an error the state is as before. Subscribers get a Reset.
func (f *FSM) Restore(r io.ReadCloser) error { return f.RestoreBeside(r, f.View()) }

// RestoreBeside is like Restore. The records that the snapshot has in common with the view take no further memory.
func (f *FSM) RestoreBeside(r io.ReadCloser, shared *View) error {
	defer r.Close()
	return f.Load(r, Loading{Shared: []*View{shared}})
}

// RestoreStaged is like RestoreBeside. If the snapshot is staged in the view, the parts and the new records also share
// their memory.
func (f *FSM) RestoreStaged(r io.Reader, in *View, stage StageID) error {
	return f.restore(r, &restorer{Loading: Loading{Shared: []*View{in}}, upload: in.t.shareParts(stage)})
}

func (f *FSM) restore(r io.Reader, rs *restorer) error {
	if err := f.Err(); err != nil {
		return err
	}
	s := newState(f.state.maxMemos)
	rs.state = s
	if err := rs.read(r); err != nil {
		return err
	}
	f.state = s
	f.changes = f.changes[:0]
	f.publish(true)
	f.log.Info("state restored from a snapshot", "index", s.index, "remembered", s.memos.Len())
	return nil
}
