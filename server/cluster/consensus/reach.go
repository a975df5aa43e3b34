package consensus

import (
	"cmp"
	"errors"
	"fmt"
	"io"

	"github.com/hashicorp/raft"

	"github.com/lockstep-kms/lockstep/fsm"
)

// OldestTimes returns the timestamps, in Unix ms, of the oldest command in this node's log file, free pages included,
// and of its oldest snapshot. A value is 0 if there is no such data. Records that were deleted after these times may
// still be on disk.
func (n *Node) OldestTimes() (log, snapshots int64, err error) {
	if log, err = n.oldestLogTime(); err != nil {
		return 0, 0, err
	}
	if since := n.eraser.last.Load().Since; since != 0 {
		log = min(cmp.Or(log, since), since)
	} else if freed, err := n.hasFreedPages(); freed || err != nil {
		return 0, 0, cmp.Or(err, errors.New("the log's file has not been rewritten since its first compaction"))
	}
	err = n.snapshots.Peek(func(state io.Reader) error {
		at, err := fsm.SnapshotTime(state)
		if snapshots == 0 || at < snapshots {
			snapshots = at
		}
		return err
	})
	return log, snapshots, err
}

// oldestLogTime returns the timestamp of the first command in the log. Other entry types hold no records.
func (n *Node) oldestLogTime() (int64, error) {
	index, err := n.store.FirstIndex()
	for err == nil && index > 0 {
		var entry raft.Log
		if err = n.store.Peek(index, &entry); errors.Is(err, raft.ErrLogNotFound) {
			var first uint64
			if first, err = n.store.FirstIndex(); err == nil && first <= index {
				return 0, nil // The log ends here and contains no command.
			}
			index = first // The log was compacted in the meantime.
			continue
		}
		if err == nil && entry.Type == raft.LogCommand {
			c, err := fsm.DecodeCommand(entry.Data)
			if err != nil {
				return 0, fmt.Errorf("raft log entry %d: %w", index, err)
			}
			return c.Stamp, nil
		}
		index++
	}
	return 0, err
}
