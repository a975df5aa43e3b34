package consensus

import (
	"errors"

	"github.com/hashicorp/raft"
)

// lastEntry returns the last entry of the log or of the newest snapshot, whichever is later. Entries that follow the
// snapshot but have an earlier term are ignored, because they were never committed. They stay in the log until a leader
// overwrites them, because Raft would reject the new entries if the old entries were gone.
func lastEntry(log raft.LogStore, kept []*raft.SnapshotMeta) (logEnd, error) {
	var snapshot logEnd
	if len(kept) > 0 {
		snapshot = logEnd{kept[0].Term, kept[0].Index}
	}
	last, err := log.LastIndex()
	if err != nil || last <= snapshot.Index {
		return snapshot, err
	}
	var entry raft.Log
	if err := log.GetLog(last, &entry); err != nil || entry.Term < snapshot.Term {
		return snapshot, err
	}
	return logEnd{entry.Term, last}, nil
}

// dropSuperseded is called after the state was restored from a snapshot. If the log does not match the snapshot,
// dropSuperseded deletes the log entries up to the snapshot's end.
//
// Raft v1.7.3 keeps a follower's log when it installs a leader's snapshot, and that log may end with entries that were
// never committed. If the node later becomes leader, it sends those entries to a lagging follower with a higher commit
// index, and the follower applies them. Deleting them is safe, because the snapshot holds everything that was
// committed.
func (n *Node) dropSuperseded(snapshot logEnd) {
	var entry raft.Log
	err := n.entries.GetLog(snapshot.Index, &entry)
	if errors.Is(err, raft.ErrLogNotFound) || err == nil && entry.Term != snapshot.Term {
		err = n.entries.DeleteRange(0, snapshot.Index)
	}
	if err != nil { // The log store has failed, which keeps this node out of Raft until it restarts.
		n.log.Error("the log entries before a snapshot could not be deleted", "index", snapshot.Index, "error", err)
	}
}
