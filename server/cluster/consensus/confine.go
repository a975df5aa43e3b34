package consensus

import "github.com/hashicorp/raft"

// capCommitIndex keeps a follower from applying entries that were never committed.
//
// A leader tells a follower up to which index entries are committed. That index is valid only for the entries that both
// logs share, which end with the last entry of the same request. Raft v1.7.3 applies the index to the follower's whole
// log. If that log ends with uncommitted entries of an earlier leader, and the request ends before them, the follower
// applies them.
//
// A request can end before the commit index for two reasons: it has at most 64 entries, and a retry sends the entries
// of the first attempt with the current commit index.
func capCommitIndex(q *raft.AppendEntriesRequest) {
	common := q.PrevLogEntry
	if n := len(q.Entries); n > 0 {
		common = q.Entries[n-1].Index
	}
	q.LeaderCommitIndex = min(q.LeaderCommitIndex, common)
}
