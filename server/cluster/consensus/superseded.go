package consensus

import (
	"errors"

	"github.com/hashicorp/raft"
)

// lastEntry returns the end of what a log and its newest snapshot hold. Entries after the snapshot that have an earlier term do not count: they
// were never committed. They stay until a leader sends others in their place, since Raft would refuse those if the old ones were gone.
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

// dropSuperseded deletes the entries up to the end of a snapshot that the state was restored from, unless the log leads to that snapshot.
//
// Raft, in v1.7.3, keeps a follower's log when it installs a leader's snapshot. That log may end with entries that were never committed.
// If the node leads later, it sends them to a follower that is far behind, with a commit index above them, and the follower applies them.
// The snapshot has everything that was committed.
func (n *Node) dropSuperseded(snapshot logEnd) {
	var entry raft.Log
	err := n.entries.GetLog(snapshot.Index, &entry)
	if errors.Is(err, raft.ErrLogNotFound) || err == nil && entry.Term != snapshot.Term {
		err = n.entries.DeleteRange(0, snapshot.Index)
	}
	if err != nil { // the log is in trouble then, which keeps this node out of Raft until its next start
		n.log.Error("the log entries before a snapshot could not be deleted", "index", snapshot.Index, "error", err)
	}
}
