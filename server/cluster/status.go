package cluster

import (
	"errors"
	"fmt"
	"time"

	"github.com/lockstep-kms/lockstep/server/cluster/consensus"
	"github.com/lockstep-kms/lockstep/storage"
)

// Status describes the state of this node.
type Status struct {
	Member     bool   // the node is a member of the cluster
	Leader     bool   // the node is the leader and has applied all previously acknowledged entries
	LeaderName string // "" if no leader is known
	Term       uint64
	Applied    uint64        // index of the last command applied
	Opened     uint64        // index of the last command that the catalog has loaded
	Lease      time.Duration // time left on the freshness lease unless it is renewed; 0 if there is no lease
	Lag        time.Duration // time since the leader last confirmed that this node is current; -1 s if never
	CanWrite   bool          // the node can send a proposal to a leader now
	Reason     string        // why this node cannot write or is unhealthy, for operators; "" if all is well
	Advice     string        // advice for the operator; "" if the problem will resolve itself
	Receiving  string        // describes the snapshot that the node is being sent, or ""

	Quarantined string // why the node is quarantined, or ""
	DiskTrouble string // why the log cannot be written, or ""
	Split       bool   // the nodes' states differ, and no state has a majority

	BelowFloor   bool // the cluster is below level.Floor, so this node accepts no changes
	FilesMissing bool // the next start would not find the files that the node is writing
	Stalled      bool // the node leads, and its uncommitted entries make no progress

	ClockOK     bool          // the clock is known to be within 10 s of the voters' median
	ClockOffset time.Duration // offset from the voters' median; 0 if unknown
}

// CatchingUp reports whether there is a leader (possibly this node), and this node has not yet caught up with the
// leader's log since starting.
func (n *Node) CatchingUp() bool {
	return n.confirmedAt.Load() == 0 && n.raft.LeaderName() != "" && n.CheckQuarantine() == nil
}

// Status returns the current state of this node.
func (n *Node) Status() Status {
	s := Status{
		Leader: n.leadership.Load() != nil, LeaderName: n.raft.LeaderName(), Term: n.raft.CurrentTerm(),
		Applied: n.fsm.View().Index(), Opened: n.cfg.Opened.OpenedIndex(), Lag: -time.Second,
		Quarantined: n.whyQuarantined(), DiskTrouble: n.diskTrouble(), Split: n.digestSplit.Load(),
		Member: n.raft.HasServer(n.nodeID) && n.rejectedReason.Load() == nil, ClockOK: n.clockOK(),
	}
	s.ClockOffset, _ = n.clockOffset()
	s.Lease = n.lease.Left()
	s.FilesMissing, s.Stalled = n.raft.FilesMissing(), n.stalled.Load()
	s.BelowFloor = n.isBelowFloor()
	if sent := n.confirmedAt.Load(); sent != 0 {
		s.Lag = n.clock.Boot() - time.Duration(sent)
	}
	// A node that cannot write its log does not act as the leader, even if Raft, which may be stuck in a write, still
	// says that it leads. Nor does a sole voter that the cluster has left behind.
	if s.DiskTrouble != "" || n.raft.Withdrawn() {
		s.Leader = false
	}
	if s.LeaderName == n.name && !s.Leader {
		s.LeaderName = ""
	}
	if received, size := n.raft.ReceivingSnapshot(); size > 0 {
		s.Receiving = fmt.Sprintf("this node is receiving the cluster's state from the leader, and has %d%% of "+
			"%.1f MB; leave it running", 100*received/size, float64(size)/1e6)
	}
	s.Advice = n.advice(s)
	s.Reason = n.statusReason(s)
	s.CanWrite = s.Member && s.LeaderName != "" && s.Quarantined == "" && s.DiskTrouble == "" && !s.Split &&
		!s.BelowFloor
	return s
}

// revertedLeaderAdvice is for a majority that elected a leader before it learned that it has lost data. No quorum can
// confirm that leader, but a quarantined node's responses can keep it in office, which holds off a failover.
const revertedLeaderAdvice = "If most voters were put back and writes keep failing, restart them with their " +
	"directories, and run 'lockstep operator failover --unseal'"

// advice describes a problem that will not resolve itself: lost membership, or data that is missing on this node or on
// others. It returns "" if there is no such problem.
func (n *Node) advice(s Status) string {
	lacking, outcast := n.awaitedVoters.Load(), n.rejectedReason.Load()
	switch {
	case s.Quarantined != "" && n.raft.LogLost():
		return s.Quarantined + "; " + storage.ErrLogLost.Error()
	case s.Quarantined != "":
		return s.Quarantined
	case s.Split:
		return splitReason
	case outcast != nil && n.raft.Doubt() != consensus.NoDoubt:
		// Prefer the refusal to the list of awaited voters. This node's data may be an old copy, so that list may be
		// wrong.
		return *outcast
	case s.LeaderName == "" && lacking != nil && *lacking != "":
		if n.raft.LogLost() {
			return storage.ErrLogLost.Error() + "; " + *lacking
		}
		return *lacking
	case s.LeaderName == "" && n.raft.LastIndex() == 0 && n.id.cfg.Dir.ClusterID() != "":
		return storage.ErrLogLost.Error() + ", and it has no snapshot. It waits for another member. If none has the " +
			"state, move the data directory away and restore a backup"
	case outcast != nil:
		return *outcast
	case n.raft.Doubt() == consensus.DoubtDataLost && s.LeaderName != "":
		return consensus.DoubtDataLost.String() + ". " + revertedLeaderAdvice
	case n.raft.Doubt() != consensus.NoDoubt:
		return n.raft.Doubt().String()
	}
	return n.id.rivalAdvice()
}

// statusReason returns the most serious problem to report, or "".
func (n *Node) statusReason(s Status) string {
	switch {
	case s.DiskTrouble != "" && s.Quarantined == "" && !s.Split:
		return s.DiskTrouble
	case s.Advice != "":
		return s.Advice
	case !s.Member:
		if why := n.joinStatus.Load(); why != nil {
			return "this node has not joined a cluster yet: " + *why
		}
		return "this node has not joined a cluster yet"
	case s.LeaderName == "":
		return "no leader is known"
	case s.BelowFloor:
		return belowFloorReason
	case s.ClockOffset.Abs() > clockTolerance:
		return "this node's clock differs from the other nodes' clocks by " + s.ClockOffset.Round(time.Second).String()
	}
	return ""
}

func (n *Node) isLowOnSpace() bool {
	err := n.raft.Trouble()
	return errors.Is(err, storage.ErrDiskLow) || errors.Is(err, storage.ErrDiskFull)
}

// diskTrouble returns the reason why the log cannot be written, or "".
func (n *Node) diskTrouble() string {
	if err := n.raft.Trouble(); err != nil {
		return err.Error()
	}
	return ""
}
