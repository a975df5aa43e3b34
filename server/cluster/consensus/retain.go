package consensus

import (
	"math"
	"sync"

	"github.com/hashicorp/raft"
)

// Raft compacts its log whatever its followers need. If a snapshot takes long to send, the entries after it may be gone
// when it has arrived. The follower then gets the next snapshot, and never catches up.

// retention keeps the entries that followers need after a snapshot, until they have caught up.
type retention struct {
	mu    sync.Mutex
	needs map[raft.ServerID]*need // guarded by mu
}

// need is what one follower needs of the log.
type need struct {
	term  uint64 // the leader's term
	index uint64 // the last entry that the follower has, or is being sent
	// limit is the value of backlog.appliedBytes at which the entries are given up. They are then larger than a new
	// snapshot, so a follower that is slower than the cluster cannot fill the leader's disk.
	limit int64
}

// retainAfter is called before a snapshot is sent to a follower.
func (n *Node) retainAfter(id raft.ServerID, q *raft.InstallSnapshotRequest) {
	r := &n.retention
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.needs == nil {
		r.needs = map[raft.ServerID]*need{}
	}
	r.needs[id] = &need{term: q.Term, index: q.LastLogIndex,
		limit: n.backlog.appliedBytes.Load() + max(q.Size, bytesPerAppend)}
}

// noteSent is called before entries are sent to a follower.
func (n *Node) noteSent(id raft.ServerID, q *raft.AppendEntriesRequest) {
	r := &n.retention
	r.mu.Lock()
	defer r.mu.Unlock()
	f := r.needs[id]
	if f == nil || isHeartbeat(q) {
		return
	}
	if q.PrevLogEntry >= n.LastIndex() {
		delete(r.needs, id)
		return
	}
	if q.PrevLogEntry > f.index {
		f.index = q.PrevLogEntry
		for _, entry := range q.Entries {
			f.limit += entryWeight(entry)
		}
	}
}

// lastDeletable returns the highest index up to which the log may be compacted. Nothing is kept for a follower that no
// longer responds.
func (n *Node) lastDeletable() uint64 {
	r := &n.retention
	r.mu.Lock()
	defer r.mu.Unlock()
	last := uint64(math.MaxUint64)
	for id, f := range r.needs {
		silent := n.cfg.Boot()-n.FollowerHeard(string(id)) > snapshotSilence
		if silent || !n.leadsFollower(id, f.term) || n.backlog.appliedBytes.Load() > f.limit {
			delete(r.needs, id)
			continue
		}
		last = min(last, f.index-1) // The next request names the term of the entry at that index.
	}
	return last
}
