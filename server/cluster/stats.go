package cluster

import (
	"strconv"
	"time"

	"github.com/hashicorp/raft"

	"github.com/lockstep-kms/lockstep/server/cluster/propose"
	"github.com/lockstep-kms/lockstep/storage"
)

// Stats holds this node's counters and queue depths, for metrics.
type Stats struct {
	State         string // Raft state: Follower, Candidate, Leader or Shutdown
	Term          uint64
	LeaderChanges uint64 // leader changes that this node has seen since it started
	// time since a follower last heard from the leader; 0 on a leader, negative before the first contact
	LastContact  time.Duration
	LastLog      uint64 // This field and the next three are log indexes.
	Commit       uint64
	Applied      uint64
	LastSnapshot uint64
	FSMPending   int // batches waiting for the state machine

	Members, Voters                int
	Healthy, HealthyVoters, Sealed int // number of members in each state, as the leader sees them; -1 on other nodes

	Queues []propose.Queue
	Log    storage.LogStats
}

// Stats returns this node's counters. It reads only from memory and does not block.
func (n *Node) Stats() Stats {
	raw := n.raft.Stats()
	number := func(name string) uint64 {
		n, _ := strconv.ParseUint(raw[name], 10, 64) // Raft reports its statistics as strings.
		return n
	}
	s := Stats{
		State: raw["state"], Term: number("term"), LeaderChanges: n.raft.LeaderChanges(), LastContact: -1,
		LastLog: number("last_log_index"), Commit: number("commit_index"), Applied: number("applied_index"),
		LastSnapshot: number("last_snapshot_index"), FSMPending: int(number("fsm_pending")),
		Healthy: -1, HealthyVoters: -1, Sealed: -1, Log: n.raft.LogStats(),
		Queues: append(n.proposer.Queues(), propose.Queue{
			Name: "confirmations", Depth: int(min(n.pendingConfirms.Load(), maxPendingConfirms)),
			Limit:   maxPendingConfirms,
			Refused: n.refusedConfirms.Load(),
		}),
	}
	if at := n.raft.LastContact(); s.State == raft.Leader.String() {
		s.LastContact = 0
	} else if !at.IsZero() {
		s.LastContact = time.Since(at)
	}
	n.countMembers(&s)
	return s
}

// OldestTimes returns the timestamps, in Unix ms, of the oldest command in this node's log and of its oldest snapshot.
func (n *Node) OldestTimes() (log, snapshots int64, err error) { return n.raft.OldestTimes() }

// ErasedDiscard is consensus.Node.ErasedDiscard.
func (n *Node) ErasedDiscard() int64 { return n.raft.ErasedDiscard() }

func (n *Node) countMembers(s *Stats) {
	g := n.leadership.Load()
	if g != nil {
		s.Healthy, s.HealthyVoters, s.Sealed = 0, 0, 0
	}
	for _, m := range n.membersSeen(g) {
		s.Members++
		if m.Voter {
			s.Voters++
		}
		if g != nil && m.Healthy {
			s.Healthy++
			if m.Voter {
				s.HealthyVoters++
			}
		}
		if g != nil && m.Sealed {
			s.Sealed++
		}
	}
}
