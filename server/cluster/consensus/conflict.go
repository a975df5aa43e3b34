package consensus

import (
	"fmt"

	"github.com/hashicorp/raft"

	"github.com/lockstep-kms/lockstep/server/cluster/rpc"
)

// A leader that lacks this node's applied entries does not always get as far as replacing them. If this node has
// compacted its log past the point where the histories part, it rejects every request and merely seems to lag. Its
// operator might then replace the only copy. So the entries that a leader names are compared as they arrive.

// compareWithLeader quarantines this node if an entry of the leader of a term, or one that follows it, contradicts
// what this node has applied. The leader must then get the error instead of a rejection. It would otherwise step back
// to entries that both share, and the node would not find the conflict again after a restart.
func (n *Node) compareWithLeader(term uint64, entry logEnd, following ...*raft.Log) error {
	applied := n.progress.noteApplied(n.fsm.View().Index()) // first, so that the term below is no older
	for _, l := range following {
		if l.Index <= applied {
			entry = logEnd{l.Term, l.Index} // If two logs share an entry, they share all before it.
		}
	}

	_, snapshot := n.logAndSnapshotEnds()
	deposed := term < max(n.CurrentTerm(), snapshot.Term) // Its entries need not be committed.
	// The state may be that of a leader's snapshot already, while the log still has entries that it supersedes.
	installing := n.restoredIndex.Load() > snapshot.Index
	if deposed || entry.Index == 0 || entry.Index > applied || installing {
		return nil
	}

	own, known := n.termAt(entry.Index)
	if (known && own != entry.Term) || (entry.Index < snapshot.Index && entry.Term > snapshot.Term) {
		n.cfg.Quarantine(fmt.Sprintf("the leader lacks entries up to %d, which were acknowledged and are on this "+
			"node: a majority has lost them", applied))
		return rpc.Errorf(rpc.KindQuarantined, "the request contradicts acknowledged entries")
	}
	return nil
}

// termAt returns the term of this node's entry at an index, unless the index is before its snapshot or beyond its log.
func (n *Node) termAt(index uint64) (term uint64, known bool) {
	_, snapshot := n.logAndSnapshotEnds()
	if index <= snapshot.Index {
		return snapshot.Term, index == snapshot.Index
	}

	var entry raft.Log
	err := n.entries.GetLog(index, &entry)
	return entry.Term, err == nil
}
