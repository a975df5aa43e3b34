package cluster

import (
	"time"

	"github.com/lockstep-kms/lockstep/server/cluster/consensus"
)

// Status is what this node says of itself.
type Status struct {
	Member     bool   // has a place in the cluster
	Leader     bool   // leads and has everything applied that was acknowledged before
	LeaderName string // "" when none is known
	Term       uint64
	Applied    uint64        // index of the last command applied
	Opened     uint64        // index opened
	Lease      time.Duration // how long the freshness lease holds if nothing more is heard; 0: there is none
	Lag        time.Duration // age of this node's view, as last confirmed; -1 s before the first time
	CanWrite   bool          // a proposal made now has a leader to go to
	Reason     string        // why this node cannot write or is unwell, for an operator; "" when all is well
	Advice     string        // what an operator has to do about it, or know; "" when it passes by itself

	Quarantined string // why, or ""
	DiskTrouble string // why, or ""
	Split       bool   // the nodes' states differ and none has a majority

	ClockOK     bool          // known to be within 10 s of the voters' median
	ClockOffset time.Duration // against that median; 0 when not known
}

// CatchingUp reports whether there is a leader, perhaps this node, whose log this node has not caught up with since its start.
func (n *Node) CatchingUp() bool {
	return n.lease.fresh.Load() == 0 && n.raft.LeaderName() != "" && n.Sound() == nil
}

// Status says how this node is.
func (n *Node) Status() Status {
	s := Status{
		Leader: n.leadership.Load() != nil, LeaderName: n.raft.LeaderName(), Term: n.raft.CurrentTerm(),
		Applied: n.fsm.View().Index(), Opened: n.cfg.Opened.OpenedIndex(), Lag: -time.Second,
		Quarantined: n.quarantined(), DiskTrouble: n.diskTrouble(), Split: n.split.Load(),
		Member: n.raft.Has(n.nodeID) && n.rejectedReason.Load() == nil, ClockOK: n.clockOK(),
	}
	s.ClockOffset, _ = n.clockOffset()
	s.Lease = n.leaseLeft()
	if sent := n.lease.fresh.Load(); sent != 0 {
		s.Lag = n.clock.Boot() - time.Duration(sent)
	}
	if s.DiskTrouble != "" { // it reaches nobody, whatever Raft's hung thread believes
		s.Leader = false
	}
	if s.LeaderName == n.name && !s.Leader {
		s.LeaderName = ""
	}
	s.Advice = n.advice(s)
	s.Reason = n.unwell(s)
	s.CanWrite = s.Member && s.LeaderName != "" && s.Quarantined == "" && s.DiskTrouble == "" && !s.Split
	return s
}

// advice is what does not pass by itself: a place that was lost, data that others lack or that is lacking here.
func (n *Node) advice(s Status) string {
	lacking, outcast := n.awaitedVoters.Load(), n.rejectedReason.Load()
	switch {
	case s.Quarantined != "":
		return s.Quarantined
	case s.Split:
		return splitReason
	case outcast != nil && n.raft.Doubt() != consensus.Sure: // those that refuse it are not away, and its list of voters may be old
		return *outcast
	case s.LeaderName == "" && lacking != nil && *lacking != "":
		return *lacking
	case outcast != nil:
		return *outcast
	case n.raft.Doubt() != consensus.Sure:
		return n.raft.Doubt().String()
	}
	return ""
}

// unwell picks the gravest thing to say.
func (n *Node) unwell(s Status) string {
	switch {
	case s.DiskTrouble != "" && s.Quarantined == "" && !s.Split:
		return s.DiskTrouble
	case s.Advice != "":
		return s.Advice
	case !s.Member:
		if why := n.joinStatus.Load(); why != nil {
			return "this node has no place in a cluster yet: " + *why
		}
		return "this node has no place in a cluster yet"
	case s.LeaderName == "":
		return "no leader is known"
	case s.ClockOffset.Abs() > clockTolerance:
		return "this node's clock is " + s.ClockOffset.Round(time.Second).String() + " off the others'"
	}
	return ""
}

// diskTrouble says why the log cannot be written, or "".
func (n *Node) diskTrouble() string {
	if err := n.raft.Trouble(); err != nil {
		return err.Error()
	}
	return ""
}
