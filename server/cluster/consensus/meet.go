package consensus

import (
	"errors"

	"github.com/hashicorp/raft"
)

// A leader finds the last entry that it shares with a follower by stepping back one entry after each rejection, and it
// never steps forward again. Once it has stepped back past the follower's snapshot, the follower rejects every request,
// and the leader's own snapshot helps only if it is newer. If the quorum needs that follower, no newer snapshot is ever
// taken. Raft v1.7.3 can step back too far in three ways, which this file works around.

// rebaseOnSnapshot rewrites q to continue from the end of this node's snapshot, if q contains or directly follows the
// snapshot's last entry. Raft compares a request with the snapshot only while its log ends at the snapshot. Otherwise
// it searches the log, from which that entry may have been compacted.
func rebaseOnSnapshot(q *raft.AppendEntriesRequest, snapshot logEnd) {
	if snapshot.Index < q.PrevLogEntry || snapshot.Index-q.PrevLogEntry > uint64(len(q.Entries)) {
		return
	}
	covered, term := snapshot.Index-q.PrevLogEntry, q.PrevLogTerm
	if covered > 0 {
		term = q.Entries[covered-1].Term
	}
	if term == snapshot.Term {
		// Raft accepts a previous entry of 0 without comparing logs.
		q.PrevLogEntry, q.PrevLogTerm, q.Entries = 0, 0, q.Entries[covered:]
	}
}

// mayMissSnapshot reports whether q may need rebaseOnSnapshot. Most requests directly follow the last log entry, and
// this check spares them the lookup of the snapshot. The exception is a request that follows a snapshot from a leader.
// Raft may still remember a replaced log entry at the same index, and would compare q with that entry.
func (n *Node) mayMissSnapshot(q *raft.AppendEntriesRequest) bool {
	_, offered := n.offeredSnapshots.Load(logEnd{q.PrevLogTerm, q.PrevLogEntry})
	return offered || q.PrevLogEntry < n.LastIndex()
}

var errNotStored = errors.New("the follower could not store the entries; see the follower's server log for the reason")

// checkStored returns an error if a follower rejected entries because it could not write them, rather than because its
// log does not match. After an error, Raft retries the same entries instead of stepping back.
func checkStored(q *raft.AppendEntriesRequest, a *raft.AppendEntriesResponse) error {
	if mismatch := a.NoRetryBackoff; a.Success || mismatch || a.Term > q.Term || len(q.Entries) == 0 {
		return nil
	}
	return errNotStored
}

// If responses are lost, a follower can be ahead of the position from which its leader is sending. If the follower has
// compacted its log since, it lacks the entries to compare with and rejects every request. The leader therefore probes
// at the follower's last entry. If that entry matches the leader's log, so do all earlier entries.

// appendFunc sends an AppendEntries request to one follower.
type appendFunc func(*raft.AppendEntriesRequest, *raft.AppendEntriesResponse) error

// followerHasLog reports whether a follower has this leader's log up to the given index. The parameter last is the end
// of the follower's log. Only the header and term of q are used.
func (n *Node) followerHasLog(follower appendFunc, q raft.AppendEntriesRequest, last, index uint64) bool {
	var entry raft.Log
	if last < index || n.store.Peek(last, &entry) != nil {
		return false
	}
	q.PrevLogEntry, q.PrevLogTerm, q.Entries, q.LeaderCommitIndex = last, entry.Term, nil, 0
	var a raft.AppendEntriesResponse
	return follower(&q, &a) == nil && a.Success
}

// followerIsPastSnapshot reports whether a follower already has all entries that a snapshot covers, and so does not
// need the snapshot.
func (n *Node) followerIsPastSnapshot(follower appendFunc, snapshot *raft.InstallSnapshotRequest) bool {
	q := raft.AppendEntriesRequest{RPCHeader: snapshot.RPCHeader, Term: snapshot.Term}
	var a raft.AppendEntriesResponse
	return follower(&q, &a) == nil && n.followerHasLog(follower, q, a.LastLog, snapshot.LastLogIndex)
}
