package consensus

import "github.com/hashicorp/raft"

// confine keeps a follower from applying what was never committed.
//
// A leader tells a follower up to which index entries are committed. That says something only of the entries that the two have in common: those
// up to the end of the same request. Raft, in v1.7.3, takes it for all that the follower has. So a follower whose log ends with entries of an
// earlier leader, which nobody else has, applies them if the request ends before them. That happens since a request has 64 entries at most, and
// since a leader that tries again sends what its log had the first time and the commit index of now.
func confine(q *raft.AppendEntriesRequest) {
	common := q.PrevLogEntry
	if n := len(q.Entries); n > 0 {
		common = q.Entries[n-1].Index
	}
	q.LeaderCommitIndex = min(q.LeaderCommitIndex, common)
}
