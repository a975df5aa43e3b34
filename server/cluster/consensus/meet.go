package consensus

import (
	"errors"

	"github.com/hashicorp/raft"
)

// A leader looks for the last entry that it has in common with a follower by going back one entry after each refusal, and never forward again.
// Once it has gone past a follower's snapshot, that follower refuses everything, and the leader's own snapshot is no help if it is no later.
// If a majority needs the follower, no later one is ever taken. Raft, in v1.7.3, has three ways of going too far.

// meetAtSnapshot lets a request go on from the end of this node's snapshot, if it has that entry or follows it. Raft compares with the snapshot
// only while its log ends there; otherwise it looks in the log, from which that entry may have been cut.
func meetAtSnapshot(q *raft.AppendEntriesRequest, snapshot logEnd) {
	if snapshot.Index < q.PrevLogEntry || snapshot.Index-q.PrevLogEntry > uint64(len(q.Entries)) {
		return
	}
	covered, term := snapshot.Index-q.PrevLogEntry, q.PrevLogTerm
	if covered > 0 {
		term = q.Entries[covered-1].Term
	}
	if term == snapshot.Term {
		q.PrevLogEntry, q.PrevLogTerm, q.Entries = 0, 0, q.Entries[covered:] // which Raft takes without comparing
	}
}

// mayMissSnapshot spares the usual request, which follows the last entry, the cost of looking the snapshot up. Raft also remembers the end of
// a log that a leader's snapshot has replaced, and prefers it to the snapshot's at the same index.
func (n *Node) mayMissSnapshot(q *raft.AppendEntriesRequest) bool {
	_, offered := n.offered.Load(logEnd{q.PrevLogTerm, q.PrevLogEntry})
	return offered || q.PrevLogEntry < n.LastIndex()
}

var errNotStored = errors.New("the follower could not store the entries; its own log says why")

// notStored turns the refusal of a follower whose log matches, but cannot be written, into an error. After an error Raft tries the same entries again.
func notStored(q *raft.AppendEntriesRequest, a *raft.AppendEntriesResponse) error {
	if mismatch := a.NoRetryBackoff; a.Success || mismatch || a.Term > q.Term || len(q.Entries) == 0 {
		return nil
	}
	return errNotStored
}

// After lost answers a follower is ahead of the place where its leader goes on. If it has cut its log since, it can compare nothing that it is
// sent. So the leader does what it would do in a new term: it has the follower compare its last entry.

// ask sends a request to one follower.
type ask func(*raft.AppendEntriesRequest, *raft.AppendEntriesResponse) error

// hasAlready reports whether a follower whose log ends at last has this leader's log up to index. Only the header and term of q are used.
func (n *Node) hasAlready(follower ask, q raft.AppendEntriesRequest, last, index uint64) bool {
	var entry raft.Log
	if last < index || n.store.Peek(last, &entry) != nil {
		return false
	}
	q.PrevLogEntry, q.PrevLogTerm, q.Entries, q.LeaderCommitIndex = last, entry.Term, nil, 0
	var a raft.AppendEntriesResponse
	return follower(&q, &a) == nil && a.Success
}

// isPast reports whether a follower needs no snapshot, since it has the entries up to its end.
func (n *Node) isPast(follower ask, snapshot *raft.InstallSnapshotRequest) bool {
	q := raft.AppendEntriesRequest{RPCHeader: snapshot.RPCHeader, Term: snapshot.Term}
	var a raft.AppendEntriesResponse
	return follower(&q, &a) == nil && n.hasAlready(follower, q, a.LastLog, snapshot.LastLogIndex)
}
