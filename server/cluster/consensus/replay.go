package consensus

import (
	"errors"
	"io"
	"math"

	"github.com/hashicorp/raft"

	"github.com/lockstep-kms/lockstep/fsm"
)

// wholeLog makes replay include every entry, committed or not.
const wholeLog = math.MaxUint64

// replay returns the state that results from this node's newest snapshot and its log up to an index. A node applies
// nothing after its start until it hears a leader, so its state machine may have much less. The result shares the
// memory of the snapshot's records with the state machine.
func (n *Node) replay(upTo uint64) (*fsm.View, error) {
	state := fsm.New(fsm.Options{Fatal: func(error) {}}) // Apply returns the same error.
	had := min(upTo, n.fsm.View().Index())
	kept, err := n.snapshots.List()
	if err != nil {
		return nil, err
	}

	from, err := n.entries.FirstIndex()
	if err == nil && len(kept) > 0 {
		var body io.ReadCloser
		if _, body, err = n.snapshots.Open(kept[0].ID); err == nil {
			err = state.RestoreBeside(body, n.fsm.View())
		}
		from = kept[0].Index + 1 // If the log begins later, reading it fails.
	} else if err == nil && from > 1 {
		err = errors.New("no snapshot covers the entries before the start of the log")
	}
	if err != nil {
		return nil, err
	}

	end, err := lastEntry(n.entries, kept)
	for index := max(from, 1); err == nil && index <= min(end.Index, upTo); index++ {
		var entry raft.Log
		if err = n.entries.GetLog(index, &entry); err == nil && entry.Type == raft.LogCommand {
			err, _ = state.Apply(&entry).(error)
		}
	}
	if err == nil && state.View().Index() < had {
		err = errors.New("the intact snapshots and the log end before the state that this node has applied")
	}
	return state.View(), err
}
